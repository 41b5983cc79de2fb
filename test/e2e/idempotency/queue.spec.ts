import { Test } from '@nestjs/testing';
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import * as fc from 'fast-check';
import {
  IdempotencyModule,
  IdempotencyService,
  type IdempotencyModuleOptions,
} from '../../../lib/idempotency/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { watchEvents } from '../../support/idempotency-events.js';
import { block, elapse, nextTurn } from '../../support/time.js';
import { inRealTime, useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

const closing: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const close of closing.splice(0)) await close();
});

async function start(options: Partial<IdempotencyModuleOptions> = {}, logger = silent) {
  const module = Test.createTestingModule({
    imports: [IdempotencyModule.forRoot({ records: memoryRecords(), ...options })],
  });
  const app = await (await module.setLogger(logger).compile()).init();
  closing.push(() => app.close());
  return { app, idempotency: app.get(IdempotencyService) };
}

/** A record store that counts its requests. */
function counted() {
  const records = memoryRecords();
  return { records, acquire: jest.spyOn(records, 'acquire') };
}

const caught = (promise: Promise<unknown>) => promise.catch((error: unknown) => error);

it('serves a hundred calls with two store requests', async () => {
  const { records, acquire } = counted();
  const { idempotency } = await start({ records });
  const body = jest.fn(() => elapse(300, 'done'));
  const calls = Array.from({ length: 100 }, () => idempotency.run('k', body));
  expect(new Set(await Promise.all(calls))).toEqual(new Set(['done']));
  expect([body.mock.calls.length, acquire.mock.calls.length]).toEqual([1, 2]);
});

it('compares the payload of each call that one reply serves', async () => {
  const { idempotency } = await start();
  await idempotency.run('k', { fingerprint: 5 }, () => 'paid 5');
  const calls = [5, 9, undefined, 5].map((fingerprint) => caught(idempotency.run('k', { fingerprint }, () => 'again')));
  const mismatch = { code: 'IDEMPOTENCY_MISMATCH' };
  expect(await Promise.all(calls)).toMatchObject(['paid 5', mismatch, mismatch, 'paid 5']);
});

it('logs an outage of the record store with its cause, at most once in ten seconds', async () => {
  const { records, acquire } = counted();
  const warnings: string[] = [];
  const { idempotency } = await start({ records, wait: 0 }, { ...silent, warn: (line: string) => warnings.push(line) });
  acquire.mockRejectedValue(new Error('no reply'));
  const fail = (key: string) =>
    expect(idempotency.run(key, () => 1)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  for (const key of ['a', 'b', 'c']) await fail(key);
  await elapse(10_000);
  await fail('d');
  expect(warnings).toEqual([
    'The call for "a" did not run: the record store (memory) failed: no reply',
    expect.stringMatching(/^The call for "d" .* \(2 more suppressed /),
  ]);
});

it('retries a failed request as the same owner, until the wait of each call ends', async () => {
  const { records, acquire } = counted();
  const release = jest.spyOn(records, 'release');
  const { idempotency } = await start({ records });
  const cause = new Error('disk full');
  acquire.mockRejectedValue(cause);
  const [first, second, single] = [1_000, 5_000, 0].map((wait) => caught(idempotency.run('k', { wait }, () => wait)));
  expect(await single).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause });
  expect(release).not.toHaveBeenCalled();
  expect(await first).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause });
  expect(release.mock.calls).toEqual([['k', acquire.mock.calls[1]?.[1]]]);
  acquire.mockRestore();
  expect(await second).toBe(5_000);
});

it('does not run a call whose lease, from a request without a reply, has since been taken over', async () => {
  const records = memoryRecords();
  const acquire = records.acquire.bind(records);
  jest
    .spyOn(records, 'acquire')
    .mockImplementationOnce((...args) => acquire(...args).then(() => Promise.reject(new Error('no reply'))))
    .mockImplementationOnce(async (...args) => {
      const found = await acquire(...args);
      await elapse(1_000);
      await acquire('k', 'another process', '', 60_000);
      return found;
    });
  const { idempotency } = await start({ records, lockTtl: '1s', wait: '5s' });
  expect(await caught(idempotency.run('k', () => 'ran'))).toMatchObject({ code: 'IDEMPOTENCY_CONFLICT' });
});

describe('a grant whose reply is slow', () => {
  const LOCK_TTL_MS = 3_000;

  /** Starts an application whose acquisitions and renewals take effect at once, and reply after `delay()` ms. */
  async function startWithReplies(delay: () => number) {
    const records = memoryRecords();
    const [acquire, extend] = [records.acquire.bind(records), records.extend.bind(records)];
    const delayed = async <T>(reply: Promise<T>) => elapse(delay(), await reply);
    records.acquire = (...args) => delayed(acquire(...args));
    const renewal = jest.spyOn(records, 'extend').mockImplementation((...args) => delayed(extend(...args)));
    const { idempotency } = await start({ records, lockTtl: LOCK_TTL_MS, wait: '1m' });
    return { idempotency, renewal, askAsRival: () => acquire('k', 'another process', '', LOCK_TTL_MS) };
  }

  it('starts its call only on a lease that lasts until its first renewal', async () => {
    const replyDelays = fc.array(fc.nat(1.5 * LOCK_TTL_MS), { minLength: 1, maxLength: 4 });
    const property = fc.property(replyDelays, async (delays) => {
      const left = [...delays];
      const { idempotency, askAsRival } = await startWithReplies(() => left.shift() ?? 0);
      const found = await idempotency.run('k', () => elapse(LOCK_TTL_MS).then(askAsRival));
      expect(found.state).toBe('in-flight');
    });
    await fc.assert(property, { seed: 1, numRuns: 50 });
  });

  it.each([
    [0.3, 0],
    [0.6, 1],
  ])('runs its call if every round trip takes %d of lockTtl, after %d renewals', async (fraction, renewals) => {
    const { idempotency, renewal } = await startWithReplies(() => fraction * LOCK_TTL_MS);
    expect(await idempotency.run('k', () => renewal.mock.calls.length)).toBe(renewals);
  });

  it('counts from its request: its first renewal, and its loss if no renewal succeeds', async () => {
    const { idempotency, renewal } = await startWithReplies(() => 0.3 * LOCK_TTL_MS);
    renewal.mockRejectedValue(new Error('no reply'));
    const events = watchEvents(idempotency);
    const seen = await idempotency.run('k', async () => {
      await elapse(0.05 * LOCK_TTL_MS);
      const renewals = renewal.mock.calls.length;
      await elapse(0.7 * LOCK_TTL_MS);
      return [renewals, ...events];
    });
    expect(seen).toEqual([1, 'possibleDuplicate: leaseLost']);
  });
});

describe('a reply that is not understood', () => {
  it.each([
    undefined,
    null,
    'OK',
    { state: 'pending', fingerprint: '' },
    { state: 'in-flight' },
    { state: 'completed' },
  ])('to an acquisition is an outage, and what it took is given back: %j', async (reply) => {
    const records = memoryRecords();
    const acquire = records.acquire.bind(records);
    jest.spyOn(records, 'acquire').mockImplementationOnce((...args) => acquire(...args).then(() => reply as never));
    const { idempotency } = await start({ records, wait: 0 });
    expect(await caught(idempotency.run('k', () => 'first'))).toMatchObject({
      code: 'LOCK_UNAVAILABLE',
      detail: expect.stringContaining('was not understood'),
    });
    await nextTurn();
    expect(await idempotency.run('k', () => 'next')).toBe('next');
  });

  it.each([
    ['extend', undefined],
    ['complete', 'queued'],
    ['release', undefined],
  ] as const)('to %s() is neither a loss nor a success', async (method, reply) => {
    const records = memoryRecords();
    jest.spyOn(records, method).mockResolvedValueOnce(reply as never);
    const { idempotency } = await start({ records, lockTtl: '3s', storeIf: () => method !== 'release' });
    const events = watchEvents(idempotency);
    await idempotency.run('k', () => elapse(2_000));
    await elapse(100);
    const state = (await idempotency.inspect('k'))?.state;
    expect([events, state]).toEqual([['executed'], method === 'release' ? undefined : 'completed']);
  });

  it.each(['inspect', 'forget'] as const)('to %s() is an outage', async (method) => {
    const records = memoryRecords();
    const { idempotency } = await start({ records });
    await idempotency.run('k', () => 1);
    jest.spyOn(records, method).mockResolvedValue('OK' as never);
    expect(await caught(idempotency.forget('k'))).toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  });
});

it('frees a key whose request fails only after its caller has given up', async () => {
  const records = memoryRecords();
  const acquire = records.acquire.bind(records);
  jest.spyOn(records, 'acquire').mockImplementationOnce(async (...args) => {
    await acquire(...args);
    await elapse(1_000);
    throw new Error('no reply');
  });
  const { idempotency } = await start({ records, lockTtl: '1h' });
  expect(await caught(idempotency.run('k', { wait: 100 }, () => 'first'))).toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  expect(await idempotency.run('k', () => 'next')).toBe('next');
});

it('does not report a store that has gone silent as a call in flight', async () => {
  const { records, acquire } = counted();
  const { idempotency } = await start({ records });
  await records.acquire('k', 'another process', '', 60_000);
  const call = caught(idempotency.run('k', { wait: '5s' }, () => 1));
  await elapse(100);
  acquire.mockImplementation(() => elapse(10_000, { state: 'in-flight', fingerprint: '' } as const));
  expect(await call).toMatchObject({ code: 'LOCK_UNAVAILABLE' });
});

it('runs the next queued call after a failure, while the others keep waiting', async () => {
  const { idempotency } = await start();
  const ran: number[] = [];
  const calls = Array.from({ length: 6 }, (_, index) =>
    caught(
      idempotency.run('k', async () => {
        ran.push(index);
        await elapse(20);
        if (index < 3) throw new Error(`failure ${index}`);
        return index;
      }),
    ),
  );
  const results = await Promise.all(calls);
  expect(ran).toEqual([0, 1, 2, 3]);
  expect(results.map(String)).toEqual(['Error: failure 0', 'Error: failure 1', 'Error: failure 2', '3', '3', '3']);
});

it("applies each call's own wait, and leaves nothing behind", async () => {
  const { records } = counted();
  const watching = jest.spyOn(records, 'watch');
  const { idempotency } = await start({ records });
  await records.acquire('k', 'another process', '', 60_000);
  const before = jest.getTimerCount();
  const controller = new AbortController();
  const reason = new Error('nobody asks any more');
  const long = caught(idempotency.run('k', { wait: Infinity, signal: controller.signal }, () => 1));
  const short = caught(idempotency.run('k', { wait: 50 }, () => 2));
  const other = caught(idempotency.run('k', { fingerprint: 'other' }, () => 3));
  expect(await other).toMatchObject({ code: 'IDEMPOTENCY_MISMATCH' });
  expect(await short).toMatchObject({ code: 'IDEMPOTENCY_CONFLICT' });
  controller.abort(reason);
  expect(await long).toBe(reason);
  expect(await caught(idempotency.run('k', { signal: controller.signal }, () => 4))).toBe(reason);
  await elapse(0);
  expect([watching.mock.calls.length, jest.getTimerCount() - before]).toEqual([1, 0]);
});

it(
  'does not report a stall of the event loop as an outage',
  inRealTime(async () => {
    const records = memoryRecords();
    const { idempotency } = await start({ records });
    await records.acquire('k', 'another process', '', 60_000);
    const acquire = records.acquire.bind(records);
    records.acquire = (...args) => nextTurn().then(() => elapse(40).then(() => acquire(...args)));
    const outcome = caught(idempotency.run('k', { wait: 100 }, () => 'ran'));
    block(400);
    expect(await outcome).toMatchObject({ code: 'IDEMPOTENCY_CONFLICT' });
  }),
);

describe('maxWaiters', () => {
  /** Returns the result or the error code of each call. */
  const outcomesOf = (calls: Promise<unknown>[]) =>
    Promise.all(calls.map((call) => call.catch((error: unknown) => (error as { code: string }).code)));

  it('admits 100 calls behind the first one by default, and refuses the others before the run ends', async () => {
    const { idempotency } = await start();
    const calls = Array.from({ length: 150 }, () => idempotency.run('k', () => elapse(5_000, 'done')));
    const begun = performance.now();
    expect(await outcomesOf(calls.slice(101))).toEqual(Array(49).fill('IDEMPOTENCY_CONFLICT'));
    expect(performance.now()).toBe(begun);
    await expect(idempotency.run('k', () => 'late')).rejects.toMatchObject({
      detail: expect.stringContaining('100 calls in this process are already waiting for it (maxWaiters)'),
    });
    expect(await idempotency.run('other', () => 'free')).toBe('free');
    expect(await outcomesOf(calls.slice(0, 101))).toEqual(Array(101).fill('done'));
  });

  it('does not count the first call that waits for another process, and can be set for a call', async () => {
    const records = memoryRecords();
    const { idempotency } = await start({ records, maxWaiters: 0 });
    await records.acquire('k', 'another process', '', 1_000);
    const calls = [{}, {}, { maxWaiters: Infinity }].map((options) => idempotency.run('k', options, () => 'ran'));
    expect(await outcomesOf(calls)).toEqual(['ran', 'IDEMPOTENCY_CONFLICT', 'ran']);
  });

  it('refuses neither a retry after a failure nor the repeats of a completed call', async () => {
    const { idempotency } = await start({ maxWaiters: 0 });
    await expect(idempotency.run('k', () => Promise.reject(new Error('declined')))).rejects.toThrow('declined');
    await idempotency.run('k', () => 'done');
    const repeats = Array.from({ length: 500 }, () => idempotency.run('k', () => 'again'));
    expect(await outcomesOf(repeats)).toEqual(Array(500).fill('done'));
  });

  it.each([
    ['fails', () => Promise.reject(new Error('no connection')), 0],
    ['is silent', () => elapse(3_000).then(() => Promise.reject(new Error('no reply'))), 1_000],
  ])('reports an outage to the surplus calls if the store %s', async (_, reply, after) => {
    const { records, acquire } = counted();
    const { idempotency } = await start({ records, maxWaiters: 1 });
    acquire.mockImplementation(reply);
    const run = () => idempotency.run('k', () => 'ran');
    const admitted = outcomesOf([run(), run()]);
    for (let wave = 0; wave < 2; wave += 1) {
      const begun = performance.now();
      expect(await outcomesOf([run(), run()])).toEqual(Array(2).fill('LOCK_UNAVAILABLE'));
      expect(performance.now() - begun).toBe(after);
    }
    expect(acquire).toHaveBeenCalledTimes(1);
    acquire.mockRestore();
    expect(await admitted).toEqual(['ran', 'ran']);
  });

  it.each([
    [100, 100],
    [0, 1_000],
    [Infinity, 1_000],
  ])('lets a surplus call with a wait of %d ms wait %d ms for a silent store', async (wait, expected) => {
    const { records, acquire } = counted();
    const { idempotency } = await start({ records, maxWaiters: 0 });
    acquire.mockImplementationOnce(() => elapse(3_000).then(() => Promise.reject(new Error('no reply'))));
    const [admitted, begun] = [idempotency.run('k', () => 'ran'), performance.now()];
    expect(await outcomesOf([idempotency.run('k', { wait }, () => 'ran')])).toEqual(['LOCK_UNAVAILABLE']);
    expect(performance.now() - begun).toBe(expected);
    await admitted;
  });

  it('bounds the calls that outlast a round trip, however repeats of a failing call arrive', async () => {
    const ROUND_TRIP_MS = 4;
    const records = memoryRecords();
    const acquire = records.acquire.bind(records);
    records.acquire = (...args) => elapse(ROUND_TRIP_MS).then(() => acquire(...args));
    const { idempotency } = await start({ records });
    const plans = fc.record({
      maxWaiters: fc.nat(5),
      duration: fc.nat(50),
      gaps: fc.array(fc.nat(10), { minLength: 20, maxLength: 60 }),
    });
    const property = fc.property(plans, async ({ maxWaiters, duration, gaps }) => {
      const arrivals = new Set<{ readonly at: number }>();
      const fail = () => elapse(duration).then(() => Promise.reject(new Error('declined')));
      const calls: Promise<unknown>[] = [];
      for (const gap of gaps) {
        const arrival = { at: performance.now() };
        arrivals.add(arrival);
        calls.push(caught(idempotency.run('k', { maxWaiters }, fail)).finally(() => arrivals.delete(arrival)));
        await elapse(gap);
        const queued = [...arrivals].filter(({ at }) => performance.now() - at > ROUND_TRIP_MS + 1);
        expect(queued.length).toBeLessThanOrEqual(1 + maxWaiters);
      }
      for (const error of await Promise.all(calls)) expect(String(error)).toMatch(/declined|IdempotencyConflictError/);
    });
    await fc.assert(property, { seed: 1, numRuns: 30 });
  });

  it.each([-1, 1.5, '100'])('refuses the value %p', async (maxWaiters) => {
    await expect(start({ maxWaiters: maxWaiters as number })).rejects.toThrow(
      /maxWaiters is .* must be a whole number/,
    );
  });
});

it('polls for a result whose notification was lost, and for the key of a crashed process', async () => {
  const { records } = counted();
  jest.spyOn(records, 'watch').mockReturnValue({ live: true, stop: () => undefined });
  const { idempotency } = await start({ records });
  await records.acquire('done', 'another process', '', 60_000);
  await records.acquire('dead', 'another process', '', 300);
  const calls = Promise.all(['done', 'dead'].map((key) => idempotency.run(key, () => 'taken over')));
  await elapse(100);
  await records.complete('done', 'another process', 'unreadable', 60_000);
  expect(await caught(calls)).toMatchObject({ code: 'IDEMPOTENCY_NOT_REPLAYABLE' });
  expect(await idempotency.run('dead', () => 'late')).toBe('taken over');
});

it('serves running, waiting and new calls at shutdown, and stores their results before it closes', async () => {
  const records = memoryRecords();
  const complete = jest.spyOn(records, 'complete');
  const close = jest.spyOn(records, 'close').mockImplementation(() => Promise.resolve());
  const { app, idempotency } = await start({ records });
  const running = idempotency.run('k', async () => {
    await elapse(200);
    return idempotency.run('nested', () => 'done');
  });
  const waiting = caught(idempotency.run('k', () => 'again'));
  await elapse(10);
  const closed = app.close();
  await elapse(10);
  expect(await idempotency.run('other', () => 'new')).toBe('new');
  expect([await running, await waiting]).toEqual(['done', 'done']);
  await closed;
  expect(await caught(idempotency.run('late', () => 'new'))).toMatchObject({ code: 'LOCK_SHUTDOWN' });
  const order = [complete, close].map(({ mock }) => mock.invocationCallOrder);
  expect(order[0]).toHaveLength(3);
  expect(Math.max(...order[0]!)).toBeLessThan(order[1]![0]!);
});

it('rejects options that are passed after the callback', async () => {
  const { idempotency } = await start();
  const run = idempotency.run.bind(idempotency) as (...args: unknown[]) => Promise<unknown>;
  const body = () => 1;
  await expect(run('k', body, {})).rejects.toThrow(
    'run(): the options must come before the callback: run(key, options, callback).',
  );
  await expect(run('k', {})).rejects.toThrow('run(): the callback is undefined');
  await expect(run('k', { signal: 'x' }, body)).rejects.toThrow(/signal is 'x'/);
});

it('rejects a lock store passed as records, and names it', async () => {
  const stores = [etcdStore({ hosts: 'http://127.0.0.1:2379' }), memoryStore()];
  for (const records of stores) {
    await expect(start({ records: records as never })).rejects.toThrow(
      new RegExp(`records has the lock store '${records.name}', which keeps no records. Use a record store`),
    );
  }
  await expect(start({ records: { default: memoryRecords(), other: memoryStore() as never } })).rejects.toThrow(
    /has the lock store 'memory'/,
  );
});

it.each(['acquire', 'release'] as const)(
  'frees a key as soon as the store recovers from a failed %s',
  async (failed) => {
    const records = memoryRecords();
    const [acquire, release] = [records.acquire.bind(records), records.release.bind(records)];
    let isDown = true;
    const outage = () => Promise.reject(new Error('no reply'));
    records.acquire = (...args) =>
      acquire(...args).then((found) => (isDown && failed === 'acquire' ? outage() : found));
    records.release = (...args) => (isDown ? outage() : release(...args));
    const { idempotency } = await start({ records, wait: 0, lockTtl: '60s' });
    await expect(idempotency.run('k', () => Promise.reject(new Error('declined')))).rejects.toThrow();
    await elapse(8_000);
    isDown = false;
    await elapse(2_500);
    expect(await idempotency.run('k', () => 'ran')).toBe('ran');
  },
);
