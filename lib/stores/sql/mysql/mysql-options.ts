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
   * A mysql2 3 pool, or an object of TypeORM, Drizzle, Knex, MikroORM or Sequelize. The store opens its own pool with
   * the same settings, current password and connect hooks, and never uses or closes yours. Register
   * `pool.on('connection')` listeners before the application starts. The tables are in the pool's database, or else in
   * the one that a listener selects. A later `USE` does not move them. The store needs `autocommit`.
   *
   * The store uses your mysql2, not MikroORM's copy. If it needs `allowPublicKeyRetrieval`, set that in `driverOptions`
   * (in MikroORM 6, `driverOptions.connection`), because MikroORM ignores it in `clientUrl`.
   *
   * For a library on the driver `mariadb`, TLS checks the host name unless `ssl` has a `ca`, a `servername`, a
   * `checkServerIdentity` or `verifyIdentity: false`.
   */
  readonly pool?: MysqlPool | PoolOwner | undefined;
  /**
   * A URL such as `mysql://user:password@host:3306/database`, or the options of mysql2's `createPool()`. For a Unix
   * socket, add `?socketPath=/path`, which can also be spelled `socket` or `unix_socket`.
   *
   * The parameters of a URL, also as `uri`, are checked and translated as in `postgresStore()`, but certificate files
   * are read only at start-up. `ssl=true` and `tls=true` leave the checks to the option `ssl`, if you also pass that.
   */
  readonly connection?: string | URL | object | undefined;
  /**
   * The interval at which the first waiter polls. While the holder stays the same, it grows to a twentieth of the time
   * waited, up to 500 ms. With the default, a key can pass between processes about 30 times a second.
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
  readonly address: string;
  readonly tables: LockTables;
  readonly poolSize: number;
}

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
