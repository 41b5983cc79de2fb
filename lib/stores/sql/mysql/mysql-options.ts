import {
  optionError,
  readOptions,
  rules,
  type Duration,
  type RulesFor,
  type Values,
} from '../../../core/options/index.js';
import { poolSource, type PoolOwner } from '../../../sql/executor.js';
import type { LockTables } from '../../../sql/table-names.js';
import { SIDE_POOL_SIZE } from '../pool/pool-template.js';
import {
  addressOf,
  connection,
  idleTimeoutOf,
  refuseOtherModes,
  SQL_SERVER_RULES,
  type SqlServerOptions,
} from '../sql-options.js';
import { callbackPool, poolProblem, type MysqlPool, type MysqlSource } from './mysql-driver.js';
import { optionsOf } from './mysql2-internals.js';

/** The locking mechanism of the store: see {@link MysqlStoreOptions.mode}. */
export type MysqlMode = 'table' | 'row' | 'named';

/** The options of `mysqlStore()`. Set exactly one of `pool` and `connection`. */
export interface MysqlStoreOptions extends SqlServerOptions {
  /**
   * A mysql2 3 pool (promise or callback API), or an object of TypeORM, Drizzle, Knex, MikroORM or Sequelize. The store
   * opens its own pool with the same settings and connect hooks (see {@link maxConnections}). It takes no connection
   * from your pool, and never closes it. The tables are in the pool's configured database, or else in the one that a
   * listener selects.
   */
  readonly pool?: MysqlPool | PoolOwner | undefined;
  /**
   * A URL such as `mysql://user:password@host:3306/database`, or the options of mysql2's `createPool()`. The store
   * creates a pool from it, and closes that at shutdown.
   */
  readonly connection?: string | URL | object | undefined;
  /**
   * The locking mechanism.
   *
   * - `'table'`: a lease stored in a row, which expires by the server's clock unless it is renewed. It uses a
   *   connection only for each statement.
   * - `'row'`: a row locked by `SELECT … FOR UPDATE`, in a transaction on a dedicated session.
   * - `'named'`: `GET_LOCK()`, on sessions that several locks share.
   *
   * @default 'table'
   */
  readonly mode?: MysqlMode | undefined;
  /**
   * Mode `table`: the interval at which the first waiter polls for the key. In a long wait, it grows to 500 ms.
   * @default '20ms'
   */
  readonly pollInterval?: Duration | undefined;
  /**
   * Modes `row` and `named`: the interval at which a session that holds locks verifies that its server is reachable and
   * still the primary, and the timeout of that check.
   *
   * @default '5s'
   */
  readonly keepAlive?: Duration | undefined;
  /**
   * Mode `table`: the size of the store's pool. Modes `row` and `named`: the maximum number of sessions for held locks
   * and waits. Each wait uses one session. A held lock uses one (`row`) or shares one (`named`). The pool has up to
   * three more connections for short statements. In every mode, one further connection terminates the sessions of
   * statements that have timed out.
   *
   * @default 10; 5 in mode `table` with `pool`
   */
  readonly maxConnections?: number | undefined;
}

const SHAPE = {
  callSite: 'mysqlStore',
  example: "{ connection: 'mysql://user:password@host:3306/database' }, or { pool } with a pool of your own",
  either: ['pool', 'connection'],
} as const;
const MAX_CONNECTIONS = 10_000;
/** Modes `row` and `named`: the connections reserved for monitoring and terminating the other sessions. */
const SPARE_CONNECTIONS = 2;

const RULES = {
  mode: rules.withDefault('table', rules.oneOf('table', 'row', 'named')),
  pool: rules.optional(
    poolSource(
      'mysql',
      rules.must<MysqlPool>('a pool of mysql2: mysql.createPool(…)', poolProblem),
      'connection with the same address, from which the store creates its own pool',
    ),
  ),
  connection: rules.optional(
    connection({ protocols: ['mysql:', 'mariadb:'], example: 'mysql://user:password@host:3306/database' }, (url) => ({
      uri: url.replace(/^mariadb:/i, 'mysql:'),
    })),
  ),
  ...SQL_SERVER_RULES,
  pollInterval: rules.durationOr(20, 1),
  keepAlive: rules.durationOr(5_000, 100),
  maxConnections: rules.optional(rules.count(1, MAX_CONNECTIONS)),
} satisfies RulesFor<MysqlStoreOptions>;

export interface MysqlSettings extends Omit<Values<typeof RULES>, 'pool' | 'connection' | 'table' | 'maxConnections'> {
  readonly source: MysqlSource;
  /** Host, port and database, for messages. */
  readonly address: string;
  readonly tables: LockTables;
  /** The idle time after which the server terminates a session that holds locks, in ms. */
  readonly idleTimeout: number;
  readonly maxConnections: number;
  readonly poolSize: number;
}

/** @throws LockOptionsError */
export function readMysqlOptions(given: MysqlStoreOptions, callSite: string = SHAPE.callSite): MysqlSettings {
  const {
    pool,
    connection: config = {},
    table: tables,
    ...settings
  } = readOptions({ ...SHAPE, callSite }, RULES, given);
  const { mode, connectTimeout, keepAlive } = settings;
  refuseOtherModes(given, mode, { pollInterval: ['table'], keepAlive: ['row', 'named'] }, SHAPE.callSite);
  const template = pool?.pool && callbackPool(pool.pool);
  const limit = Number(config['connectionLimit']) || Infinity;
  const wanted = settings.maxConnections ?? (pool && mode === 'table' ? SIDE_POOL_SIZE : undefined);
  const maxConnections = connectionsOf(wanted, mode, limit);
  const connectionLimit = mode === 'table' ? maxConnections : maxConnections + SPARE_CONNECTIONS + 1;
  const own = { ...pool?.settings, connectionLimit, connectTimeout, ...config, waitForConnections: true };
  return {
    ...settings,
    source: { config: own, template, onConnect: pool?.onConnect },
    address: addressOf(template ? optionsOf(template) : own, 3306),
    tables,
    idleTimeout: idleTimeoutOf(keepAlive),
    maxConnections,
    poolSize: limit === Infinity ? connectionLimit : limit,
  };
}

/** Returns the number of sessions available to locks. Without spare connections, every wait would fail as an outage. */
function connectionsOf(given: number | undefined, mode: MysqlMode, limit: number): number {
  const spare = mode === 'table' ? 0 : SPARE_CONNECTIONS;
  const room = Math.min(MAX_CONNECTIONS, limit - spare);
  if (room < 1) {
    throw optionError(
      SHAPE.callSite,
      `the pool's connectionLimit is ${limit}, but must be ${1 + spare} or more in mode '${mode}': ` +
        'one connection to hold or wait for locks, and two to monitor and terminate it',
    );
  }
  if (given === undefined) return Math.min(10, room);
  if (given <= room) return given;
  throw optionError(
    SHAPE.callSite,
    `maxConnections is ${given}, but must be ${room} or less: the pool's connectionLimit is ${limit}` +
      (spare > 0 ? `, of which ${spare} are reserved for monitoring and terminating the others` : ''),
  );
}
