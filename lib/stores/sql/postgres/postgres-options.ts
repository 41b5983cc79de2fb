import {
  optionError,
  readOptions,
  rules,
  type Duration,
  type RulesFor,
  type Values,
} from '../../../core/options/index.js';
import { poolSource, type PoolOwner } from '../../../sql/executor.js';
import { schemaName, type LockTables } from '../../../sql/table-names.js';
import { SIDE_POOL_SIZE } from '../pool/pool-template.js';
import {
  addressOf,
  connection,
  idleTimeoutOf,
  refuseOtherModes,
  SQL_SERVER_RULES,
  type SqlServerOptions,
} from '../sql-options.js';
import { internalsOf } from './pg-internals.js';
import { poolProblem, type PostgresPool, type PostgresSource } from './postgres-driver.js';

/** The locking mechanism of the store: see {@link PostgresStoreOptions.mode}. */
export type PostgresMode = 'table' | 'row' | 'advisory';

/** The options of `postgresStore()`. Set exactly one of `pool` and `connection`. Requires PostgreSQL 12 or later. */
export interface PostgresStoreOptions extends SqlServerOptions {
  /**
   * A pg 8 `Pool`, or an object of TypeORM, Drizzle, Knex, MikroORM or Sequelize. The store opens its own pool with the
   * same settings and connect hooks (see `maxConnections`). It takes no connection from your pool, and never closes it.
   */
  readonly pool?: PostgresPool | PoolOwner | undefined;
  /**
   * A URL such as `postgres://user:password@host:5432/database`, or pg's pool options. The store creates a pool from
   * it, and closes that at shutdown.
   */
  readonly connection?: string | URL | object | undefined;
  /**
   * The locking mechanism.
   *
   * - `'table'`: a lease stored in a table row.
   * - `'row'`: a row locked by a transaction on a dedicated session.
   * - `'advisory'`: `pg_advisory_lock`, on sessions that several locks share.
   *
   * @default 'table'
   */
  readonly mode?: PostgresMode | undefined;
  /**
   * The name of the lock table. Related objects are named `<table>_waiter`, `<table>_fence`, `<table>_next_token` and
   * `<table>_row`. Stores exclude each other when they use the same table and mode; advisory locks apply to the whole
   * database, whatever the table.
   *
   * @default 'distributed_lock'
   */
  readonly table?: string | undefined;
  /**
   * The schema of the tables. By default, the `schema` option of the TypeORM, MikroORM or Sequelize in `pool`. Without
   * that, the first schema in the `search_path` that contains them, or else the first that exists. The `search_path` is
   * the session default, or the one that a connect hook sets; it is read once, at start-up.
   */
  readonly schema?: string | undefined;
  /**
   * Mode `table`: the interval at which a waiter polls in addition to being notified. It limits the delay after a lost
   * notification, so the default is longer than in the stores that only poll. A crashed waiter blocks the queue for up
   * to four intervals (at least 1 s).
   *
   * @default '500ms'
   */
  readonly pollInterval?: Duration | undefined;
  /**
   * The interval at which a session that holds locks, or listens (mode `table`), verifies that its server is the
   * primary. If it is not, or does not reply within another interval, the session is closed and its locks are lost. The
   * server terminates a session with locks that has been idle for six intervals (at least one minute).
   *
   * @default '5s'
   */
  readonly keepAlive?: Duration | undefined;
  /**
   * Mode `table`: the size of the store's pool. Modes `row` and `advisory`: the maximum number of sessions for held
   * locks and waits; the pool has two more. Each wait uses one session. A held lock uses one (`row`) or shares one
   * (`advisory`). A call that finds no free session fails with `LockUnavailableError`. In every mode, one further
   * connection terminates the sessions of statements that have timed out.
   *
   * @default 10; 5 in mode `table` with `pool`
   */
  readonly maxConnections?: number | undefined;
}

const SHAPE = {
  callSite: 'postgresStore',
  example: "{ connection: 'postgres://user:password@host:5432/database' }, or { pool } with a pool of your own",
  either: ['pool', 'connection'],
} as const;

const RULES = {
  mode: rules.withDefault('table', rules.oneOf('table', 'row', 'advisory')),
  schema: schemaName,
  pool: rules.optional(
    poolSource(
      'postgres',
      rules.must<PostgresPool>('a Pool of pg 8', poolProblem),
      'connection with the same address, from which the store creates its own small pool',
    ),
  ),
  connection: rules.optional(
    connection(
      { protocols: ['postgres:', 'postgresql:'], example: 'postgres://user:password@host:5432/database' },
      (url) => ({ connectionString: url }),
    ),
  ),
  ...SQL_SERVER_RULES,
  pollInterval: rules.durationOr(500),
  keepAlive: rules.durationOr(5_000),
  maxConnections: rules.optional(rules.count(1)),
} satisfies RulesFor<PostgresStoreOptions>;

export interface PostgresSettings extends Omit<Values<typeof RULES>, 'pool' | 'connection' | 'table'> {
  readonly source: PostgresSource;
  /** Host, port and database, for messages. */
  readonly address: string;
  readonly tables: LockTables;
  /** The NOTIFY channel on which waiters are told of releases. */
  readonly channel: string;
  /** The idle time after which the server terminates a session that holds locks, in ms. */
  readonly idleTimeout: number;
  readonly maxConnections: number;
  readonly poolSize: number;
  /** Whether the pool is large enough for LISTEN, which occupies one connection while there are waiters. */
  readonly listens: boolean;
}

/** @throws LockOptionsError */
export function readPostgresOptions(given: PostgresStoreOptions, callSite: string = SHAPE.callSite): PostgresSettings {
  const {
    pool,
    connection: config = {},
    table: tables,
    ...settings
  } = readOptions({ ...SHAPE, callSite }, RULES, given);
  const { mode, connectTimeout, keepAlive } = settings;
  refuseOtherModes(given, mode, { pollInterval: ['table'] }, SHAPE.callSite);
  const size = Number(config['max']) || Infinity;
  if (mode !== 'table' && size < 2) {
    throw optionError(
      SHAPE.callSite,
      `mode '${mode}' needs a pool of at least 2: one session to hold locks, and one for other queries`,
    );
  }
  const maxConnections = connectionsOf(settings.maxConnections, mode, size, pool !== undefined);
  const max = mode === 'table' ? maxConnections : maxConnections + 2;
  // Slightly longer than the caller's timeout. Without it, pg would wait forever for an unresponsive server.
  const limits = { max, min: 0, connectionTimeoutMillis: connectTimeout + 500 };
  const own = { keepAlive: true, ...pool?.settings, ...limits, ...config };
  return {
    ...settings,
    schema: settings.schema ?? schemaName(pool?.schema, 'the schema of pool', callSite),
    source: { config: own, template: pool?.pool, onConnect: pool?.onConnect },
    address: addressOf((pool?.pool && internalsOf(pool.pool)?.options) ?? own, 5432),
    tables,
    channel: tables.lock,
    idleTimeout: idleTimeoutOf(keepAlive),
    maxConnections,
    poolSize: size === Infinity ? max : size,
    listens: size > 1 && max > 1,
  };
}

/** @param max the `max` in the option `connection` */
function connectionsOf(given: number | undefined, mode: PostgresMode, max: number, hasPool: boolean): number {
  if (mode === 'table') {
    if (max === Infinity) return given ?? (hasPool ? SIDE_POOL_SIZE : 10);
    if (given === undefined) return max;
    throw optionError(SHAPE.callSite, `maxConnections and connection.max both set the size of the pool. Leave one out`);
  }
  if (given === undefined) return Math.max(1, Math.min(10, max - 1));
  if (given < max) return given;
  throw optionError(
    SHAPE.callSite,
    `maxConnections is ${given}, but must be less than the pool's max (${max}): ` +
      'the store needs a session for queries while the others hold locks or wait',
  );
}
