import { randomUUID } from 'node:crypto';
import { afterAll, describe, expect, it } from '@jest/globals';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { clientFamily } from '../../support/stores/redis/redis-clients.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { elapse } from '../../support/time.js';

const COMMAND_TIMEOUT_MS = 2_000;
const LOCK_TTL_MS = 60_000;

const cleanUps = useCleanUps();
const server = await RedisServer.start();
afterAll(() => server.stop());

describe.each(['ioredis6', 'redis6'])('the record store with %s', (library) => {
  it.each([
    { count: 1_000, size: 1_000 },
    // A full batch of these would outlast the timeout by itself.
    { count: 40, size: 100_000 },
  ])('writes a backlog of $count records of $size bytes that outlasts commandTimeout', async ({ count, size }) => {
    const proxy = await TcpProxy.start(server.port);
    cleanUps.push(() => proxy.stop());
    const { client, close } = await clientFamily(library).connect({ url: `redis://127.0.0.1:${proxy.port}` });
    cleanUps.push(close);
    const records = redisRecords({ client, commandTimeout: COMMAND_TIMEOUT_MS, connectTimeout: '30s' });
    cleanUps.push(() => records.close());
    await records.open();
    const keys = Array.from({ length: count }, () => randomUUID());
    await Promise.all(keys.map((key) => records.acquire(key, 'owner', '', LOCK_TTL_MS)));
    const { accepted } = proxy;
    proxy.bytesPerSecond = (count * size) / ((1.5 * COMMAND_TIMEOUT_MS) / 1_000);

    const written = await Promise.all(keys.map((key) => records.complete(key, 'owner', 'x'.repeat(size), LOCK_TTL_MS)));

    expect(written).not.toContain(false);
    expect(proxy.accepted).toBe(accepted);
  });

  it('grants a burst in the order of its calls, in which a consumer then runs its messages', async () => {
    const { client, close } = await clientFamily(library).connect({ url: server.url });
    cleanUps.push(close);
    const records = redisRecords({ client, ...TIMEOUTS });
    cleanUps.push(() => records.close());
    await records.open();
    const messages = Array.from({ length: 500 }, (_, index) => `${library}:${index}`);
    const granted: string[] = [];

    await Promise.all(
      messages.map((key) => records.acquire(key, 'owner', '', LOCK_TTL_MS).then(() => granted.push(key))),
    );

    expect(granted).toEqual(messages);
  });
});

it.each(['acquire', 'complete'] as const)('a renewal does not wait behind a backlog of %s()', async (method) => {
  const records = redisRecords({ url: server.url, ...TIMEOUTS });
  cleanUps.push(() => records.close());
  await records.open();
  let replies = 0;
  const backlog = Array.from({ length: 2_000 }, async () => {
    await records[method](randomUUID(), 'owner', '', LOCK_TTL_MS);
    replies += 1;
  });

  await records.extend(randomUUID(), 'owner', LOCK_TTL_MS);

  expect(replies).toBeLessThan(backlog.length / 2);
  await Promise.all(backlog);
});

it("a request that waits for a full socket is not subject to node-redis 6's own timeout of 5 s", async () => {
  const { client, close } = await clientFamily('redis6').connect({ url: server.url });
  cleanUps.push(close);
  const records = redisRecords({ client, commandTimeout: '30s', connectTimeout: '30s' });
  cleanUps.push(() => records.close());
  await records.open();
  await server.pause();
  cleanUps.push(() => server.resume());
  const large = 'x'.repeat(10_000_000);
  const replies = Promise.all(['a', 'b', 'c'].map((key) => records.complete(key, 'owner', large, LOCK_TTL_MS)));

  await Promise.race([replies, elapse(5_500)]);
  server.resume();

  expect(await replies).toEqual([false, false, false]);
});
