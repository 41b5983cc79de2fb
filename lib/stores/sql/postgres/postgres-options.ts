import { readOptions, rules, type Duration, type RulesFor, type Values } from '../../../core/options/index.js';
import { poolSource, type PoolOwner } from '../../../sql-access/executor.js';
import { schemaName, type LockTables } from '../../../sql-access/table-names.js';
import { driverTimeout } from '../pool/client-pool.js';
import {
  addressOf,
  connection,
  poolSizeOf,
  refuseMisreadUrl,
  requireStreamFactory,
  SQL_SERVER_RULES,
  type SqlServerOptions,
} from '../sql-options.js';
import { clientOptionsOf, poolProblem, type PostgresPool, type PostgresSource } from './postgres-driver.js';
import { postgresUrlOptions, schemaInUrl } from './postgres-url.js';

/** The options of `postgresStore()`. Set exactly one of `pool` and `connection`. */
export interface PostgresStoreOptions extends SqlServerOptions {
  /**
   * A pg 8 `Pool`, or an object of TypeORM, Drizzle, Knex, MikroORM or Sequelize. The store opens its own pool with the
   * same settings, except `max`, `min` and `connectionTimeoutMillis`, and never uses or closes yours.
   *
   * Listeners of `pool.on('connect')` run on the store's connections too, so register them before the application
   * starts. If one sends a query, return its promise. Other listeners, and overrides in a subclass, are not called.
   */
  readonly pool?: PostgresPool | PoolOwner | undefined;
  /**
   * A URL such as `postgres://user:password@host:5432/database`, or pg's pool options. For a Unix socket, write
   * `postgres://app:secret@/shop?host=/run/postgresql`.
   *
   * The driver's parameters are passed on, those that tune another client, such as `connection_limit`, are ignored, and
   * unknown ones are refused. The TLS parameters on each line are equivalent, whatever their case, except in the URL of
   * a `pool`:
   *
   * - `sslmode=verify-full`, `ssl-mode=VERIFY_IDENTITY`, `sslaccept=strict`, `ssl=true`, `tls=true`,
   *   `channel_binding=require` (which also enables channel binding)
   * - `sslmode=verify-ca`, `verifyServerCertificate=true`
   * - `sslmode=require` or `prefer`, `ssl-mode=REQUIRED` or `PREFERRED`, `useSSL=true`, `requireSSL=true`
   * - `sslmode=no-verify`, `sslaccept=accept_invalid_certs`, `tls=skip-verify`
   *
   * `sslrootcert` or `ssl-ca` names the CA's file, and `sslcert` and `sslkey` a client certificate. Alone, `sslcert` is
   * the CA, as for Prisma. The option `ssl` adds to the URL, but cannot turn off its checks. With
   * `uselibpqcompat=true`, pg checks certificates as libpq does.
   */
  readonly connection?: string | URL | object | undefined;
  /**
   * The name of the lock table and of its `NOTIFY` channel, of at most 48 characters. Related objects are named
   * `<table>_waiter`, `<table>_fence` and `<table>_next_token`. Processes must use the same name to exclude each other.
   *
   * @default 'distributed_lock'
   */
  readonly table?: string | undefined;
  /**
   * The schema of the tables, which must exist. By default, that of the ORM in `pool`, or else the first schema in the
   * `search_path` that contains the tables, or else the first that exists. The `search_path` is read once, at start-up,
   * after the connect hooks. This option is required if the URL names another schema, as in `?schema=`, which pg
   * ignores.
   */
  readonly schema?: string | undefined;
  /**
   * The interval at which a waiter polls in case a notification was lost. A crashed waiter blocks the queue for up to
   * four intervals (at least 1 s).
   *
   * @default '500ms'
   */
  readonly pollInterval?: Duration | undefined;
  /**
   * The timeout of the periodic check of the `LISTEN` connection, and also its interval, up to 2.5 s. With
   * `maxConnections: 1`, or behind a transaction pooler, there is no such connection, and the first waiter polls every
   * 20 to 500 ms.
   *
   * @default '5s'
   */
  readonly keepAlive?: Duration | undefined;
}

const SHAPE = {
  callSite: 'postgresStore',
  example: "{ connection: 'postgres://user:password@host:5432/database' }, or { pool } with a pool of your own",
  either: ['pool', 'connection'],
} as const;

const RULES = {
  schema: schemaName,
  pool: rules.optional(
    poolSource(
      'postgres',
      rules.must<PostgresPool>('a Pool of pg 8', poolProblem),
      'connection with the same address. If the store has tables already, set schema to theirs, or it starts without its locks and records',
    ),
  ),
  connection: rules.optional(
    connection(
      {
        protocols: ['postgres:', 'postgresql:'],
        // `/folder database`, `socket:/folder?db=…`, or `postgres://user:password@/database?host=/folder`.
        hostless: /^(socket:|(socket|postgres|postgresql):\/\/[^/?#]*@)?\/[^@?]*(\?|$)/i,
        example: 'postgres://user:password@host:5432/database',
        // pg does not decode %40, %3F or %23 in a database name.
        databaseAdvice:
          "If the database name has '@', '?' or '#', pass { host, user, password, database } instead of a URL",
      },
      'connectionString',
      postgresUrlOptions,
    ),
  ),
  ...SQL_SERVER_RULES,
  pollInterval: rules.durationOr(500),
  keepAlive: rules.durationOr(5_000),
} satisfies RulesFor<PostgresStoreOptions>;

export interface PostgresSettings extends Omit<
  Values<typeof RULES>,
  'pool' | 'connection' | 'table' | 'maxConnections'
> {
  readonly source: PostgresSource;
  /** The schema that the connection names for another client, and that pg ignores. */
  readonly namedSchema: unknown;
  readonly address: string;
  readonly tables: LockTables;
  readonly channel: string;
  readonly poolSize: number;
  /** LISTEN occupies one connection, so it needs a pool of at least two. */
  readonly listens: boolean;
}

export function readPostgresOptions(given: PostgresStoreOptions, callSite: string = SHAPE.callSite): PostgresSettings {
  const {
    pool,
    connection: config = {},
    table: tables,
    maxConnections,
    ...settings
  } = readOptions({ ...SHAPE, callSite }, RULES, given);
  const poolSize = poolSizeOf({ pool, config, maxConnections }, 'max', callSite);
  const limits = {
    max: poolSize,
    // One connection stays open longer, because a busy process may not manage a login in time: it takes several turns
    // of the event loop, and SCRAM queues on libuv's thread pool.
    min: 1,
    connectionTimeoutMillis: driverTimeout(settings.connectTimeout),
  };
  const own = { ...pool?.settings, ...limits, ...config };
  const source = { config: own, template: pool?.pool, onConnect: pool?.onConnect };
  const clientOptions = clientOptionsOf(source);
  requireStreamFactory(clientOptions, callSite);
  refuseMisreadUrl(clientOptions, callSite);
  return {
    ...settings,
    schema: settings.schema ?? schemaName(pool?.schema, 'the schema of pool', callSite),
    source,
    namedSchema: schemaInUrl(clientOptions['connectionString']) ?? clientOptions['schema'],
    address: addressOf(clientOptions, {
      host: process.env['PGHOST'],
      port: process.env['PGPORT'] || 5432,
      database: process.env['PGDATABASE'],
    }),
    tables,
    channel: tables.lock,
    poolSize,
    listens: poolSize > 1,
  };
}
