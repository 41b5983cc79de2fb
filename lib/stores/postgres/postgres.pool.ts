import { LockUnavailableError } from '../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../core/load-package.js';
import { ClientPool } from '../sql/client.pool.js';
import { driverClass } from '../sql/pool-template.js';
import type { PgClient, PgConfig, PgPool, PgSource, PgTemplate } from './postgres.client.js';
import { PgConnection, type Preparing } from './postgres.connection.js';
import { isReadOnly } from './postgres.errors.js';

/** The store's pool. */
interface OwnPool extends PgPool {
  readonly options: { readonly max: number };
  readonly totalCount: number;
  readonly idleCount: number;
  on(event: 'connect' | 'error', listener: (client: PgClient) => void): unknown;
  end(): Promise<void>;
}

/** Takes sessions out of a pool of pg. */
export class PgSessions extends ClientPool<OwnPool, PgClient, PgConnection> {
  protected readonly isReadOnlyError = isReadOnly;
  readonly #preparing: Preparing = { on: true };

  constructor(
    private readonly source: PgSource,
    address: string,
  ) {
    super(address);
  }

  async connect(timeout: number, taken?: PgConnection): Promise<PgConnection> {
    const pool = this.pool ?? (await this.made());
    const end = performance.now() + timeout;
    const left = (): number => Math.max(0, end - performance.now());
    for (let next = taken; ; next = undefined) {
      const connection = await (next ?? this.take(pool, timeout, left()));
      if (!connection.isOver) await this.initialized(connection, left());
      if (!connection.isOver) return connection;
      // It has ended as soon as it was there, which says nothing about the next one.
      if (left() === 0) throw this.lateError(timeout);
    }
  }

  isReady(connection: PgConnection): boolean {
    return !connection.isOver;
  }

  protected async make(): Promise<OwnPool> {
    const { config, template } = this.source;
    const pool = template ? poolLike(template, config) : await ownPool(config);
    pool.on('connect', (client) => this.initialize(client, template, 'connect'));
    // The end of an idle session is no reason for the process to end.
    pool.on('error', () => undefined);
    return pool;
  }

  protected async end(pool: OwnPool): Promise<void> {
    const ended = pool.end();
    giveUpConnecting(pool);
    await ended;
  }

  protected ask(pool: OwnPool, done: (error: unknown, client?: PgClient) => void): void {
    // By its callback: when a promise settles, an error that came with the client has already ended the process.
    pool.connect(done);
  }

  protected open(client: PgClient): PgConnection {
    return new PgConnection(client, this.address, this.#preparing);
  }

  protected idleCount({ idleCount }: OwnPool): number {
    return idleCount;
  }

  inUse({ idleCount, totalCount, options }: OwnPool): number | undefined {
    return idleCount > 0 || totalCount < options.max ? undefined : totalCount;
  }

  lateError(timeout: number, inUse?: number): LockUnavailableError {
    const within = `within ${Math.round(timeout)} ms`;
    return new LockUnavailableError(
      inUse === undefined
        ? `no connection to PostgreSQL at ${this.address} ${within}`
        : `all ${inUse} connections of the store to PostgreSQL at ${this.address} are in use, or still being made: ` +
            `none became free ${within}`,
    );
  }
}

/** The insides of pg 8's own pool, where they are as they were. */
interface Insides {
  readonly _clients?: readonly {
    readonly _connected?: boolean;
    readonly connection?: { readonly stream?: { destroy(): unknown } };
  }[];
}

/** The end of a pool waits for each client that is still being connected, and a server that says nothing connects none. */
function giveUpConnecting(pool: PgPool): void {
  for (const { _connected, connection } of [...((pool as Insides)._clients ?? [])]) {
    if (_connected === false) connection?.stream?.destroy();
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

/** Makes a pool of pg, which connects when it is used. @throws LockOptionsError when the package cannot be loaded */
export async function ownPool(config: PgConfig, library: OptionalPackage = installed): Promise<OwnPool> {
  const advice = 'a connection needs pg. Install pg, or pass a pool.';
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
    connectionTimeoutMillis: options['connectionTimeoutMillis'] || connectionTimeoutMillis,
  };
  return createPool({ Pool: driverClass(template, 'connect') as Pg['Pool'], Client }, config, options);
}

/** @param clientOptions read for each new connection, because an application may replace the password in its pool's options */
function createPool(classes: Pg, config: PgConfig, clientOptions: PgConfig): OwnPool {
  const { connectionTimeoutMillis, Client = classes.Client, ...poolOptions } = config;
  // The timeout is for the clients alone: the pool would set a timer of its own at every call.
  class TimedClient extends (Client as Pg['Client']) {
    constructor() {
      // By descriptors, because a pool makes the password non-enumerable.
      const options: object = Object.defineProperties({}, Object.getOwnPropertyDescriptors(clientOptions));
      super(
        Object.defineProperty(options, 'connectionTimeoutMillis', { value: connectionTimeoutMillis, enumerable: true }),
      );
    }
  }
  return new classes.Pool({ ...poolOptions, Client: TimedClient });
}
