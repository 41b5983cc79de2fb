import { readOptions, rules, type Duration, type RulesFor, type Values } from '../../../core/options/index.js';
import { poolSource, type PoolOwner } from '../../../sql-access/executor.js';
import type { LockTables } from '../../../sql-access/table-names.js';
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
import { callbackPool, poolProblem, type MysqlPool, type MysqlSource } from './mysql-driver.js';
import { hasSocket, mysqlUrlOptions } from './mysql-url.js';
import { optionsOf } from './mysql2-internals.js';

/** The options of `mysqlStore()`. Set exactly one of `pool` and `connection`. */
export interface MysqlStoreOptions extends SqlServerOptions {
  /**
   * A mysql2 3 pool (promise or callback API), or an object of TypeORM, Drizzle, Knex, MikroORM or Sequelize. The store
   * opens its own pool with the same settings and connect hooks (see `maxConnections`). It takes no connection
   * from your pool, and never closes it. The tables are in the pool's configured database, or else in the one that a
   * listener selects.
   *
   * A later `USE`, as for a tenant, does not affect the store. It uses the pool's `ssl`, `stream` and `authPlugins`,
   * which IAM authentication needs, and reads its password for each new connection. Listeners of
   * `pool.on('connection')` run on the store's connections too, so register them before the application starts.
   *
   * The store needs `autocommit`. If your application turns that off, give the store a separate pool, because turning
   * it on in yours would defeat your rollbacks.
   *
   * MikroORM has its own copy of mysql2, while the store uses the one that you install. If only yours needs
   * `allowPublicKeyRetrieval`, install the same version, or set that option in `driverOptions` (in MikroORM 6,
   * `driverOptions.connection`). MikroORM ignores it in `clientUrl`.
   *
   * For a library on the driver `mariadb`, the store sets `ssl.verifyIdentity` if the host is a name, unless `ssl` has
   * a `ca`, a `servername`, a `checkServerIdentity` or `verifyIdentity: false`.
   */
  readonly pool?: MysqlPool | PoolOwner | undefined;
  /**
   * A URL such as `mysql://user:password@host:3306/database`, or the options of mysql2's `createPool()`. The store
   * creates a pool from it, and closes that at shutdown. For a Unix socket, add `?socketPath=/path`, which can also be
   * spelled `socket` or `unix_socket`.
   *
   * The parameters of the URL, also as a `uri`, are checked and translated as for the `connection` of
   * `postgresStore()`. The files of certificates are read once, at start-up. Unlike `sslmode=verify-full`, `ssl=true`
   * and `tls=true` leave the checks to the option `ssl`, if you also pass that.
   */
  readonly connection?: string | URL | object | undefined;
  /**
   * The interval at which the first waiter polls for the key. While the holder stays the same, it grows to a twentieth
   * of the time waited, up to 500 ms. An idle leader candidate therefore sends about 250 statements a minute.
   *
   * With the default, a key passes from one process to another about 30 times a second, as measured on MariaDB.
   *
   * @default '20ms'
   */
  readonly pollInterval?: Duration | undefined;
}

const SHAPE = {
  callSite: 'mysqlStore',
  example: "{ connection: 'mysql://user:password@host:3306/database' }, or { pool } with a pool of your own",
  either: ['pool', 'connection'],
} as const;

const RULES = {
  pool: rules.optional(
    poolSource(
      'mysql',
      rules.must<MysqlPool>('a pool of mysql2: mysql.createPool(…)', poolProblem),
      'connection with the same address and database, from which the store creates its own pool',
    ),
  ),
  connection: rules.optional(
    connection(
      {
        protocols: ['mysql:', 'mariadb:'],
        example: 'mysql://user:password@host:3306/database',
        databaseAdvice: 'Do the same in a database name',
        // mysql2 would connect to localhost.
        problem: (url) => (url.hostname || hasSocket(url) ? undefined : 'has no host'),
      },
      'uri',
      mysqlUrlOptions,
    ),
  ),
  ...SQL_SERVER_RULES,
  pollInterval: rules.durationOr(20, 1),
} satisfies RulesFor<MysqlStoreOptions>;

export interface MysqlSettings extends Omit<Values<typeof RULES>, 'pool' | 'connection' | 'table' | 'maxConnections'> {
  readonly source: MysqlSource;
  /** Host, port and database, for messages. */
  readonly address: string;
  readonly tables: LockTables;
  readonly poolSize: number;
}

/** @throws LockOptionsError */
export function readMysqlOptions(given: MysqlStoreOptions, callSite: string = SHAPE.callSite): MysqlSettings {
  const {
    pool,
    connection: config = {},
    table: tables,
    maxConnections,
    ...settings
  } = readOptions({ ...SHAPE, callSite }, RULES, given);
  const connectTimeout = driverTimeout(settings.connectTimeout);
  const template = pool?.pool && callbackPool(pool.pool);
  const poolSize = poolSizeOf({ pool, config, maxConnections }, 'connectionLimit', callSite);
  const own = { ...pool?.settings, connectionLimit: poolSize, connectTimeout, ...config, waitForConnections: true };
  const clientOptions = template ? optionsOf(template) : own;
  requireStreamFactory(clientOptions, callSite);
  refuseMisreadUrl(clientOptions, callSite);
  return {
    ...settings,
    source: { config: own, template, onConnect: pool?.onConnect },
    address: addressOf(clientOptions, { port: 3306 }),
    tables,
    poolSize,
  };
}
