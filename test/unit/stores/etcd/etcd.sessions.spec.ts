import { afterEach, describe, expect, it } from '@jest/globals';
import { EXCLUSIVE } from '../../../../lib/core/contract/index.js';
import { LockStoreError } from '../../../../lib/core/errors/index.js';
import { EtcdEndpoints } from '../../../../lib/stores/coordination/etcd/etcd-client.js';
import type { EtcdClient } from '../../../../lib/stores/coordination/etcd/etcd-driver.js';
import { EtcdEntries } from '../../../../lib/stores/coordination/etcd/etcd-entries.js';
import { EtcdNames } from '../../../../lib/stores/coordination/etcd/etcd-names.js';
import { EtcdRequests } from '../../../../lib/stores/coordination/etcd/etcd-requests.js';
import { EtcdSessions, type EtcdSession } from '../../../../lib/stores/coordination/etcd/etcd-sessions.js';
import { EtcdWatches } from '../../../../lib/stores/coordination/etcd/etcd-watches.js';
import { FakeEtcd } from '../../../support/fakes/fake-etcd.js';
import { elapse, until } from '../../../support/time.js';
import { afterBlocking, useVirtualTime } from '../../../support/virtual-time.js';

const { signal } = new AbortController();

useVirtualTime();

const names = new EtcdNames('lock');
const closed = new LockStoreError('closed', { retryable: false });
const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0)) await end();
});

function setUp(client: EtcdClient, commandTimeout = 1_000) {
  const endpoints = EtcdEndpoints.given(client);
  const requests = new EtcdRequests(endpoints, commandTimeout);
  const watches = new EtcdWatches(endpoints, { interval: 1_000, timeout: 1_000 });
  const check = (session: EtcdSession): Promise<void> => entries.check(session);
  const sessions = new EtcdSessions(requests, names, watches, check);
  const entries = new EtcdEntries(requests, names, sessions);
  ends.push(() => sessions.close(closed).then(() => watches.close()));
  return { sessions, entries, check };
}

function sessionsOf(client: EtcdClient, commandTimeout?: number): EtcdSessions {
  return setUp(client, commandTimeout).sessions;
}

describe('the validity of a session', () => {
  it('counts from when the lease was requested, not from the reply', async () => {
    const etcd = new FakeEtcd();
    etcd.held = elapse(800);
    const sentAt = performance.now();
    const session = await sessionsOf(etcd).get(10_000);
    const repliedAt = performance.now();
    expect(repliedAt - sentAt).toBe(800);
    expect(session.validUntil).toBeLessThan(repliedAt + 10_000 - 400);
    expect(session.validUntil).toBeGreaterThan(sentAt + 9_800);
  });

  it('counts from when a keep-alive was sent, not from the reply', async () => {
    const etcd = new FakeEtcd();
    etcd.ttl = 2;
    const session = await sessionsOf(etcd).get(2_000);
    const before = session.validUntil;
    const granted = performance.now();
    etcd.held = elapse(1_000);
    // Sent after a third of the ttl; the reply arrives after half of it.
    await until(() => session.validUntil !== before);
    const repliedAt = performance.now();
    expect(repliedAt - granted).toBeGreaterThan(900);
    expect(session.validUntil).toBeLessThan(repliedAt + 2_000 - 250);
  });

  it('is what etcd has last granted, less 1% and 2 ms for clock drift', async () => {
    const etcd = new FakeEtcd();
    const start = performance.now();
    const session = await sessionsOf(etcd).get(10_000);
    expect(session.validUntil - start).toBeCloseTo(9_898);
    etcd.ttl = 9;
    await elapse(4_000);
    // The keep-alive was sent after a third of the ttl.
    expect(Math.floor(session.validUntil - start)).toBe(3_333 + 8_908);
  });

  it('lasts although each round of keep-alives takes longer than their interval', async () => {
    const etcd = new FakeEtcd();
    const session = await sessionsOf(etcd, 5_000).get(10_000);
    const { txn } = etcd.kv;
    etcd.kv.txn = (...args) => elapse(4_000).then(() => txn(...args));
    await elapse(40_000);
    expect(session.alive).toBe(true);
  });

  it('uses the granted ttl if it is longer than the requested one', async () => {
    const etcd = new FakeEtcd();
    etcd.ttl = 5;
    const session = await sessionsOf(etcd).get(1);
    expect(session.ttl).toBe(5_000);
    expect(session.validUntil - performance.now()).toBeGreaterThan(4_500);
  });

  it('is not extended by a leader that has been replaced', async () => {
    const etcd = new FakeEtcd();
    etcd.ttl = 1;
    const session = await sessionsOf(etcd).get(1_000);
    const before = session.validUntil;
    etcd.readTerm = '3';
    await elapse(500);
    expect(etcd.keepAlives).toBeGreaterThan(1);
    expect(session.validUntil).toBe(before);
    etcd.term = '3';
    await elapse(300);
    expect(session.validUntil).toBeGreaterThan(before);
  });

  it('ends on time, and is not revived by a late reply', async () => {
    const etcd = new FakeEtcd();
    etcd.ttl = 1;
    const sessions = sessionsOf(etcd);
    const session = await sessions.get(1_000);
    let ended = false;
    session.onEnd(() => (ended = true));
    etcd.failure = new Error('14 UNAVAILABLE: No connection established');
    await elapse(900);
    expect([session.alive, ended]).toEqual([true, false]);
    await elapse(200);
    expect([session.alive, ended]).toEqual([false, true]);
    session.extend(performance.now() + 1_000);
    expect(session.alive).toBe(false);
    etcd.failure = undefined;
    const next = await sessions.get(1_000);
    expect(next.lease).not.toBe(session.lease);
    // The first session's lease is revoked, however late.
    await until(() => etcd.revoked !== 0);
    expect(etcd.revoked).toBe(1);
  });

  it('has ended as soon as code that was blocked past the expiry resumes', async () => {
    const etcd = new FakeEtcd();
    etcd.ttl = 1;
    const session = await sessionsOf(etcd).get(1_000);
    afterBlocking(1_100, () => expect(session.alive).toBe(false));
  });

  it('is not restored by a reply that is read after the process was blocked past the expiry', async () => {
    const session = await sessionsOf(new FakeEtcd()).get(10_000);
    afterBlocking(10_000, () => session.extend(performance.now() + 3_000));
    expect(session.ended).toBe(true);
  });
});

describe('sessions', () => {
  it('are shared by callers whose ttl rounds to the same number of seconds', async () => {
    const etcd = new FakeEtcd();
    const sessions = sessionsOf(etcd);
    const [a, b, c] = await Promise.all([sessions.get(9_500), sessions.get(10_000), sessions.get(10_001)]);
    expect(a).toBe(b);
    expect(c).not.toBe(a);
    expect(etcd.granted).toBe(2);
  });

  it('are not kept if they end during their creation', async () => {
    const etcd = new FakeEtcd();
    etcd.ttl = 1;
    const sessions = sessionsOf(etcd, 5_000);
    etcd.heldTxn = elapse(1_200);
    expect((await sessions.get(1_000)).alive).toBe(true);
    expect([etcd.granted, etcd.revoked]).toEqual([2, 1]);
  });

  it('end for their holders before anything is released in etcd', async () => {
    const etcd = new FakeEtcd();
    const sessions = sessionsOf(etcd);
    const session = await sessions.get(10_000);
    let revokedAtEnd: number | undefined;
    session.onEnd(() => (revokedAtEnd = etcd.revoked));
    await sessions.close(closed);
    expect([revokedAtEnd, etcd.revoked]).toEqual([0, 1]);
  });

  it('end after an idle period', async () => {
    const etcd = new FakeEtcd();
    const sessions = sessionsOf(etcd);
    const [used, idle] = [await sessions.get(10_000), await sessions.get(20_000)];
    used.add('0'.repeat(32), 'key', names);
    await elapse(100_000);
    expect([used.alive, idle.alive]).toEqual([true, false]);
    expect(etcd.revoked).toBe(1);
  });
});

describe('the entries of an owner', () => {
  const request = { key: 'key', owner: '0'.repeat(32), label: 'me', wait: true, mode: EXCLUSIVE, signal };

  it('reuse earlier names, but not one that is still in use', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = setUp(etcd);
    const session = await sessions.get(10_000);
    const nameOf = (owner: string): string => session.states.get(owner)!.name;
    const [a, b, c] = ['a', 'b', 'c'].map((owner) => owner.repeat(32)) as [string, string, string];
    for (const owner of [a, b]) await entries.enter(session, { ...request, owner });
    const [first, second] = [nameOf(a), nameOf(b)];
    expect(first).not.toBe(second);
    let reply: (existed: boolean) => void = () => undefined;
    etcd.removal = () => new Promise((resolve) => (reply = resolve));
    const left = entries.leave(a);
    await elapse(0);
    await entries.enter(session, { ...request, owner: c });
    // It may still exist.
    expect(nameOf(c)).not.toBe(first);
    reply(true);
    expect(await left).toBe(true);
    await entries.enter(session, { ...request, owner: a });
    expect(nameOf(a)).toBe(first);
  });

  it('do not reuse a name that a delayed delete may still hit', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = setUp(etcd);
    const session = await sessions.get(10_000);
    const names: string[] = [];
    etcd.removal = () => Promise.resolve(true);
    for (const tries of [1, 1, 2, 1, 1]) {
      await entries.enter(session, request);
      names.push(session.states.get(request.owner)!.name);
      etcd.removalTries = tries;
      await entries.leave(request.owner);
    }
    // The third was deleted in two attempts, and the first attempt may still arrive.
    expect(names.map((name) => name.replace(/.*[.](?=.+[.])/, ''))).toEqual(['0.0', '0.0', '0.0', '1.0', '1.0']);
  });

  it('are not reported as lost if a repeated delete finds nothing, because its first attempt may have succeeded', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = setUp(etcd);
    await entries.enter(await sessions.get(10_000), request);
    etcd.removalTries = 2;
    await expect(entries.leave(request.owner)).rejects.toThrow('unknown whether the lock was still held');
  });

  it('free their name once, even if the owner leaves twice concurrently', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = setUp(etcd);
    const session = await sessions.get(10_000);
    const [a, b] = ['a', 'b'].map((owner) => owner.repeat(32)) as [string, string];
    await entries.enter(session, { ...request, owner: a });
    const first = session.states.get(a)?.name;
    const replies: ((existed: boolean) => void)[] = [];
    etcd.removal = () => new Promise((resolve) => replies.push(resolve));
    const [once, twice] = [entries.leave(a), entries.leave(a)];
    await until(() => replies.length >= 2);
    replies[0]!(true);
    expect(await once).toBe(true);
    await entries.enter(session, { ...request, owner: a });
    const again = session.states.get(a)?.name;
    expect(again).not.toBe(first);
    replies[1]!(false);
    expect(await twice).toBe(false);
    await entries.enter(session, { ...request, owner: b });
    expect(session.states.get(a)?.name).toBe(again);
    expect(session.states.get(b)?.name).not.toBe(again);
  });

  it('are removed from an ended session before a new one is created', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = setUp(etcd);
    const old = await sessions.get(10_000);
    await entries.enter(old, request);
    const { name } = old.states.get(request.owner)!;
    etcd.failure = new Error('14 UNAVAILABLE: No connection established');
    old.end(new Error('not confirmed'));
    const session = await sessions.get(10_000);
    await entries.enter(session, request);
    expect(etcd.removed).toEqual([name]);
    expect(sessions.stateOf(request.owner)?.session).toBe(session);
    const next = session.states.get(request.owner)!.name;
    etcd.removal = () => Promise.resolve(true);
    expect(await entries.leave(request.owner)).toBe(true);
    expect(etcd.removed).toEqual([name, next]);
  });

  it('need no delete if etcd refused to create them, as when it is out of space', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = setUp(etcd);
    const session = await sessions.get(10_000);
    etcd.heldTxn = Promise.reject(new Error('8 RESOURCE_EXHAUSTED: etcdserver: mvcc: database space exceeded'));
    await expect(entries.enter(session, request)).rejects.toThrow('space exceeded');
    const { reads } = etcd;
    expect(await entries.leave(request.owner)).toBe(false);
    expect([etcd.reads - reads, session.states.size]).toEqual([0, 0]);
  });

  it('cause no further requests after etcd has ended their session', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = setUp(etcd);
    const session = await sessions.get(10_000);
    await entries.enter(session, request);
    etcd.failure = new Error('14 UNAVAILABLE: No connection established');
    session.end(new Error('not confirmed'));
    // Longer than the request timeout.
    await elapse(1_200);
    expect(sessions.stateOf(request.owner)).toBeDefined();
    etcd.failure = undefined;
    await until(() => etcd.revoked !== 0);
    await elapse(0);
    expect(sessions.stateOf(request.owner)).toBeUndefined();
    expect(await entries.leave(request.owner)).toBe(false);
    expect(etcd.removed).toEqual([]);
  });
});

describe('the check of a session', () => {
  const owner = '0'.repeat(32);

  async function leaving(etcd: FakeEtcd) {
    const { sessions, entries, check } = setUp(etcd);
    const session = await sessions.get(10_000);
    const state = session.add(owner, 'key', names);
    state.entry = { id: state.name, fence: 5n };
    return { check: () => check(session), name: state.name, leave: () => entries.leave(owner) };
  }

  it('does not repeat a removal that is in flight', async () => {
    const etcd = new FakeEtcd();
    const { check, leave, name } = await leaving(etcd);
    let reply: (existed: boolean) => void = () => undefined;
    etcd.removal = () => new Promise((resolve) => (reply = resolve));
    const existed = leave();
    await check();
    reply(true);
    expect(await existed).toBe(true);
    expect(etcd.removed).toEqual([name]);
  });

  it('leaves the entry that an owner now has in another session', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries, check } = setUp(etcd);
    const request = { key: 'key', owner, label: 'me', wait: true, mode: EXCLUSIVE, signal };
    const old = await sessions.get(10_000);
    for (const each of ['1'.repeat(32), owner]) {
      await entries.enter(old, { ...request, owner: each });
      old.states.get(each)!.leaving = true;
    }
    const failures: (() => void)[] = [];
    etcd.removal = () => new Promise((_, reject) => failures.push(() => reject(new Error('7 PERMISSION_DENIED: no'))));
    const checked = check(old);
    await until(() => failures.length !== 0);
    old.end(new Error('not confirmed'));
    await until(() => !sessions.stateOf(owner));
    const session = await sessions.get(10_000);
    await entries.enter(session, request);
    etcd.removal = () => Promise.resolve(true);
    failures[0]!();
    await checked;
    const { name } = session.states.get(owner)!;
    expect(etcd.removed).not.toContain(name);
  });

  it('retries a failed removal until it succeeds', async () => {
    const etcd = new FakeEtcd();
    const { check, leave, name } = await leaving(etcd);
    etcd.removal = () => Promise.reject(Object.assign(new Error('7 PERMISSION_DENIED: no')));
    await expect(leave()).rejects.toThrow();
    await check();
    etcd.removal = () => Promise.resolve(true);
    await check();
    await check();
    expect(etcd.removed).toEqual([name, name, name]);
  });
});
