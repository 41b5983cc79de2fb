import { LockOptionsError } from '../../../core/errors/index.js';
import { findPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import type { ServerUrl } from '../../../core/options/server-url.js';
import { within } from '../../common/deadline.js';
import { IoredisClusterDriver } from './ioredis-cluster-driver.js';
import { duplicate as duplicateIoredis, IoredisDriver, OWN_CONNECTION_OPTIONS } from './ioredis-driver.js';
import { duplicate as duplicateNodeRedis, NodeRedisDriver } from './node-redis-driver.js';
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

/** The URL format of a single Redis server. */
export const REDIS_URL: ServerUrl = {
  protocols: ['redis:', 'rediss:'],
  example: 'redis://user:password@host:6379/0, or rediss:// for TLS',
  // Otherwise, the client would send `SELECT NaN` and continue in the wrong database.
  problem: ({ pathname }) =>
    /^(\/\d*)?$/.test(pathname) ? undefined : 'must name the database by its number, such as /0, or omit it',
};

const installed: ClientPackages = {
  ioredis: optionalPackage(
    'ioredis',
    'Redis',
    async (rethrow) => {
      try {
        return await import('ioredis');
      } catch (error) {
        return rethrow(error);
      }
    },
    { version: '5.3', exports: 'Redis' },
  ),
  redis: optionalPackage(
    'redis',
    'createClient',
    async (rethrow) => {
      try {
        return await import('redis');
      } catch (error) {
        return rethrow(error);
      }
    },
    { version: '5', exports: 'createSentinel' },
  ),
};

/** The user's client, or the URL and options from which the store creates one. */
export type ClientSource<C extends RedisClient | RedisGroup> =
  { readonly client: C } | Pick<OwnClientOptions, 'url' | 'options'>;

interface OwnClientOptions {
  /** The factory that is named in error messages. @default 'redisStore' */
  readonly callSite?: string;
  readonly url: string;
  /** The user's options for the client library. */
  readonly options: Readonly<Record<string, unknown>>;
  /** The connection timeout, in ms. */
  readonly connectTimeout: number;
}

/** The client packages, in the order of preference. */
interface ClientPackages {
  readonly ioredis: OptionalPackage;
  readonly redis: OptionalPackage;
}

/**
 * Returns the driver for a store's requests. The user's client is used as it is, unless the store needs a dedicated
 * connection or the client has several nodes. Then the store owns a duplicate, and must verify its database.
 */
export async function driverFor(
  source: ClientSource<RedisClient | RedisGroup>,
  use: 'borrowed' | 'duplicate',
  settings: Omit<OwnClientOptions, 'url' | 'options'> & RecoverySettings,
): Promise<RedisDriver> {
  const client = 'client' in source ? source.client : await ownClient({ ...settings, ...source });
  const create = (): RedisDriver => driverOf(client, 'duplicate');
  if (!('client' in source)) return new RecoveringDriver(driverOf(client, 'own'), create, settings);
  if (use === 'duplicate' || isIoredisCluster(client) || isNodeRedisGroup(client))
    return new RecoveringDriver(create(), create, settings);
  return driverOf(client, 'borrowed');
}

/**
 * Wraps a client in the driver for its library.
 * @param use `borrowed`: the client belongs to the user. `own`: it belongs to the store. `duplicate`: the store uses a
 *   duplicate of it.
 */
export function driverOf(client: RedisClient | RedisGroup, use: 'borrowed' | 'own' | 'duplicate'): RedisDriver {
  if (isIoredisCluster(client)) return new IoredisClusterDriver(client);
  if (isNodeRedisGroup(client)) return new NodeRedisGroupDriver(client);
  const owned = use !== 'borrowed';
  if (isIoredis(client)) return new IoredisDriver(use === 'duplicate' ? duplicateIoredis(client) : client, owned);
  return new NodeRedisDriver(use === 'duplicate' ? duplicateNodeRedis(client) : client, owned);
}

/** Closes a connection that the store owns, after its pending replies or `timeout` ms. */
export async function closeDriver(driver: RedisDriver, timeout: number): Promise<void> {
  if (!driver.owned) return;
  if (driver.ready) await within(driver.quit(), timeout, 'QUIT').catch(() => undefined);
  driver.destroy();
}

/** Creates an unconnected client from whichever package is installed, preferring ioredis. */
export async function ownClient(options: OwnClientOptions, packages: ClientPackages = installed): Promise<RedisClient> {
  const { callSite = 'redisStore' } = options;
  const advice = 'a url needs a client. Install ioredis or redis, or pass a client.';
  const found = await findPackage(callSite, [packages.ioredis, packages.redis], advice);
  if (found instanceof LockOptionsError) throw found;
  const { name, names } = found;
  try {
    return name === 'ioredis' ? createIoredis(names, options) : createNodeRedis(names, options);
  } catch (error) {
    const reason = (error as Error).message.replaceAll(options.url, 'the url');
    throw new LockOptionsError(`${callSite}: ${name} rejected the url or the options: ${reason}`);
  }
}

function createIoredis(names: object, { url, options, connectTimeout }: OwnClientOptions): RedisClient {
  const { Redis } = names as { Redis: new (url: string, options: object) => IoredisClient };
  return new Redis(url, { ...OWN_CONNECTION_OPTIONS, lazyConnect: true, connectTimeout, ...options });
}

function createNodeRedis(names: object, { url, options, connectTimeout }: OwnClientOptions): RedisClient {
  const { createClient } = names as { createClient: (options: object) => RedisClient };
  const socket = { connectTimeout, ...(options['socket'] as object | undefined) };
  return createClient({ ...options, url, socket });
}
