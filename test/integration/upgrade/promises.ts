// What two releases that share a store owe each other. In each check, `first` writes and `second` reads.
import { expect } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import type { AcquireOptions } from '../../../lib/index.js';
import { until } from '../../support/time.js';
import type { Instance } from './instance.worker.js';

/** @param id is unique to the run of a check */
export type Check = (first: Instance, second: Instance, id: string) => Promise<void>;

const SHARED = { mode: 'shared' } as const;
const PERMITS = { permits: 2 };
/** Far below the poll interval of the stores that notify, and far above a stall of the machine. */
const WAKE_UP_MS = 10_000;

const isResult = expect.stringContaining('paidAt');

const excludes =
  (held: AcquireOptions, requested: AcquireOptions): Check =>
  async (first, second, id) => {
    expect(await first.acquire(id, held)).not.toBeNull();
    expect(await second.acquire(id, requested)).toBeNull();
    await first.release(id);
    expect(await second.acquire(id, requested)).not.toBeNull();
  };

const wakes =
  (held: AcquireOptions, requested: AcquireOptions): Check =>
  async (first, second, id) => {
    await first.acquire(id, held);
    const waiting = second.acquire(id, { ...requested, wait: '5m' });
    await until(async () => (await first.inspect(id))?.waiters !== 0);
    // A waiter checks the key once more after it has joined the queue.
    expect(await Promise.race([waiting, sleep(300, 'waiting')])).toBe('waiting');
    await first.release(id);
    expect(await Promise.race([waiting, sleep(WAKE_UP_MS, null, { ref: false })])).not.toBeNull();
  };

async function post(url: string, headers: Record<string, string>, body: object = { sku: '茶' }) {
  const request = {
    method: 'POST',
    headers: { 'content-type': 'application/json', ...headers },
    body: JSON.stringify(body),
  };
  const response = await fetch(url, request);
  return { status: response.status, type: response.headers.get('content-type'), body: await response.text() };
}

const replaysResponse =
  (kind: 'plain' | 'encrypted', path: (id: string) => string, spell = (id: string) => id): Check =>
  async (first, second, id) => {
    const headers = { 'idempotency-key': spell(id), user: 'alice' };
    const response = await post((await first.url(kind)) + path(id), headers);
    expect(response.status).toBe(201);
    expect(await post((await second.url(kind)) + path(id), headers)).toEqual(response);
  };

const refusesSecondUser =
  (kind: 'plain' | 'encrypted'): Check =>
  async (first, second, id) => {
    const refund = async (instance: Instance, user: string) =>
      post(`${await instance.url(kind)}/orders/${id}/refund`, { user });
    const response = await refund(first, 'alice');
    expect([response.status, (await refund(second, 'bob')).status]).toEqual([201, 422]);
    expect(await refund(second, 'alice')).toEqual(response);
  };

const replaysRedelivery =
  (path: string): Check =>
  async (first, second, id) => {
    const deliver = async (instance: Instance, attempt: number) =>
      post((await instance.url('plain')) + path, { 'idempotency-key': id }, { id, attempt });
    const response = await deliver(first, 1);
    expect([response.status, await deliver(second, 2)]).toEqual([201, response]);
  };

const excludesInTransaction =
  (options: { readonly mode?: 'row' }): Check =>
  async (first, second, id) => {
    await Promise.all([first.query('BEGIN'), second.query('BEGIN')]);
    const outcomes = [await first.lockInTransaction(id, options), await second.lockInTransaction(id, options)];
    await Promise.all([first.query('COMMIT'), second.query('ROLLBACK')]);
    expect(outcomes).toEqual(["'locked'", 'LOCK_CONTENDED']);
  };

const inUpperCase =
  (check: Check): Check =>
  (first, second, id) =>
    check(first, second, id.toUpperCase());

const runsTickOnce: Check = async (first, second, id) => {
  const tick = Date.now();
  expect([await first.runJob(id, tick), await second.runJob(id, tick)]).toEqual([true, false]);
};

async function nextSecond(): Promise<number> {
  const second = Math.ceil(Date.now() / 1_000) * 1_000;
  await until(() => Date.now() > second);
  return second;
}

/** The instances take turns to claim first. Those with `catchUp` also run the ticks that a stall has left out. */
const runsDurableTicksOnce: Check = async (first, second, id) => {
  const [fired, ran]: [number[], number[]] = [[], []];
  for (const instances of [
    [first, second],
    [second, first],
    [first, second],
    [second, first],
  ]) {
    const tick = await nextSecond();
    fired.push(tick);
    for (const instance of instances) ran.push(...(await instance.runDurableJob(id, tick)));
  }
  expect(ran).toEqual(expect.arrayContaining(fired));
  expect(ran).toEqual([...new Set(ran)]);
  expect([await first.list('<'), await second.list('<')]).toEqual([[], []]);
};

/** A release without the controls runs the tick of a pause, and lists no failure. */
const keepsJobControls: Check = async (first, second, id) => {
  const [start, instances] = [Date.now(), [first, second]];
  const hasControls = await Promise.all(instances.map((each) => each.hasJobControls()));
  const operator = instances[hasControls.lastIndexOf(true)]!;
  for (const [index, each] of instances.entries()) await each.runFailingJob(id, start + index, 2);
  await operator.pauseJob(id);
  const ticks = [start, start + 1].filter((_, index) => hasControls[index]);
  for (const tick of ticks) await operator.rerunJob(id, tick);
  for (const [index, each] of instances.entries())
    expect(await each.runFailingJob(id, start + 2 + index, 2 * Number(hasControls[index]))).toBe(!hasControls[index]);
  const error = expect.stringMatching(/^\{"no\}\\u0000\\u0009\\u000a'bank' (😀){40}/u);
  const failedTicks = ticks.map((scheduledAt) => ({ scheduledAt, attempts: 2, error, rerun: 'requested' }));
  expect(await operator.listJobs(id)).toMatchObject([{ key: id, pausedAt: expect.any(Number), failedTicks }]);
  await operator.resumeJob(id);
  await until(async () => (await operator.listJobs(id)).length === 0);
  expect([await first.list('<'), await second.list('<')]).toEqual([[], []]);
};

const growsTokens: Check = async (first, second, id) => {
  let last = 0n;
  for (const instance of [first, second, first, second]) {
    const token = BigInt((await instance.acquire(id))!);
    expect(token).toBeGreaterThan(last);
    last = token;
    await instance.release(id);
  }
};

const excludesCall: Check = async (first, second, id) => {
  await first.begin('pay', id);
  expect(await second.call('pay', id)).toBe('IDEMPOTENCY_CONFLICT');
  expect(await first.finish(id)).toEqual(isResult);
};

/** Commits a call of `onceInTransaction()`. A release that does not know the options makes the call without them. */
async function commitOnce(instance: Instance, ...[key, options, padding]: Parameters<Instance['once']>) {
  await instance.query('BEGIN');
  let outcome = await instance.once(key, options ?? {}, padding ?? '');
  if (outcome === 'LOCK_OPTIONS') outcome = await instance.once(key, {}, padding ?? '');
  await instance.query('COMMIT');
  return outcome;
}

const replaysOnce: Check = async (first, second, id) => {
  const result = await commitOnce(first, id);
  expect([result, await commitOnce(second, id)]).toEqual([isResult, result]);
};

/** The checks, by the feature that a store needs for them. */
export const PROMISES = {
  locks: {
    'a lock excludes another': excludes({}, {}),
    'a release wakes a waiter': wakes({}, {}),
    'a decorated method excludes another': async (first, second, id) => {
      await first.begin('change', `${id}: é`);
      expect(await second.call('change', `${id}: é`)).toBe('LOCK_CONTENDED');
      await first.finish(`${id}: é`);
    },
    'a method that locks its ID in both cases excludes another': inUpperCase(async (first, second, id) => {
      await first.begin('changeInBothCases', id);
      expect(await second.call('changeInBothCases', id)).toBe('LOCK_CONTENDED');
      expect(await second.call('change', id.toLowerCase())).toBe('LOCK_CONTENDED');
      await first.finish(id);
    }),
    'a tick runs once': runsTickOnce,
    'a tick runs once for an ID in upper case': inUpperCase(runsTickOnce),
  },
  durableJobs: { 'a tick runs once while a deploy adds catchUp': runsDurableTicksOnce },
  jobControls: { 'a pause and failed ticks are kept, and those are rerun': keepsJobControls },
  tokens: {
    'tokens grow': growsTokens,
    'tokens grow for an ID in upper case': inUpperCase(growsTokens),
  },
  transfers: {
    'a detached lock is resumed': async (first, second, id) => {
      await first.acquire(id);
      await second.resume(await first.detach(id));
      expect(await first.acquire(id)).toBeNull();
    },
  },
  modes: {
    'a writer excludes a reader': excludes({}, SHARED),
    'a reader excludes a writer': excludes(SHARED, {}),
    'a reader excludes a permit': excludes(SHARED, PERMITS),
    'a permit excludes a writer': excludes(PERMITS, {}),
    'a writer wakes a reader': wakes({}, SHARED),
    'a reader wakes a writer': wakes(SHARED, {}),
    'a reader stays when another leaves': async (first, second, id) => {
      expect([await first.acquire(id, SHARED), await second.acquire(id, SHARED)]).not.toContain(null);
      await second.release(id);
      expect(await second.acquire(id)).toBeNull();
    },
    'permits are counted together': async (first, second, id) => {
      expect([await first.acquire(id, PERMITS), await second.acquire(id, PERMITS)]).not.toContain(null);
      expect([await first.acquire(id, PERMITS), await second.acquire(id, PERMITS)]).toEqual([null, null]);
    },
  },
  records: {
    'plain data is replayed, but not for another fingerprint': async (first, second, id) => {
      const result = await first.call('pay', id, 5);
      expect(result).toEqual(isResult);
      expect(await second.call('pay', id, 5)).toBe(result);
      expect(await second.call('pay', id, 6)).toBe('IDEMPOTENCY_MISMATCH');
    },
    'a call in flight excludes another': excludesCall,
    'an exception is replayed': async (first, second, id) => {
      const error = await first.call('refuse', id);
      expect(error).toContain(`ConflictException: ${id}`);
      expect(await second.call('refuse', id)).toBe(error);
    },
    'the response for a header is replayed': replaysResponse('plain', () => '/orders'),
    'the response for a template is replayed': replaysResponse('plain', (id) => `/orders/${id}/refund`),
    'an encrypted response is replayed': replaysResponse('encrypted', () => '/orders'),
    'the response for an unsorted query is replayed': replaysResponse('plain', () => '/orders?b=2&a=1'),
    'a redelivery is replayed under a template': replaysRedelivery('/events'),
    'a redelivery is replayed under a header': replaysRedelivery('/deliveries'),
  },
  callers: {
    'a second user is refused while a deploy adds a scope': refusesSecondUser('plain'),
    'a second user is refused under the scope of the module': refusesSecondUser('encrypted'),
  },
  addedFingerprints: {
    'a method keeps its records when a deploy adds a fingerprint': async (first, second, id) => {
      const result = await first.call('invoice', id, 5);
      expect([result, await second.call('invoice', id, 5)]).toEqual([isResult, result]);
    },
  },
  recordSpellings: {
    'the response for a quoted header is replayed': replaysResponse(
      'encrypted',
      () => '/orders',
      (id) => `"${id}"`,
    ),
    'the response for a repeated header is replayed': replaysResponse(
      'plain',
      () => '/orders',
      (id) => `${id}, ${id}`,
    ),
    'the response for a header in upper case is replayed': inUpperCase(replaysResponse('plain', () => '/orders')),
    'the response for an ID in upper case is replayed': inUpperCase(
      replaysResponse('plain', (id) => `/orders/${id}/refund`),
    ),
    'a call in flight excludes another for an ID in upper case': inUpperCase(excludesCall),
  },
  onceSpellings: {
    'the result of onceInTransaction() is replayed for an ID in upper case': inUpperCase(replaysOnce),
  },
  once: {
    'the result of onceInTransaction() is replayed': replaysOnce,
    'the result of onceInTransaction() is replayed with a fingerprint': async (first, second, id) => {
      // What follows the result is decoded differently for each padding of its base64.
      for (const padding of ['', 'x', 'xx', 'xxx']) {
        const call = [`${id}:${padding.length}`, { fingerprint: { amount: 5 } }, padding] as const;
        const result = await commitOnce(first, ...call);
        expect([result, await commitOnce(second, ...call)]).toEqual([isResult, result]);
      }
    },
    'onceInTransaction() does not run again after a result that was too large': async (first, second, id) => {
      const result = await commitOnce(first, id, { fingerprint: { amount: 5 }, maxSize: 1 });
      const repeat = await commitOnce(second, id, { fingerprint: { amount: 5 } });
      // 0.1.0 has no limit, so its own result is replayed, and it cannot read the marker of a later release.
      const besideFirstRelease = [
        result,
        'Error: Unable to deserialize cloned data due to invalid or unsupported version.',
      ];
      expect(['IDEMPOTENCY_NOT_REPLAYABLE', ...besideFirstRelease]).toContain(repeat);
    },
  },
  transactionLocks: {
    'a transaction lock excludes another': excludesInTransaction({}),
    'a transaction lock on a row excludes another': excludesInTransaction({ mode: 'row' }),
  },
  onceLocks: {
    'onceInTransaction() excludes another for an ID in upper case': inUpperCase(async (first, second, id) => {
      await Promise.all([first.query('BEGIN'), second.query('BEGIN')]);
      const outcomes = [await first.once(id), await second.once(id)];
      await Promise.all([first.query('COMMIT'), second.query('ROLLBACK')]);
      expect(outcomes).toEqual([isResult, 'LOCK_CONTENDED']);
    }),
  },
} satisfies Record<string, Record<string, Check>>;

/**
 * The first format version beside which a feature's checks hold, if that is not 1. 0.1.0 knows no caller, and keeps a
 * record under the key as it is spelled, so it must not run beside 0.3.0. An instance without a fingerprint refuses a
 * record that has one.
 */
export const SINCE: Partial<Record<keyof typeof PROMISES, { readonly upgrade: number; readonly rollback: number }>> = {
  jobControls: { upgrade: 2, rollback: 2 },
  callers: { upgrade: 2, rollback: 2 },
  addedFingerprints: { upgrade: 1, rollback: 3 },
  recordSpellings: { upgrade: 1, rollback: 2 },
  onceSpellings: { upgrade: 1, rollback: 2 },
  onceLocks: { upgrade: 2, rollback: 2 },
};
