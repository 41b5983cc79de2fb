// Tracing agents find the parent of a span in the async context of the request to the store.
import { afterEach, expect, it, jest } from '@jest/globals';
import { AsyncLocalStorage, createHook } from 'node:async_hooks';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { Sweeper } from '../../../lib/stores/sql/sweeper.js';
import { sleep, systemClock } from '../../../lib/utils/clock.js';
import { TestEngine } from '../../support/test-engine.js';
import { nextTurn } from '../../support/time.js';

const request = new AsyncLocalStorage<string>();

afterEach(() => request.disable());

it('runs a timer outside the request that set it, but continues a sleep within it', async () => {
  await request.run('alice', async () => {
    const seen = await new Promise((resolve) => systemClock.after(1, () => resolve(request.getStore()), true));
    expect(seen).toBeUndefined();
    await sleep(systemClock, 1);
    expect(request.getStore()).toBe('alice');
  });
});

it('leaves no async resource that jest --detectOpenHandles would report', async () => {
  const resources = new Map<number, { type: string; isDestroyed: boolean }>();
  const hook = createHook({
    init: (id, type) => type.startsWith('DistributedLock') && resources.set(id, { type, isDestroyed: false }),
    destroy: (id) => Object.assign(resources.get(id) ?? {}, { isDestroyed: true }),
  }).enable();
  await jest.isolateModulesAsync(async () => void (await import('../../../lib/utils/async-context.js')));
  await nextTurn();
  hook.disable();
  expect([...resources.values()]).toEqual([{ type: 'DistributedLockBackground', isDestroyed: true }]);
});

it('sweeps outside the request that triggered the sweep', () => {
  const seen: unknown[] = [];
  const sweeper = new Sweeper(
    async () => {
      seen.push(request.getStore());
      return false;
    },
    () => undefined,
  );
  request.run('alice', () => sweeper.maybeSweep());
  expect(seen).toEqual([undefined]);
});

it.each([
  ['an exclusive lock', undefined],
  ['a permit', { kind: 'permits', limit: 2 } as const],
])('requests %s in the context of its waiter, not of the previous holder', async (_, mode) => {
  const store = memoryStore();
  const acquire = store.acquire.bind(store);
  const seen: unknown[] = [];
  store.acquire = (given) => {
    seen.push(request.getStore());
    return acquire(given);
  };
  const engine = new TestEngine(store);
  const lock = (user: string) =>
    request.run(user, () => engine.acquire('key', { handOff: false, ...(mode && { mode }) }));
  if (mode) await lock('carol');
  const held = await lock('alice');
  const waiting = lock('bob');
  await request.run('alice', () => held.release());
  await waiting;
  await engine.close();
  expect(seen.slice(-2)).toEqual(['alice', 'bob']);
});
