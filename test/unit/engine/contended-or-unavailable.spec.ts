import { afterEach, describe, expect, it } from '@jest/globals';
import { modeOf, type LockStore } from '../../../lib/core/contract/index.js';
import type { Hold } from '../../../lib/core/engine/holding/hold.js';
import type { LockRequest } from '../../../lib/core/engine/calls/lock-request.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { codeOf } from '../../support/failure.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';
import { TestEngine } from '../../support/test-engine.js';
import { block, elapse, nextTurn } from '../../support/time.js';
import { inRealTime, useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

/** A store that sends its requests at the end of the turn, as one with batches does. */
function distant(latency = 40): LockStore {
  const store = memoryStore();
  const acquire = store.acquire.bind(store);
  return Object.assign(store, {
    acquire: async (request: Parameters<typeof acquire>[0]) => {
      await nextTurn();
      await elapse(latency);
      return acquire(request);
    },
  });
}

let process: TestEngine;
afterEach(() => process.close());

it('reports a wait spent behind local callers as contended, even while a request to the store is in flight', async () => {
  process = new TestEngine(distant());
  const holding = await process.acquire('k', { handOff: false });
  const waiting = process.acquire('k', { wait: 100 });
  // Most of the wait is spent in the local queue. At the timeout, the request has been in flight for 20 ms.
  setTimeout(() => void holding.release(), 80);
  await expect(waiting).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
});

it('does not take a long wait for another process for a slow store', async () => {
  process = new TestEngine(distant());
  const rival = new TestEngine(process.store);
  const held = await rival.acquire('k');
  setTimeout(() => void held.release(), 1_000);
  const holding = await process.acquire('k', { handOff: false });
  setTimeout(() => void holding.release(), 80);
  await expect(process.acquire('k', { wait: 100 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
  await rival.close();
});

it('reports an outage if the store has been silent for 250 ms, however long the key was taken before', async () => {
  const store = memoryStore();
  process = new TestEngine(store);
  const holding = await process.acquire('k', { handOff: false });
  store.acquire = () => elapse(1_000).then(() => Promise.reject(new Error('timeout')));
  setTimeout(() => void holding.release(), 4_700);
  await expect(process.acquire('k', { wait: 5_000 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
});

it('reports an outage for a short wait without any sign of a holder', async () => {
  process = new TestEngine(distant());
  await expect(process.acquire('k', { wait: 20 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
});

it.each([
  { permits: 'stay taken', heldFor: 60_000 },
  { permits: 'become free', heldFor: 1_500 },
])(
  'reports contention to a queue whose waiters get their turn just before they expire, if the permits $permits',
  async ({ heldFor }) => {
    const [store, mode] = [distant(), { kind: 'permits', limit: 2 } as const];
    const rival = new TestEngine(store);
    process = new TestEngine(store);
    const holds = [await rival.acquire('k', { mode }), await rival.acquire('k', { mode })];
    const timer = setTimeout(() => holds.forEach((hold) => void hold.release()), heldFor);
    const outcomes = [];
    for (let call = 0; call < 200; call += 1) {
      outcomes.push(process.acquire('k', { mode, wait: 1_000 }).then((hold) => void hold.release(), codeOf));
      await elapse(10);
    }
    expect(new Set((await Promise.all(outcomes)).filter(Boolean))).toEqual(new Set(['LOCK_CONTENDED']));
    clearTimeout(timer);
    await rival.close();
  },
);

it.each([
  { limit: 1, hold: 10 },
  { limit: 2, hold: 0 },
  { limit: 2, hold: 10 },
  { limit: 10, hold: 50 },
  { limit: Infinity, hold: 10 },
])('reports a store that is slower than the wait as an outage, with $limit holders for $hold ms', async (load) => {
  process = new TestEngine(distant(650));
  const use = (hold: Hold) => elapse(load.hold).then(() => void hold.release());
  const outcomes = [];
  for (let call = 0; call < 75; call += 1) {
    outcomes.push(process.acquire('k', { mode: modeOf(load.limit), wait: 500 }).then(use, codeOf));
    await elapse(40);
  }
  expect(new Set((await Promise.all(outcomes)).filter(Boolean))).toEqual(new Set(['LOCK_UNAVAILABLE']));
});

it.each([
  { holder: 'another process', limits: [1, 2, 1], holds: 1 },
  { holder: 'this process', limits: [2, 1], holds: 2 },
])('reports contention to waiters of several modes that expire together behind $holder', async ({ limits, holds }) => {
  process = new TestEngine(distant());
  const rival = new TestEngine(process.store);
  const mode = modeOf(holds);
  for (let hold = 0; hold < holds; hold += 1) await (holds === 1 ? rival : process).acquire('k', { mode });
  const outcomes = limits.map((limit) => process.acquire('k', { mode: modeOf(limit), wait: 500 }).catch(codeOf));
  expect(new Set(await Promise.all(outcomes))).toEqual(new Set(['LOCK_CONTENDED']));
  await rival.close();
});

it.each([1, 2, 20, Infinity])(
  'reports a store that has gone silent to short waits that inherit a request, with a limit of %d',
  async (limit) => {
    const store = memoryStore();
    const rival = new TestEngine(store);
    await rival.acquire('k');
    process = new TestEngine(store);
    const timeOut = () => elapse(2_000).then(() => Promise.reject(new Error('timeout')));
    const outcomes = [];
    for (let call = 0; call < 60; call += 1) {
      if (call === 20) Object.assign(store, { acquire: timeOut, inspect: timeOut });
      outcomes.push(process.acquire('k', { mode: modeOf(limit), wait: 500 }).catch(codeOf));
      await elapse(50);
    }
    const codes = await Promise.all(outcomes);
    expect(new Set(codes.slice(0, 10))).toEqual(new Set(['LOCK_CONTENDED']));
    expect(new Set(codes.slice(20))).toEqual(new Set(['LOCK_UNAVAILABLE']));
    await rival.close();
  },
);

/** Makes a call every 10 ms, and returns the error codes. */
async function overload(duration: number, options: Partial<LockRequest>, hold: number): Promise<Set<unknown>> {
  const use = (granted: Hold) => elapse(hold).then(() => void granted.release());
  const outcomes = [];
  for (let elapsed = 0; elapsed < duration; elapsed += 10) {
    outcomes.push(process.acquire('k', options).then(use, codeOf));
    await elapse(10);
  }
  return new Set((await Promise.all(outcomes)).filter(Boolean));
}

it.each([1, 2])('reports contention again once a stall of the store has ended, with a limit of %d', async (limit) => {
  const store = distant();
  const acquire = store.acquire.bind(store);
  const stall = elapse(2_000);
  let isStalled = false;
  store.acquire = (request) => (isStalled ? stall.then(() => acquire(request)) : acquire(request));
  setTimeout(() => (isStalled = true), 1_000);
  process = new TestEngine(store);
  const load = () => overload(2_000, { mode: modeOf(limit), wait: 1_000 }, 30);
  const during = load();
  await stall;
  expect(await load()).toEqual(new Set(['LOCK_CONTENDED']));
  await during;
});

it('reports contention for permits that a slow store grants one after another', async () => {
  const store = memoryStore();
  const acquire = store.acquire.bind(store);
  let turn = Promise.resolve();
  store.acquire = (request) => (turn = turn.then(() => elapse(80))).then(() => acquire(request));
  process = new TestEngine(store);
  expect(await overload(3_000, { mode: modeOf(5), wait: 1_000 }, 50)).toEqual(new Set(['LOCK_CONTENDED']));
});

it('reports an outage to single attempts beside a local holder of permits', async () => {
  const store = memoryStore();
  const options = { mode: modeOf(3), wait: 0 };
  process = new TestEngine(store);
  await process.acquire('k', options);
  await elapse(10);
  store.acquire = () => elapse(1_000).then(() => Promise.reject(new Error('timeout')));
  expect(await overload(400, options, 0)).toEqual(new Set(['LOCK_UNAVAILABLE']));
});

it('reports an outage to short waits while the local holders of permits finish one by one', async () => {
  const store = memoryStore();
  const options = { mode: modeOf(5), wait: 200, handOff: false };
  process = new TestEngine(store);
  for (let holder = 0; holder < 5; holder += 1) {
    const hold = await process.acquire('k', options);
    setTimeout(() => void hold.release(), holder * 300);
  }
  store.acquire = () => elapse(2_000).then(() => Promise.reject(new Error('timeout')));
  const early = overload(100, options, 0);
  await elapse(100);
  expect(await overload(1_200, options, 0)).toEqual(new Set(['LOCK_UNAVAILABLE']));
  await early;
});

describe('a stall of the event loop', () => {
  it(
    'that the refusal of many waiters causes is not reported as an outage',
    inRealTime(async () => {
      process = new TestEngine(distant(5));
      const holding = await process.acquire('k', { handOff: false });
      // Each release is followed by a new request, so one is in flight at nearly any time.
      const outcomes = Array.from({ length: 300 }, () =>
        process.acquire('k', { wait: 100, handOff: false }).then(
          (hold) => void hold.release(),
          (error: unknown) => {
            block(3);
            return codeOf(error);
          },
        ),
      );
      setTimeout(() => void holding.release(), 80);
      expect(new Set((await Promise.all(outcomes)).filter(Boolean))).toEqual(new Set(['LOCK_CONTENDED']));
    }),
  );

  it('that delays a grant does not make the store count as slow', async () => {
    const fleet = new VirtualFleet();
    process = new TestEngine(fleet.remoteStore({ acquireDelay: 50 }), fleet.clock);
    void process.acquire('k', { handOff: false }).then((hold) => hold.release());
    const waiting = fleet.track(process.acquire('k', { wait: 80 }));
    await fleet.clock.advance(45);
    fleet.block(600);
    await fleet.clock.advance(100);
    expect(waiting.error).toMatchObject({ code: 'LOCK_CONTENDED' });
  });

  it.each([
    { store: 'a healthy store', latency: 40, code: 'LOCK_CONTENDED' },
    // It replies 150 ms after the longest extension of the wait.
    { store: 'a silent store', latency: 400, code: 'LOCK_UNAVAILABLE' },
  ])('that delays a request to $store ends the wait with $code', ({ latency, code }) =>
    inRealTime(async () => {
      const store = distant(latency);
      const rival = new TestEngine(store);
      await rival.acquire('k');
      process = new TestEngine(store);
      await process.engine.open();
      const outcome = process.acquire('k', { wait: 100 }).catch(codeOf);
      block(600);
      expect(await outcome).toBe(code);
      await rival.close();
    })(),
  );
});
