import { within } from '../../common/deadline.js';
import { OWN_CONNECTION_OPTIONS, retryStrategy } from './client-options.js';
import { IoredisClusterDriver } from './ioredis-cluster-driver.js';
import { followCredentials, IoredisDriver } from './ioredis-driver.js';
import { duplicate, NodeRedisDriver } from './node-redis-driver.js';
import { NodeRedisGroupDriver } from './node-redis-group-driver.js';
import { RecoveringDriver, type RecoverySettings } from './recovering-driver.js';
import {
  isIoredis,
  isIoredisCluster,
  isNodeRedisGroup,
  type IoredisClient,
  type RedisClient,
  type RedisGroup,
} from './redis-client.js';
import type { RedisDriver } from './redis-driver.js';
import { ownClient, type OwnClientOptions } from './redis-own-client.js';

/** The user's client, or the URL and options from which the store creates one. */
export type ClientSource<C extends RedisClient | RedisGroup> =
  { readonly client: C } | Pick<OwnClientOptions, 'url' | 'options'>;

/**
 * Returns the driver for a store's requests. The user's client is used as it is, unless the store needs a dedicated
 * connection or the client has several nodes. Then the store owns a duplicate, and must verify its database.
 */
export async function driverFor(
  source: ClientSource<RedisClient | RedisGroup>,
  use: 'shared' | 'apart',
  settings: Omit<OwnClientOptions, 'url' | 'options'> & RecoverySettings,
): Promise<RedisDriver> {
  const client = 'client' in source ? source.client : await ownClient({ ...settings, ...source });
  const create = (): RedisDriver => driverOf(client, 'apart');
  if (!('client' in source)) return new RecoveringDriver(driverOf(client, 'own'), create, settings);
  if (isIoredisCluster(client) || isNodeRedisGroup(client)) return new RecoveringDriver(create(), create, settings);
  return use === 'shared' ? driverOf(client, 'shared') : new RecoveringDriver(create(), create, settings);
}

/** Closes a connection that the store owns, after its pending replies or `timeout` ms. */
export async function closeDriver(driver: RedisDriver, timeout: number): Promise<void> {
  if (!driver.owned) return;
  if (driver.ready) await within(driver.quit(), timeout, 'QUIT').catch(() => undefined);
  driver.destroy();
}

/**
 * Wraps a client in the driver for its library.
 * @param use `shared`: the client belongs to the user. `own`: it belongs to the store. `apart`: the store uses a
 *   duplicate of it.
 */
export function driverOf(client: RedisClient | RedisGroup, use: 'shared' | 'own' | 'apart'): RedisDriver {
  if (isIoredisCluster(client)) return new IoredisClusterDriver(client);
  if (isNodeRedisGroup(client)) return new NodeRedisGroupDriver(client);
  if (isIoredis(client)) {
    if (use !== 'apart') return new IoredisDriver(client, use === 'own');
    const own = client.duplicate({ ...OWN_CONNECTION_OPTIONS, lazyConnect: true, retryStrategy }) as IoredisClient;
    return new IoredisDriver(
      followCredentials(own, () => client.options),
      true,
    );
  }
  return new NodeRedisDriver(use === 'apart' ? duplicate(client) : client, use !== 'shared');
}
