import { inspect } from 'node:util';
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import type { Logger } from '@nestjs/common';
import type { LockStore, StoreHold } from '../../../../lib/core/contract/index.js';
import { LockEngine } from '../../../../lib/core/engine/lock-engine.js';
import { DEFAULT_LOCK_OPTIONS } from '../../../../lib/core/options/index.js';
import { LockRuntime } from '../../../../lib/core/runtime/lock-runtime.js';
import { LockService } from '../../../../lib/index.js';
import { logLockEvents } from '../../../../lib/nest/event-reporting.js';
import { redisStore } from '../../../../lib/stores/redis/store/index.js';
import { wakeChannels } from '../../../support/stores/redis/channels.js';
import { clientFamilies, clientFamily, type ClientFamily } from '../../../support/stores/redis/redis-clients.js';
import { NEVER, newOwner, request, take } from '../../../support/stores/requests.js';
import { freePort } from '../../../../tools/servers/ports.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { outcomeOf } from '../../../support/stores/redis/redlock-fixture.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { TestEngine } from '../../../support/test-engine.js';
import { block, elapse, nextTurn, until } from '../../../support/time.js';

const cleanUps: (() => unknown)[] = [];
const stray: unknown[] = [];
const onStray = (error: unknown) => stray.push(error);
process.on('unhandledRejection', onStray);
process.on('warning', onStray);

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
  expect(stray.splice(0)).toEqual([]);
});

async function startServer(options: Parameters<typeof RedisServer.start>[0] = {}): Promise<RedisServer> {
  const server = await RedisServer.start(options);
  cleanUps.push(() => server.stop());
  return server;
}

async function startProxy(server: RedisServer): Promise<TcpProxy> {
  const proxy = await TcpProxy.start(server.port);
  cleanUps.push(() => proxy.stop());
  return proxy;
}

async function openWith(family: ClientFamily, port: number, options: object = {}) {
  const user = await family.connect({ url: `redis://127.0.0.1:${port}` });
  cleanUps.push(() => user.close());
  const { mock } = jest.spyOn(user.client, 'duplicate');
  const store = redisStore({ client: user.client, commandTimeout: 1_500, ...options });
  cleanUps.push(() => store.close());
  await store.open();
  return { user, store, duplicate: mock.results[0]!.value as object };
}

async function openUrl(url: string, options: object = {}): Promise<LockStore> {
  const store = redisStore({ url, commandTimeout: 1_500, ...options });
  cleanUps.push(() => store.close());
  await store.open();
  return store;
}

/** Kills the server, and waits until the store's ioredis connection has noticed. */
async function disconnect(server: RedisServer, connection: object): Promise<void> {
  await server.kill();
  await until(() => Reflect.get(connection, 'status') !== 'ready');
}

/** Matches a grant by the acquire script, but no message or reply on the other connection. */
const isWin = (reply: Buffer) => /^:\d{16}\r\n/.test(reply.toString());

describe.each(clientFamilies.map((family) => [family.name, family] as const))('with %s', (_, family) => {
  it('reports an outage instead of contention if the server goes down during a wait', async () => {
    const server = await startServer();
    const options = { pollInterval: NEVER, commandTimeout: '2s' };
    const { store: holder } = await openWith(family, server.port, options);
    await take(holder, 'a', { ttl: NEVER });
    const engine = new TestEngine((await openWith(family, server.port, options)).store);
    cleanUps.push(() => engine.close());
    await engine.engine.open();
    const waiting = outcomeOf(engine.acquire('a', { wait: 3_000 }));
    await until(async () => (await holder.inspect('a'))?.waiters === 1);
    await server.kill();
    expect((await waiting).error).toMatchObject({ code: 'LOCK_UNAVAILABLE', retryable: true });
  });

  it('times out while the server is dead, and recovers by itself', async () => {
    const server = await startServer();
    const { user, store } = await openWith(family, server.port, { pollInterval: NEVER });
    const hold = await take(store, 'a');
    await server.kill();
    await until(async () => Boolean((await outcomeOf(store.acquire(request('b')))).error));
    const results = await Promise.all([
      ...Array.from({ length: 30 }, () => outcomeOf(store.acquire(request('b')))),
      outcomeOf(store.acquire(request('b', { wait: true }))),
      outcomeOf(hold.release()),
      outcomeOf(store.abandon('b', newOwner())),
      outcomeOf(store.inspect('b')),
      outcomeOf(store.forceRelease('b')),
    ]);
    for (const { error } of results) {
      expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: true });
    }
    expect(results[0].error?.message).toMatch(/^redis at 127\.0\.0\.1:\d+ is not reachable \(status \w+\)/);
    expect(await store.renew!([{ hold, ttl: 1_000 }])).toEqual(['unknown']);
    await server.run();
    await until(async () => Boolean((await outcomeOf(store.acquire(request('c')))).value));
    // Nothing was kept in a queue and sent later.
    expect(await user.send('EXISTS', '{lock::a}', '{lock::b}')).toBe(0);
    // Woken by a message, so the store has resubscribed.
    const next = await take(store, 'd', { ttl: NEVER });
    const asked = request('d', { wait: true });
    const waiting = outcomeOf(store.acquire(asked));
    await until(async () => ((await user.send('PUBSUB', 'CHANNELS', wakeChannels())) as unknown[]).length === 1);
    await until(() => asked.statuses.length > 0);
    await next.release();
    expect((await waiting).value).toMatchObject({ acquired: true });
  });

  it('times out while the server is frozen, and tolerates the late requests', async () => {
    const server = await startServer();
    const { user, store } = await openWith(family, server.port);
    const hold = await take(store, 'a');
    await server.pause();
    cleanUps.push(() => server.resume());
    const owner = newOwner();
    const results = await Promise.all([
      outcomeOf(store.acquire(request('b', { owner }))),
      outcomeOf(store.acquire(request('c', { wait: true }))),
      outcomeOf(store.inspect('a')),
      outcomeOf(store.renew!([{ hold, ttl: 1_000 }])),
      outcomeOf(hold.release()),
    ]);
    expect(results[0].error).toMatchObject({ code: 'LOCK_STORE', retryable: true });
    expect(results[0].error?.message).toMatch(/did not reply within 1500 ms/);
    expect(results[3].value).toEqual(['unknown']);
    const abandoned = outcomeOf(store.abandon('b', owner));
    server.resume();
    // The timed-out acquisition succeeded in the meantime, and the abandonment ran after it.
    expect((await abandoned).error).toBeUndefined();
    expect(await user.send('EXISTS', '{lock::b}')).toBe(0);
    expect(await user.send('EXISTS', '{lock::a}')).toBe(0);
  });

  it('recovers a grant and its token by retrying after a lost reply', async () => {
    const server = await startServer();
    const proxy = await startProxy(server);
    const { store } = await openWith(family, proxy.port);
    const other = (await openWith(family, server.port)).store;
    const owner = newOwner();
    void proxy.dropNextReply(isWin);
    await outcomeOf(store.acquire(request('a', { owner, wait: true })));
    const { fence } = (await other.inspect('a'))!;
    proxy.cut({ refuse: false });
    let again: StoreHold | undefined;
    await until(async () => Boolean((again = (await outcomeOf(take(store, 'a', { owner, wait: true }))).value)));
    expect(again!.fence).toBe(fence);
  });

  it('does not send a timed-out request again after a reconnect', async () => {
    const proxy = await startProxy(await startServer());
    const { store } = await openWith(family, proxy.port);
    void proxy.delayNextRequest((sent) => sent.includes('{lock::a}'));
    await expect(take(store, 'a', { ttl: NEVER })).rejects.toMatchObject({ code: 'LOCK_STORE' });
    proxy.cut({ refuse: false });
    let holder: unknown;
    await until(async () => !(await outcomeOf(store.inspect('a').then((found) => (holder = found)))).error);
    expect(holder).toBeUndefined();
  });

  it('does not time out merely because the event loop was blocked', async () => {
    const server = await startServer();
    const { store } = await openWith(family, server.port);
    const reply = take(store, 'a');
    // ioredis has written the request by then, but node-redis has not.
    await nextTurn();
    block(1_800);
    expect((await reply).fence).toBeDefined();
  });

  it('fails to open if it cannot connect in time', async () => {
    const port = await freePort();
    const user = await family.connect({ url: `redis://127.0.0.1:${port}` });
    cleanUps.push(() => user.close());
    const store = redisStore({ client: user.client, connectTimeout: '300ms' });
    cleanUps.push(() => store.close());
    const { error } = await outcomeOf(store.open());
    expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: true });
  });
});

describe('a waiting process', () => {
  it('keeps its position when it retries after a disconnect', async () => {
    const server = await startServer();
    const proxy = await startProxy(server);
    const direct = await openUrl(server.url, { reservationTtl: NEVER });
    const store = await openUrl(`redis://127.0.0.1:${proxy.port}`, { pollInterval: '1s' });
    const hold = await take(direct, 'a', { ttl: NEVER });
    const asked = request('a', { wait: true });
    const waiting = outcomeOf(store.acquire(asked));
    await until(() => asked.statuses.length > 0);
    const later = request('a', { wait: true });
    const behind = outcomeOf(direct.acquire(later));
    await until(() => later.statuses.length > 0);
    proxy.cut();
    expect((await waiting).error).toMatchObject({ code: 'LOCK_STORE', retryable: true });
    proxy.heal();
    // Retries with the same owner, as the engine does.
    let again = request('a', { wait: true, owner: asked.owner });
    const retry = (async () => {
      for (;;) {
        const result = await outcomeOf(store.acquire(again));
        if (!result.error) return result.value!;
        again = request('a', { wait: true, owner: asked.owner });
      }
    })();
    await until(() => again.statuses.length > 0);
    await hold.release();
    const won = await retry;
    expect(won.acquired).toBe(true);
    expect(won.acquired && (await won.hold.release())).toBe(true);
    expect((await behind).value).toMatchObject({ acquired: true });
  });

  it('is aborted at once while it waits for the connection', async () => {
    const server = await startServer();
    const { store, duplicate } = await openWith(clientFamily('ioredis6'), server.port, { commandTimeout: NEVER });
    await disconnect(server, duplicate);
    const abort = new AbortController();
    const waiting = outcomeOf(store.acquire(request('a', { wait: true, signal: abort.signal })));
    await nextTurn();
    abort.abort();
    expect((await waiting).error).toBeDefined();
  });

  it('is rejected by close, also while it waits for the connection', async () => {
    const server = await startServer();
    const { store, duplicate } = await openWith(clientFamily('ioredis6'), server.port, {
      commandTimeout: NEVER,
      pollInterval: NEVER,
    });
    await take(store, 'a');
    const asked = request('a', { wait: true });
    const asleep = outcomeOf(store.acquire(asked));
    await until(() => asked.statuses.length > 0);
    await disconnect(server, duplicate);
    const unconnected = outcomeOf(store.inspect('b'));
    const closed = await outcomeOf(store.close());
    expect(closed.error).toBeUndefined();
    for (const settled of await Promise.all([asleep, unconnected])) {
      expect(settled.error).toMatchObject({ code: 'LOCK_STORE', retryable: false });
    }
  });

  it('gets the lock by polling if it cannot be notified', async () => {
    const server = await startServer();
    const proxy = await startProxy(server);
    const holder = await openUrl(server.url);
    const store = await openUrl(`redis://127.0.0.1:${proxy.port}`, { pollInterval: '300ms' });
    const hold = await take(holder, 'a', { ttl: NEVER });
    const asked = request('a', { wait: true });
    const waiting = outcomeOf(store.acquire(asked));
    await until(() => asked.statuses.length > 0);
    const dropped = proxy.dropNextReply((reply) => reply.includes(asked.owner));
    await hold.release();
    await dropped;
    expect((await waiting).value).toMatchObject({ acquired: true });
  });
});

it('fencing tokens increase over a restart that has kept the data', async () => {
  const server = await startServer({ persist: true });
  const store = await openUrl(server.url);
  const first = await take(store, 'a');
  await first.release();
  await server.restart();
  let second: StoreHold | undefined;
  await until(async () => Boolean((second = (await outcomeOf(take(store, 'a'))).value)));
  expect(second!.fence! > first.fence!).toBe(true);
});

describe('a client created by the store', () => {
  it('reconnects when the network drops all packets', async () => {
    const server = await startServer();
    const proxy = await startProxy(server);
    const store = await openUrl(`redis://127.0.0.1:${proxy.port}`, { commandTimeout: '1200ms' });
    proxy.blackHole();
    expect((await outcomeOf(store.acquire(request('a')))).error).toMatchObject({ retryable: true });
    const { accepted } = proxy;
    await until(async () => {
      await outcomeOf(store.inspect('a'));
      return proxy.accepted > accepted;
    });
    proxy.heal();
    await until(async () => Boolean((await outcomeOf(store.acquire(request('b')))).value));
  });

  it('reconnects when its server is demoted, because the address may lead to a new master', async () => {
    const server = await startServer();
    const proxy = await startProxy(server);
    const store = await openUrl(`redis://127.0.0.1:${proxy.port}`);
    const admin = await clientFamilies[0]!.connect({ url: server.url });
    cleanUps.push(() => admin.close());
    await admin.send('REPLICAOF', '127.0.0.1', String(await freePort()));
    const { accepted } = proxy;
    expect((await outcomeOf(store.acquire(request('a')))).error?.message).toContain('READONLY');
    await until(() => proxy.accepted > accepted);
    await admin.send('REPLICAOF', 'NO', 'ONE');
    await until(async () => Boolean((await outcomeOf(take(store, 'a'))).value));
  });

  it('is closed with the store', async () => {
    const server = await startServer();
    const proxy = await startProxy(server);
    const store = await openUrl(`redis://127.0.0.1:${proxy.port}`);
    await until(() => proxy.connections === 2);
    await store.close();
    await until(() => proxy.connections === 0);
  });

  it('is closed when opening fails', async () => {
    const server = await startServer({ args: ['--requirepass', 'right'] });
    const proxy = await startProxy(server);
    const store = redisStore({ url: `redis://:wr0ng-secret@127.0.0.1:${proxy.port}` });
    const error = (await outcomeOf(store.open())).error;
    expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: false });
    expect(error?.message).toContain('WRONGPASS');
    expect(inspect(error, { depth: 20, showHidden: true })).not.toContain('wr0ng');
    await until(() => proxy.connections === 0);
    const { accepted } = proxy;
    // Longer than the delay after which a leaked client would reconnect.
    await elapse(500);
    expect(proxy.accepted).toBe(accepted);
  });
});

/** Lets one script of a client fail before it is sent. Resolves when it has. */
function failNextScript(client: object): Promise<void> {
  const name = 'evalSha' in client ? 'evalSha' : 'evalsha';
  // The views of a node-redis client share one underlying client.
  const target = (Reflect.get(client, '_self') ?? client) as object;
  return new Promise((resolve) => {
    const fail = (): Promise<never> => {
      Reflect.deleteProperty(target, name);
      resolve();
      return Promise.reject(new Error('it fails once'));
    };
    Object.defineProperty(target, name, { value: fail, configurable: true });
  });
}

it.each(['ioredis6', 'redis6'].map(clientFamily))(
  'a waiter that pauses after a failed attempt keeps its position: $name',
  async (family) => {
    const server = await startServer();
    const { store: holder } = await openWith(family, server.port, { reservationTtl: NEVER });
    const { store: paused, duplicate } = await openWith(family, server.port, { pollInterval: 1_000 });
    const { store: later } = await openWith(family, server.port);
    const hold = await take(holder, 'a', { ttl: NEVER });
    const other = await take(holder, 'other', { ttl: NEVER });
    const first = request('a', { wait: true });
    const failing = paused.acquire(first).catch((error: unknown) => error);
    await until(() => first.statuses.length > 0);
    const second = request('a', { wait: true });
    const behind = later.acquire(second);
    await until(() => second.statuses.length > 0);
    await failNextScript(duplicate);
    expect(await failing).toMatchObject({ code: 'LOCK_STORE' });
    const otherWait = take(paused, 'other', { wait: true });
    await until(async () => (await holder.inspect('other'))?.waiters === 1);
    // The lock is released while the waiter pauses between attempts, as it does in the engine.
    await hold.release();
    // Messages arrive in order, so the first has been read when the second has taken effect.
    await other.release();
    await otherWait;
    const { value: result } = await outcomeOf(paused.acquire(first));
    expect(result).toMatchObject({ acquired: true, hold: { owner: first.owner } });
    if (result?.acquired) await result.hold.release();
    expect(await behind).toMatchObject({ acquired: true });
  },
);

it('a waiter that gives up after a failed attempt releases its reservation', async () => {
  const server = await startServer();
  const [family] = clientFamilies;
  const { store: holder } = await openWith(family!, server.port, { reservationTtl: NEVER });
  const { store: paused, duplicate } = await openWith(family!, server.port, { pollInterval: 200 });
  const hold = await take(holder, 'a', { ttl: NEVER });
  const first = request('a', { wait: true });
  const failing = paused.acquire(first).catch((error: unknown) => error);
  await until(() => first.statuses.length > 0);
  const behind = holder.acquire(request('a', { wait: true }));
  await failNextScript(duplicate);
  await failing;
  await hold.release();
  await paused.abandon('a', first.owner);
  expect(await behind).toMatchObject({ acquired: true });
});

it('logs its address at start-up and its recovery after an outage, without the password', async () => {
  const server = await startServer({ args: ['--requirepass', 's3cret'] });
  const store = redisStore({ url: `redis://:s3cret@127.0.0.1:${server.port}`, commandTimeout: 1_500 });
  const lines: string[] = [];
  const logger = Object.fromEntries(
    ['log', 'warn', 'error', 'debug'].map((level) => [level, (line: string) => void lines.push(`${level} ${line}`)]),
  );
  const engine = new LockEngine({ stores: new Map([['default', store]]), label: 'here', handOff: { max: 0, time: 0 } });
  cleanUps.push(() => engine.close(0));
  logLockEvents(engine.events, logger as unknown as Logger);
  await engine.open();
  const locks = new LockService(new LockRuntime(engine, { ...DEFAULT_LOCK_OPTIONS, store: 'default' }));
  const take = () => locks.withLock('k', { wait: 1_500 }, async () => undefined);
  await take();
  await server.kill();
  await expect(take()).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  await server.restart();
  await until(() =>
    take().then(
      () => true,
      () => false,
    ),
  );
  await take();
  expect(lines.filter((line) => line.startsWith('log'))).toEqual([
    expect.stringMatching(
      new RegExp(
        `^log The store "default" is open: redis, \\S*127\\.0\\.0\\.1:${server.port}, database 0, prefix "lock"\\. Its locks may be lost in a failover`,
      ),
    ),
    'log The store "default" is available again.',
  ]);
  expect(lines.join()).not.toContain('s3cret');
});
