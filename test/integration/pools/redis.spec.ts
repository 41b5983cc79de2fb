import { afterAll, afterEach, beforeAll, expect, it } from '@jest/globals';
import { Queue } from 'bullmq';
import { Redis } from 'ioredis';
import { fencedKey } from '../../../lib/fencing/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { keyvCache, keyvClient } from '../../support/orms/owners.mjs';
import { NEVER, newOwner, take } from '../../support/stores/requests.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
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

it("keeps every key when Nest's cache is cleared", async () => {
  const url = `${redis.url}/1`;
  const [client, cache, records] = [new Redis(url), keyvCache(url), redisRecords({ url, commandTimeout: '5s' })];
  ends.push(() => Promise.all([client.quit(), cache.disconnect(), records.close()]));
  for (const prefix of [undefined, 'shop']) {
    const store = await opened(redisStore({ url, prefix, commandTimeout: '5s' }));
    await take(store, 'order:7', { ttl: NEVER });
    await take(store, 'exports', { ttl: NEVER, mode: { kind: 'permits', limit: 2 } });
  }
  await take(await opened(redlockStore({ urls: [url], nodeTimeout: '5s' })), 'order:7', { ttl: NEVER });
  await records.open();
  await records.acquire('payment:7', newOwner(), 'fingerprint', NEVER);
  for (const key of ['stock', '{stock}']) await fencedKey(client, 7n, key).read('HGETALL');
  const ours = (await client.keys('*')).sort();

  await cache.set('page', 'value');
  expect(await client.dbsize()).toBe(ours.length + 1);
  await cache.clear();

  expect((await client.keys('*')).sort()).toEqual(ours);
});
