import { afterEach, beforeEach, expect, it } from '@jest/globals';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { fakeLockService } from '../../../lib/testing/index.js';
import type { LockService } from '../../../lib/index.js';
import { useVirtualTime } from '../../support/virtual-time.js';

// An event listener may abort the signal of the call that emitted the event, or change the subscriptions.
useVirtualTime();

let locks: LockService;
let rival: LockService;
let call: AbortController;

beforeEach(() => {
  const store = memoryStore();
  locks = fakeLockService({ store, wait: 2_000 });
  rival = fakeLockService({ store, wait: 2_000 });
  call = new AbortController();
});
afterEach(() => call.abort());

it('a call that an `acquired` listener aborts still gets its lock, and releases it', async () => {
  locks.on('acquired', () => call.abort());
  await expect(locks.withLock('k', { signal: call.signal }, () => 'ran')).resolves.toBe('ran');
  await expect(rival.withLock('k', { wait: 0 }, () => 'ran')).resolves.toBe('ran');
});

it.each([0, 30])('a `contended` listener that aborts its own call leaves the queue intact (wait: %d)', async (wait) => {
  const lock = await rival.acquire('k');
  locks.on('contended', () => call.abort(new Error('enough')));
  await expect(locks.withLock('k', { wait, signal: call.signal }, () => 'ran')).rejects.toMatchObject({
    code: 'LOCK_CONTENDED',
  });
  const next = locks.withLock('k', () => 'ran');
  await lock.release();
  await expect(next).resolves.toBe('ran');
  await expect(locks.withLock('k', () => 'ran')).resolves.toBe('ran');
});

it('a signal shared by many waits cancels all of them', async () => {
  const lock = await rival.acquire('k');
  const waits = Array.from({ length: 5 }, () => locks.withLock('k', { signal: call.signal }, () => 'ran'));
  const other = locks.withLock('k', () => 'ran');
  call.abort(new Error('enough'));
  const ends = await Promise.allSettled(waits);
  expect(ends.map(({ status }) => status)).toEqual(Array(5).fill('rejected'));
  await lock.release();
  await expect(other).resolves.toBe('ran');
});

it('a listener that subscribes again receives each event once', async () => {
  let calls = 0;
  function subscribeOnce(): void {
    const unsubscribe = locks.on('acquired', () => {
      unsubscribe();
      // The limit turns an endless loop into a failure.
      if ((calls += 1) < 100) subscribeOnce();
    });
  }
  subscribeOnce();
  for (const key of ['a', 'b']) await locks.withLock(key, () => undefined);
  expect(calls).toBe(2);
});

it('a listener that an earlier one has unsubscribed is not called', async () => {
  const called: string[] = [];
  locks.on('acquired', () => unsubscribe());
  const unsubscribe = locks.on('acquired', () => called.push('second'));
  locks.on('acquired', () => called.push('third'));
  await locks.withLock('k', () => undefined);
  expect(called).toEqual(['third']);
});
