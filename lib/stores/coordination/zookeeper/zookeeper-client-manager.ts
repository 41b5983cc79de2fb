import { setTimeout as sleep } from 'node:timers/promises';
import { LockStoreError } from '../../../core/errors/index.js';
import { unlessAborted } from '../../../utils/cancellation.js';
import type { Opening } from '../../common/lifecycle.js';
import { isConnected, type ClientCalls } from './zookeeper-client.js';
import { ZookeeperConnection, type Using } from './zookeeper-connection.js';
import { codeOf, toLockError, ZK } from './zookeeper-errors.js';
import type { ZookeeperSettings } from './zookeeper-options.js';
import { ownClient } from './zookeeper-own-client.js';
import { ZookeeperSessionKeeper, type SessionListener, type ZookeeperSession } from './zookeeper-session-keeper.js';

const READ_RETRY_DELAY_MS = 20;

/** Manages the current client and its session. An expired session needs a new client. */
export class ClientManager {
  readonly address: string;
  listener!: SessionListener;
  /** Set in open(). */
  #keeper!: ZookeeperSessionKeeper;
  #connecting: Promise<ZookeeperSessionKeeper> | undefined;
  #closed: LockStoreError | undefined;

  constructor(private readonly settings: ZookeeperSettings) {
    this.address = settings.connectionString ?? addressOf(settings.client);
  }

  get current(): ZookeeperSession | undefined {
    return this.#keeper.current;
  }

  /** Connects and runs `probe`. Closes the connection if either fails. */
  async open(probe: Using<void>, { signal, onRetry }: Opening): Promise<void> {
    const keeper = await this.#connect();
    const { connection } = keeper;
    connection.onRetry = onRetry;
    try {
      await unlessAborted(keeper.session(this.settings.connectTimeout), signal);
      await unlessAborted(probe(connection), signal);
    } catch (error) {
      await connection.close(new LockStoreError(`zookeeper at ${this.address} could not be opened`));
      throw toLockError(error, this.address);
    } finally {
      connection.onRetry = undefined;
    }
  }

  async session(): Promise<ZookeeperSession> {
    const keeper = await this.#present();
    return keeper.session(this.settings.commandTimeout);
  }

  /** Waits until the connection of `session`, or else the current one, is connected. */
  async ready(session?: ZookeeperSession): Promise<ZookeeperConnection> {
    const { connection } = session ?? (await this.#present());
    await connection.ready();
    return connection;
  }

  /** Runs a read, and retries it after a connection loss until `commandTimeout` has passed. */
  async reading<T>(session: ZookeeperSession | undefined, read: Using<T>): Promise<T> {
    const end = performance.now() + this.settings.commandTimeout;
    for (;;) {
      const connection = await this.ready(session);
      try {
        return await read(connection);
      } catch (error) {
        if (codeOf(error) !== ZK.connectionLoss || performance.now() > end) throw error;
      }
      // The client can fail requests immediately while it still reports being connected. The delay lets it notice the
      // disconnect.
      await sleep(READ_RETRY_DELAY_MS);
    }
  }

  /** @param cleanUp removes the store's nodes if the session belongs to the user's client and stays open */
  async close(reason: LockStoreError, cleanUp: Using<void>): Promise<void> {
    this.#closed = reason;
    await this.#connecting?.catch(() => undefined);
    const { connection } = this.#keeper;
    if (!connection.owned && connection.connected) await cleanUp(connection);
    await connection.close(reason);
  }

  async #present(): Promise<ZookeeperSessionKeeper> {
    if (this.#closed) throw this.#closed;
    const { ended } = this.#keeper.connection;
    if (!ended) return this.#keeper;
    // A new session needs a new client. The store can replace its own, but only the user can reconnect theirs.
    const { client } = this.settings;
    if (client && !isConnected(client)) throw ended;
    return this.#connect();
  }

  #connect(): Promise<ZookeeperSessionKeeper> {
    this.#connecting ??= this.#newKeeper().finally(() => (this.#connecting = undefined));
    return this.#connecting;
  }

  async #newKeeper(): Promise<ZookeeperSessionKeeper> {
    const client = this.settings.client ?? (await ownClient(this.settings));
    const connection = new ZookeeperConnection(client, this.address, this.settings);
    this.#keeper = new ZookeeperSessionKeeper(connection, this.settings.tickTime, this.listener);
    return this.#keeper;
  }
}

function addressOf(client: ClientCalls | undefined): string {
  const manager = client?.connectionManager as { connectionStringParser?: { connectionString?: unknown } } | undefined;
  const text = manager?.connectionStringParser?.connectionString;
  return typeof text === 'string' ? text : 'the given client';
}
