import { loadPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import { ClientPool, type PoolSettings } from '../client-pool.js';
import { driverClass } from '../pool-template.js';
import type { Lender } from '../pooled-connection.js';
import type { PgClient, PgConfig, PgPool, PgSource, PgTemplate } from './postgres-client.js';
import { PgConnection, socketOf, type Preparing } from './postgres-connection.js';
import { isReadOnly } from './postgres-errors.js';
import { identifySession, terminateSessions } from './server-session.js';

/** The store's pool. */
interface OwnPool extends PgPool {
  readonly idleCount: number;
  on(event: 'connect' | 'error', listener: (client: PgClient) => void): unknown;
  end(): Promise<void>;
}

/** Checks connections out of the store's pg pool. */
export class PgSessions extends ClientPool<OwnPool, PgClient, PgConnection> {
  protected readonly isReadOnlyError = isReadOnly;
  protected readonly identify = identifySession;
  protected readonly terminate = terminateSessions;
  protected readonly socketOf = socketOf;
  readonly #preparing: Preparing = { on: true };

  constructor(private readonly settings: PoolSettings & { readonly source: PgSource }) {
    super('PostgreSQL', settings);
  }

  protected async create(): Promise<OwnPool> {
    const { config, template } = this.settings.source;
    const pool = template ? poolLike(template, config) : await ownPool(config);
    pool.on('connect', (client) => this.initialize(client, this.settings.source, 'connect'));
    // Without a listener, an error on an idle connection would crash the process.
    pool.on('error', () => undefined);
    return pool;
  }

  protected async end(pool: OwnPool): Promise<void> {
    const ended = pool.end();
    abortConnecting(pool);
    await ended;
  }

  protected checkOut(pool: OwnPool, done: (error: unknown, client?: PgClient) => void): void {
    // Uses the callback API: an error emitted at checkout would crash the process before a promise could settle.
    pool.connect(done);
  }

  protected open(client: PgClient, lender: Lender): PgConnection {
    return new PgConnection(client, this.address, lender, this.#preparing);
  }

  protected idleCount({ idleCount }: OwnPool): number {
    return idleCount;
  }
}

/** Private fields of pg 8's pool. All are optional, because a later version may remove them. */
interface PoolInternals {
  readonly _clients?: readonly (PgClient & { readonly _connected?: boolean })[];
}

/** Aborts pending connection attempts: `pool.end()` would wait for them as long as the server is unresponsive. */
function abortConnecting(pool: PgPool): void {
  for (const client of [...((pool as PoolInternals)._clients ?? [])]) {
    if (client._connected === false) socketOf(client)?.destroy?.();
  }
}

interface Pg {
  readonly Pool: new (config: PgConfig) => OwnPool;
  readonly Client: new (config: object) => object;
}

const installed = optionalPackage(
  'pg',
  'Pool',
  async (rethrow) => {
    try {
      return await import('pg');
    } catch (error) {
      return rethrow(error);
    }
  },
  { version: '8.11', exports: 'escapeIdentifier' },
);

/** Creates a pg pool, which connects on first use. @throws LockOptionsError when pg cannot be loaded */
export async function ownPool(config: PgConfig, library: OptionalPackage = installed): Promise<OwnPool> {
  const advice = 'the store connects with pg. Install pg, or pass a pool of it.';
  return createPool(await loadPackage<Pg>('postgresStore', library, advice), config, config);
}

/** Creates a pool with the classes and the settings of the application's pool. */
function poolLike(template: PgTemplate, { max, connectionTimeoutMillis }: PgConfig): OwnPool {
  const { options, Client } = template;
  const config = {
    ...options,
    max,
    min: 0,
    Client,
    connectionTimeoutMillis,
  };
  return createPool({ Pool: driverClass(template, 'connect') as Pg['Pool'], Client }, config, options);
}

/**
 * @param clientOptions read for each new connection, because an application may replace the password in its pool's
 *   options
 */
function createPool(classes: Pg, config: PgConfig, clientOptions: PgConfig): OwnPool {
  const { connectionTimeoutMillis, Client = classes.Client, ...poolOptions } = config;
  // The timeout is passed only to the clients, because the pool would start a timer for every checkout.
  class TimedClient extends (Client as Pg['Client']) {
    constructor() {
      // Copies descriptors, because the pool makes the password non-enumerable.
      const options: object = Object.defineProperties({}, Object.getOwnPropertyDescriptors(clientOptions));
      super(
        Object.defineProperty(options, 'connectionTimeoutMillis', { value: connectionTimeoutMillis, enumerable: true }),
      );
    }
  }
  return new classes.Pool({ ...poolOptions, Client: TimedClient });
}
