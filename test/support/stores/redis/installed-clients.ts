import { Redis } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { createClient } from 'redis';
import { createClient as createClient5 } from 'redis5';
import { ownClient } from '../../../../lib/stores/redis/client/driver-factory.js';
import type { ClientSettings } from '../../../../lib/stores/redis/client/redis-address.js';
import type { RedisClient, RedisStoreOptions } from '../../../../lib/stores/redis/store/index.js';
import { readRedisOptions } from '../../../../lib/stores/redis/store/redis-options.js';

const missing = (name: string) => ({
  failure: Object.assign(new Error(`Cannot find package '${name}'`), { code: 'ERR_MODULE_NOT_FOUND' }),
});

const PACKAGES = {
  'ioredis 6': [{ names: { Redis } }, missing('redis')],
  'ioredis 5': [{ names: { Redis: Redis5 } }, missing('redis')],
  'node-redis 6': [missing('ioredis'), { names: { createClient } }],
  'node-redis 5': [missing('ioredis'), { names: { createClient: createClient5 } }],
} as const;

type Library = keyof typeof PACKAGES;

export const LIBRARIES = Object.keys(PACKAGES) as Library[];

/** Returns the unconnected client that a store creates from an address if only `library` is installed. */
export function clientOfAddress(library: Library, address: RedisStoreOptions): Promise<RedisClient> {
  const [ioredis, redis] = PACKAGES[library];
  return ownClient(
    { ...(readRedisOptions(address).source as ClientSettings), connectTimeout: 10_000 },
    {
      ioredis: { name: 'ioredis', exports: 'Redis', load: async () => ioredis },
      redis: { name: 'redis', exports: 'createClient', load: async () => redis },
    },
  );
}
