import { LockUnavailableError } from '../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../core/load-package.js';
import { ClientPool } from '../sql/client.pool.js';
import { hasAnother, type PgClient, type PgConfig, type PgPool } from './postgres.client.js';
import { PgConnection, type Preparing } from './postgres.connection.js';
import { isReadOnly } from './postgres.errors.js';
import type { PostgresSettings } from './postgres.options.js';

/** Takes sessions out of a pool of pg. */
export class PgSessions extends ClientPool<PgPool, PgClient, PgConnection> {
  protected readonly isReadOnlyError = isReadOnly;
  readonly #preparing: Preparing = { on: true };
  readonly #onError = (): void => undefined;

  constructor(
    private readonly source: PostgresSettings['source'],
    address: string,
  ) {
    super(address);
  }

  /** A session outside of any transaction: what a lock writes must be committed by nobody else, and undone by nobody. */
  async connect(timeout: number, taken?: PgConnection): Promise<PgConnection> {
    const pool = this.pool ?? (await this.made());
    const end = performance.now() + timeout;
    const skipped: PgConnection[] = [];
    try {
      for (let next = taken; ; next = undefined) {
        const connection = await (next ?? this.take(pool, timeout, Math.max(0, end - performance.now())));
        // It has ended as soon as it was there, which says nothing about the next one.
        if (connection.isOver) {
          if (performance.now() < end) continue;
          throw this.lateError(timeout);
        }
        if (connection.isIdle || (await connection.becomesIdle(timeout))) return connection;
        skipped.push(connection);
        if (!hasAnother(pool)) throw this.#inTransaction();
      }
    } finally {
      // As they came: the owner of that transaction may still end it.
      for (const connection of skipped) connection.release();
    }
  }

  isReady(connection: PgConnection): boolean {
    return !connection.isOver && connection.isIdle;
  }

  protected async make(): Promise<PgPool> {
    const pool = 'pool' in this.source ? this.source.pool : await ownPool(this.source.config);
    // The end of an idle session is no reason for the process to end.
    pool.on('error', this.#onError);
    return pool;
  }

  protected async end(pool: PgPool): Promise<void> {
    if ('pool' in this.source) {
      pool.removeListener('error', this.#onError);
      return;
    }
    const ended = (pool as PgPool & { end(): Promise<void> }).end();
    giveUpConnecting(pool);
    await ended;
  }

  protected ask(pool: PgPool, done: (error: unknown, client?: PgClient) => void): void {
    // By its callback: when a promise settles, an error that came with the client has already ended the process.
    const promised = pool.connect(done) as Partial<PromiseLike<PgClient | undefined>> | undefined;
    promised?.then?.((client) => client && done(undefined, client), done);
  }

  protected open(client: PgClient): PgConnection {
    return new PgConnection(client, this.address, this.#preparing);
  }

  protected idleCount({ idleCount = 0 }: PgPool): number {
    return idleCount;
  }

  inUse(pool: PgPool): number | undefined {
    return hasAnother(pool) ? undefined : pool.totalCount;
  }

  lateError(timeout: number, inUse?: number): LockUnavailableError {
    const within = `within ${Math.round(timeout)} ms`;
    return new LockUnavailableError(
      inUse === undefined
        ? `no connection to PostgreSQL at ${this.address} ${within}`
        : `all ${inUse} connections of the pool to PostgreSQL at ${this.address} are in use, or still being made: ` +
            `none became free ${within}`,
    );
  }

  #inTransaction(): LockUnavailableError {
    return new LockUnavailableError(
      `the pool of PostgreSQL at ${this.address} handed out a client within a transaction, in which a lock would be ` +
        'undone with it: a COMMIT or ROLLBACK is missing in the application before it releases that client. ' +
        'Or let the store make a pool of its own (connection)',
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
  readonly Pool: new (config: PgConfig) => PgPool;
  readonly Client: new (config: object) => object;
}

const installed = optionalPackage('pg', 'Pool', async (rethrow) => {
  try {
    return await import('pg');
  } catch (error) {
    return rethrow(error);
  }
});

/** Makes a pool of pg, which connects when it is used. @throws LockOptionsError when the package cannot be loaded */
export async function ownPool(config: PgConfig, library: OptionalPackage = installed): Promise<PgPool> {
  const advice = 'a connection needs pg. Install pg, or pass a pool.';
  const { Pool, Client } = await loadPackage<Pg>('postgresStore', library, advice);
  const { connectionTimeoutMillis, ...others } = config;
  // For the clients alone: the pool would set a timer of its own at every call.
  class PatientClient extends Client {
    constructor(options: object) {
      // With the password, which is hidden where the pool's options are listed.
      const own: object = Object.defineProperties({}, Object.getOwnPropertyDescriptors(options));
      super(Object.assign(own, { connectionTimeoutMillis }));
    }
  }
  return new Pool({ Client: PatientClient, ...others });
}
