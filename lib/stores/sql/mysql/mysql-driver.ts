import { LockOptionsError } from '../../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import { within } from '../../common/deadline.js';
import { ClientPool } from '../client-pool.js';
import { driverClass } from '../pool-template.js';
import type { Lender } from '../pooled-connection.js';
import type { Turn } from '../sql-connection.js';
import { corePool, type CoreConnection, type CorePool, type MysqlPool } from './mysql-client.js';
import { MysqlConnection } from './mysql-connection.js';
import { isReadOnly } from './mysql-errors.js';
import type { MysqlSettings } from './mysql-options.js';
import { identifySession, terminateSessions } from './server-session.js';

// More than the number of dead connections that a pool is likely to contain.
const MAX_STALE_CONNECTIONS = 20;
const CLOSE_TIMEOUT_MS = 1_000;

/** Checks connections out of the store's mysql2 pool. */
export class MysqlDriver extends ClientPool<CorePool, CoreConnection, MysqlConnection> {
  /** The statements worth preparing: those that run for every lock, and have a fixed number of parameters. */
  readonly prepared = new Set<string>();
  protected readonly isReadOnlyError = isReadOnly;
  protected readonly identify = identifySession;
  protected readonly terminate = terminateSessions;

  constructor(private readonly settings: MysqlSettings) {
    super('mysql', settings);
  }

  /** The database in the pool's configuration, if any. Available once the pool has been created. */
  get database(): string | undefined {
    const { database } = Object(this.pool?.config.connectionConfig) as { database?: unknown };
    return typeof database === 'string' && database !== '' ? database : undefined;
  }

  override connect(timeout: number, turn?: Turn): Promise<MysqlConnection> {
    return this.settings.mode === 'table' ? super.connect(timeout, turn) : this.#connectSession(timeout);
  }

  async #connectSession(timeout: number): Promise<MysqlConnection> {
    for (let attempt = 1; ; attempt += 1) {
      const connection = await super.connect(timeout);
      // Yields to the event loop, because the close event of a connection that died in the pool may still be pending.
      await new Promise(setImmediate);
      if (!connection.isEnded || attempt === MAX_STALE_CONNECTIONS) return connection;
    }
  }

  protected async create(): Promise<CorePool> {
    const { config, template } = this.settings.source;
    const pool = template ? poolLike(template, config) : await ownPool(config);
    pool.on('connection', (connection) => this.initialize(connection, this.settings.source, 'connection'));
    return pool;
  }

  protected async end(pool: CorePool): Promise<void> {
    // An unresponsive server must not block the shutdown.
    await within(new Promise((resolve) => pool.end(resolve)), CLOSE_TIMEOUT_MS, 'closing').catch(() => undefined);
  }

  protected checkOut(pool: CorePool, done: (error: unknown, client?: CoreConnection) => void): void {
    pool.getConnection(done);
  }

  protected open(client: CoreConnection, lender: Lender): MysqlConnection {
    return new MysqlConnection(client, this.address, lender, this.prepared);
  }

  protected socketOf(client: CoreConnection): unknown {
    return client.stream;
  }

  protected idleCount(pool: CorePool): number {
    return pool._freeConnections?.length ?? 0;
  }
}

/** Creates a pool with the class and the settings of the application's pool. */
function poolLike(
  template: CorePool,
  { connectionLimit, connectTimeout }: MysqlSettings['source']['config'],
): CorePool {
  const { config } = template;
  const { maxIdle = config.connectionLimit } = config;
  const Pool = driverClass(template, 'getConnection') as new (options: { config: object }) => CorePool;
  // A copy, because a pool writes to it.
  const connectionConfig: unknown = Object.create(Object.getPrototypeOf(config.connectionConfig) as object, {
    ...Object.getOwnPropertyDescriptors(config.connectionConfig),
    connectTimeout: { value: connectTimeout, enumerable: true, writable: true },
    // An application may replace the password in its pool's configuration.
    password: { get: () => config.connectionConfig.password, enumerable: true },
  });
  return new Pool({
    config: {
      ...config,
      connectionConfig,
      connectionLimit,
      // mysql2 closes idle connections only if this is below the limit.
      maxIdle: maxIdle < config.connectionLimit ? Math.min(maxIdle, connectionLimit - 1) : connectionLimit,
      waitForConnections: true,
      queueLimit: 0,
      resetOnRelease: false,
    },
  });
}

interface Mysql2 {
  readonly createPool: (options: object) => MysqlPool;
}

const installed = optionalPackage(
  'mysql2',
  'createPool',
  async (rethrow) => {
    try {
      return await import('mysql2');
    } catch (error) {
      return rethrow(error);
    }
  },
  { version: '3', exports: 'ConnectionConfig' },
);

/** Creates a mysql2 pool, which connects on first use. */
export async function ownPool(config: object, library: OptionalPackage = installed): Promise<CorePool> {
  const advice = 'the store connects with mysql2. Install mysql2, or pass a pool of it.';
  const { createPool } = await loadPackage<Mysql2>('mysqlStore', library, advice);
  try {
    return corePool(createPool(config));
  } catch (error) {
    // Only the error's name is shown, because its message may contain the password.
    throw new LockOptionsError(`mysqlStore: mysql2 refuses the connection: ${(error as Error).name}.`);
  }
}
