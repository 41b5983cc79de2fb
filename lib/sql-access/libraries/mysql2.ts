import { promisify } from 'node:util';
import { hasMethod, isObject } from '../../core/options/index.js';
import { inherits } from '../../utils/members.js';
import { MYSQL_PLAIN } from '../results.js';
import { has, type Client, type Statement } from './common/client.js';
import { affectedRows } from './common/driver-results.js';
import { notATransaction } from './common/unusable.js';

type Mysql2Call = (options: object, done: (error: unknown, result: unknown) => void) => void;

interface Mysql2 {
  readonly query: Mysql2Call;
  readonly execute: Mysql2Call;
  /** Each connection of a pool has its own copy, except in older versions. */
  readonly config?: unknown;
  /** The promise API wraps the callback API. */
  readonly connection?: unknown;
  readonly pool?: unknown;
}

export function mysql2(db: unknown): Client | undefined {
  if (!has<Mysql2>(db, 'query', 'execute')) return undefined;
  const core = [db.connection, db.pool].find((inner) => has<Mysql2>(inner, 'query', 'execute')) ?? db;
  const { config } = core;
  if (!isObject(config)) return undefined;
  const isPool = hasMethod(core, 'getConnection');
  const run = ({ sql, values, plain }: Statement): Promise<unknown> => {
    const options = { ...(plain ? MYSQL_PLAIN : { rowsAsArray: false, nestTables: false }), sql };
    // MySQL cannot prepare SAVEPOINT.
    if (values.length === 0) return promisify(core.query).call(core, options);
    return promisify(core.execute).call(core, { ...options, values });
  };
  return {
    name: isPool ? 'a Pool of mysql2' : 'a connection of mysql2',
    database: 'mysql',
    placeholders: 'native',
    query: run,
    execute: async (statement) => affectedRows(await run(statement)),
    transaction: () =>
      isPool
        ? notATransaction('a connection from pool.getConnection() after its beginTransaction()')
        : { connection: core, origin: config, isKnownOpen: false },
  };
}

export const isMysqlConnection = (db: object): boolean => inherits(db, 'beginTransaction', 'changeUser');
