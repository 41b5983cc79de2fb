import { Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { inspect } from 'node:util';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { redisStore } from '../../../../lib/stores/redis/store/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { failureOf } from '../../../support/failure.js';
import { documentedAcl } from '../../../support/stores/redis/hosted-redis.js';
import {
  clientFamilies,
  type ClientFamily,
  type ClientSettings,
  type TestClient,
} from '../../../support/stores/redis/redis-clients.js';
import { NEVER, newOwner, request, take } from '../../../support/stores/requests.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { until } from '../../../support/time.js';

const FOR_SHARING = ['+hgetall', '+hset', '+hdel', '+lpush'];

const cleanUps = useCleanUps();

async function connect(family: ClientFamily, settings: ClientSettings): Promise<TestClient> {
  const user = await family.connect(settings);
  cleanUps.push(() => user.close());
  return user;
}

function storeOf(user: TestClient, options: object = {}): LockStore {
  const store = redisStore({
    client: user.client,
    commandTimeout: '10s',
    pollInterval: NEVER,
    reservationTtl: NEVER,
    ...options,
  });
  cleanUps.push(() => store.close());
  return store;
}

describe.each(clientFamilies.map((family) => [family.name, family] as const))('with %s', (_, family) => {
  let server: RedisServer;
  beforeAll(async () => {
    server = await RedisServer.start({ args: ['--repl-diskless-sync-delay', '0'] });
  });
  afterAll(() => server.stop());

  it('acquires, hands over, renews and releases, and leaves the client open', async () => {
    const user = await connect(family, { url: server.url });
    const [store, other] = [storeOf(user), storeOf(await connect(family, { url: server.url }))];
    await Promise.all([store.open(), other.open()]);
    const hold = await take(store, 'a', { ttl: NEVER });
    const asked = request('a', { wait: true });
    const waiting = other.acquire(asked);
    await until(() => asked.statuses.length > 0);
    expect(asked.statuses[0]).toMatchObject({ holder: { label: 'host:1' } });
    expect(await store.renew!([{ hold, ttl: NEVER }])).toEqual(['renewed']);
    expect(await store.inspect('a')).toMatchObject({ owner: hold.owner, fence: hold.fence, waiters: 1 });
    expect(await hold.release()).toBe(true);
    const result = await waiting;
    expect(result.acquired && (await result.hold.release())).toBe(true);
    await Promise.all([store.close(), other.close()]);
    expect(await user.send('PING')).toBe('PONG');
    expect(await user.send('KEYS', '*')).toEqual(['{lock}::fence']);
    // The store has closed its subscriber.
    await until(async () => !/ sub=[1-9]/.test(String(await user.send('CLIENT', 'LIST'))));
    await user.send('FLUSHALL');
  });

  it.each([
    ['one callback', <T>(call: () => Promise<T>) => call()],
    // Like HTTP requests that arrive on different connections.
    ['callbacks of one turn', <T>(call: () => Promise<T>) => nextTurn().then(call)],
  ])('sends the requests of %s in one write', async (_, from) => {
    const store = storeOf(await connect(family, { url: server.url, db: 4 }));
    await store.open();
    const keys = Array.from({ length: 20 }, (_, index) => `one-write-${index}`);
    const holds = await Promise.all(keys.map((key) => take(store, key)));
    const writes = [jest.spyOn(Socket.prototype, '_write'), jest.spyOn(Socket.prototype, '_writev' as '_write')];
    cleanUps.push(() => writes.forEach((spy) => spy.mockRestore()));
    await Promise.all(holds.map((hold) => from(() => hold.release())));
    expect(writes.flatMap((spy) => spy.mock.calls).length).toBeLessThan(3);
  });

  const withFakeTimers = async (): Promise<void> => {
    const store = storeOf(await connect(family, { url: server.url, db: 4 }));
    await store.open();
    const { setImmediate: real } = globalThis;
    cleanUps.push(() => (globalThis.setImmediate = real));
    globalThis.setImmediate = (() => undefined) as unknown as typeof setImmediate;
    for (const key of ['a', 'b']) expect(await (await take(store, key)).release()).toBe(true);
  };
  // node-redis needs the timers for its own writes.
  if (!family.name.startsWith('redis')) it('takes and releases locks while a test has fake timers', withFakeTimers);

  it('works in the database of its client', async () => {
    const user = await connect(family, { url: server.url, db: 3 });
    const store = storeOf(user);
    await store.open();
    const hold = await take(store, 'a', { ttl: NEVER });
    expect(await user.send('DBSIZE')).toBe(2);
    const elsewhere = await connect(family, { url: server.url });
    expect(await elsewhere.send('DBSIZE')).toBe(0);
    const waiting = store.acquire(request('a', { wait: true }));
    await until(async () => (await store.inspect('a'))?.waiters === 1);
    expect(await hold.release()).toBe(true);
    expect((await waiting).acquired).toBe(true);
    await user.send('FLUSHALL');
  });

  const prefixed = async (): Promise<void> => {
    const user = await connect(family, { url: server.url, keyPrefix: 'app:' });
    const plain = await connect(family, { url: server.url });
    const store = storeOf(user);
    await store.open();
    const hold = await take(store, 'a', { ttl: NEVER });
    expect(((await plain.send('KEYS', '*')) as string[]).sort()).toEqual(['app:{lock::a}', 'app:{lock}::fence']);
    expect(await store.renew!([{ hold, ttl: 2 * NEVER }])).toEqual(['renewed']);
    expect(Number(await plain.send('PTTL', 'app:{lock::a}'))).toBeGreaterThan(NEVER);
    expect((await store.inspect('a'))?.owner).toBe(hold.owner);
    expect(await store.list!({ prefix: '', limit: 10 })).toMatchObject([{ key: 'a', owner: hold.owner }]);
    const waiting = store.acquire(request('a', { wait: true }));
    await until(async () => (await store.inspect('a'))?.waiters === 1);
    expect(await plain.send('EXISTS', 'app:{lock::a}:queue')).toBe(1);
    const [entry] = (await plain.send('LRANGE', 'app:{lock::a}:queue', '0', '-1')) as string[];
    // An abandoned owner is ahead in the queue. This process receives its reservation, and releases it.
    await plain.send('LPUSH', 'app:{lock::a}:queue', newOwner() + entry!.slice(32));
    expect(await hold.release()).toBe(true);
    // The wake-up arrives, because channels are not prefixed.
    expect((await waiting).acquired).toBe(true);
    expect(await store.forceRelease('a')).toBe(true);
    expect(await plain.send('KEYS', '*')).toEqual(['app:{lock}::fence']);
    await user.send('FLUSHALL');
  };
  if (family.prefixes) it('uses one physical key throughout under a keyPrefix of the client', prefixed);

  it('gives each batched caller the reply that it would get alone', async () => {
    const user = await connect(family, { url: server.url });
    const store = storeOf(user);
    await store.open();
    const keys = Array.from({ length: 80 }, (_, index) => `together:${index}`);
    await user.send('LPUSH', '{lock::together:40}', 'overwritten');
    const takeAll = async () => {
      const results = await Promise.allSettled(keys.map((key) => take(store, key)));
      expect(results[40]).toMatchObject({
        reason: { retryable: false, message: expect.stringContaining('WRONGTYPE') },
      });
      return results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
    };
    const holds = await takeAll();
    expect(holds).toHaveLength(79);
    const next = await take(store, 'later');
    const fences = [...holds, next].map(({ fence }) => fence as bigint);
    expect(new Set(fences).size).toBe(80);
    expect(fences.every((fence) => fence <= (next.fence as bigint))).toBe(true);
    expect(await takeAll()).toEqual([]);
    expect(await Promise.all(holds.map((hold) => hold.release()))).toEqual(holds.map(() => true));
    expect(await Promise.all(holds.map((hold) => hold.release()))).toEqual(holds.map(() => false));
    // The server's script cache is flushed and refilled.
    await user.send('SCRIPT', 'FLUSH');
    expect(await takeAll()).toHaveLength(79);
    expect(await user.send('KEYS', '*:queue')).toEqual([]);
    await user.send('FLUSHALL');
  });

  it('batches concurrent inspections', async () => {
    const user = await connect(family, { url: server.url });
    const store = storeOf(user);
    await store.open();
    const keys = Array.from({ length: 30 }, (_, index) => `inspected:${index}`);
    const holds = await Promise.all(keys.map((key) => take(store, key)));
    await user.send('LPUSH', '{lock::overwritten}', 'a list');
    await user.send('CONFIG', 'RESETSTAT');
    const results = await Promise.allSettled([...keys, 'overwritten', 'free'].map((key) => store.inspect!(key)));
    expect(results).toMatchObject([
      ...holds.map(({ owner, fence }) => ({ value: { owner, fence, waiters: 0 } })),
      { reason: { message: expect.stringContaining('WRONGTYPE') } },
      { status: 'fulfilled', value: undefined },
    ]);
    expect(String(await user.send('INFO', 'commandstats'))).toContain('cmdstat_evalsha:calls=1,');
    await user.send('FLUSHALL');
  });

  it('keeps the owner, label and ttl of each batched call, whether or not it repeats the one before', async () => {
    const user = await connect(family, { url: server.url });
    const store = storeOf(user);
    await store.open();
    const calls = ['a1', 'a1', 'b1', 'b1', 'b2', 'b2', 'a1'].map(([label, hours], index) => ({
      key: `list:${index}`,
      label,
      ttl: Number(hours) * 3_600_000,
    }));
    const holds = await Promise.all(calls.map(({ key, ...options }) => take(store, key, options)));
    expect(await Promise.all(calls.map(({ key }) => store.inspect(key)))).toMatchObject(
      calls.map(({ label, ttl }, index) => ({ owner: holds[index]!.owner, label, remaining: expect.closeTo(ttl, -5) })),
    );
    await user.send('FLUSHALL');
  });

  it('is unaffected by a flush of the script cache', async () => {
    const user = await connect(family, { url: server.url });
    const store = storeOf(user);
    await store.open();
    await user.send('SCRIPT', 'FLUSH');
    const hold = await take(store, 'a', { ttl: NEVER });
    await user.send('SCRIPT', 'FLUSH');
    expect(await store.renew!([{ hold, ttl: NEVER }])).toEqual(['renewed']);
    await user.send('SCRIPT', 'FLUSH');
    expect(await hold.release()).toBe(true);
  });

  it('reports a wrong password without revealing it', async () => {
    const guarded = await RedisServer.start({ args: ['--requirepass', 'correct-horse'] });
    cleanUps.push(() => guarded.stop());
    const user = await connect(family, { url: guarded.url, password: 'hunter2-secret' });
    const error = await failureOf(storeOf(user, { connectTimeout: '2s' }).open());
    expect(error).toMatchObject({ code: 'LOCK_STORE' });
    expect(inspect(error)).toMatch(/WRONGPASS/);
    expect(inspect(error, { depth: 20, showHidden: true })).not.toMatch(/hunter2|correct-horse/);
  });

  it('reports a missing password, and does not retry', async () => {
    const guarded = await RedisServer.start({ args: ['--requirepass', 'correct-horse'] });
    cleanUps.push(() => guarded.stop());
    const user = await connect(family, { url: guarded.url });
    const error = await failureOf(storeOf(user, { connectTimeout: '2s' }).open());
    expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: false });
    expect(error.message).toContain('NOAUTH');
  });

  it('needs no more than the permissions it documents', async () => {
    const admin = await connect(family, { url: server.url });
    await admin.send(...aclOf('app'));
    const user = await connect(family, { url: server.url, username: 'app', password: 'password' });
    const store = storeOf(user);
    await store.open();
    const hold = await take(store, 'a', { ttl: NEVER });
    const waiting = store.acquire(request('a', { wait: true }));
    await until(async () => (await store.inspect('a'))?.waiters === 1);
    expect(await store.renew!([{ hold, ttl: NEVER }])).toEqual(['renewed']);
    expect(await hold.release()).toBe(true);
    expect((await waiting).acquired).toBe(true);
    expect(await store.forceRelease('a')).toBe(true);
    await store.close();
  });

  it('needs no more for permits than the permissions it documents', async () => {
    const admin = await connect(family, { url: server.url });
    await admin.send(...aclOf('sharing'), ...FOR_SHARING);
    const store = storeOf(await connect(family, { url: server.url, username: 'sharing', password: 'password' }));
    await store.open();
    const mode = { kind: 'permits', limit: 2 } as const;
    const [hold] = await Promise.all([take(store, 'permits', { mode }), take(store, 'permits', { mode })]);
    const waiting = store.acquire(request('permits', { mode, wait: true }));
    await until(async () => (await store.inspect('permits'))?.waiters === 1);
    expect(await store.renew!([{ hold, ttl: NEVER }])).toEqual(['renewed']);
    expect(await hold.release()).toBe(true);
    expect((await waiting).acquired).toBe(true);
    expect(await store.forceRelease('permits')).toBe(true);
    await store.close();
  });

  it.each([
    'evalsha',
    'set',
    'get',
    'del',
    'lpop',
    'rpush',
    'lrange',
    'lset',
    'lrem',
    'llen',
    'pexpire',
    'pttl',
    'time',
  ])('detects at start-up that %s is not permitted, and names it', async (command) => {
    const admin = await connect(family, { url: server.url });
    await admin.send(...aclOf('poor'), `-${command}`);
    const user = await connect(family, { url: server.url, username: 'poor', password: 'password' });
    const error = await failureOf(storeOf(user).open());
    expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: false });
    expect(error.message.toLowerCase()).toContain(command);
    await admin.send('ACL', 'DELUSER', 'poor');
    await admin.send('FLUSHALL');
  });

  it('detects at start-up that its keys are not permitted', async () => {
    const admin = await connect(family, { url: server.url });
    await admin.send(...aclOf('bound'), 'resetkeys');
    const user = await connect(family, { url: server.url, username: 'bound', password: 'password' });
    expect(await failureOf(storeOf(user).open())).toMatchObject({ code: 'LOCK_STORE', retryable: false });
  });

  it('detects at start-up that the server is a replica', async () => {
    const replica = await RedisServer.start({ args: ['--replicaof', '127.0.0.1', String(server.port)] });
    cleanUps.push(() => replica.stop());
    const user = await connect(family, { url: replica.url });
    await until(async () => String(await user.send('INFO', 'replication')).includes('master_link_status:up'));
    const error = await failureOf(storeOf(user).open());
    expect(error).toMatchObject({ code: 'LOCK_STORE' });
    expect(error.message).toContain('READONLY');
  });
});

it('mentions TLS if the server does not use it', async () => {
  const plain = await RedisServer.start();
  cleanUps.push(() => plain.stop());
  const store = redisStore({ url: plain.url.replace('redis:', 'rediss:'), connectTimeout: '300ms' });
  cleanUps.push(() => store.close());
  expect((await failureOf(store.open())).message).toMatch(/^redis at 127\.0\.0\.1:\d+ \(TLS\) is not reachable/);
});

/** The documented permissions for exclusive locks. */
function aclOf(user: string): string[] {
  return ['ACL', 'SETUSER', user, 'reset', ...documentedAcl('locks').filter((rule) => !FOR_SHARING.includes(rule))];
}
