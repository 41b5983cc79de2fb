import { LockOptionsError } from '../../../core/errors/index.js';
import { findPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import { OWN_CONNECTION_OPTIONS } from './client-options.js';
import type { IoredisClient, RedisClient } from './redis-client.js';

/** The client packages, in the order of preference. */
export interface ClientPackages {
  readonly ioredis: OptionalPackage;
  readonly redis: OptionalPackage;
}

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

export interface OwnClientOptions {
  /** The factory that is named in error messages. @default 'redisStore' */
  readonly place?: string;
  readonly url: string;
  /** The user's options for the client library. */
  readonly options: Readonly<Record<string, unknown>>;
  /** The connection timeout, in ms. */
  readonly connectTimeout: number;
}

/** Creates an unconnected client from whichever package is installed, preferring ioredis. */
export async function ownClient(options: OwnClientOptions, packages: ClientPackages = installed): Promise<RedisClient> {
  const { place = 'redisStore' } = options;
  const advice = 'a url needs a client. Install ioredis or redis, or pass a client.';
  const found = await findPackage(place, [packages.ioredis, packages.redis], advice);
  if (found instanceof LockOptionsError) throw found;
  const { name, names } = found;
  try {
    return name === 'ioredis' ? makeIoredis(names, options) : makeNodeRedis(names, options);
  } catch (error) {
    const reason = (error as Error).message.replaceAll(options.url, 'the url');
    throw new LockOptionsError(`${place}: ${name} rejected the url or the options: ${reason}`);
  }
}

function makeIoredis(names: object, { url, options, connectTimeout }: OwnClientOptions): RedisClient {
  const { Redis } = names as { Redis: new (url: string, options: object) => IoredisClient };
  return new Redis(url, { ...OWN_CONNECTION_OPTIONS, lazyConnect: true, connectTimeout, ...options });
}

function makeNodeRedis(names: object, { url, options, connectTimeout }: OwnClientOptions): RedisClient {
  const { createClient } = names as { createClient: (options: object) => RedisClient };
  const socket = { connectTimeout, ...(options['socket'] as object | undefined) };
  return createClient({ ...options, url, socket });
}
