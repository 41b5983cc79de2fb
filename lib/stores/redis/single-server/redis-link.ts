import { unlessAborted } from '../../../utils/cancellation.js';
import type { Opening } from '../../common/lifecycle.js';
import { closedError } from '../../common/store-errors.js';
import { closeDriver, driverFor } from '../client/driver-of.js';
import type { BatchScript } from '../client/redis-batches.js';
import { RedisConnection } from '../client/redis-connection.js';
import type { RedisDriver } from '../client/redis-driver.js';
import { Subscriptions } from '../client/redis-subscriptions.js';
import { detectHashSlots, refusingProxies, requireSameDatabase, slotsScript } from '../client/server-checks.js';
import type { RedisSettings } from './redis-options.js';

/** What a link needs from its store. */
export interface LinkUser {
  readonly batch: BatchScript;
  /** The name of a key that the store's Redis user may access. */
  readonly probeName: string;
  readonly warn: (warning: string) => void;
}

/** The two connections of an open store: one for requests and one for pub/sub. */
export class RedisLink {
  /** The pub/sub connection. It connects at the first subscription. */
  readonly subscriber: Subscriptions;

  private constructor(
    readonly driver: RedisDriver,
    readonly connection: RedisConnection,
    private readonly settings: RedisSettings,
    { probeName, warn }: LinkUser,
  ) {
    const { commandTimeout: timeout, pollInterval } = settings;
    this.subscriber = new Subscriptions(connection, { timeout, pollInterval, key: probeName, warn });
  }

  /** Connects, and returns the result of `setUp`. Closes the connections if either step fails or is aborted. */
  static async open<T>(
    settings: RedisSettings,
    user: LinkUser,
    { signal, onRetry }: Opening,
    setUp: (link: RedisLink) => T | Promise<T>,
  ): Promise<T> {
    const { source, connectTimeout, waitReplicas } = settings;
    const driver = await driverFor(source, waitReplicas ? 'apart' : 'shared', settings);
    const connection = new RedisConnection(driver, settings.commandTimeout, user.batch);
    let link: RedisLink | undefined;
    const connected = async (checkForProxy: () => void): Promise<T> => {
      const report = (cause: unknown): void => {
        checkForProxy();
        onRetry(cause);
      };
      await connection.readiness.wait({ timeout: connectTimeout, waitIfClosed: true, onRetry: report });
      link = new RedisLink(driver, connection, settings, user);
      return setUp(link);
    };
    try {
      return await unlessAborted(refusingProxies(driver, connected), signal);
    } catch (error) {
      link?.subscriber.destroy();
      connection.close(closedError('redis'));
      if (driver.owned) driver.destroy();
      throw error;
    }
  }

  /** @param nameOf returns the name in Redis of a key that the store's user may access */
  detectHashSlots(nameOf: (key: string) => string): Promise<void> {
    return detectHashSlots(
      this.driver,
      (keys) => this.connection.run(slotsScript, keys.map(nameOf), []),
      'Pass a Cluster of ioredis or iovalkey, or the result of createCluster() of node-redis, as the client.',
    );
  }

  /** @param name a probe key that the store has just written */
  async requireSameDatabase(name: string): Promise<void> {
    const { source, connectTimeout } = this.settings;
    if (this.driver.owned && 'client' in source)
      await requireSameDatabase(source.client, this.connection, name, connectTimeout);
  }

  async close(): Promise<void> {
    this.subscriber.destroy();
    this.connection.close(closedError('redis'));
    await closeDriver(this.driver, this.settings.commandTimeout);
  }
}
