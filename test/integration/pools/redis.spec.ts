import { afterAll, afterEach, beforeAll, expect, it } from '@jest/globals';
import { Queue } from 'bullmq';
import { Redis } from 'ioredis';
import { redisStore } from '../../../lib/stores/redis/single-server/index.js';
import { keyvClient } from '../../support/orms/owners.mjs';
import { RedisServer } from '../../support/servers/redis/redis-server.js';
import { excludes, openStores } from './excludes.js';

let redis: RedisServer;
beforeAll(async () => void (redis = await RedisServer.start()));
afterAll(() => redis.stop());
const { ends, endAll, opened } = openStores();
afterEach(endAll);

it('works with an ioredis client that is shared with BullMQ', async () => {
  const client = new Redis(redis.url, { maxRetriesPerRequest: null });
  const queue = new Queue('mail', { connection: client });
  ends.push(
    () => client.quit(),
    () => queue.close(),
  );
  await queue.add('first', {});
  const store = await opened(redisStore({ client, commandTimeout: '5s' }));
  await excludes(store, await opened(redisStore({ url: redis.url, commandTimeout: '5s' })));
  await store.close();
  await queue.add('second', {});
  expect(await queue.count()).toBe(2);
});

it('works with the Keyv client of cache-manager', async () => {
  const { client, keyv, close } = await keyvClient(redis.url);
  ends.push(close);
  const store = await opened(redisStore({ client, commandTimeout: '5s' }));
  await excludes(store, await opened(redisStore({ url: redis.url, commandTimeout: '5s' })));
  await store.close();
  await keyv.set('key', 'value');
  expect(await keyv.get('key')).toBe('value');
});
