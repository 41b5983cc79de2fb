import { describe, expect, it } from '@jest/globals';
import { LockStoreError } from '../../../../lib/core/errors/index.js';
import { EtcdEndpoints } from '../../../../lib/stores/coordination/etcd/etcd-client.js';
import type { EtcdClient } from '../../../../lib/stores/coordination/etcd/etcd-driver.js';
import { failureOf, toLockError, unreached } from '../../../../lib/stores/coordination/etcd/etcd-errors.js';
import { EtcdRequests, mayHaveBeenApplied } from '../../../../lib/stores/coordination/etcd/etcd-requests.js';
import { FakeEtcd } from '../../../support/fakes/fake-etcd.js';
import { block, elapse, until } from '../../../support/time.js';
import { inRealTime, useVirtualTime } from '../../../support/virtual-time.js';

useVirtualTime();

const closed = new LockStoreError('closed', { retryable: false });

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
    const used: unknown[] = [];
    const cancelled: number[] = [];
    const start = performance.now();
    const result = await requestsOf(...clients).request((rpc, { started }) => {
      const number = used.push(rpc);
      started?.({ cancel: () => cancelled.push(number) });
      return number < 3 ? new Promise<string>(() => undefined) : Promise.resolve('reply');
    });
    expect(result).toMatchObject({ reply: 'reply', repeated: true });
    expect(new Set(used).size).toBe(3);
    expect(cancelled).toEqual([1, 2]);
    expect(performance.now() - start).toBeGreaterThan(390);
  });

  it('cancel a call that authentication delayed past its timeout', async () => {
    let [sent, cancelled] = [0, 0];
    const late = requestsOf(etcd).request(async (_rpc, { started }) => {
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
      const result = requestsOf(etcd).request(
        () => new Promise((resolve) => setImmediate(() => resolve('reply'))),
        100,
      );
      block(300);
      expect(await result).toMatchObject({ reply: 'reply', repeated: false });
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
