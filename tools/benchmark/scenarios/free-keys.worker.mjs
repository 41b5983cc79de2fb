// The process of one contestant in free-keys.mjs.
import { closeAll, openOnEachNetwork } from '../contestants/index.mjs';
import { serve } from '../support/worker.mjs';

let connections;
/** Each call has a new key, as it does with the ID of an order. */
let lastKey = 0;

async function open({ contestant, context }) {
  connections = await openOnEachNetwork(contestant, context);
}

/** Makes calls until it reaches either limit. */
async function run({ network, callers, maxCalls = Infinity, maxMs = Infinity }) {
  const locks = connections[network];
  let calls = 0;
  const start = performance.now();
  async function callRepeatedly() {
    while (calls < maxCalls && performance.now() - start < maxMs) {
      calls += 1;
      // Contestants warm up at the same time, so each process needs its own keys.
      await locks.withLock(`free:${process.pid}:${(lastKey += 1)}`, async () => undefined);
    }
  }
  await Promise.all(Array.from({ length: callers }, callRepeatedly));
  return { calls, elapsedMs: performance.now() - start };
}

serve({ open, run, close: () => closeAll(connections) });
