import { afterAll, afterEach, expect, test } from '@jest/globals';
import { Redis } from 'ioredis';
import { redisStore } from '../../lib/stores/redis/single-server/index.js';
import { NEVER, take } from '../support/servers/redis/redis-requests.js';
import { ask } from '../support/servers/redis/redis-sentinel-ask.js';
import { RedisSentinel } from '../support/servers/redis/redis-sentinel.js';
import { TcpProxy } from '../support/servers/tcp-proxy.js';
import { until } from '../support/time.js';
import { reconnectAfterInterruptedLookup } from './suite/stores.js';

const set = await RedisSentinel.start();
const [first, second] = set.sentinels;
const proxy = await TcpProxy.start(first!.port);
let client: Redis;

afterEach(() => client.disconnect());
afterAll(async () => {
  await proxy.stop();
  await set.stop();
});

/** Has the second sentinel announce a failover while the client waits for the first to name the master. */
async function interruptLookup(): Promise<void> {
  client.on('error', () => undefined);
  await client.ping();
  const subscribers = async () =>
    ((await ask(second!.port, 'CLIENT', 'LIST')) as string).match(/ sub=1 /g)?.length ?? 0;
  await until(async () => (await subscribers()) === 1);
  const { accepted } = proxy;
  proxy.blackHole();
  client.stream.destroy();
  await until(() => proxy.accepted > accepted);
  await set.failover();
  await until(async () => (await subscribers()) === 0);
  const ended = new Promise((resolve) => client.once('end', resolve));
  proxy.heal();
  await ended;
}

test('the documented listener revives an ioredis client that a failover has ended, but not one that was closed', async () => {
  const sentinels = [{ host: '127.0.0.1', port: proxy.port }, second!];
  client = new Redis({
    name: set.name,
    sentinels,
    failoverDetector: true,
    updateSentinels: false,
    connectTimeout: 60_000,
    disconnectTimeout: 100,
  });
  reconnectAfterInterruptedLookup(client);
  await interruptLookup();
  expect(await client.ping()).toBe('PONG');

  const ended = new Promise((resolve) => client.once('end', resolve));
  client.disconnect();
  await ended;
  expect(client.status).toBe('end');
});

test('a lock survives a half-open socket of an ioredis client with a socketTimeout', async () => {
  client = new Redis({ name: set.name, sentinels: set.sentinels, socketTimeout: 4_000, disconnectTimeout: 100 });
  client.on('error', () => undefined);
  const store = redisStore({ client, commandTimeout: 4_000 });
  try {
    await store.open();
    const hold = await take(store, 'key', { ttl: NEVER });
    (await set.master()).proxy.halfOpen();
    await until(async () => (await store.renew!([{ hold, ttl: NEVER }]))[0] === 'renewed', 30_000);
  } finally {
    await store.close();
  }
});
