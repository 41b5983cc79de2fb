import { unlessAborted } from '../../../utils/cancellation.js';
import { section } from '../../../utils/pages.js';
import type { Opening } from '../../common/lifecycle.js';
import { closedError } from '../../common/store-errors.js';
import { crashRisk } from '../../common/data-loss.js';
import { closeDriver, driverFor } from '../client/driver-factory.js';
import type { BatchScript } from '../client/redis-batches.js';
import { keyPatternOf, RedisConnection } from '../client/redis-connection.js';
import { describeClient, type RedisDriver } from '../client/redis-driver.js';
import { Subscriptions } from '../client/redis-subscriptions.js';
import {
  detectHashSlots,
  evictionWarning,
  infoField,
  readInfo,
  requireSameDatabase,
  slotsScript,
} from '../client/server-checks.js';
import type { RedisSettings } from './redis-options.js';

const SNAPSHOTS_ONLY = {
  setting: 'neither an append-only file nor a replica',
  fix: `Follow ${section('Turning on appendonly', 'guides/production.md')}, because a restart with that setting alone deletes all keys`,
};

/** What the lock store and the record store do differently. */
interface StoreProfile {
  /** What the store keeps, for messages. */
  readonly keeps: 'locks' | 'records';
  readonly batch: BatchScript;
  /** What the names of all keys of the store start with. */
  readonly keyStart: string;
  /** The name of a key that the store's Redis user may access. */
  readonly probeName: string;
  readonly warn: (warning: string) => void;
}

/** The server of an open store, or its cluster: a connection for requests, one for pub/sub, and the start-up checks. */
export class RedisServer {
  /** The pub/sub connection. It connects at the first subscription. */
  readonly subscriptions: Subscriptions;

  private constructor(
    readonly driver: RedisDriver,
    readonly connection: RedisConnection,
    private readonly settings: RedisSettings,
    private readonly profile: StoreProfile,
  ) {
    const { commandTimeout: timeout, pollInterval } = settings;
    this.subscriptions = new Subscriptions(connection, {
      timeout,
      pollInterval,
      key: profile.probeName,
      warn: profile.warn,
    });
  }

  /** Connects, and returns the result of `setUp`. Closes the connections if either step fails or is aborted. */
  static async open<T>(
    settings: RedisSettings,
    profile: StoreProfile,
    { signal, onRetry }: Opening,
    setUp: (server: RedisServer) => Promise<T>,
  ): Promise<T> {
    const { source, connectTimeout } = settings;
    const driver = await driverFor(source, settings);
    const keyPattern = keyPatternOf(driver, profile.keyStart);
    // Only records are large enough to fill a link.
    const awaitsBacklog = profile.keeps === 'records';
    const connection = new RedisConnection(driver, settings.commandTimeout, profile.batch, keyPattern, awaitsBacklog);
    let server: RedisServer | undefined;
    try {
      const opened = connection.readiness.wait({ timeout: connectTimeout, onRetry }).then(() => {
        server = new RedisServer(driver, connection, settings, profile);
        return setUp(server);
      });
      return await unlessAborted(opened, signal);
    } catch (error) {
      server?.subscriptions.destroy();
      connection.close(closedError('redis'));
      driver.destroy();
      throw error;
    }
  }

  get description(): string {
    return `${describeClient(this.driver)}, prefix "${this.settings.prefix}"`;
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
  requireSameDatabase(name: string): Promise<void> {
    const { source, connectTimeout } = this.settings;
    return requireSameDatabase(source, this.connection, name, connectTimeout);
  }

  /**
   * Returns warnings about server settings that can cause locks or records to be lost. Empty if the user may not run
   * INFO.
   *
   * @throws LockStoreError if INFO gets no reply
   */
  async warnings(): Promise<string[]> {
    const { connection } = this;
    const { keeps, probeName } = this.profile;
    const info = (section: string) => readInfo(connection, probeName, section);
    const [memory, replication, persistence] = await Promise.all([
      info('memory'),
      info('replication'),
      keeps === 'records' ? info('persistence') : '',
    ]);
    const eviction = evictionWarning(memory, connection.address, keeps);
    const warnings = eviction === undefined ? [] : [eviction];
    const replicas = Number(infoField(replication, 'connected_slaves'));
    if (replicas > 0 && keeps === 'locks' && !this.settings.isFailoverAcknowledged) {
      const fix = replicas === 1 ? 'Add a second replica, because a failover leaves one fewer, and then set' : 'Set';
      warnings.push(
        `redis at ${connection.address} has ${replicas} ${replicas === 1 ? 'replica' : 'replicas'} and replicates asynchronously, so a failover ` +
          `may lose a granted lock. ${fix} waitReplicas: { count: 1 } to have a replica confirm each lock, or set waitReplicas: false to accept this risk.`,
      );
    }
    if (replicas === 0 && infoField(persistence, 'aof_enabled') === '0') {
      warnings.push(crashRisk(`redis at ${connection.address}`, keeps, SNAPSHOTS_ONLY));
    }
    return warnings;
  }

  async close(): Promise<void> {
    this.subscriptions.destroy();
    this.connection.close(closedError('redis'));
    await closeDriver(this.driver, this.settings.commandTimeout);
  }
}
