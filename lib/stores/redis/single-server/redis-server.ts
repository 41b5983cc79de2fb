import { unlessAborted } from '../../../utils/cancellation.js';
import type { Opening } from '../../common/lifecycle.js';
import { closedError } from '../../common/store-errors.js';
import { closeDriver, driverFor } from '../client/driver-factory.js';
import type { BatchScript } from '../client/redis-batches.js';
import { RedisConnection } from '../client/redis-connection.js';
import type { RedisDriver } from '../client/redis-driver.js';
import { Subscriptions } from '../client/redis-subscriptions.js';
import {
  detectHashSlots,
  refuseTwemproxy,
  refusingProxies,
  requireSameDatabase,
  slotsScript,
} from '../client/server-checks.js';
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

/**
 * Returns warnings about server settings that can cause locks or records to be lost. Empty if the user may not run
 * INFO.
 *
 * @param key selects the cluster node
 * @throws LockStoreError if INFO fails because the server is twemproxy
 */
export async function warningsOf(
  connection: RedisConnection,
  key: string,
  {
    isFailoverAcknowledged,
    what = 'locks',
  }: { readonly isFailoverAcknowledged: boolean; readonly what?: 'locks' | 'records' },
): Promise<string[]> {
  let info: string;
  try {
    const sections = ['memory', 'replication'].map((section) =>
      connection.onNode(key, (node) => node.command('INFO', section)),
    );
    info = (await Promise.all(sections)).map(String).join('\n');
  } catch {
    await refuseTwemproxy(connection.driver);
    // INFO is optional, so an ACL without +info is not an error.
    return [];
  }
  const field = (name: string): string => new RegExp(`^${name}:(.*?)\\r?$`, 'm').exec(info)?.[1] ?? '';
  const warnings: string[] = [];
  const policy = field('maxmemory_policy');
  if (Number(field('maxmemory')) > 0 && policy !== '' && policy !== 'noeviction') {
    warnings.push(
      `redis at ${connection.address} has the maxmemory-policy ${policy}, which evicts ${what} when memory is full, so ` +
        `${what === 'locks' ? 'a held lock can be granted again' : 'a completed call can run again'}. Set noeviction, or keep ${what} on a dedicated Redis server.`,
    );
  }
  const replicas = Number(field('connected_slaves'));
  if (replicas > 0 && !isFailoverAcknowledged) {
    warnings.push(
      `redis at ${connection.address} has ${replicas} ${replicas === 1 ? 'replica' : 'replicas'} and replicates asynchronously, so a failover ` +
        'may lose a granted lock. Set waitReplicas: { count: 1 } to have a replica confirm each lock, or waitReplicas: false to accept ' +
        'this risk.',
    );
  }
  return warnings;
}
