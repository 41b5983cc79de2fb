import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { createClient } from 'redis';
import type { LockMode, LockStore, RecordStore, StoreHold } from '../../../../lib/core/contract/index.js';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../../lib/stores/redis/store/index.js';
import { storeOpener } from '../../../support/clean-ups.js';
import { cliOutput } from '../../../support/cli.js';
import { clientFamilies, clientFamily, type TestClient } from '../../../support/stores/redis/redis-clients.js';
import { RedisClusterNode } from '../../../../tools/servers/redis/redis-cluster-node.js';
import { NEVER, newOwner, request, take } from '../../../support/stores/requests.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { until } from '../../../support/time.js';

const PERMITS: LockMode = { kind: 'permits', limit: 2 };
const MODES: readonly LockMode[] = [{ kind: 'exclusive', limit: 1 }, PERMITS, { kind: 'shared', limit: Infinity }];
const DAY = 86_400_000;
const PATIENT = { commandTimeout: '20s', connectTimeout: '20s' } as const;
const PATIENT_NODES = { nodeTimeout: '20s', connectTimeout: '20s' } as const;

let server: RedisServer;
let admin: TestClient;
const cleanUps: (() => unknown)[] = [];

beforeAll(async () => {
  server = await RedisServer.start();
  admin = await clientFamily('ioredis6').connect({ url: server.url });
});
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
  await admin.send('FLUSHALL');
});
afterAll(async () => {
  admin.close();
  await server.stop();
});

const opened = storeOpener(cleanUps);

const STORES: [string, (url: string) => LockStore | RecordStore][] = [
  ['redisStore', (url) => redisStore({ url, ...PATIENT })],
  ['redisRecords', (url) => redisRecords({ url, ...PATIENT })],
  ['redlockStore', (url) => redlockStore({ urls: [url], ...PATIENT_NODES })],
];

const renew = (store: LockStore, holds: readonly StoreHold[]) =>
  store.renew!(holds.map((hold) => ({ hold, ttl: NEVER })));

describe('one address that enforces hash slots', () => {
  let node: RedisClusterNode;
  const isUp = async (each: RedisClusterNode) => (await each.info('cluster'))['cluster_state'] === 'ok';

  beforeAll(async () => {
    node = await RedisClusterNode.start(60_000);
    await node.send('CLUSTER', 'ADDSLOTSRANGE', '0', '16383');
    await until(() => isUp(node));
  });
  afterAll(() => node.stop());

  it.each(clientFamilies)('serves all modes, many keys at once, and records with $name', async (family) => {
    const user = await family.connect({ url: node.server.url });
    cleanUps.push(() => user.close());
    const options = { client: user.client, prefix: family.name, ...PATIENT };
    const store = await opened(redisStore({ ...options, pollInterval: NEVER, reservationTtl: NEVER }));
    expect(store.guarantees.fencing).toBe('per-key');

    const keys = Array.from({ length: 30 }, (_, index) => `key:${index}`);
    const holds = await Promise.all(
      keys.map((key, index) => take(store, key, { mode: MODES[index % 3]!, ttl: NEVER })),
    );
    expect(await renew(store, holds)).toEqual(keys.map(() => 'renewed'));
    const listed = await store.list!({ prefix: 'key:', limit: 100 });
    expect(listed.map(({ key }) => key).sort()).toEqual([...keys].sort());

    const waiting = store.acquire(request('key:0', { wait: true }));
    await until(async () => (await store.inspect('key:0'))?.waiters === 1);
    expect(await Promise.all(holds.map((hold) => hold.release()))).toEqual(keys.map(() => true));
    expect(await waiting).toMatchObject({ acquired: true });

    const records = await opened(redisRecords(options));
    expect(await records.acquire('key', newOwner(), '', NEVER)).toEqual({ state: 'acquired' });
  });

  it('renews several votes as a node of Redlock', async () => {
    const store = await opened(redlockStore({ urls: [node.server.url], ...PATIENT_NODES }));
    const holds = await Promise.all(['a', 'b'].map((key) => take(store, key, { ttl: NEVER })));
    expect(await renew(store, holds)).toEqual(['renewed', 'renewed']);
  });

  describe('and shares them with another node', () => {
    let other: RedisClusterNode;

    beforeAll(async () => {
      other = await RedisClusterNode.start(60_000);
      await node.send('FLUSHALL');
      await node.send('CLUSTER', 'DELSLOTSRANGE', '8192', '16383');
      await other.send('CLUSTER', 'ADDSLOTSRANGE', '8192', '16383');
      await node.send('CLUSTER', 'MEET', '127.0.0.1', String(other.server.port), String(other.busPort));
      await until(async () => (await node.info('cluster'))['cluster_size'] === '2' && (await isUp(node)));
    });
    afterAll(() => other.stop());

    it.each(STORES)('is refused by %s', async (_, create) => {
      await expect(opened(create(node.server.url))).rejects.toMatchObject({
        retryable: false,
        message: expect.stringMatching(/one of several nodes of a cluster.*(Pass a Cluster|use redisStore)/),
      });
    });

    it('is refused by the command line, which advises no client', async () => {
      await expect(cliOutput('list', '--url', node.server.url)).rejects.toThrow('(MOVED). This tool takes no client');
    });
  });
});

describe('a server at maxmemory', () => {
  async function fill(): Promise<void> {
    cleanUps.push(() => admin.send('CONFIG', 'SET', 'maxmemory', '0'));
    await admin.send('CONFIG', 'SET', 'maxmemory', '1');
  }

  it.each(MODES)('renews and releases $kind locks, and refuses new ones', async (mode) => {
    const store = await opened(redisStore({ url: server.url, ...PATIENT }));
    const holders = Math.min(mode.limit, 2);
    const holds = await Promise.all(Array.from({ length: holders }, () => take(store, 'key', { mode, ttl: NEVER })));
    await fill();

    await expect(take(store, 'other', { mode })).rejects.toThrow('OOM');
    expect(await renew(store, holds)).toEqual(holds.map(() => 'renewed'));
    await store.abandon('key', newOwner());
    for (const hold of holds) expect(await hold.release()).toBe(true);
    expect(await store.inspect('key')).toBeUndefined();
  });

  it('extends, completes, replays and releases records', async () => {
    const records = await opened(redisRecords({ url: server.url, ...PATIENT }));
    const owner = newOwner();
    for (const key of ['a', 'b']) await records.acquire(key, owner, '', NEVER);
    await fill();

    expect(await records.extend('a', owner, NEVER)).toBe(true);
    expect(await records.complete('a', owner, 'result', NEVER)).toBe(true);
    expect(await records.acquire('a', newOwner(), '', NEVER)).toMatchObject({ response: 'result' });
    expect(await records.release('b', owner)).toBe(true);
  });

  it('renews and releases a vote of Redlock', async () => {
    const store = await opened(redlockStore({ urls: [server.url], ...PATIENT_NODES }));
    const hold = await take(store, 'key', { ttl: NEVER });
    await fill();

    expect(await renew(store, [hold])).toEqual(['renewed']);
    expect(await hold.release()).toBe(true);
  });
});

describe('a damaged key', () => {
  async function overwrite(name: string): Promise<void> {
    await admin.send('DEL', name);
    await admin.send('SADD', name, 'member');
  }

  it.each<[string, LockMode, () => Promise<unknown>]>([
    ['an exclusive lock of another type', MODES[0]!, () => overwrite('{lock::bad}')],
    ['a semaphore of another type', PERMITS, () => overwrite('{lock::bad}')],
    ['holders of another type', PERMITS, () => overwrite('{lock::bad}:holders')],
  ])('does not affect the other keys of a request: %s', async (_, mode, damage) => {
    const store = await opened(redisStore({ url: server.url, ...PATIENT }));
    const holds = await Promise.all(['a', 'bad', 'b'].map((key) => take(store, key, { mode, ttl: NEVER })));
    await damage();

    expect(await renew(store, holds)).toEqual(['renewed', 'lost', 'renewed']);
    expect((await store.list!({ prefix: '', limit: 10 })).map(({ key }) => key).sort()).toEqual(['a', 'b']);
    const released = await Promise.allSettled(holds.map((hold) => hold.release()));
    expect(released).toMatchObject([{ value: true }, { status: 'rejected' }, { value: true }]);
  });

  it('does not affect any holder if it has a malformed entry', async () => {
    const store = await opened(redisStore({ url: server.url, ...PATIENT }));
    const holds = await Promise.all(['a', 'bad'].map((key) => take(store, key, { mode: PERMITS, ttl: NEVER })));
    await admin.send('HSET', '{lock::bad}:holders', 'field', 'malformed');
    expect(await renew(store, holds)).toEqual(['renewed', 'renewed']);
  });

  it.each<[string, () => Promise<unknown>]>([
    ['another type', () => overwrite('{lock}::fence')],
    ['a number that is too large', () => admin.send('SET', '{lock}::fence', '1e30')],
  ])('does not stop tokens from growing if it is their counter: %s', async (_, damage) => {
    const store = await opened(redisStore({ url: server.url, ...PATIENT }));
    const before = await take(store, 'a');
    await damage();
    expect((await take(store, 'b')).fence).toBeGreaterThan(before.fence!);
  });

  it('has no vote of Redlock to withdraw', async () => {
    const store = await opened(redlockStore({ urls: [server.url], ...PATIENT_NODES }));
    const hold = await take(store, 'bad', { ttl: NEVER });
    await overwrite('lock::bad');
    expect(await hold.release()).toBe(false);
  });
});

it('issues no token from the clock alone if the counter may not be read', async () => {
  await admin.send('ACL', 'SETUSER', 'app', 'reset', 'on', '>secret', '~*', '&*', '+@all');
  const store = await opened(redisStore({ url: server.url.replace('//', '//app:secret@'), ...PATIENT }));
  await admin.send('ACL', 'SETUSER', 'app', '-get', '(+get ~{lock::*)');
  await expect(take(store, 'key')).rejects.toMatchObject({ code: 'LOCK_STORE', retryable: false });
});

it('keeps a record for the whole of the latest ttl, after a retry, an extension and its completion', async () => {
  const records = await opened(redisRecords({ url: server.url, ...PATIENT }));
  const remainingDays = async () => Math.round(Number(await admin.send('PTTL', 'idempotency:record:key')) / DAY);
  await records.acquire('key', 'owner', '', DAY);
  await records.acquire('key', 'owner', '', 2 * DAY);
  expect(await remainingDays()).toBe(2);
  await records.extend('key', 'owner', 3 * DAY);
  expect(await remainingDays()).toBe(3);
  await records.complete('key', 'owner', 'result', 40 * DAY);
  expect(await remainingDays()).toBe(40);
});

describe('an unsupported server', () => {
  async function listen(onConnection: (socket: Socket) => void): Promise<string> {
    const listener = createServer((socket) => {
      socket.on('error', () => undefined);
      onConnection(socket);
    }).listen(0, '127.0.0.1');
    cleanUps.push(() => listener.close());
    await once(listener, 'listening');
    return `redis://127.0.0.1:${(listener.address() as AddressInfo).port}`;
  }

  // With node-redis, because the handshake of ioredis already fails at its own INFO.
  it.each<(typeof STORES)[number]>([
    ['redisStore', (url) => redisStore({ client: createClient({ url }), ...PATIENT })],
    ['redisRecords', (url) => redisRecords({ client: createClient({ url }), ...PATIENT })],
    ['redlockStore', (url) => redlockStore({ clients: [createClient({ url })], ...PATIENT_NODES })],
  ])('is refused by %s if it runs scripts but disconnects at INFO, as twemproxy does', async (_, create) => {
    const url = await listen((client) => {
      const upstream = connect(server.port, '127.0.0.1').on('error', () => client.destroy());
      upstream.pipe(client).on('close', () => upstream.destroy());
      client.on('data', (data) =>
        /\n(INFO|SUBSCRIBE)\r/i.test(String(data)) ? client.destroy() : upstream.write(data),
      );
    });
    await expect(opened(create(url))).rejects.toThrow('did not reply to INFO');
  });

  it.each(STORES)('is refused by %s if it is a replica', async (_, create) => {
    cleanUps.push(() => admin.send('REPLICAOF', 'NO', 'ONE'));
    await admin.send('REPLICAOF', '127.0.0.1', '1');
    await expect(opened(create(server.url))).rejects.toThrow(/READONLY.*the address must lead to the primary/);
  });
});
