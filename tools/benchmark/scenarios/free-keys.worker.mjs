// The process of one contestant in free-keys.mjs.
import { openContestant } from '../contestants/index.mjs';
import { serve } from '../support/worker.mjs';

let locks;
/** Each call has a new key, as it does with the ID of an order. */
let lastKey = 0;

async function open({ contestant, context }) {
  locks = await openContestant(contestant, context);
}

/** Makes `calls` calls, unless `maxMs` passes first. Returns the elapsed ms. */
async function run({ callers, calls, maxMs = Infinity }) {
  let remaining = calls;
  const start = performance.now();
  async function callRepeatedly() {
    while (remaining > 0 && performance.now() - start < maxMs) {
      remaining -= 1;
      // Contestants warm up at the same time, so each process needs its own keys.
      await locks.withLock(`free:${process.pid}:${(lastKey += 1)}`, async () => undefined);
    }
  }
  await Promise.all(Array.from({ length: callers }, callRepeatedly));
  return performance.now() - start;
}

serve({ open, run, close: () => locks.close() });
