import { within } from '../../../core/deadline.js';
import { LockOptionsError, OR_PASS_CLIENT } from '../../../core/errors/index.js';
import { findPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import { IoredisClusterDriver } from './ioredis-cluster-driver.js';
import { IoredisDriver } from './ioredis-driver.js';
import { NodeRedisDriver } from './node-redis-driver.js';
import { NodeRedisGroupDriver } from './node-redis-group-driver.js';
import { RecoveringDriver, type RecoverySettings } from './recovering-driver.js';
import type { ClientSettings } from './redis-address.js';
import {
  isIoredis,
  isIoredisCluster,
  isNodeRedisGroup,
  type IoredisClient,
  type RedisClient,
  type RedisGroup,
} from './redis-client.js';
import type { RedisDriver } from './redis-driver.js';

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

/** The user's client, or the settings from which the store creates one. */
export type ClientSource<C extends RedisClient | RedisGroup> = { readonly client: C } | ClientSettings;

interface OwnClientOptions extends ClientSettings {
  readonly callSite?: string;
  readonly connectTimeout: number;
}

interface ClientPackages {
  readonly ioredis: OptionalPackage;
  readonly redis: OptionalPackage;
}

/** Its connections are duplicates of the source's client, so the store must verify their database. */
export async function driverFor(
  source: ClientSource<RedisClient | RedisGroup>,
  settings: Omit<OwnClientOptions, keyof ClientSettings> & RecoverySettings,
): Promise<RedisDriver> {
  const template = 'client' in source ? source.client : await ownClient({ ...settings, ...source });
  return new RecoveringDriver(() => driverOf(template), settings);
}

export function driverOf(template: RedisClient | RedisGroup): RedisDriver {
  if (isIoredisCluster(template)) return new IoredisClusterDriver(template);
  if (isNodeRedisGroup(template)) return new NodeRedisGroupDriver(template);
  return isIoredis(template) ? new IoredisDriver(template) : new NodeRedisDriver(template);
}

/** Closes a connection after its pending replies, or after `timeout` ms. */
export async function closeDriver(driver: RedisDriver, timeout: number): Promise<void> {
  if (driver.ready) await within(driver.quit(), timeout, 'QUIT').catch(() => undefined);
  driver.destroy();
}

export async function ownClient(options: OwnClientOptions, packages: ClientPackages = installed): Promise<RedisClient> {
  const { callSite = 'redisStore' } = options;
  const advice = ['an address needs a client. Install ioredis or redis', OR_PASS_CLIENT, '.'];
  const found = await findPackage(callSite, [packages.ioredis, packages.redis], advice);
  if (found instanceof LockOptionsError) throw found;
  const { name, names } = found;
  try {
    return name === 'ioredis' ? createIoredis(names, options) : createNodeRedis(names, options);
  } catch (error) {
    throw new LockOptionsError(`${callSite}: ${name} rejected the options: ${(error as Error).message}`);
  }
}

function createIoredis(names: object, { address, options, connectTimeout }: OwnClientOptions): RedisClient {
  const { Redis } = names as { Redis: new (options: object) => IoredisClient };
  const { server, ...login } = address;
  return new Redis({ connectTimeout, ...options, ...server, ...login, lazyConnect: true });
}

function createNodeRedis(names: object, { address, options, connectTimeout }: OwnClientOptions): RedisClient {
  const { createClient } = names as { createClient: (options: object) => RedisClient };
  const { server, db, username, password, tls } = address;
  const socket = { ...tls, ...server, tls: tls !== undefined, connectTimeout };
  return createClient({ ...options, socket, database: db, username, password });
}
