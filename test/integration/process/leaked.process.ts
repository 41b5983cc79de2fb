// Handles that are dropped, with and without release(). Run with --expose-gc.
import { setImmediate } from 'node:timers/promises';
import { LockEngine } from '../../../lib/core/engine/lock-engine.js';
import { DEFAULT_LOCK_OPTIONS } from '../../../lib/core/options/index.js';
import { LockRuntime } from '../../../lib/core/runtime/lock-runtime.js';
import { keepLocks, LockService } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { manualClock } from '../../../lib/testing/manual-clock.js';

const clock = manualClock();
const engine = new LockEngine({
  stores: new Map([['default', memoryStore({ clock })]]),
  clock,
  label: 'test',
  handOff: { max: 1, time: 1 },
});
const locks = new LockService(new LockRuntime(engine, { ...DEFAULT_LOCK_OPTIONS, store: 'default', ttl: 200 }));
const leaked: unknown[] = [];
locks.on('leaked', ({ key, template }) => leaked.push({ key, template }));

const drop = async (key: string, release: boolean): Promise<void> => {
  const lock = await locks.acquire(key, { template: 'k:<id>' });
  if (release) await lock.release();
};
const kept = await locks.acquire('kept');
await drop('dropped', false);
await drop('released', true);
// Its key stays held, because the transaction never ends.
await new Promise(
  (resolve) => void keepLocks(() => drop('in a transaction', true).then(() => new Promise(() => resolve(0)))),
);
await locks.withLock('body', async () => undefined);
let renewed = 0;
locks.on('renewed', ({ key }) => (renewed += key === 'dropped' ? 1 : 0));
for (let round = 0; round < 50 && leaked.length === 0; round += 1) {
  (globalThis as { gc?: () => void }).gc?.();
  await setImmediate();
}
await clock.advance(300);
const held = (await locks.inspect('dropped')) !== undefined;
console.log(JSON.stringify({ leaked, held, renewed: renewed > 0, kept: kept.held }));
await engine.close(0);
