import { within } from '../../../core/deadline.js';
import { LockOptionsError } from '../../../core/errors/index.js';
import { findPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import type { ServerUrl } from '../../../core/options/server-url.js';
import { IoredisClusterDriver } from './ioredis-cluster-driver.js';
import { IoredisDriver } from './ioredis-driver.js';
import { NodeRedisDriver } from './node-redis-driver.js';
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

/** The address of a Unix socket: `/path?db=0` as in ioredis, or `unix://user:password@/path?db=0` as in node-redis. */
const SOCKET_URL = /^(?:unix:\/\/([^/?#]*@)?)?(\/[^/@?#][^@?#]*)(?:\?db=(\d+))?$/;

const DEFAULT_PORT = 6379;

/** The URL format of a single Redis server. */
export const REDIS_URL: ServerUrl = {
  protocols: ['redis:', 'rediss:'],
  hostless: SOCKET_URL,
  example: 'redis://user:password@host:6379/0, or rediss:// for TLS',
  problem({ hostname, pathname }) {
    // The client would connect to localhost.
    if (hostname === '') return 'has no host';
    // The client would send `SELECT NaN` and continue in the wrong database.
    return /^(\/\d*)?$/.test(pathname) ? undefined : 'must name the database by its number, such as /0, or omit it';
  },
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

/** The settings of a store's connections: the user's client, or what the store creates one from. */
export type ClientSource<C extends RedisClient | RedisGroup> =
  { readonly client: C } | Pick<OwnClientOptions, 'url' | 'options'>;

type ClientOptions = Readonly<Record<string, unknown>>;

interface OwnClientOptions {
  /** The factory that is named in error messages. @default 'redisStore' */
  readonly callSite?: string;
  /** Absent if `options` has the address. */
  readonly url?: string | undefined;
  /** The user's options for the client library. */
  readonly options: ClientOptions;
  /** The connection timeout, in ms. */
  readonly connectTimeout: number;
}

/** The client packages, in the order of preference. */
interface ClientPackages {
  readonly ioredis: OptionalPackage;
  readonly redis: OptionalPackage;
}

/**
 * Returns the driver for a store's requests. Its connections are duplicates of the source's client, so the store must
 * verify their database.
 */
export async function driverFor(
  source: ClientSource<RedisClient | RedisGroup>,
  settings: Omit<OwnClientOptions, 'url' | 'options'> & RecoverySettings,
): Promise<RedisDriver> {
  const template = 'client' in source ? source.client : await ownClient({ ...settings, ...source });
  return new RecoveringDriver(() => driverOf(template), settings);
}

/** Creates an unconnected driver with the settings of a client. */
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

/** Creates an unconnected client from whichever package is installed, preferring ioredis. */
export async function ownClient(options: OwnClientOptions, packages: ClientPackages = installed): Promise<RedisClient> {
  const { callSite = 'redisStore', url } = options;
  const advice = `a ${url === undefined ? 'host' : 'url'} needs a client. Install ioredis or redis, or pass a client.`;
  const found = await findPackage(callSite, [packages.ioredis, packages.redis], advice);
  if (found instanceof LockOptionsError) throw found;
  const { name, names } = found;
  try {
    return name === 'ioredis' ? createIoredis(names, options) : createNodeRedis(names, options);
  } catch (error) {
    const { message } = error as Error;
    const reason = url === undefined ? message : message.replaceAll(url, 'the url');
    throw new LockOptionsError(`${callSite}: ${name} rejected the url or the options: ${reason}`);
  }
}

function createIoredis(names: object, { url, options, connectTimeout }: OwnClientOptions): RedisClient {
  const { Redis } = names as { Redis: new (...args: [string, object] | [object]) => IoredisClient };
  const own = { connectTimeout, ...options, lazyConnect: true };
  if (url === undefined) return new Redis(own);
  const { url: address, ...path } = splitSocket(url);
  return new Redis(address, { ...path, ...own });
}

function createNodeRedis(names: object, { url, options, connectTimeout }: OwnClientOptions): RedisClient {
  const { createClient } = names as { createClient: (options: object) => RedisClient };
  // node-redis ignores these options of ioredis, and would connect to localhost, to database 0, or without TLS.
  const { host, port = DEFAULT_PORT, db, tls, username, ...others } = options;
  const { url: address, ...server } = url === undefined ? { url, host, port: Number(port) } : splitSocket(url);
  const secure = tls ? { ...tls, tls: true } : {};
  const socket = { ...server, ...secure, connectTimeout, ...(options['socket'] as object | undefined) };
  // ioredis takes an empty user name for the default user.
  return createClient({ database: db, username: username || undefined, ...others, url: address, socket });
}

/** Converts the address of a Unix socket to what both libraries accept: a `redis:` URL whose host a path overrides. */
function splitSocket(url: string): { url: string; path?: string } {
  const [, credentials = '', path, database] = SOCKET_URL.exec(url) ?? [];
  if (path === undefined) return { url };
  return { url: `redis://${credentials}localhost/${database ?? ''}`, path: decodeURIComponent(path) };
}
