import { type EventEmitter } from 'node:events';
import { cp, rename, rm } from 'node:fs/promises';
import { describe, expect, it, jest } from '@jest/globals';
import { Etcd3, type IKeyValue } from 'etcd3';
import type { EtcdTxn } from '../../../../lib/stores/coordination/etcd/etcd-protocol.js';
import { failureOf } from '../../../support/failure.js';
import { CountedEtcd } from '../../../support/fakes/counted-etcd.js';
import { newOwner, request, take } from '../../../support/stores/requests.js';
import { EtcdServer } from '../../../../tools/servers/etcd-server.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { TestEngine } from '../../../support/test-engine.js';
import { until } from '../../../support/time.js';
import {
  backend,
  admin,
  ends,
  prefix,
  key,
  SHORT_TTL,
  SHORT_TIMEOUT,
  open,
  openWithDialect,
  entries,
  queue,
  granted,
  portOf,
  ownClient,
} from './etcd-fixture.js';

describe('when the session ends', () => {
  it('does not grant a key whose entry was confirmed too late, and acquires it again', async () => {
    const { store, dialect } = await openWithDialect();
    const enter = dialect.enter.bind(dialect);
    jest.spyOn(dialect, 'enter').mockImplementationOnce(async (session, asked) => {
      const entered = await enter(session, asked);
      session.end(new Error('not confirmed'));
      return entered;
    });
    const hold = await take(store, key);
    expect(hold.validUntil).toBeGreaterThan(performance.now());
    expect(await hold.release()).toBe(true);
  });

  it('neither returns an expired hold to a retry nor confirms its release, although etcd still has the entry', async () => {
    const store = await open();
    const [retried, released] = [await take(store, key), await take(store, 'another key')];
    // As after a stall, before the session's timer has fired.
    for (const hold of [retried, released]) Object.defineProperty(hold, 'validUntil', { value: 0 });
    expect((await take(store, key, { owner: retried.owner })).validUntil).toBeGreaterThan(performance.now());
    expect(await released.release()).toBe(false);
  });

  it('leaves held keys to expire if the store is closed with keepHolds', async () => {
    const [store, other] = [await open(), await open()];
    await take(store, key, { ttl: 60_000 });
    await store.close({ keepHolds: true });
    expect((await other.acquire(request(key))).acquired).toBe(false);
  });

  it('notifies a partitioned holder before etcd frees the key, and can reacquire it afterwards', async () => {
    const engine = new TestEngine(await open(SHORT_TIMEOUT));
    ends.push(() => engine.close());
    const direct = await open({ hosts: backend.directUrl });
    const hold = await engine.acquire(key, { ttl: SHORT_TTL, wait: 0 });
    expect(hold.checkHeld()).toBe(true);
    const [{ lease: first } = { lease: '' }] = await entries();
    const { signal } = hold;
    const waiting = direct.acquire(request(key, { wait: true, ttl: 30_000 }));
    backend.proxy.blackHole();
    const next = await granted(waiting);
    expect(signal.aborted).toBe(true);
    expect(hold.checkHeld()).toBe(false);
    expect(await hold.release()).toBe(false);
    expect(next.validUntil).toBeGreaterThan(performance.now());
    backend.proxy.heal();
    const again = engine.acquire(key, { ttl: SHORT_TTL, wait: 10_000 });
    await until(async () => (await entries()).length === 2);
    expect(await next.release()).toBe(true);
    expect((await again).checkHeld()).toBe(true);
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

  it('does not give a waiter its old position if its entry was deleted and created again', async () => {
    const [a, b, c] = [await open(), await open(), await open()];
    const hold = await take(a, key);
    const recreated = await queue(b);
    const behind = await queue(c);
    const [, { key: name, value, lease }] = (await entries()) as [IKeyValue, IKeyValue];
    await admin.delete().key(name);
    await admin.put(name).value(value).lease(lease).exec();
    await hold.release();
    const next = await granted(behind.waiting);
    await next.release();
    expect((await granted(recreated.waiting)).fence).toBeGreaterThan(next.fence!);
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

  it('refuses a late request to join the queue of a held key', async () => {
    const client = new CountedEtcd(ownClient());
    const [store, other] = [await open({ client, ...SHORT_TIMEOUT }), await open()];
    const hold = await take(other, key);
    await take(store, 'another key');
    const txn = jest.spyOn(client.kv, 'txn');
    const waiter = await queue(store);
    const joined = txn.mock.calls.map(([sent]) => sent as EtcdTxn).findLast(({ compare }) => compare !== undefined);
    await hold.release();
    const next = await granted(waiter.waiting);
    // The outcome of another request is unknown, so its clean-up must refuse every request that was sent before.
    client.holdBack();
    await (await take(store, 'a third key')).release();
    await next.release();
    expect((await client.kv.txn(joined!)).succeeded).toBe(false);
    expect(await other.inspect(key)).toBeUndefined();
  });

  it('leaves the next holder alone if a forced release arrives late', async () => {
    const client = new CountedEtcd(ownClient());
    const [operator, store] = [await open({ client, ...SHORT_TIMEOUT }), await open()];
    const first = await take(store, key);
    const late = client.holdBack();
    expect(await operator.forceRelease(key)).toBe(true);
    await first.release();
    // Its entry has the same name.
    const second = await take(store, key);
    await late();
    expect(await second.release()).toBe(true);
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
    const { store, dialect } = await openWithDialect();
    const holds = await Promise.all(Array.from({ length: 100 }, (_, index) => take(store, `key:${index}`)));
    const session = await dialect.session(10_000);
    for (const record of session.states.values()) record.maybeApplied = true;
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

it('replaces a session whose epoch has changed since the snapshot from which etcd is restored', async () => {
  const server = await EtcdServer.start();
  const [raw, snapshot] = [new Etcd3({ hosts: server.url }), `${server.folder}.snapshot`];
  ends.push(
    () => rm(snapshot, { recursive: true, force: true }),
    () => server.stop(),
    () => raw.close(),
  );
  const client = new CountedEtcd(raw);
  const store = await open({ client, ...SHORT_TIMEOUT });
  const engine = new TestEngine(store);
  ends.push(() => engine.close());
  const ttl = 120_000;
  const earlier = await engine.acquire('another key', { ttl });
  await server.pause();
  await cp(server.folder, snapshot, { recursive: true });
  server.resume();
  // The clean-up of an acquisition that has timed out changes the epoch.
  const unconfirmed = request(key, { ttl });
  client.holdBack(Infinity);
  await failureOf(store.acquire(unconfirmed));
  client.pass();
  await store.abandon(key, unconfirmed.owner);

  await server.stop();
  await rename(snapshot, server.folder);
  await server.run();

  const later = await engine.acquire(key, { ttl, wait: 20_000 });
  expect([earlier.checkHeld(), later.checkHeld()]).toEqual([false, true]);
});
