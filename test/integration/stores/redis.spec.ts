import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { redisStore } from '../../../lib/stores/redis/single-server/index.js';
import { RedisBackend } from '../../support/servers/redis/redis-backend.js';
import { take } from '../../support/servers/redis/redis-requests.js';
import { redisConformance } from './redis-conformance.js';

const backend = await RedisBackend.start();
afterAll(() => backend.stop());

redisConformance(backend, { family: 'ioredis6', groups: 'all' });

test('a lease counts from its request, however late the reply arrives', async () => {
  const store = redisStore({ url: backend.url, commandTimeout: '5s' });
  const ttl = 10_000;
  const slowly = async <T>(ask: () => Promise<T>): Promise<{ asked: number; answer: T }> => {
    const resume = await (backend.hooks().pauseServer as () => Promise<() => void>)();
    const asked = performance.now();
    const answer = ask();
    await sleep(400);
    resume();
    return { asked, answer: await answer };
  };
  try {
    await store.open();
    const won = await slowly(() => take(store, 'slow', { ttl }));
    expect(won.answer.validUntil).toBeLessThan(won.asked + ttl);
    const renewed = await slowly(() => store.renew!([{ hold: won.answer, ttl }]));
    expect(renewed.answer).toEqual(['renewed']);
    expect(won.answer.validUntil).toBeLessThan(renewed.asked + ttl);
    expect(won.answer.validUntil).toBeGreaterThan(renewed.asked + ttl / 2);
  } finally {
    await store.close();
  }
});
