import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { LockStore } from '../../../lib/core/contract/index.js';
import type { ApplicationState } from '../../../lib/core/engine/calls/grace-period.js';
import type { LockEngine } from '../../../lib/core/engine/lock-engine.js';
import { DEFAULT_LOCK_OPTIONS } from '../../../lib/core/options/index.js';
import { Campaign } from '../../../lib/core/runtime/campaign.js';
import { LockRuntime } from '../../../lib/core/runtime/lock-runtime.js';
import { LockService, LockShutdownError, type Lock } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { TestEngine } from '../../support/test-engine.js';
import { elapse, Gate } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

const TIMEOUT = 1_000;
/** The interval at which a shutdown notices new activities, and those whose time is up. */
const POLL = 20;

let store: LockStore;
let engine: LockEngine;
let runtime: LockRuntime;
let locks: LockService;
/** Another process, which does not shut down. */
let other: TestEngine;
let origin: number;

beforeEach(() => {
  store = memoryStore();
  ({ engine } = new TestEngine(store));
  runtime = new LockRuntime(engine, { ...DEFAULT_LOCK_OPTIONS, store: 'default', wait: Infinity });
  locks = new LockService(runtime);
  other = new TestEngine(store);
  origin = performance.now();
});

afterEach(() => Promise.all([engine.close(0), other.close()]));

const now = (): number => performance.now() - origin;

/** Resolves to how and when a call has settled. */
const outcomeOf = <T>(call: Promise<T>): Promise<{ value?: T; error?: unknown; at: number }> =>
  call.then(
    (value) => ({ value, at: now() }),
    (error: unknown) => ({ error, at: now() }),
  );

const abortOf = ({ signal }: Lock): Promise<{ error: unknown; at: number }> =>
  new Promise((resolve) => signal.addEventListener('abort', () => resolve({ error: signal.reason, at: now() })));

const shutdownAt = (at: number) => ({ error: expect.any(LockShutdownError), at });

/** Starts a call that takes 200 ms every 50 ms, until the engine refuses one. Resolves to their outcomes. */
async function steadyLoad() {
  const calls = [];
  const refused = new AbortController();
  while (!refused.signal.aborted) {
    const call: Promise<string> = locks.withLock(`job:${calls.length}`, () => elapse(200, 'done'));
    call.catch(() => refused.abort());
    calls.push(outcomeOf(call));
    await elapse(50);
  }
  return Promise.all(calls);
}

describe('an announced shutdown', () => {
  it('neither refuses nor limits calls', async () => {
    const lock = await locks.acquire('k');
    const waiting = locks.withLock('k', () => 'ran');
    engine.shutdown.announce();
    await elapse(60_000);
    expect([engine.shutdown.announced.aborted, lock.signal.aborted]).toEqual([true, false]);
    await lock.release();
    await expect(waiting).resolves.toBe('ran');
  });
});

describe('during the grace period', () => {
  it('a waiter gets its key when the holder ends', async () => {
    void locks.withLock('k', () => elapse(300));
    const waiting = outcomeOf(locks.withLock('k', () => 'ran'));
    engine.shutdown.begin(TIMEOUT);
    expect(await waiting).toEqual({ value: 'ran', at: 300 });
  });

  it('a new call is served, even after the timeout', async () => {
    engine.shutdown.begin(TIMEOUT);
    await elapse(5 * TIMEOUT);
    await expect(locks.withLock('k', ({ signal }) => elapse(100).then(() => signal.aborted))).resolves.toBe(false);
  });

  it('an unlimited wait ends after the timeout, which counts from the start of the shutdown', async () => {
    await other.acquire('k');
    const waiting = outcomeOf(locks.acquire('k'));
    await elapse(3_000);
    engine.shutdown.begin(TIMEOUT);
    expect(await waiting).toEqual(shutdownAt(3_000 + TIMEOUT));
    await elapse(POLL);
    expect(engine.queues.all()).toHaveLength(0);
  });

  it('a shorter wait ends as contended', async () => {
    await other.acquire('k');
    engine.shutdown.begin(TIMEOUT);
    expect(await outcomeOf(locks.acquire('k', { wait: 300 }))).toMatchObject({
      error: { code: 'LOCK_CONTENDED' },
      at: 300,
    });
  });

  it('a wait and a hold that start late each get the full timeout', async () => {
    await other.acquire('taken');
    engine.shutdown.begin(TIMEOUT);
    await elapse(900 - POLL / 2);
    const ends = await Promise.all([outcomeOf(locks.acquire('taken')), locks.withLock('free', abortOf)]);
    expect(ends).toEqual([shutdownAt(900 + TIMEOUT), shutdownAt(900 + TIMEOUT)]);
  });

  it("a holder's signal aborts after the timeout, but its key stays locked until it ends", async () => {
    const work = new Gate();
    let lock!: Lock;
    const call = locks.withLock('k', { ttl: '500ms', onLost: 'throw' }, async (given) => {
      lock = given;
      await work.pass();
      return 'done';
    });
    await work.reached;
    engine.shutdown.begin(TIMEOUT);
    expect(await abortOf(lock)).toEqual(shutdownAt(TIMEOUT));

    await expect(other.acquire('k', { wait: 5_000 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    expect(lock.held).toBe(true);
    work.open();
    await expect(call).resolves.toBe('done');
    await expect(other.acquire('k', { wait: 0 })).resolves.toBeDefined();
  });

  it('a call for several keys that waits for one of them ends after the timeout', async () => {
    await other.acquire('d');
    const body = jest.fn();
    const waiting = outcomeOf(locks.withLock(['c', 'd'], body));
    engine.shutdown.begin(TIMEOUT);
    expect(await waiting).toEqual(shutdownAt(TIMEOUT));
    expect(body).not.toHaveBeenCalled();
  });

  it('a second start does not extend the timeout', async () => {
    const aborted = abortOf(await locks.acquire('k'));
    engine.shutdown.begin(TIMEOUT);
    await elapse(500);
    engine.shutdown.begin(TIMEOUT);
    expect(await aborted).toEqual(shutdownAt(TIMEOUT));
  });
});

describe('finishCalls()', () => {
  const finishCalls = (state: ApplicationState) =>
    outcomeOf(engine.shutdown.begin(TIMEOUT).finishCalls(state).finished);

  it('waits for the holds and tasks that are running, but not for later ones', async () => {
    void locks.withLock('early', () => elapse(190));
    void engine.tasks.run('a task', () => elapse(290));
    await elapse(0);
    const finished = finishCalls('intact');
    await elapse(100);
    const late = await locks.acquire('late');
    expect(await finished).toEqual({ at: 300 });
    expect(late.held).toBe(true);
  });

  it.each([[['k']], [['a', 'k']]])(
    'waits for %j behind an endless hold only once the servers have closed',
    async (keys) => {
      const stream = new Gate();
      void runtime.withLock('k', {}, () => stream.pass(), { endless: true });
      await stream.reached;
      const waiting = locks.withLock(keys, () => 'ran');
      await elapse(0);
      expect(await finishCalls('intact')).toEqual({ at: 0 });
      void elapse(90).then(() => stream.open());
      expect(await finishCalls('destroyed')).toEqual({ at: 100 });
      await expect(waiting).resolves.toBe('ran');
    },
  );

  it.each(['intact', 'destroyed'] as const)(
    'waits for no endless stream or candidate in an application that is %s',
    async (state) => {
      const stream = () => outcomeOf(runtime.withLock('k', {}, abortOf, { endless: true }));
      void Promise.all([stream(), stream()]);
      await other.acquire('leader');
      void outcomeOf(new Campaign(runtime, 'leader', undefined, 'test').run(jest.fn()));
      await elapse(0);
      expect(await finishCalls(state)).toEqual({ at: 0 });
    },
  );

  it.each<[string, () => Promise<Lock>]>([
    ['acquire()', () => locks.acquire('k')],
    ['tryAcquire()', async () => (await locks.tryAcquire('k'))!],
    ['resume()', async () => locks.resume(await (await locks.acquire('k')).detach())],
  ])(
    'waits for a lock from %s, and for the calls behind it, only once the application is destroyed',
    async (_, take) => {
      const lock = await take();
      const waiting = [
        locks.withLock('k', () => elapse(50, 'ran')),
        locks.withLock(['a', 'k'], () => elapse(50, 'ran')),
      ];
      await elapse(0);
      expect(await finishCalls('intact')).toEqual({ at: 0 });
      void elapse(90).then(() => lock.release());
      expect(await finishCalls('destroyed')).toEqual({ at: 200 });
      expect(await Promise.all(waiting)).toEqual(['ran', 'ran']);
    },
  );

  it('does not wait for a pending acquire() while the application is intact', async () => {
    await other.acquire('k');
    void outcomeOf(locks.acquire('k'));
    expect(await finishCalls('intact')).toEqual({ at: 0 });
  });

  it('follows acquire() from its wait until the store has confirmed its release', async () => {
    const held = await other.acquire('k');
    const call = locks.acquire('k').then((lock) => elapse(100).then(() => lock.release()));
    const finished = finishCalls('destroyed');
    await elapse(90);
    await held.release();
    await elapse(10);
    const { storeHold } = engine.queues.all()[0]!.holds[0]!.lease;
    const release = storeHold.release.bind(storeHold);
    jest.spyOn(storeHold, 'release').mockImplementation((...args) => elapse(100).then(() => release(...args)));
    expect(await finished).toEqual({ at: 300 });
    await call;
  });

  it('waits for at most the timeout, and revokes nothing', async () => {
    const lock = await locks.acquire('k');
    expect(await finishCalls('destroyed')).toEqual({ at: TIMEOUT });
    expect(lock.held).toBe(true);
  });
});

describe('close()', () => {
  it('does not wait if the engine is idle, and refuses later calls', async () => {
    expect(await outcomeOf(engine.close(TIMEOUT))).toEqual({ at: 0 });
    await expect(locks.acquire('k')).rejects.toBeInstanceOf(LockShutdownError);
    await expect(locks.withLock(['a', 'b'], jest.fn())).rejects.toBeInstanceOf(LockShutdownError);
  });

  it('serves waiters and new calls until none is left', async () => {
    const work = (keys: string | string[]) => locks.withLock(keys, () => elapse(110, 'done'));
    const calls = [work(['a', 'b']), work(['b', 'c']), elapse(200).then(() => work('c'))];
    await elapse(0);
    expect(await outcomeOf(engine.close(TIMEOUT))).toEqual({ at: 340 });
    expect(await Promise.all(calls)).toEqual(['done', 'done', 'done']);
  });

  it('serves a caller that takes one lock after the other', async () => {
    const calls = (async () => {
      for (const key of ['a', 'b', 'c']) await locks.withLock(key, () => elapse(5 * POLL));
    })();
    await engine.close(TIMEOUT);
    await expect(calls).resolves.toBeUndefined();
  });

  it('ends an unlimited wait and revokes a lock after the timeout', async () => {
    const lock = await locks.acquire('k');
    const waiting = outcomeOf(locks.acquire('k'));
    expect(await outcomeOf(engine.close(TIMEOUT))).toEqual({ at: TIMEOUT });
    expect(await waiting).toEqual(shutdownAt(TIMEOUT));
    expect([lock.held, lock.signal.aborted]).toEqual([false, true]);
    await expect(other.acquire('k', { wait: 0 })).resolves.toBeDefined();
  });

  it('reports the shutdown, not a loss, to a holder whose time is up between two polls', async () => {
    const aborted = abortOf(await locks.acquire('k'));
    const timeout = TIMEOUT + POLL / 2;
    engine.shutdown.begin(timeout);
    await elapse(POLL / 2);
    await engine.close(timeout);
    expect(await aborted).toEqual(shutdownAt(timeout));
  });

  it('ends after the timeout under steady load, and refuses no call before', async () => {
    const load = steadyLoad();
    await elapse(510);
    expect(await outcomeOf(engine.close(TIMEOUT))).toEqual({ at: 510 + TIMEOUT });
    expect((await load).filter(({ value }) => value !== 'done')).toEqual([shutdownAt(1_550)]);
  });

  it('refuses waiters and revokes locks at once with a timeout of 0', async () => {
    const work = new Gate();
    const running = locks.withLock(['a', 'b'], (lock) => work.pass().then(() => lock.signal.reason as unknown));
    await work.reached;
    const waiting = [locks.withLock('a', jest.fn()), locks.withLock(['c', 'd'], jest.fn())].map(outcomeOf);
    expect(await outcomeOf(engine.close(0))).toEqual({ at: 0 });
    expect(await Promise.all(waiting)).toEqual([shutdownAt(0), shutdownAt(0)]);
    work.open();
    await expect(running).resolves.toMatchObject({ code: 'LOCK_LOST' });
  });

  it('leaves no timer behind', async () => {
    await locks.acquire('k');
    await engine.close(TIMEOUT);
    await other.close();
    expect(jest.getTimerCount()).toBe(0);
  });
});
