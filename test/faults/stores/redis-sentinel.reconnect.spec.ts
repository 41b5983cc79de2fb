import { afterAll, expect, test } from '@jest/globals';
import { Redis, type RedisOptions } from 'ioredis';
import type { LockStore, StoreHold } from '../../../lib/core/contract/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { cliOutput } from '../../support/cli.js';
import { createClient } from '../../support/stores/redis/node-redis.js';
import { NEVER, take } from '../../support/stores/requests.js';
import { ask } from '../../../tools/servers/redis/redis-sentinel-ask.js';
import { RedisSentinel } from '../../../tools/servers/redis/redis-sentinel.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import { until } from '../../support/time.js';

const set = await RedisSentinel.start();
const [first, second] = set.sentinels;
const cleanUps = useCleanUps();

afterAll(() => set.stop());

async function open(
  options: Pick<RedisOptions, 'sentinels' | 'updateSentinels' | 'connectTimeout' | 'sentinelCommandTimeout'>,
) {
  const client = new Redis({ name: set.name, lazyConnect: true, ...options });
  // With this connectTimeout, the store does not replace a connection merely because it is not ready.
  const store = redisStore({ client, commandTimeout: 4_000, connectTimeout: NEVER });
  cleanUps.push(() => store.close());
  await store.open();
  return store;
}

const untilRenewed = (store: LockStore, hold: StoreHold) =>
  until(async () => (await store.renew!([{ hold, ttl: NEVER }]))[0] === 'renewed', 30_000);

test.each(['', '/1'])('the address of a sentinel with the path "%s" is refused with the fix', async (path) => {
  const url = `redis://127.0.0.1:${first!.port}${path}`;
  for (const store of [redisStore({ url }), redisRecords({ url }), redisStore({ client: createClient({ url }) })]) {
    cleanUps.push(() => store.close());
    await expect(store.open()).rejects.toThrow(/is a Sentinel.*new Redis\(\{ sentinels, name \}\)/);
  }
});

test('the command line advises the URL of the primary instead of a client', async () => {
  await expect(cliOutput('list', '--url', `redis://127.0.0.1:${first!.port}`)).rejects.toThrow(
    /is a Sentinel.*URL of the current primary/,
  );
});

test('a store opens although the first sentinel does not reply', async () => {
  const proxy = await TcpProxy.start(first!.port);
  cleanUps.push(() => proxy.stop());
  proxy.blackHole();
  const store = await open({ sentinels: [{ host: '127.0.0.1', port: proxy.port }, second!] });
  expect(await (await take(store, 'skipped')).release()).toBe(true);
});

test('a lock survives a failover that is announced while ioredis looks up the master', async () => {
  const proxy = await TcpProxy.start(first!.port);
  cleanUps.push(() => proxy.stop());
  const sentinels = [{ host: '127.0.0.1', port: proxy.port }, second!];
  const store = await open({ sentinels, updateSentinels: false, connectTimeout: NEVER, sentinelCommandTimeout: NEVER });
  const hold = await take(store, 'interrupted', { ttl: NEVER });
  // The connections for requests and for notifications each listen for failovers.
  const listeners = async () => String(await ask(second!.port, 'CLIENT', 'LIST')).match(/ sub=1 /g)?.length ?? 0;
  await until(async () => (await listeners()) === 2);

  const { accepted } = proxy;
  proxy.blackHole();
  const { port } = (await set.master()).server;
  const clients = String(await ask(port, 'CLIENT', 'LIST'));
  await ask(port, 'CLIENT', 'KILL', 'ID', /^id=(\d+) .* cmd=(eval|wait)/m.exec(clients)![1]!);
  await until(() => proxy.accepted > accepted);
  await set.failover();
  await until(async () => (await listeners()) === 0);
  proxy.heal();

  await untilRenewed(store, hold);
});

test('a lock survives a half-open socket', async () => {
  const store = await open({ sentinels: set.sentinels });
  const hold = await take(store, 'key', { ttl: NEVER });
  (await set.master()).proxy.halfOpen();
  await untilRenewed(store, hold);
});
