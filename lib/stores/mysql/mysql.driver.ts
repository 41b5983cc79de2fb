import { LockUnavailableError, LockOptionsError } from '../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../core/load-package.js';
import { within } from '../shared/bounded.js';
import { ClientPool } from '../sql/client.pool.js';
import { driverClass } from '../sql/pool-template.js';
import { corePool, type CoreConnection, type CorePool, type MysqlPool } from './mysql.client.js';
import { MysqlConnection } from './mysql.connection.js';
import { isReadOnly } from './mysql.errors.js';
import type { MysqlSettings } from './mysql.options.js';

// More than a pool is likely to have lost at once.
const STALE_CONNECTIONS = 20;
const CLOSE_TIMEOUT = 1_000;

/** Takes sessions out of a pool of mysql2. */
export class MysqlDriver extends ClientPool<CorePool, CoreConnection, MysqlConnection> {
  /** Statements that are worth the preparation: those of each lock. Lists of any length are not. */
  readonly prepared = new Set<string>();
  protected readonly isReadOnlyError = isReadOnly;

  constructor(private readonly settings: MysqlSettings) {
    super(settings.address);
  }

  /** What sessions select, if the pool says so; known once it is made. */
  get database(): string | undefined {
    const { database } = Object(this.pool?.config.connectionConfig) as { database?: unknown };
    return typeof database === 'string' && database !== '' ? database : undefined;
  }

  async connect(timeout: number, taken?: MysqlConnection): Promise<MysqlConnection> {
    const pool = this.pool ?? (await this.made());
    for (let tries = 1; ; tries += 1) {
      const connection = await ((tries === 1 && taken) || this.take(pool, timeout));
      await this.initialized(connection, timeout);
      if (this.settings.mode === 'table') return connection;
      // The end of a connection that lay in the pool may have come, and not been read yet: all else would go wrong with it.
      await new Promise(setImmediate);
      if (!connection.isOver || tries === STALE_CONNECTIONS) return connection;
    }
  }

  isReady(connection: MysqlConnection, text: string): boolean {
    return this.settings.mode === 'table' && connection.isReadyFor(text);
  }

  protected async make(): Promise<CorePool> {
    const { config, template } = this.settings.source;
    const pool = template ? poolLike(template, config) : await ownPool(config);
    pool.on('connection', (connection) => this.initialize(connection, template, 'connection'));
    return pool;
  }

  protected async end(pool: CorePool): Promise<void> {
    // A server that does not answer must not keep anybody from closing.
    await within(new Promise((resolve) => pool.end(resolve)), CLOSE_TIMEOUT, 'closing').catch(() => undefined);
  }

  protected ask(pool: CorePool, done: (error: unknown, client?: CoreConnection) => void): void {
    pool.getConnection(done);
  }

  protected open(client: CoreConnection): MysqlConnection {
    return new MysqlConnection(client, this.address, this.prepared);
  }

  protected idleCount(pool: CorePool): number {
    return pool._freeConnections?.length ?? 0;
  }

  inUse(): undefined {
    return undefined;
  }

  lateError(timeout: number): LockUnavailableError {
    return new LockUnavailableError(`mysql at ${this.address}: no connection within ${timeout} ms`);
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

/** Makes a pool of mysql2, which connects when it is used. */
export async function ownPool(config: object, library: OptionalPackage = installed): Promise<CorePool> {
  const advice = 'connection needs a client. Install mysql2, or pass a pool.';
  const { createPool } = await loadPackage<Mysql2>('mysqlStore', library, advice);
  try {
    return corePool(createPool(config));
  } catch (error) {
    // It would show what it was given, password and all.
    throw new LockOptionsError(`mysqlStore: mysql2 refuses the connection: ${(error as Error).name}.`);
  }
}
