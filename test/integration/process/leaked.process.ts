// Handles that are dropped, with and without release(). Run with --expose-gc.
import { setImmediate } from 'node:timers/promises';
import { LockEngine } from '../../../lib/core/engine/lock-engine.js';
import { DEFAULT_LOCK_OPTIONS } from '../../../lib/core/options/index.js';
import { LockRuntime } from '../../../lib/core/runtime/lock-runtime.js';
import { keepLocks, LockService, type AcquireOptions } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { manualClock } from '../../../lib/testing/manual-clock.js';

const clock = manualClock();
const engine = new LockEngine({
  stores: new Map([['default', memoryStore({ singleProcess: true, clock })]]),
  clock,
  label: 'test',
  handOff: { max: 1, time: 1 },
});
const locks = new LockService(new LockRuntime(engine, { ...DEFAULT_LOCK_OPTIONS, store: 'default', ttl: 200 }));
const leaked: string[] = [];
locks.on('leaked', ({ key, template }) => leaked.push(`${key} of ${template}`));

const take = (key: string, options?: AcquireOptions) => locks.acquire(key, { template: 'k:<id>', ...options });
const drop = (key: string, options?: AcquireOptions) => take(key, options).then(({ signal }) => signal);
const release = (key: string) => take(key).then((lock) => lock.release());
/** Runs `work` in a transaction that stays open, and returns the function that commits it. */
const inTransaction = (work: () => Promise<unknown>) =>
  new Promise<() => void>((opened) => void keepLocks(() => work().then(() => new Promise<void>(opened))));
const heldKeys = async () => (await locks.list()).map(({ key }) => key).sort();

const kept = [await take('kept'), await take('shared', { mode: 'shared' })];
const signal = await drop('dropped');
await drop('shared', { mode: 'shared' });
await drop('minHold', { minHold: '1s' });
await release('released');
await inTransaction(() => release('released in a transaction'));
const commit = await inTransaction(() => drop('dropped in a transaction'));
await locks.withLock('body', async () => undefined);
for (let round = 0; round < 50 && leaked.length < 4; round += 1) {
  (globalThis as { gc?: () => void }).gc?.();
  await setImmediate();
}
await clock.advance(150);
const withinLease = await heldKeys();
await clock.advance(150);
const afterLease = await heldKeys();
commit();
await clock.advance(1_000);
const atLast = await heldKeys();
const reason = (signal.reason as Error | undefined)?.message;
console.log(
  JSON.stringify({
    leaked: leaked.sort(),
    withinLease,
    afterLease,
    atLast,
    reason,
    kept: kept.map(({ held }) => held),
  }),
);
await engine.close(0);
