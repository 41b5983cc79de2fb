import { execFile } from 'node:child_process';
import { once, type EventEmitter } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer, type AddressInfo, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { Etcd3, type IKeyValue } from 'etcd3';
import { LockModule, LockService } from '../../../lib/index.js';
import { EtcdDialect } from '../../../lib/stores/coordination/etcd/etcd-dialect.js';
import { readEtcdOptions } from '../../../lib/stores/coordination/etcd/etcd-options.js';
import { etcdStore, type EtcdLockStore, type EtcdStoreOptions } from '../../../lib/stores/coordination/etcd/index.js';
import { QueueStore } from '../../../lib/stores/coordination/queue-store.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { failureOf } from '../../support/failure.js';
import { CountedEtcd } from '../../support/fakes/counted-etcd.js';
import { EtcdBackend } from '../../support/servers/etcd-backend.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { newOwner, request, take } from '../../support/servers/redis/redis-requests.js';
import { TcpProxy } from '../../support/servers/tcp-proxy.js';
import { TestEngine } from '../../support/test-engine.js';
import { nextTurn, until } from '../../support/time.js';

const backend = await EtcdBackend.start();
const admin = new Etcd3({ hosts: backend.directUrl });
const ends: (() => unknown)[] = [];
let count = 0;
let prefix: string;
const key = 'a key';
/** For tests that wait for a keep-alive or an expiry. It outlasts a stall of one second. */
const SHORT_TTL = 3_000;
/** For tests that wait for a request to time out. */
const SHORT_TIMEOUT = { commandTimeout: '2s' } as const;

beforeEach(() => {
  prefix = `test/${process.pid}-${(count += 1)}`;
});
afterEach(async () => {
  backend.proxy.heal();
  for (const end of ends.splice(0).reverse()) await end();
});
afterAll(async () => {
  admin.close();
  await backend.stop();
});

/** Opens a store, which stands for a process. It practically never polls, so only a watch can wake its waiters. */
async function open(options: Partial<EtcdStoreOptions> = {}): Promise<EtcdLockStore> {
  const source = options.client ? {} : { hosts: backend.url };
  const store = etcdStore({ ...source, prefix, pollInterval: '1h', commandTimeout: '10s', ...options });
  ends.push(() => store.close());
  await store.open();
  return store;
}

/** Returns the keys in etcd, in creation order. */
async function entries(): Promise<IKeyValue[]> {
  const { kvs } = await admin.getAll().prefix(`${prefix}/`).sort('Create', 'Ascend').exec();
  return kvs.filter((kv) => !String(kv.key).includes('/sessions/'));
}

async function leases(): Promise<number> {
  return (await admin.leaseClient.leaseLeases()).leases.length;
}

/** A waiting acquisition that is in the queue when this resolves. */
async function queue(store: EtcdLockStore, changes: Parameters<typeof request>[1] = {}) {
  const controller = new AbortController();
  const asked = request(key, { wait: true, signal: controller.signal, ...changes });
  const waiting = store.acquire(asked);
  waiting.catch(() => undefined);
  await until(async () => (await entries()).some((kv) => String(kv.value).includes(asked.owner)));
  await until(() => asked.statuses.length > 0);
  return { asked, waiting, abort: () => controller.abort(new Error('gone')) };
}

async function granted(waiting: ReturnType<EtcdLockStore['acquire']>) {
  const result = await waiting;
  if (!result.acquired) throw new Error('it was refused');
  return result.hold;
}

async function untilKeptAlive(hold: { readonly validUntil: number }): Promise<void> {
  const before = hold.validUntil;
  await until(() => hold.validUntil > before);
}

describe('the data in etcd', () => {
  it('is one key per lock, with a hashed name and a readable value', async () => {
    const store = await open();
    const hold = await take(store, 'order:7/ß', { label: 'host:17' });
    const [entry, ...others] = await entries();
    expect(others).toEqual([]);
    expect(String(entry!.key)).toMatch(new RegExp(`^${prefix}/[0-9a-f]{64}/${entry!.lease}\\.0\\.0$`));
    expect(JSON.parse(String(entry!.value))).toEqual({ key: 'order:7/ß', owner: hold.owner, label: 'host:17' });
    expect(hold.fence).toBe(BigInt(entry!.create_revision));
    await hold.release();
    expect(await entries()).toEqual([]);
  });

  it('reuses entry names, which keeps range reads fast between compactions', async () => {
    const [a, b] = [await open(), await open()];
    const used = new Set<string>();
    for (let round = 0; round < 4; round += 1) {
      const store = [a, b][round % 2]!;
      const hold = await take(store, key);
      const waiter = await queue([b, a][round % 2]!);
      for (const entry of await entries()) used.add(String(entry.key));
      await hold.release();
      await (await granted(waiter.waiting)).release();
    }
    expect(used.size).toBe(2);
  });

  it('shares one lease among locks with the same ttl in whole seconds', async () => {
    const store = await open();
    const before = await leases();
    for (const ttl of [4_001, 4_500, 5_000, 9_000]) await take(store, `key:${ttl}`, { ttl });
    const used = (await entries()).map(({ lease }) => lease);
    expect(new Set(used.slice(0, 3)).size).toBe(1);
    expect(new Set(used).size).toBe(2);
    expect(await leases()).toBe(before + 2);
    await store.close();
    expect(await entries()).toEqual([]);
    expect(await leases()).toBe(before);
  });

  it('is cleaned up after hundreds of single-use keys, with and without waiting', async () => {
    // The server is healthy, so the test waits however long the replies take.
    const patient = { commandTimeout: '20s' } as const;
    const settings = readEtcdOptions({ hosts: backend.url, prefix, pollInterval: '1h', ...patient });
    const dialect = new EtcdDialect(settings);
    const a = new QueueStore(dialect, settings);
    ends.push(() => a.close());
    await a.open();
    const counted = new CountedEtcd(ownClient());
    const b = await open({ client: counted, ...patient });
    const before = await leases();
    for (let round = 0; round < 3; round += 1) {
      const keys = Array.from({ length: 100 }, (_, index) => `${round}:${index}`);
      await Promise.all(
        keys.map(async (each, index) => {
          const hold = await take(a, each);
          if (index % 10 > 0) return hold.release();
          const asked = request(each, { wait: true });
          const waiting = b.acquire(asked);
          await until(() => asked.statuses.length > 0, 20_000);
          await hold.release();
          return (await granted(waiting)).release();
        }),
      );
    }
    expect(await entries()).toEqual([]);
    expect(await leases()).toBe(before + 2);
    const session = await dialect.session(10_000);
    expect([session.records.size, session.holds.size]).toEqual([0, 0]);
    expect(counted.watchesCreated).toBeGreaterThan(10);
    // The session's marker key remains.
    await until(() => counted.watchesCancelled === counted.watchesCreated - 1);
    expect(counted.streams).toBeLessThanOrEqual(2);
  }, 60_000);
});

describe('when the session ends', () => {
  it('notifies a partitioned holder before etcd frees the key, and can reacquire it afterwards', async () => {
    const engine = new TestEngine(await open(SHORT_TIMEOUT));
    ends.push(() => engine.close());
    const direct = await open({ hosts: backend.directUrl });
    const hold = await engine.acquire(key, { ttl: SHORT_TTL, wait: 0 });
    expect(hold.held).toBe(true);
    const [{ lease: first } = { lease: '' }] = await entries();
    const { signal } = hold;
    const waiting = direct.acquire(request(key, { wait: true, ttl: 30_000 }));
    backend.proxy.blackHole();
    const next = await granted(waiting);
    expect(signal.aborted).toBe(true);
    expect(hold.held).toBe(false);
    expect(await hold.release()).toBe(false);
    expect(next.validUntil).toBeGreaterThan(performance.now());
    backend.proxy.heal();
    const again = engine.acquire(key, { ttl: SHORT_TTL, wait: 10_000 });
    await until(async () => (await entries()).length === 2);
    expect(await next.release()).toBe(true);
    expect((await again).held).toBe(true);
    expect((await entries())[0]?.lease).not.toBe(first);
    expect(await (await again).release()).toBe(true);
  });

  it('never grants the lock to a waiter whose entry vanished with its session', async () => {
    const [a, b, c] = [await open(), await open(), await open()];
    const hold = await take(a, key);
    const gone = await queue(b, { ttl: 20_000 });
    const behind = await queue(c);
    const [, entry] = await entries();
    await admin.leaseClient.leaseRevoke({ ID: entry!.lease });
    await hold.release();
    // The next waiter moves up, and this one must queue again.
    const next = await granted(behind.waiting);
    expect((await a.inspect(key))?.owner).toBe(next.owner);
    expect(await next.release()).toBe(true);
    // The session counts as alive until the next keep-alive at the latest.
    gone.abort();
    await gone.waiting.catch(() => undefined);
    await b.abandon(key, gone.asked.owner);
    expect(await entries()).toEqual([]);
  });

  it('requeues a waiter at the end if its entry was deleted', async () => {
    const [a, b, c] = [await open(), await open(), await open()];
    const hold = await take(a, key);
    const removed = await queue(b);
    const behind = await queue(c);
    const [, entry] = await entries();
    await admin.delete().key(entry!.key);
    await until(async () => (await entries()).length === 2);
    await hold.release();
    const next = await granted(behind.waiting);
    // The waiter is not notified. It finds out at its next poll, or when the entry ahead is deleted.
    await until(async () => (await entries()).length === 2);
    expect((await a.inspect(key))?.owner).toBe(next.owner);
    expect(await next.release()).toBe(true);
    const last = await granted(removed.waiting);
    expect(last.fence).toBeGreaterThan(next.fence!);
    expect(await last.release()).toBe(true);
  });

  it('does not reuse an entry that the owner has in another session', async () => {
    const store = await open();
    const hold = await take(store, key);
    const [{ key: name } = { key: Buffer.from('') }] = await entries();
    await hold.release();
    const owner = newOwner();
    const other = admin.lease(60);
    await other.put(name!).value('').exec();
    const [{ create_revision: old } = { create_revision: '0' }] = await entries();
    for (const wait of [true, false]) {
      const found = await take(store, key, { owner, wait });
      expect(found.fence).toBeGreaterThan(BigInt(old));
    }
    await other.revoke();
    expect(await entries()).toHaveLength(1);
    await store.abandon(key, owner);
    expect(await entries()).toEqual([]);
  });

  it('notifies a holder that etcd has ended its session before another process takes over', async () => {
    const [a, b] = [await open(), await open()];
    const hold = await take(a, key, { ttl: 60_000 });
    const waiter = await queue(b, { ttl: 50_000 });
    const lost = new Promise((resolve) => (hold.onLost = (cause) => resolve([cause, performance.now()])));
    const next = granted(waiter.waiting).then((taken) => [taken, performance.now()] as const);
    const revoked = performance.now();
    await admin.leaseClient.leaseRevoke({ ID: (await entries())[0]!.lease });
    const [cause, told] = (await lost) as [unknown, number];
    expect(String(cause)).toContain('etcd has ended the session');
    expect(hold.validUntil).toBe(-Infinity);
    expect(await hold.release()).toBe(false);
    // Both a new session and the successor are delayed, so that other holders can learn of their loss first.
    await take(a, 'another key', { ttl: 60_000 });
    expect(performance.now() - revoked).toBeGreaterThan(450);
    const [taken, at] = await next;
    expect(at).toBeGreaterThan(told);
    expect(at - revoked).toBeGreaterThan(450);
    expect(await taken.release()).toBe(true);
  });

  it('costs a partitioned waiter its position, without affecting the others', async () => {
    const [a, c, d] = [
      await open({ hosts: backend.directUrl }),
      await open({ hosts: backend.directUrl }),
      await open({ hosts: backend.directUrl }),
    ];
    const b = await open();
    const hold = await take(a, key);
    const killed = await queue(b, { ttl: SHORT_TTL });
    const third = await queue(c);
    const fourth = await queue(d);
    backend.proxy.blackHole();
    await until(async () => (await entries()).length === 3);
    await hold.release();
    const next = await granted(third.waiting);
    expect((await entries()).length).toBe(2);
    expect(await next.release()).toBe(true);
    expect(await (await granted(fourth.waiting)).release()).toBe(true);
    killed.abort();
    backend.proxy.heal();
    await killed.waiting.catch(() => undefined);
  });
});

describe('when an entry is changed externally', () => {
  it('notifies a holder whose entry was deleted', async () => {
    const store = await open();
    const hold = await take(store, key, { ttl: SHORT_TTL });
    const kept = await take(store, 'another', { ttl: SHORT_TTL });
    let lost = false;
    hold.onLost = () => (lost = true);
    await admin.delete().key((await entries())[0]!.key);
    await until(() => lost);
    expect(hold.validUntil).toBe(-Infinity);
    expect(await hold.release()).toBe(false);
    expect(await kept.release()).toBe(true);
  });

  it('removes an orphaned entry under its lease', async () => {
    const store = await open();
    const hold = await take(store, key, { ttl: SHORT_TTL });
    const [entry] = await entries();
    const ghost = String(entry!.key).replace(/0$/, '7');
    await admin.put(ghost).value('').lease(entry!.lease).exec();
    await hold.release();
    const next = await granted(store.acquire(request(key, { wait: true, ttl: SHORT_TTL })));
    expect(await next.release()).toBe(true);
    await until(async () => (await entries()).length === 0);
  });

  it('shows a foreign entry by its name', async () => {
    const store = await open();
    const hold = await take(store, key);
    const name = String((await entries())[0]!.key).replace(/[^/]+$/, 'by hand');
    await hold.release();
    await admin.put(name).value('{"label":7').exec();
    expect(await store.inspect(key)).toMatchObject({ owner: name, waiters: 0, label: undefined });
    expect((await store.acquire(request(key))).acquired).toBe(false);
    expect(await store.forceRelease(key)).toBe(true);
    expect(await entries()).toEqual([]);
  });
});

describe('when replies are lost', () => {
  it('refuses an enter request that arrives after its timeout', async () => {
    const client = new CountedEtcd(ownClient());
    const [store, other] = [await open({ client, ...SHORT_TIMEOUT }), await open()];
    await (await take(store, 'warm up')).release();
    for (const wait of [true, false]) {
      const late = client.holdBack();
      const asked = request(key, { wait });
      // The first attempt is delayed past its timeout; the second one gets a reply.
      const hold = await granted(store.acquire(asked));
      expect(await hold.release()).toBe(true);
      expect((await late()).succeeded).toBe(false);
      expect(await entries()).toEqual([]);
      expect(await (await take(other, key)).release()).toBe(true);
      // Later requests are accepted.
      expect(await (await take(store, key)).release()).toBe(true);
    }
  });

  it('refuses an enter request that arrives after its owner was abandoned', async () => {
    const client = new CountedEtcd(ownClient());
    const [store, other] = [await open({ client, ...SHORT_TIMEOUT }), await open()];
    const hold = await take(store, 'another key');
    const late = client.holdBack(Infinity);
    const asked = request(key, { wait: true });
    expect(await failureOf(store.acquire(asked))).toMatchObject({ code: 'LOCK_STORE' });
    client.pass();
    await store.abandon(key, asked.owner);
    expect((await late()).succeeded).toBe(false);
    expect(await entries()).toHaveLength(1);
    expect(await (await take(other, key)).release()).toBe(true);
    expect(await hold.release()).toBe(true);
  });

  it('notifies a holder whose entry was deleted, even if a late request has recreated it', async () => {
    const client = new CountedEtcd(ownClient());
    const [store, other] = [await open({ client, ...SHORT_TIMEOUT }), await open()];
    for (const told of [true, false]) {
      const ttl = told ? SHORT_TTL : 60_000;
      await (await take(store, 'warm up', { ttl })).release();
      const late = client.holdBack();
      const hold = await take(store, key, { ttl });
      let lost = false;
      hold.onLost = () => (lost = true);
      expect(await other.forceRelease(key)).toBe(true);
      expect(await (await take(other, key)).release()).toBe(true);
      expect((await late()).succeeded).toBe(true);
      expect(await entries()).toHaveLength(1);
      if (told) await until(() => lost);
      expect(await hold.release()).toBe(false);
      expect(await entries()).toEqual([]);
    }
  });

  it('removes many unconfirmed entries at once', async () => {
    const settings = readEtcdOptions({ hosts: backend.url, prefix });
    const dialect = new EtcdDialect(settings);
    const store = new QueueStore(dialect, settings);
    ends.push(() => store.close());
    await store.open();
    const holds = await Promise.all(Array.from({ length: 100 }, (_, index) => take(store, `key:${index}`)));
    const session = await dialect.session(10_000);
    for (const record of session.records.values()) record.maybeApplied = true;
    const stood = await Promise.all(holds.map((hold) => hold.release()));
    expect(stood.every(Boolean)).toBe(true);
    expect(await entries()).toEqual([]);
  });

  it('changes the epoch once for all unconfirmed requests, because each change refuses the live ones too', async () => {
    const client = new CountedEtcd(ownClient());
    const store = await open({ client, ...SHORT_TIMEOUT });
    await take(store, 'another key', { ttl: 60_000 });
    const marker = async () => (await admin.getAll().prefix(`${prefix}/sessions/`).exec()).kvs[0]!;
    const before = await marker();
    const late = client.holdBack(Infinity);
    const unconfirmed = Array.from({ length: 10 }, (_, index) => request(`key:${index}`, { ttl: 60_000 }));
    await Promise.all(unconfirmed.map((each) => failureOf(store.acquire(each))));
    client.pass();
    await Promise.all(unconfirmed.map((each) => store.abandon(each.key, each.owner)));
    expect(Number((await marker()).version)).toBe(Number(before.version) + 1);
    expect((await late()).succeeded).toBe(false);
  });

  it('keeps retrying the removal of an abandoned entry', async () => {
    const client = new CountedEtcd(ownClient());
    const [store, other] = [await open({ client, ...SHORT_TIMEOUT }), await open()];
    const hold = await take(store, key, { ttl: SHORT_TTL });
    const kept = await take(store, 'another key', { ttl: SHORT_TTL });
    client.holdBack(Infinity);
    expect(await failureOf(hold.release())).toMatchObject({ code: 'LOCK_STORE' });
    expect(await failureOf(store.abandon(key, hold.owner))).toMatchObject({ code: 'LOCK_STORE' });
    client.pass();
    const next = await granted(other.acquire(request(key, { wait: true })));
    expect(kept.validUntil).toBeGreaterThan(performance.now());
    expect(await next.release()).toBe(true);
    expect(await kept.release()).toBe(true);
  });

  it('frees a key whose grant was never received', async () => {
    const engine = new TestEngine(await open(SHORT_TIMEOUT));
    ends.push(() => engine.close());
    const direct = await open({ hosts: backend.directUrl });
    await (await engine.acquire('warm up', { ttl: 60_000 })).release();
    backend.proxy.dropReplies();
    await expect(engine.acquire(key, { ttl: 60_000, wait: 1_500 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    await until(async () => (await entries()).length === 1);
    backend.proxy.cut({ refuse: false });
    backend.proxy.heal();
    expect(await (await granted(direct.acquire(request(key, { wait: true })))).release()).toBe(true);
  });

  it('cancels each call that gets no reply, even with a custom call transformer', async () => {
    const under = new Set<EventEmitter>();
    const callInvocationTransformer = <T extends { call: EventEmitter }>(invocation: T): T => {
      under.add(invocation.call);
      invocation.call.on('status', () => under.delete(invocation.call));
      return invocation;
    };
    const store = await open({ ...SHORT_TIMEOUT, options: { grpcOptions: { callInvocationTransformer } } });
    const hold = await take(store, key);
    await until(() => under.size === 1);
    // The watch stream stays open.
    backend.proxy.blackHole();
    const failing = [store.acquire(request('another')), hold.release(), store.inspect(key)].map(failureOf);
    await until(() => under.size >= 4);
    for (const error of failing) expect(await error).toMatchObject({ code: 'LOCK_STORE' });
    await until(() => under.size <= 1);
  });

  it('fails over from a silent or unreachable member within one request, and does not return to it', async () => {
    const [silent, working] = [await TcpProxy.start(portOf(backend)), await TcpProxy.start(portOf(backend))];
    ends.push(
      () => silent.stop(),
      () => working.stop(),
    );
    const hosts = [silent, working].map(({ port }) => `http://127.0.0.1:${port}`);
    const store = await open({ hosts, commandTimeout: '4s' });
    await take(store, 'warm up');
    for (const fault of ['blackHole', 'cut'] as const) {
      const [used, other] = silent.connections > 0 ? [silent, working] : [working, silent];
      used[fault]();
      await take(store, fault);
      used.cut();
      used.heal();
      await until(() => used.connections === 0);
      await take(store, `${fault} again`);
      expect(used.connections).toBe(0);
      expect(other.connections).toBeGreaterThan(0);
    }
  });

  it('serves a waiter whose member goes silent', async () => {
    const proxies = [await TcpProxy.start(portOf(backend)), await TcpProxy.start(portOf(backend))];
    ends.push(() => Promise.all(proxies.map((proxy) => proxy.stop())));
    const hosts = proxies.map(({ port }) => `http://127.0.0.1:${port}`);
    const [a, b] = [await open(), await open({ hosts, pollInterval: '300ms', commandTimeout: '4s' })];
    const hold = await take(a, key);
    const { waiting } = await queue(b);
    const used = proxies.find(({ connections }) => connections > 0)!;
    used.blackHole();
    await hold.release();
    expect(await (await granted(waiting)).release()).toBe(true);
  });
});

describe('when callers give up', () => {
  it('sends no request that was still waiting for its session', async () => {
    const store = await open();
    const controller = new AbortController();
    const acquiring = store.acquire(request(key, { signal: controller.signal }));
    controller.abort();
    await failureOf(acquiring);
    expect(await entries()).toEqual([]);
  });

  it('has sent only 64 requests of a backlog to a silent server', async () => {
    const store = await open();
    await (await take(store, 'warm up')).release();
    const controllers = Array.from({ length: 200 }, () => new AbortController());
    backend.proxy.blackHole();
    const backlog = Promise.allSettled(controllers.map(({ signal }, index) => take(store, `key:${index}`, { signal })));
    await nextTurn();
    for (const controller of controllers) controller.abort();
    backend.proxy.heal();
    await backlog;
    expect((await entries()).length).toBe(64);
  });
});

describe('waiting', () => {
  it('wakes one process per release, and none when an unrelated waiter gives up', async () => {
    const holder = await open();
    let hold = await take(holder, key);
    const join = async () => {
      const store = await open();
      return { store, ...(await queue(store, { ttl: 600_000 })) };
    };
    const waiters: Awaited<ReturnType<typeof join>>[] = [];
    for (let place = 0; place < 6; place += 1) waiters.push(await join());
    const [gone] = waiters.splice(2, 1);
    gone!.abort();
    await gone!.waiting.catch(() => undefined);
    await gone!.store.abandon(key, gone!.asked.owner);
    await until(() => waiters[2]!.asked.statuses.length > 1);
    for (const { waiting } of waiters) {
      expect(await hold.release()).toBe(true);
      hold = await granted(waiting);
    }
    // Each wake-up without a grant reports a status. A waiter has at most two per watched entry: before and after the watch starts.
    for (const [place, { asked }] of waiters.entries())
      expect(asked.statuses.length).toBeLessThanOrEqual(place === 2 ? 4 : 2);
    expect(await hold.release()).toBe(true);
  });

  it('survives the end of a watch stream without polling', async () => {
    const direct = await open({ hosts: backend.directUrl });
    const hold = await take(direct, key);
    const { waiting } = await queue(await open());
    backend.proxy.cut({ refuse: false });
    await hold.release();
    expect(await (await granted(waiting)).release()).toBe(true);
  });
});

describe('a supplied client', () => {
  it('is not closed by the store', async () => {
    const client = ownClient();
    const store = await open({ client });
    const hold = await take(store, key);
    const waiting = store.acquire(request(key, { wait: true }));
    await until(async () => (await store.inspect(key))?.waiters === 1);
    await hold.release();
    await granted(waiting);
    await store.close();
    await client.put(`${prefix}/afterwards`).value('works').exec();
    expect(await client.get(`${prefix}/afterwards`).string()).toBe('works');
    await client.delete().key(`${prefix}/afterwards`).exec();
  });

  it('causes an outage instead of contention if it alters replies, and the key is released', async () => {
    const client = new Etcd3({ hosts: backend.directUrl });
    ends.push(() => client.close());
    let change = (reply: object): object => reply;
    const txn = client.kv.txn.bind(client.kv);
    client.kv.txn = (async (...args: Parameters<typeof txn>) => change(await txn(...args))) as typeof txn;
    const locks = new TestEngine(etcdStore({ client, prefix, pollInterval: '1h', commandTimeout: '10s' }));
    ends.push(() => locks.close());
    const other = await open();
    await (await locks.acquire(key)).release();
    for (const changed of [{ succeeded: undefined }, { succeeded: 'true' }, { responses: undefined }, { header: {} }]) {
      change = (reply) => ({ ...reply, ...changed });
      await expect(locks.acquire(key, { wait: 0 })).rejects.toMatchObject({
        code: 'LOCK_UNAVAILABLE',
        detail: expect.stringContaining('unexpected reply'),
      });
      change = (reply) => reply;
      await until(async () => (await other.inspect(key)) === undefined);
      const hold = await take(other, key);
      expect(await hold.release()).toBe(true);
    }
  });

  it('causes no grant, loss or release if it omits range or delete results', async () => {
    const client = new Etcd3({ hosts: backend.directUrl });
    ends.push(() => client.close());
    let changed = false;
    const txn = client.kv.txn.bind(client.kv);
    client.kv.txn = (async (...args: Parameters<typeof txn>) => {
      const reply = await txn(...args);
      const confirmsSession = args[0].success?.every((each) => String(each.request_range?.key).includes('/sessions/'));
      return changed && !confirmsSession ? { ...reply, responses: reply.responses.map(() => ({})) } : reply;
    }) as typeof txn;
    const deleteRange = client.kv.deleteRange.bind(client.kv);
    client.kv.deleteRange = (async (...args: Parameters<typeof deleteRange>) => {
      const reply = await deleteRange(...args);
      return changed ? { ...reply, deleted: undefined } : reply;
    }) as never;
    const store = await open({ client });
    const outage = { code: 'LOCK_STORE', message: expect.stringContaining('unexpected reply') };
    const hold = await take(store, key, { ttl: SHORT_TTL });
    const lost: unknown[] = [];
    hold.onLost = (cause) => lost.push(cause);
    changed = true;
    const waiter = request(key, { wait: true });
    await expect(store.acquire(waiter)).rejects.toMatchObject(outage);
    await expect(store.inspect(key)).rejects.toMatchObject(outage);
    // Each keep-alive also checks the entries of the session.
    await untilKeptAlive(hold);
    await untilKeptAlive(hold);
    expect(lost).toEqual([]);
    await expect(hold.release()).rejects.toMatchObject(outage);
    changed = false;
    await store.abandon(key, waiter.owner);
    expect(await entries()).toEqual([]);
  });

  it('gets a deadline per attempt, so that a silent member uses only part of the timeout', async () => {
    const silent = await TcpProxy.start(portOf(backend));
    ends.push(() => silent.stop());
    silent.blackHole();
    const client = new Etcd3({ hosts: [`http://127.0.0.1:${silent.port}`, backend.directUrl] });
    ends.push(() => client.close());
    const store = await open({ client, commandTimeout: '4s' });
    expect(await (await take(store, key)).release()).toBe(true);
    expect(silent.accepted).toBeGreaterThan(0);
  }, 40_000);
});

describe('open()', () => {
  const opened = (hosts: string | string[]) => failureOf(open({ hosts, connectTimeout: '1500ms' }));

  it('reports an unreachable server with the reason', async () => {
    const free = await portOfNobody();
    for (const hosts of [`http://127.0.0.1:${free}`, [`http://127.0.0.1:${free}`, `http://localhost:${free}`]]) {
      const error = await opened(hosts);
      expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: true });
      expect(error.message).toMatch(
        /^etcd at http:\/\/127\.0\.0\.1:\d+.* cannot be reached within 1500 ms: .*ECONNREFUSED/,
      );
      expect(error.cause).toMatchObject({ message: expect.stringContaining('ECONNREFUSED') });
    }
  });

  it.each(['3.2.21', '3.3.15'])('refuses etcd %s', async (version) => {
    const client = new Etcd3({ hosts: backend.directUrl });
    ends.push(() => client.close());
    Object.defineProperty(client, 'maintenance', { value: { status: async () => ({ version }) } });
    await expect(open({ client })).rejects.toMatchObject({
      retryable: false,
      message: expect.stringContaining(`has version ${version}, but locks need 3.4 or later`),
    });
  });

  it('reports a server that is not etcd, and one that does not reply', async () => {
    for (const [answer, said] of [
      ['HTTP/1.1 400 Bad Request\r\n\r\n', ' cannot be reached within 1500 ms'],
      [undefined, ' did not reply within 1500 ms'],
    ] as const) {
      const server = createServer((socket) => {
        socket.on('error', () => undefined);
        socket.on('data', () => answer && socket.end(answer));
      });
      const port = await listening(server);
      const error = await opened(`http://127.0.0.1:${port}`);
      expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: true, cause: expect.any(Error) });
      expect(error.message).toContain(said);
      expect(error.message).not.toMatch(/DEADLINE_EXCEEDED|LB pick|name resolution/);
    }
  });
});

describe('permissions and TLS', () => {
  it('authenticates, and reports a wrong password or a missing permission without revealing secrets', async () => {
    const server = await EtcdServer.start({ args: ['--bcrypt-cost', '4'] });
    ends.push(() => server.stop());
    const root = new Etcd3({ hosts: server.url });
    ends.push(() => root.close());
    const role = await root.role('locks').create();
    await role.grant({ permission: 'Readwrite', range: root.range({ prefix: `${prefix}/` }) });
    const user = root.user('app');
    await user.create('hunter2');
    await user.addRole('locks');
    const rootUser = root.user('root');
    await rootUser.create('correct-horse');
    await rootUser.addRole('root');
    await root.auth.authEnable();

    const auth = { username: 'app', password: 'hunter2' };
    const [a, b] = [await open({ hosts: server.url, auth }), await open({ hosts: server.url, auth })];
    const hold = await take(a, key, { ttl: SHORT_TTL });
    const waiting = b.acquire(request(key, { wait: true, ttl: SHORT_TTL }));
    await until(async () => (await a.inspect(key))?.waiters === 1);
    await untilKeptAlive(hold);
    expect(await hold.release()).toBe(true);
    const next = await granted(waiting);
    // Changing the users invalidates some kinds of auth tokens.
    const admin = new Etcd3({ hosts: server.url, auth: { username: 'root', password: 'correct-horse' } });
    ends.push(() => admin.close());
    await admin.user('other').create('x');
    expect(await next.release()).toBe(true);

    for (const [wrong, message] of [
      [{ auth: { username: 'app', password: 'wrong-horse' } }, /authentication failed/],
      [{}, /user name is empty/],
      [{ auth, prefix: 'elsewhere' }, /permission denied/],
    ] as const) {
      const error = await failureOf(open({ hosts: server.url, ...wrong }));
      expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: false });
      expect(error.message).toMatch(message);
      expect(`${error.stack} ${JSON.stringify(error)} ${JSON.stringify(error.cause)}`).not.toMatch(/hunter2|horse/);
    }
  });

  it('connects over TLS, and rejects an untrusted certificate', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'etcd-tls-'));
    ends.push(() => rmSync(folder, { recursive: true }));
    const tls = { key: join(folder, 'key.pem'), cert: join(folder, 'cert.pem') };
    await promisify(execFile)('openssl', [
      ...['req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-days', '1', '-subj', '/CN=localhost'],
      ...['-addext', 'subjectAltName=IP:127.0.0.1', '-keyout', tls.key, '-out', tls.cert],
    ]);
    const server = await EtcdServer.start({ tls });
    ends.push(() => server.stop());
    const store = await open({ hosts: server.url, credentials: { rootCertificate: readFileSync(tls.cert) } });
    expect(await (await take(store, key)).release()).toBe(true);
    const error = await failureOf(open({ hosts: server.url, connectTimeout: '500ms' }));
    expect(error).toMatchObject({ code: 'LOCK_STORE' });
  });
});

describe('guardTxn()', () => {
  it('makes etcd reject the writes of a stale holder only', async () => {
    const balance = `${prefix}/balance`;
    const store = await open();
    const other = await open();
    const module = await Test.createTestingModule({ imports: [LockModule.forRoot({ store })] }).compile();
    await module.init();
    const locks = module.get(LockService);
    await locks.withLock(key, async (lock) => {
      const write = async (value: string): Promise<boolean> => {
        const [clause] = store.guardTxn(lock);
        // A process that paused here would continue with this clause.
        return (
          await admin
            .if(...clause)
            .then(admin.put(balance).value(value))
            .commit()
        ).succeeded;
      };
      expect(await write('1')).toBe(true);
      const [clause] = store.guardTxn(lock);
      expect(await other.forceRelease(key)).toBe(true);
      const successor = await take(other, key);
      const late = await admin
        .if(...clause)
        .then(admin.put(balance).value('2'))
        .commit();
      expect(late.succeeded).toBe(false);
      expect(await admin.get(balance).string()).toBe('1');
      await successor.release();
    });
    await module.close();
    await admin.delete().key(balance).exec();
  });

  it('returns a clause per key, and throws different errors for a lost lock and a foreign one', async () => {
    const store = await open();
    const other = await open();
    const module = await Test.createTestingModule({ imports: [LockModule.forRoot({ store })] }).compile();
    await module.init();
    const locks = module.get(LockService);
    let kept: Parameters<EtcdLockStore['guardTxn']>[0] | undefined;
    await locks.withLock(['b', 'a'], (lock) => {
      kept = lock;
      const clauses = store.guardTxn(lock);
      expect(clauses.map(([name, ...rest]) => [name.split('/').length, ...rest])).toEqual([
        [4, 'Create', '==', expect.stringMatching(/^\d+$/)],
        [4, 'Create', '==', expect.stringMatching(/^\d+$/)],
      ]);
      const refused = { code: 'LOCK_OPTIONS', message: expect.stringContaining('belongs to another store') };
      expect(() => other.guardTxn(lock)).toThrow(expect.objectContaining(refused));
    });
    expect(() => store.guardTxn(kept!)).toThrow(expect.objectContaining({ code: 'LOCK_LOST' }));
    const hold = await take(store, key);
    const foreign = { keys: [key], fencingToken: (hold.fence! - 1n) << 10n, throwIfLost: () => undefined };
    expect(() => store.guardTxn(foreign)).toThrow(expect.objectContaining({ code: 'LOCK_OPTIONS' }));
    expect(() => store.guardTxn({ ...foreign, keys: ['c'] })).toThrow(
      expect.objectContaining({ code: 'LOCK_OPTIONS' }),
    );
    const own = { ...foreign, fencingToken: (hold.fence! << 10n) | 3n };
    expect(() => store.guardTxn(own)).not.toThrow();
    // The store's own state decides, whatever the lock reports.
    Object.defineProperty(hold, 'validUntil', { value: -Infinity });
    expect(() => store.guardTxn(own)).toThrow(expect.objectContaining({ code: 'LOCK_LOST' }));
    await module.close();
  });

  it('distinguishes a lost lock from a lock of another store type and from a value that is no lock', async () => {
    const store = await open();
    const memory = new TestEngine(memoryStore());
    ends.push(() => memory.close());
    await take(store, key);
    for (const lock of [await memory.acquire(key), await memory.acquire('another')]) {
      const refused = { code: 'LOCK_OPTIONS', message: expect.stringContaining('belongs to another store') };
      expect(() => store.guardTxn(lock)).toThrow(expect.objectContaining(refused));
    }
    for (const [wrong, shown] of [
      [{}, 'an object (Object)'],
      [undefined, 'undefined'],
      [key, "'a key'"],
    ] as const) {
      const refused = { code: 'LOCK_OPTIONS', message: expect.stringContaining(`the lock is ${shown}`) };
      expect(() => store.guardTxn(wrong as never)).toThrow(expect.objectContaining(refused));
    }
  });
});

async function listening(server: Server): Promise<number> {
  server.on('connection', (socket) => ends.push(() => socket.destroy()));
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  ends.push(() => server.close());
  return (server.address() as AddressInfo).port;
}

async function portOfNobody(): Promise<number> {
  const server = createServer();
  const port = await listening(server);
  server.close();
  await once(server, 'close');
  return port;
}

function portOf({ directUrl }: EtcdBackend): number {
  return Number(new URL(directUrl).port);
}

function ownClient(): Etcd3 {
  const client = new Etcd3({ hosts: backend.directUrl });
  ends.push(() => client.close());
  return client;
}
