import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { redisStore } from '../../lib/stores/redis/store/index.js';
import { RedisBackend } from '../support/stores/redis/redis-backend.js';
import { take } from '../support/stores/requests.js';
import { redisConformance } from '../support/stores/redis/redis-conformance.js';

const backend = await RedisBackend.start();
afterAll(() => backend.stop());

redisConformance(backend, { family: 'ioredis6', groups: 'all' });

test('a lease counts from its request, however late the reply arrives', async () => {
  const store = redisStore({ url: backend.url, commandTimeout: '5s' });
  const ttl = 10_000;
  const slowly = async <T>(ask: () => Promise<T>): Promise<{ asked: number; reply: T }> => {
    const resume = await (backend.hooks().pauseServer as () => Promise<() => void>)();
    const asked = performance.now();
    const reply = ask();
    await sleep(400);
    resume();
    return { asked, reply: await reply };
  };
  try {
    await store.open();
    const won = await slowly(() => take(store, 'slow', { ttl }));
    expect(won.reply.validUntil).toBeLessThan(won.asked + ttl);
    const renewed = await slowly(() => store.renew!([{ hold: won.reply, ttl }]));
    expect(renewed.reply).toEqual(['renewed']);
    expect(won.reply.validUntil).toBeLessThan(renewed.asked + ttl);
    expect(won.reply.validUntil).toBeGreaterThan(renewed.asked + ttl / 2);
  } finally {
    await store.close();
  }
});
