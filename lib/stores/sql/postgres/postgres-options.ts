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

/** The options of `postgresStore()`. Set exactly one of `pool` and `connection`. Requires PostgreSQL 12 or later. */
export interface PostgresStoreOptions extends SqlServerOptions {
  /**
   * A pg 8 `Pool`, or an object of TypeORM, Drizzle, Knex, MikroORM or Sequelize. The store opens its own pool with the
   * same settings and connect hooks (see `maxConnections`). It takes no connection from your pool and never closes it,
   * and you can end your pool at any time.
   *
   * All options are copied, including `ssl` and functions such as `password` and `onConnect`, except for `max`, `min`
   * and `connectionTimeoutMillis`. Listeners of `pool.on('connect')` run on the store's connections too, so register
   * them before the application starts. If one sends a query, return its promise. Other listeners, and methods that you
   * override in a subclass, are not called.
   */
  readonly pool?: PostgresPool | PoolOwner | undefined;
  /**
   * A URL such as `postgres://user:password@host:5432/database`, or pg's pool options. The store creates a pool from
   * it, and closes that at shutdown. For a Unix socket, write `postgres://app:secret@/shop?host=/run/postgresql`.
   *
   * The store checks each parameter of the URL, also as a `connectionString`. It passes on those of the driver, and
   * ignores those that tune another client, such as `connection_limit`, `pool_timeout`, `pgbouncer` or
   * `serverTimezone`. It refuses an unknown one, such as `dbname`, `hostaddr` or `sslidentity`. If another client needs
   * that, give the store a copy of the URL without it.
   *
   * The parameters for TLS can have any case, with or without `-` and `_`. Each line lists equivalent spellings. They
   * are translated only here, and not in the URL of a `pool`:
   *
   * - `sslmode=verify-full`, `ssl-mode=VERIFY_IDENTITY`, `sslaccept=strict`, `ssl=true`, `tls=true`
   * - `sslmode=verify-ca`, `verifyServerCertificate=true`
   * - `sslmode=require` or `prefer`, `ssl-mode=REQUIRED` or `PREFERRED`, `useSSL=true`, `requireSSL=true`
   * - `sslmode=no-verify`, `sslaccept=accept_invalid_certs`, `tls=skip-verify`
   *
   * `sslrootcert` or `ssl-ca` names the file of the CA, and `sslcert` and `sslkey` those of a client certificate.
   * Without `sslkey`, `sslcert` is the CA, as for Prisma. Paths are relative to the working directory. The driver's
   * option `ssl` adds to the URL, and cannot turn off a check of the certificate that the URL asks for.
   *
   * With `uselibpqcompat=true`, pg checks certificates as libpq does. `channel_binding=require` turns channel binding
   * on, and also counts as `sslmode=verify-full`, because pg cannot insist on it.
   */
  readonly connection?: string | URL | object | undefined;
  /**
   * The name of the lock table. Related objects are named `<table>_waiter`, `<table>_fence` and `<table>_next_token`.
   * Processes must use the same name to exclude each other.
   *
   * The name has at most 48 characters. The store also uses it for its `NOTIFY` channel.
   *
   * @default 'distributed_lock'
   */
  readonly table?: string | undefined;
  /**
   * The schema of the tables. By default, the `schema` option of the TypeORM, MikroORM or Sequelize in `pool`. Without
   * that, the first schema in the `search_path` that contains them, or else the first that exists. The `search_path` is
   * the session default, or the one that a connect hook sets; it is read once, at start-up. Required if the URL names
   * another schema with `?schema=`, `?currentSchema=` or `?search_path=`, which pg ignores.
   *
   * With `search_path = staging, public` and no `schema`, staging can share the locks in `public` with production. Set
   * `schema: 'staging'` to keep it apart. The schema must exist.
   */
  readonly schema?: string | undefined;
  /**
   * The interval at which a waiter polls in addition to being notified. It limits the delay after a lost notification,
   * so the default is longer than in the stores that only poll. A crashed waiter blocks the queue for up to four
   * intervals (at least 1 s).
   *
   * @default '500ms'
   */
  readonly pollInterval?: Duration | undefined;
  /**
   * The timeout of the periodic check of the `LISTEN` connection, and also its interval, up to 2.5 s. The connection is
   * replaced if its server does not reply in time, or is no longer the primary.
   *
   * That connection is one of the store's pool, and listens only while calls are waiting. With `maxConnections: 1`, or
   * behind a transaction pooler, the first waiter polls every 20 to 500 ms instead.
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
  /** The schema that the URL or the options name for another client, and that pg ignores. */
  readonly namedSchema: unknown;
  /** Host, port and database, for messages. */
  readonly address: string;
  readonly tables: LockTables;
  /** The NOTIFY channel on which waiters are told of releases. */
  readonly channel: string;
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
