import pg from 'pg';
import type { LockStore } from '../../../lib/core/contract/index.js';
import type { StoreConformance } from '../../../lib/testing/index.js';

const { BOOL, INT8, INT4, TEXT, FLOAT8 } = pg.types.builtins;

/**
 * pg set up in every way that changes what it makes of a row: for a pool, or for the whole process once the store is
 * there.
 */
export function pgSettings(
  connectionString: string,
  store: (pool: pg.Pool) => LockStore,
): StoreConformance['clientSettings'] {
  const on = (onEnd: (undo: () => unknown) => void, config: object = {}): LockStore => {
    const pool = new pg.Pool({ connectionString, max: 10, ...config });
    pool.on('error', () => undefined);
    onEnd(() => pool.end());
    return store(pool);
  };
  const parsing = (oid: typeof TEXT, parse: (value: string) => unknown) => (onEnd: (undo: () => unknown) => void) => {
    const before = pg.types.getTypeParser(oid);
    const made = on(onEnd);
    pg.types.setTypeParser(oid, parse);
    onEnd(() => pg.types.setTypeParser(oid, before as (value: string) => unknown));
    return made;
  };
  return {
    'a parser for int8 that gives numbers': parsing(INT8, Number),
    'a parser for int8 that gives bigints': parsing(INT8, BigInt),
    'a parser for bool that gives words': parsing(BOOL, (value) => (value === 't' ? 'yes' : 'no')),
    'a parser for int4 that gives objects': parsing(INT4, (value) => ({ value })),
    'a parser for float8 that gives text': parsing(FLOAT8, (value) => `${value} ms`),
    'a parser for text that gives buffers': parsing(TEXT, (value) => Buffer.from(value)),
    'pg.defaults.parseInt8': (onEnd) => {
      const made = on(onEnd);
      const { defaults } = pg as unknown as { defaults: { parseInt8: boolean } };
      defaults.parseInt8 = true;
      onEnd(() => (defaults.parseInt8 = false));
      return made;
    },
    'pg.defaults.binary': (onEnd) => {
      const { defaults } = pg as unknown as { defaults: { binary: boolean } };
      const made = on(onEnd);
      defaults.binary = true;
      onEnd(() => (defaults.binary = false));
      return made;
    },
    'a pool with binary: true': (onEnd) => on(onEnd, { binary: true }),
    'a pool with types of its own': (onEnd) =>
      on(onEnd, { types: { getTypeParser: () => (value: unknown) => ({ value }) } }),
  };
}
