import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { once } from 'node:events';
import type { AcquireOptions, Lock } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { manualClock, testLocks, type TestLocks } from '../../../lib/testing/index.js';
import { TestServices } from '../../support/test-services.js';

let locks: TestLocks;
const services = new TestServices();
const service = (instance?: string) => services.start(locks, instance);

beforeEach(() => {
  locks = testLocks();
});

afterEach(() => services.close());

describe('held(), holder() and taken', () => {
  it('report the current holder synchronously, and the acquisitions in order', async () => {
    const [a, b] = [service('a'), service('b')];
    const seen: unknown[] = [];
    await a.withLock('x', (lock) => {
      seen.push(locks.held('x'), locks.holder('x'), locks.held('y'));
      seen.push(lock.fencingToken === locks.taken.at(-1)?.fencingToken);
    });
    await b.withLock(['z', 'y'], () => seen.push(locks.holder('y'), locks.holder('z')));
    expect(seen).toEqual([true, 'a', false, true, 'b', 'b']);
    expect([locks.held('x'), locks.holder('x')]).toEqual([false, undefined]);
    expect(locks.taken.map(({ key, holder }) => `${holder} ${key}`)).toEqual(['a x', 'b y', 'b z']);
  });

  it('count consecutive acquisitions within one process', async () => {
    const app = service();
    await Promise.all([1, 2, 3].map(() => app.withLock('x', () => undefined)));
    expect(locks.taken).toHaveLength(3);
  });

  it('let two services of one store contend, until the first has released the key', async () => {
    const [a, b] = [service('a'), service('b')];
    const held = await a.acquire('x');
    await expect(b.acquire('x', { wait: 0 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED', holder: 'a' });
    const waiting = b.acquire('x');
    await held.release();
    expect((await waiting).held).toBe(true);
    expect(locks.holder('x')).toBe('b');
  });

  it('keep working after one service is closed', async () => {
    const [a, b] = [service('a'), service('b')];
    await a.acquire('x');
    await b.acquire('y');
    await services.engines[0]?.close(0);
    expect([locks.held('x'), locks.holder('y')]).toEqual([false, 'b']);
  });
});

describe('contend()', () => {
  it('holds the key until the rival is released', async () => {
    const app = service();
    const rival = locks.contend('x', 'other:1');
    await expect(app.acquire('x', { wait: 0 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED', holder: 'other:1' });
    expect(await app.tryAcquire('x')).toBeNull();
    expect(await app.withLock('x', { wait: 0, onContended: 'skip' }, () => 'ran')).toBeUndefined();
    rival.release();
    rival.release();
    expect(await app.withLock('x', () => 'ran')).toBe('ran');
    expect(locks.taken).toHaveLength(1);
  });

  it('resolves met() when a caller waits, and that caller continues on release', async () => {
    const app = service();
    const rival = locks.contend('x');
    let ran = false;
    const waiting = app.withLock('x', () => (ran = true));
    await rival.met();
    expect(ran).toBe(false);
    rival.release();
    await waiting;
    expect(ran).toBe(true);
  });

  it('resolves met() when a caller is refused', async () => {
    const rival = locks.contend('x');
    const refused = service().tryAcquire('x');
    await rival.met();
    expect(await refused).toBeNull();
  });

  it('lasts as long as its block with `using`', async () => {
    {
      using rival = locks.contend('x');
      expect(locks.holder(rival.key)).toBe('somebody else');
    }
    expect(locks.held('x')).toBe(false);
  });

  it('never expires', async () => {
    const clock = manualClock();
    locks = testLocks({ clock });
    const app = services.start(locks, 'app', { wait: 1_000 });
    locks.contend('x');
    const waiting = expect(app.acquire('x')).rejects.toMatchObject({ code: 'LOCK_CONTENDED', waited: 1_000 });
    await clock.advance(3_600_000);
    await waiting;
    expect(locks.held('x')).toBe(true);
  });

  it("works under a test runner's fake timers", async () => {
    const clock = manualClock();
    locks = testLocks({ clock });
    jest.useFakeTimers();
    try {
      const rival = locks.contend('x');
      const waiting = expect(service().acquire('x')).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
      await rival.met();
      await clock.advance(5_000);
      await waiting;
    } finally {
      jest.useRealTimers();
    }
  });

  it('rejects a held key, and names the holder and the fix', async () => {
    const lock = await service('app').acquire('x');
    expect(() => locks.contend('x')).toThrow(/contend\("x"\): "app" holds it now.*lose\("x"\) first/);
    await lock.release();
    locks.contend('x');
    expect(() => locks.contend('x')).toThrow(/"somebody else" holds it/);
  });
});

describe('lose()', () => {
  it('notifies the holder at once through held, throwIfLost(), the signal and the event', async () => {
    const app = service();
    const events: string[] = [];
    app.on('lost', ({ key }) => events.push(key));
    await app.withLock('x', (lock) => {
      const { signal } = lock;
      locks.lose('x');
      expect([lock.held, signal.aborted, lock.remaining()]).toEqual([false, true, 0]);
      expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', key: 'x' });
      expect(() => lock.throwIfLost()).toThrow(/no longer held/);
    });
    expect(events).toEqual(['x']);
    expect(locks.held('x')).toBe(false);
  });

  it('wakes a callback that awaits its signal', async () => {
    const app = service();
    const running = app.withLock('x', { onLost: 'throw' }, async ({ signal }) => once(signal, 'abort'));
    await new Promise(setImmediate);
    locks.lose('x');
    await expect(running).rejects.toMatchObject({ code: 'LOCK_LOST' });
  });

  it('frees the key for the next waiter or a rival', async () => {
    const [a, b] = [service('a'), service('b')];
    const first = await a.acquire('x');
    const second = b.acquire('x');
    await new Promise(setImmediate);
    locks.lose('x');
    expect([first.held, (await second).held, locks.holder('x')]).toEqual([false, true, 'b']);
    locks.lose('x');
    locks.contend('x');
    expect([(await second).held, await (await second).release(), locks.holder('x')]).toEqual([
      false,
      false,
      'somebody else',
    ]);
  });

  it.each([{ permits: 3 }, { mode: 'shared' }] as const)('takes the key from every holder, with %j', async (mode) => {
    const [a, b] = [service('a'), service('b')];
    const held = await Promise.all([a, a, b].map((app) => app.acquire('x', mode)));
    locks.lose('x');
    expect([locks.held('x'), ...held.map(({ signal }) => signal.aborted)]).toEqual([false, true, true, true]);
  });

  it('takes the key from the holder that remains', async () => {
    const first = await service().acquire('x', { permits: 2 });
    await (await service().acquire('x', { permits: 2 })).release();
    locks.lose('x');
    expect(first.held).toBe(false);
  });

  it('throws if the code under test does not hold the key', async () => {
    expect(() => locks.lose('x')).toThrow(/lose\("x"\): nobody holds it now/);
    await service().withLock('x', () => undefined);
    expect(() => locks.lose('x')).toThrow(/nobody holds it now/);
    locks.contend('x');
    expect(() => locks.lose('x')).toThrow(/"somebody else" holds it/);
  });
});

it('reset() undoes everything that a test set up', async () => {
  const app = service();
  await app.withLock('x', () => undefined);
  locks.contend('x');
  locks.unavailable();
  locks.reset();
  expect([locks.held('x'), locks.taken]).toEqual([false, []]);
  expect(await app.withLock('x', () => 'ran')).toBe('ran');
});

it('reports the configured guarantees', async () => {
  locks = testLocks({ guarantees: { reach: 'network', survivesFailover: true } });
  const app = service();
  expect(app.guarantees()).toMatchObject({ reach: 'network', survivesFailover: true, fencing: 'global' });
  expect(await app.withLock('x', { guarantee: 'correctness' }, () => 'ran')).toBe('ran');
});

it('refuses a misspelt option', () => {
  expect(() => testLocks({ clok: manualClock() } as never)).toThrow(/testLocks\(\): there is no option "clok"/);
  expect(() => locks.unavailable({ rety: true } as never)).toThrow(/unavailable\(\): there is no option "rety"/);
  expect(() => memoryStore({ clok: manualClock() } as never)).toThrow(/memoryStore: there is no option "clok"/);
});

it('refuses a rival without a key', () => {
  for (const key of ['', 5, ['x', 'y']]) expect(() => locks.contend(key as never)).toThrow(/contend\(\)/);
});

it('reset() frees a key that minHold keeps', async () => {
  const first = service('a');
  expect(await first.withLock('job', { minHold: '1m' }, () => 'ran')).toBe('ran');
  expect(locks.held('job')).toBe(true);
  locks.reset();
  expect(locks.held('job')).toBe(false);
  expect(await service('b').withLock('job', { wait: 0 }, () => 'ran')).toBe('ran');
});

describe.each<AcquireOptions>([{}, { maxWaiters: 0 }, { permits: 2 }, { mode: 'shared' }])(
  'after reset(), the same service finds a key with %j free',
  (options) => {
    const leftBehind: [string, (lock: Lock) => unknown][] = [
      ['held', () => undefined],
      ['cooling down', (lock) => lock.release()],
    ];

    it.each(leftBehind)('that was %s', async (_, leave) => {
      const app = service();
      const takeAll = () =>
        Promise.all(
          Array.from({ length: options.permits ?? 1 }, () => app.acquire('x', { ...options, minHold: '1m', wait: 0 })),
        );
      for (let test = 0; test < 3; test += 1) {
        const held = await takeAll();
        await Promise.all(held.map(leave));
        locks.reset();
        expect([locks.held('x'), held.some((lock) => lock.held)]).toEqual([false, false]);
      }
      expect(await app.withLock('x', { wait: 0 }, () => 'ran')).toBe('ran');
    });
  },
);

it('reset() passes a key to a call that still waits, and to nobody else', async () => {
  const [a, b] = [service('a'), service('b')];
  await a.withLock('x', () => undefined);
  const rival = locks.contend('x');
  const waiting = a.acquire('x');
  await rival.met();
  locks.reset();
  expect([(await waiting).held, await b.tryAcquire('x')]).toEqual([true, null]);
});

it('a callback from before reset() does not release the lock of the next test', async () => {
  const app = service();
  const leaked = await app.acquire('x');
  locks.reset();
  const next = await app.acquire('x', { wait: 0 });
  await leaked.release();
  expect([next.held, locks.held('x')]).toEqual([true, true]);
});
