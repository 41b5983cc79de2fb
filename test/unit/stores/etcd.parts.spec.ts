import { EventEmitter } from 'node:events';
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { EXCLUSIVE } from '../../../lib/core/contract/index.js';
import { LockStoreError } from '../../../lib/core/errors/index.js';
import { EtcdEndpoints, type EtcdClient } from '../../../lib/stores/coordination/etcd/etcd-client.js';
import { EtcdEntries } from '../../../lib/stores/coordination/etcd/etcd-entries.js';
import { failureOf, toLockError, unreached } from '../../../lib/stores/coordination/etcd/etcd-errors.js';
import { entryValue, EtcdNames } from '../../../lib/stores/coordination/etcd/etcd-names.js';
import { EtcdRequests, mayHaveBeenApplied } from '../../../lib/stores/coordination/etcd/etcd-requests.js';
import { EtcdSessions, type EtcdSession } from '../../../lib/stores/coordination/etcd/etcd-sessions.js';
import { EtcdWatches } from '../../../lib/stores/coordination/etcd/etcd-watches.js';
import { parseEntryValue } from '../../../lib/stores/coordination/queue-entry.js';
import { FakeEtcd } from '../../support/fakes/fake-etcd.js';
import { elapse, until } from '../../support/time.js';
import { afterBlocking, inRealTime, useVirtualTime } from '../../support/virtual-time.js';

const { signal } = new AbortController();

useVirtualTime();

const names = new EtcdNames('lock');
const closed = new LockStoreError('closed', { retryable: false });
const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0)) await end();
});

function partsOf(client: EtcdClient, commandTimeout = 1_000) {
  const routes = EtcdEndpoints.given(client);
  const requests = new EtcdRequests(routes, commandTimeout);
  const watches = new EtcdWatches(routes, { interval: 1_000, timeout: 1_000 });
  const check = (session: EtcdSession): Promise<void> => entries.check(session);
  const sessions = new EtcdSessions(requests, names, watches, check);
  const entries = new EtcdEntries(requests, names, sessions);
  ends.push(() => sessions.close(closed).then(() => watches.close()));
  return { sessions, entries, check };
}

function sessionsOf(client: EtcdClient, commandTimeout?: number): EtcdSessions {
  return partsOf(client, commandTimeout).sessions;
}

describe('the validity of a session', () => {
  it('counts from when the lease was requested, not from the reply', async () => {
    const etcd = new FakeEtcd();
    etcd.held = elapse(800);
    const asked = performance.now();
    const session = await sessionsOf(etcd).get(10_000);
    const answered = performance.now();
    expect(answered - asked).toBe(800);
    expect(session.validUntil).toBeLessThan(answered + 10_000 - 400);
    expect(session.validUntil).toBeGreaterThan(asked + 9_800);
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
    const answered = performance.now();
    expect(answered - granted).toBeGreaterThan(900);
    expect(session.validUntil).toBeLessThan(answered + 2_000 - 250);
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
  const claim = { key: 'key', owner: '0'.repeat(32), label: 'me', wait: true, mode: EXCLUSIVE, signal };

  it('reuse earlier names, but not one that is still in use', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = partsOf(etcd);
    const session = await sessions.get(10_000);
    const nameOf = (owner: string): string => session.records.get(owner)!.name;
    const [a, b, c] = ['a', 'b', 'c'].map((owner) => owner.repeat(32)) as [string, string, string];
    for (const owner of [a, b]) await entries.enter(session, { ...claim, owner });
    const [first, second] = [nameOf(a), nameOf(b)];
    expect(first).not.toBe(second);
    let answer: (existed: boolean) => void = () => undefined;
    etcd.removal = () => new Promise((resolve) => (answer = resolve));
    const left = entries.leave(a);
    await elapse(0);
    await entries.enter(session, { ...claim, owner: c });
    // It may still exist.
    expect(nameOf(c)).not.toBe(first);
    answer(true);
    expect(await left).toBe(true);
    await entries.enter(session, { ...claim, owner: a });
    expect(nameOf(a)).toBe(first);
  });

  it('do not reuse a name that a delayed delete may still hit', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = partsOf(etcd);
    const session = await sessions.get(10_000);
    const names: string[] = [];
    etcd.removal = () => Promise.resolve(true);
    for (const tries of [1, 1, 2, 1, 1]) {
      await entries.enter(session, claim);
      names.push(session.records.get(claim.owner)!.name);
      etcd.removalTries = tries;
      await entries.leave(claim.owner);
    }
    // The third was deleted in two attempts, and the first attempt may still arrive.
    expect(names.map((name) => name.replace(/.*[.](?=.+[.])/, ''))).toEqual(['0.0', '0.0', '0.0', '1.0', '1.0']);
  });

  it('free their name once, even if the owner leaves twice concurrently', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = partsOf(etcd);
    const session = await sessions.get(10_000);
    const [a, b] = ['a', 'b'].map((owner) => owner.repeat(32)) as [string, string];
    await entries.enter(session, { ...claim, owner: a });
    const first = session.records.get(a)?.name;
    const answers: ((existed: boolean) => void)[] = [];
    etcd.removal = () => new Promise((resolve) => answers.push(resolve));
    const [once, twice] = [entries.leave(a), entries.leave(a)];
    await until(() => answers.length >= 2);
    answers[0]!(true);
    expect(await once).toBe(true);
    await entries.enter(session, { ...claim, owner: a });
    const again = session.records.get(a)?.name;
    expect(again).not.toBe(first);
    answers[1]!(false);
    expect(await twice).toBe(false);
    await entries.enter(session, { ...claim, owner: b });
    expect(session.records.get(a)?.name).toBe(again);
    expect(session.records.get(b)?.name).not.toBe(again);
  });

  it('are removed from an ended session before a new one is created', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = partsOf(etcd);
    const old = await sessions.get(10_000);
    await entries.enter(old, claim);
    const { name } = old.records.get(claim.owner)!;
    etcd.failure = new Error('14 UNAVAILABLE: No connection established');
    old.end(new Error('not confirmed'));
    const session = await sessions.get(10_000);
    await entries.enter(session, claim);
    expect(etcd.removed).toEqual([name]);
    expect(sessions.recordOf(claim.owner)?.session).toBe(session);
    const next = session.records.get(claim.owner)!.name;
    etcd.removal = () => Promise.resolve(true);
    expect(await entries.leave(claim.owner)).toBe(true);
    expect(etcd.removed).toEqual([name, next]);
  });

  it('need no delete if etcd refused to create them, as when it is out of space', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = partsOf(etcd);
    const session = await sessions.get(10_000);
    etcd.heldTxn = Promise.reject(new Error('8 RESOURCE_EXHAUSTED: etcdserver: mvcc: database space exceeded'));
    await expect(entries.enter(session, claim)).rejects.toThrow('space exceeded');
    const { reads } = etcd;
    expect(await entries.leave(claim.owner)).toBe(false);
    expect([etcd.reads - reads, session.records.size]).toEqual([0, 0]);
  });

  it('cause no further requests after etcd has ended their session', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries } = partsOf(etcd);
    const session = await sessions.get(10_000);
    await entries.enter(session, claim);
    etcd.failure = new Error('14 UNAVAILABLE: No connection established');
    session.end(new Error('not confirmed'));
    // Longer than the request timeout.
    await elapse(1_200);
    expect(sessions.recordOf(claim.owner)).toBeDefined();
    etcd.failure = undefined;
    await until(() => etcd.revoked !== 0);
    await elapse(0);
    expect(sessions.recordOf(claim.owner)).toBeUndefined();
    expect(await entries.leave(claim.owner)).toBe(false);
    expect(etcd.removed).toEqual([]);
  });
});

describe('the check of a session', () => {
  const owner = '0'.repeat(32);

  async function leaving(etcd: FakeEtcd) {
    const { sessions, entries, check } = partsOf(etcd);
    const session = await sessions.get(10_000);
    const record = session.add(owner, 'key', names);
    record.entry = { id: record.name, fence: 5n };
    return { check: () => check(session), name: record.name, leave: () => entries.leave(owner) };
  }

  it('does not repeat a removal that is in flight', async () => {
    const etcd = new FakeEtcd();
    const { check, leave, name } = await leaving(etcd);
    let answer: (existed: boolean) => void = () => undefined;
    etcd.removal = () => new Promise((resolve) => (answer = resolve));
    const existed = leave();
    await check();
    answer(true);
    expect(await existed).toBe(true);
    expect(etcd.removed).toEqual([name]);
  });

  it('leaves the entry that an owner now has in another session', async () => {
    const etcd = new FakeEtcd();
    const { sessions, entries, check } = partsOf(etcd);
    const claim = { key: 'key', owner, label: 'me', wait: true, mode: EXCLUSIVE, signal };
    const old = await sessions.get(10_000);
    for (const each of ['1'.repeat(32), owner]) {
      await entries.enter(old, { ...claim, owner: each });
      old.records.get(each)!.leaving = true;
    }
    const failures: (() => void)[] = [];
    etcd.removal = () => new Promise((_, reject) => failures.push(() => reject(new Error('7 PERMISSION_DENIED: no'))));
    const checked = check(old);
    await until(() => failures.length !== 0);
    old.end(new Error('not confirmed'));
    await until(() => !sessions.recordOf(owner));
    const session = await sessions.get(10_000);
    await entries.enter(session, claim);
    etcd.removal = () => Promise.resolve(true);
    failures[0]!();
    await checked;
    const { name } = session.records.get(owner)!;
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

describe('requests', () => {
  const requestsOf = (...clients: EtcdClient[]): EtcdRequests => {
    const hosts = clients.map((_, index) => `host-${index}`);
    return new EtcdRequests(
      EtcdEndpoints.own(hosts, (host) => clients[hosts.indexOf(host)]!),
      600,
    );
  };
  const etcd = new FakeEtcd();

  it('time out even if the client never settles', async () => {
    const start = performance.now();
    const failing = requestsOf(etcd).request(() => new Promise(() => undefined));
    const error: unknown = await failing.catch((reason: unknown) => reason);
    expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: true });
    expect(mayHaveBeenApplied(error)).toBe(true);
    expect(performance.now() - start).toBeLessThan(1_200);
  });

  it('try each member for part of the timeout, and cancel calls that get no reply', async () => {
    const clients = [new FakeEtcd(), new FakeEtcd(), new FakeEtcd()];
    const asked: EtcdClient[] = [];
    const cancelled: number[] = [];
    const start = performance.now();
    const answer = await requestsOf(...clients).request((client, { started }) => {
      const number = asked.push(client);
      started?.({ cancel: () => cancelled.push(number) });
      return number < 3 ? new Promise<string>(() => undefined) : Promise.resolve('answer');
    });
    expect(answer).toMatchObject({ reply: 'answer', repeated: true });
    expect(new Set(asked).size).toBe(3);
    expect(cancelled).toEqual([1, 2]);
    expect(performance.now() - start).toBeGreaterThan(390);
  });

  it('cancel a call that authentication delayed past its timeout', async () => {
    let [sent, cancelled] = [0, 0];
    const late = requestsOf(etcd).request(async (_client, { started }) => {
      sent += 1;
      await elapse(300);
      started?.({ cancel: () => (cancelled += 1) });
      return new Promise(() => undefined);
    }, 100);
    await expect(late).rejects.toMatchObject({ code: 'LOCK_STORE' });
    expect(cancelled).toBe(0);
    await until(() => cancelled >= sent);
  });

  it(
    'accept a reply that arrived while the process was blocked past their timeout',
    inRealTime(async () => {
      const answer = requestsOf(etcd).request(
        () => new Promise((resolve) => setImmediate(() => resolve('answer'))),
        100,
      );
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
      expect(await answer).toMatchObject({ reply: 'answer', repeated: false });
    }),
  );

  it('report whether a failed request may have been applied', async () => {
    for (const [message, maybeApplied] of [
      ['14 UNAVAILABLE: No connection established. Last error: connect ECONNREFUSED', false],
      ['14 UNAVAILABLE: Connection dropped', true],
      ['4 DEADLINE_EXCEEDED: Deadline exceeded after 0.5s', true],
      ['5 NOT_FOUND: etcdserver: requested lease not found', false],
      ['7 PERMISSION_DENIED: etcdserver: permission denied', false],
      ['14 UNAVAILABLE: etcdserver: request timed out', true],
    ] as const) {
      const error: unknown = await requestsOf(etcd)
        .request(() => Promise.reject(new Error(message)), 100)
        .catch((reason: unknown) => reason);
      expect([message, mayHaveBeenApplied(error)]).toEqual([message, maybeApplied]);
    }
  });

  it('report an earlier failure if the last attempt only timed out', async () => {
    const late = '4 DEADLINE_EXCEEDED: Deadline exceeded after 0.000s';
    for (const [first, said] of [
      ['14 UNAVAILABLE: No connection established', 'No connection established'],
      // An error about an auth token that has since been renewed.
      ['16 UNAUTHENTICATED: etcdserver: invalid auth token', late],
    ] as const) {
      let tries = 0;
      const failing = requestsOf(etcd).request(() => {
        tries += 1;
        return Promise.reject(new Error(tries === 1 ? first : late));
      }, 100);
      await expect(failing).rejects.toMatchObject({ message: expect.stringContaining(said), retryable: true });
      expect(tries).toBeGreaterThan(1);
    }
  });

  it('are rejected after close', async () => {
    const requests = requestsOf(etcd);
    requests.closed = closed;
    await expect(requests.request(() => Promise.resolve())).rejects.toBe(closed);
  });
});

describe('errors', () => {
  it.each([
    ['7 PERMISSION_DENIED: etcdserver: permission denied', false, false],
    ['3 INVALID_ARGUMENT: etcdserver: authentication failed, invalid user ID or password', false, false],
    ['3 INVALID_ARGUMENT: etcdserver: user name is empty', false, false],
    ['5 NOT_FOUND: etcdserver: requested lease not found', false, true],
    ['14 UNAVAILABLE: etcdserver: no leader', true, true],
    ['13 INTERNAL: Received RST_STREAM with code 2', true, true],
    ['Execution prevented because the circuit breaker is open', true, true],
  ])('%s', (message, transient, retryable) => {
    expect(failureOf(new Error(message)).transient).toBe(transient);
    expect(toLockError(new Error(message), 'etcd')).toMatchObject({ code: 'LOCK_STORE', retryable });
  });

  it.each([
    ['14 UNAVAILABLE: No connection established', 'etcd at a cannot be reached within 50 ms: 14 UNAVAILABLE: No conn'],
    ['4 DEADLINE_EXCEEDED: Deadline exceeded after 0.1s,remote_addr=127.0.0.1:2379', 'a did not reply within 50 ms'],
    ['14 UNAVAILABLE: etcdserver: no leader', 'etcd at a: 14 UNAVAILABLE: etcdserver: no leader'],
    ['7 PERMISSION_DENIED: etcdserver: permission denied', 'etcd at a: 7 PERMISSION_DENIED'],
  ])('from open(): %s', (message, said) => {
    const failure = toLockError(new Error(message), 'a');
    const reported = unreached('a', 50, failure) as Error;
    expect(reported.message).toContain(said);
    expect(reported.message).not.toMatch(/Deadline exceeded/);
    expect(reported.cause).toBe(failure.cause);
  });

  it('do not retain the metadata of the call', () => {
    const original = Object.assign(new Error('14 UNAVAILABLE: gone'), { metadata: { token: 'secret' } });
    const error = toLockError(original, 'http://etcd:2379');
    expect(error.message).toBe('etcd at http://etcd:2379: 14 UNAVAILABLE: gone');
    expect(error.cause).toMatchObject({ code: 14 });
    expect(JSON.stringify(error.cause)).not.toContain('secret');
  });
});

describe('names', () => {
  it('are valid and distinct for any keys', () => {
    const keys = ['a/b', 'a', '', '../x', 'a\u0000b', 'ü', 'u\u0308', 'x'.repeat(10_000), 'sessions'];
    const made = keys.map((key) => names.entry(key, '77', 0, 1));
    expect(new Set(made).size).toBe(keys.length);
    for (const name of made) expect(name).toMatch(/^lock\/[0-9a-f]{64}\/77\.0\.1$/);
    for (const [index, key] of keys.entries()) {
      const { start, end } = names.queue(key);
      const inside = made.filter((name) => Buffer.from(name) >= start && Buffer.from(name).compare(end) < 0);
      expect(inside.filter((name) => name.startsWith(String(start)))).toEqual([made[index]]);
    }
  });

  it('have values that yield an owner and a label, or nothing if malformed', () => {
    const value = entryValue({ key: 'x'.repeat(5_000), owner: 'me', label: 'hôst:1', mode: EXCLUSIVE });
    expect(value.length).toBeLessThan(1_100);
    expect(parseEntryValue(Buffer.from(value))).toEqual({ owner: 'me', label: 'hôst:1', key: 'x'.repeat(1_000) });
    for (const other of ['', '{', 'null', '7', '{"label":""}', '{"label":{},"owner":7}']) {
      expect(parseEntryValue(Buffer.from(other))).toEqual({ owner: undefined, label: undefined });
    }
  });
});

describe('watches that are refused', () => {
  it('are retried on a new stream, with one warning and one recovery notice', async () => {
    let refuse = true;
    let streams = 0;
    const watch = async () => {
      const stream = new EventEmitter();
      streams += 1;
      const header = { revision: '1', raft_term: '1' };
      const write = () =>
        setImmediate(() =>
          stream.emit('data', {
            ...{ header, watch_id: refuse ? '-1' : '7', events: [] },
            ...{ created: true, canceled: refuse, cancel_reason: refuse ? 'permission denied' : '' },
          }),
        );
      return Object.assign(stream, { write, end: () => undefined, cancel: () => undefined });
    };
    const said: string[] = [];
    const watches = new EtcdWatches(EtcdEndpoints.given({ watchClient: { watch } } as unknown as EtcdClient), {
      ...{ interval: 60_000, timeout: 1_000 },
      onFailing: (reason) => said.push(reason),
      onRestored: () => said.push('restored'),
    });
    ends.push(() => watches.close());
    watches.add('name', 1n, () => undefined);
    await until(() => streams >= 4);
    expect(said).toEqual(['permission denied']);
    refuse = false;
    await until(() => said.length >= 2);
    expect(said).toEqual(['permission denied', 'restored']);
    const opened = streams;
    await elapse(100);
    expect(streams).toBe(opened);
  });
});

describe('a watch on an etcd that has lost its data', () => {
  it('notifies its waiter, even if a stream broke before confirming the watch', async () => {
    // The revision that each stream reports. The second one breaks without a reply.
    const revisions = ['50', undefined, '1'];
    const watch = async () => {
      const stream = new EventEmitter();
      const revision = revisions.shift();
      const write = () =>
        setImmediate(() => {
          const header = { revision, raft_term: '1' };
          if (revision) stream.emit('data', { header, watch_id: '7', events: [], created: true, canceled: false });
          if (revisions.length > 0) stream.emit('error', new Error('14 UNAVAILABLE'));
        });
      return Object.assign(stream, { write, end: () => undefined, cancel: () => undefined });
    };
    const endpoints = EtcdEndpoints.given({ watchClient: { watch } } as unknown as EtcdClient);
    const watches = new EtcdWatches(endpoints, { interval: 60_000, timeout: 10_000 });
    ends.push(() => watches.close());
    const notify = jest.fn();
    watches.add('name', 50n, notify);
    await elapse(5_000);
    expect(notify).toHaveBeenCalled();
    expect(revisions).toEqual([]);
  });
});

describe('a watch stream', () => {
  it.each(['silent', 'refused at the door', 'broken', 'broken once'])('is reopened if it is %s', async (kind) => {
    let streams = 0;
    const watch = async () => {
      streams += 1;
      if (kind === 'refused at the door') throw new Error('16 UNAUTHENTICATED: invalid auth token');
      const stream = new EventEmitter();
      const breaks = kind === 'broken' || (kind === 'broken once' && streams === 1);
      if (breaks) setTimeout(() => stream.emit('error', new Error('14 UNAVAILABLE')), 5);
      return Object.assign(stream, { write: () => undefined, end: () => undefined, cancel: () => undefined });
    };
    const said: string[] = [];
    const watches = new EtcdWatches(EtcdEndpoints.given({ watchClient: { watch } } as unknown as EtcdClient), {
      ...(kind === 'broken once' ? { interval: 60_000, timeout: 1_000 } : { interval: 50, timeout: 50 }),
      onFailing: (reason) => said.push(reason),
    });
    ends.push(() => watches.close());
    watches.add('name', 1n, () => undefined);
    await elapse(3_500);
    expect(streams).toBeGreaterThan(1);
    // Only repeated failures are reported, and only once.
    expect(said).toHaveLength(kind === 'broken once' ? 0 : 1);
  });
});
