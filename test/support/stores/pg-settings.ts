import pg from 'pg';
import type { LockStore } from '../../../lib/core/contract/index.js';
import type { CreateWithSettings, StoreConformance } from '../../../lib/testing/index.js';

const { BOOL, INT8, INT4, TEXT, FLOAT8 } = pg.types.builtins;

/**
 * pg set up in every way that changes what it makes of a row: for a pool, or for the whole process once the store is
 * there.
 */
export function pgSettings(
  connectionString: string,
  store: (pool: pg.Pool, timeout: number) => LockStore,
): StoreConformance['clientSettings'] {
  const withPool =
    (config: object): CreateWithSettings =>
    (timeout, onEnd) => {
      const pool = new pg.Pool({ connectionString, max: 10, ...config });
      pool.on('error', () => undefined);
      onEnd(() => pool.end());
      return store(pool, timeout);
    };
  /** `change` returns a function that undoes it. */
  const withGlobal =
    (change: () => () => unknown): CreateWithSettings =>
    (timeout, onEnd) => {
      const made = withPool({})(timeout, onEnd);
      onEnd(change());
      return made;
    };
  const parsing = (oid: typeof TEXT, parse: (value: string) => unknown) =>
    withGlobal(() => {
      const before = pg.types.getTypeParser(oid);
      pg.types.setTypeParser(oid, parse);
      return () => pg.types.setTypeParser(oid, before as (value: string) => unknown);
    });
  const withDefault = (name: 'parseInt8' | 'binary') =>
    withGlobal(() => {
      Object.assign(pg.defaults, { [name]: true });
      return () => Object.assign(pg.defaults, { [name]: false });
    });
  return {
    'a parser for int8 that gives numbers': parsing(INT8, Number),
    'a parser for int8 that gives bigints': parsing(INT8, BigInt),
    'a parser for bool that gives words': parsing(BOOL, (value) => (value === 't' ? 'yes' : 'no')),
    'a parser for int4 that gives objects': parsing(INT4, (value) => ({ value })),
    'a parser for float8 that gives text': parsing(FLOAT8, (value) => `${value} ms`),
    'a parser for text that gives buffers': parsing(TEXT, (value) => Buffer.from(value)),
    'pg.defaults.parseInt8': withDefault('parseInt8'),
    'pg.defaults.binary': withDefault('binary'),
    'a pool with binary: true': withPool({ binary: true }),
    'a pool with types of its own': withPool({ types: { getTypeParser: () => (value: unknown) => ({ value }) } }),
  };
}
