import {
  optionError,
  readOptions,
  rules,
  type Duration,
  type RulesFor,
  type Values,
} from '../../core/options/index.js';
import { unwrapped, type PoolOwner } from '../sql/pool-owner.js';
import { SIDE_POOL_SIZE } from '../sql/pool-template.js';
import {
  addressOf,
  connection,
  refuseOtherModes,
  SQL_SERVER_RULES,
  type SqlServerOptions,
} from '../sql/sql.options.js';
import type { LockTables } from '../sql/table-names.js';
import { corePool, poolProblem, type CorePool, type MysqlPool } from './mysql.client.js';

/** How the store locks: see {@link MysqlStoreOptions.mode}. */
export type MysqlMode = 'table' | 'row' | 'named';

/** How to reach the server (exactly one of `pool` and `connection`), and how to lock there. */
export interface MysqlStoreOptions extends SqlServerOptions {
  /**
   * A pool of your own: `mysql.createPool(…)` of mysql2 3, in its promise or its callback form, or a DataSource of TypeORM or a
   * database of Drizzle. The store opens a pool of its own with the same settings and `connection` listeners (see {@link maxConnections}).
   * It takes no connection from yours, and never closes it.
   * The tables are in the database that the pool is configured with, or else in the one that a listener selects.
   */
  readonly pool?: MysqlPool | PoolOwner | undefined;
  /**
   * `mysql://user:password@host:3306/database`, or what mysql2's `createPool()` takes. The store makes a pool of its own,
   * and closes it at shutdown.
   */
  readonly connection?: string | URL | Readonly<Record<string, unknown>> | undefined;
  /**
   * How locks are kept.
   *
   * - `'table'`: a row is a lease that ends by the server's clock unless it is renewed. Takes a session only for the length of a statement.
   * - `'row'`: a transaction holds a row by `SELECT … FOR UPDATE`, on a session of its own for as long as the lock is held.
   * - `'named'`: `GET_LOCK()`. Several locks share a session.
   *
   * @default 'table'
   */
  readonly mode?: MysqlMode | undefined;
  /** `table`: how often the first in a queue looks whether the key has become free. @default '20ms' */
  readonly pollInterval?: Duration | undefined;
  /**
   * `row` and `named`: how often a session that holds a lock verifies that its server is reachable and still the primary, and how long
   * the reply may take. @default '5s'
   */
  readonly keepAlive?: Duration | undefined;
  /**
   * `row` and `named`: how many sessions held locks and waits may take: in `row` mode one for each lock and each wait, in `named` mode one
   * for each wait and some that all locks share. Besides these, two are taken now and then for the length of a statement. In `table`
   * mode the size of the store's own pool. @default 10; 5 in mode `table` with `pool`
   */
  readonly maxConnections?: number | undefined;
}

const SHAPE = {
  place: 'mysqlStore',
  example: "{ connection: 'mysql://user:password@host:3306/database' }, or { pool } with a pool of your own",
  either: ['pool', 'connection'],
} as const;
const MOST_CONNECTIONS = 10_000;

/** What `mysqlSchema()` takes too. */
export const SCHEMA_RULES = {
  mode: rules.withDefault('table', rules.oneOf('table', 'row', 'named')),
  table: SQL_SERVER_RULES.table,
};

const RULES = {
  ...SCHEMA_RULES,
  pool: rules.optional(
    unwrapped(
      'connection with the same address, by which the store makes a pool of its own',
      rules.must<MysqlPool>('a pool of mysql2: mysql.createPool(…)', poolProblem),
    ),
  ),
  connection: rules.optional(
    connection<Readonly<Record<string, unknown>>>(
      { protocols: ['mysql:', 'mariadb:'], example: 'mysql://user:password@host:3306/database' },
      (url) => ({ uri: url.replace(/^mariadb:/i, 'mysql:') }),
    ),
  ),
  ...SQL_SERVER_RULES,
  pollInterval: rules.durationOr(20, 1),
  keepAlive: rules.durationOr(5_000, 100),
  maxConnections: rules.optional(rules.count(1, MOST_CONNECTIONS)),
} satisfies RulesFor<MysqlStoreOptions>;

export interface MysqlSettings extends Omit<Values<typeof RULES>, 'pool' | 'connection' | 'table' | 'maxConnections'> {
  readonly source: {
    /** The options of the store's pool. With a `template`, they override the template's. */
    readonly config: { readonly connectionLimit: number; readonly connectTimeout: number };
    /** The application's pool. */
    readonly template: CorePool | undefined;
  };
  /** Host, port and database, for messages. */
  readonly address: string;
  readonly tables: LockTables;
  readonly maxConnections: number;
}

/** @throws LockOptionsError */
export function readMysqlOptions(given: MysqlStoreOptions, place: string = SHAPE.place): MysqlSettings {
  const { pool, connection: config = {}, table: tables, ...settings } = readOptions({ ...SHAPE, place }, RULES, given);
  const { mode, connectTimeout } = settings;
  refuseOtherModes(
    given,
    mode,
    {
      pollInterval: { modes: ['table'] },
      keepAlive: { modes: ['row', 'named'] },
    },
    SHAPE.place,
  );
  const template = pool && corePool(pool);
  const limit = Number(config['connectionLimit']) || Infinity;
  const wanted = settings.maxConnections ?? (template && mode === 'table' ? SIDE_POOL_SIZE : undefined);
  const maxConnections = connectionsOf(wanted, mode, limit);
  const connectionLimit = mode === 'table' ? maxConnections : maxConnections + SPARE + 1;
  const own = { connectionLimit, connectTimeout, ...config, waitForConnections: true };
  return {
    ...settings,
    source: { config: own, template },
    address: addressOf(template?.config.connectionConfig ?? config, 3306),
    tables,
    maxConnections,
  };
}

/** In `row` and `named` mode, for looking at the sessions that hold or wait, and for ending them. */
const SPARE = 2;

/** How many sessions locks may take. A pool that has no room for the others would make every wait end as if the server were gone. */
function connectionsOf(given: number | undefined, mode: MysqlMode, limit: number): number {
  const spare = mode === 'table' ? 0 : SPARE;
  const room = Math.min(MOST_CONNECTIONS, limit - spare);
  if (room < 1) {
    throw optionError(
      SHAPE.place,
      `the pool's connectionLimit is ${limit}, but must be ${1 + spare} or more in mode '${mode}': ` +
        'one connection to hold or wait with, and two to look at it and to end it',
    );
  }
  if (given === undefined) return Math.min(10, room);
  if (given <= room) return given;
  throw optionError(
    SHAPE.place,
    `maxConnections is ${given}, but must be ${room} or less: the pool's connectionLimit is ${limit}` +
      (spare > 0 ? `, of which ${spare} are for looking at the others and for ending them` : ''),
  );
}
