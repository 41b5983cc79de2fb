// One of the processes of a contestant in contended.mjs.
import { randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { closeAll, openOnEachNetwork } from '../contestants/index.mjs';
import { serve } from '../support/worker.mjs';

let connections;

async function open({ contestant, context }) {
  connections = await openOnEachNetwork(contestant, context);
}

/** Returns when each call was made and held the key, in ms since `start` on the machine's monotonic clock. */
async function run({ network, key, start, durationMs, processes, callers, holdMs, spreadMs = 0, permits, arrivals }) {
  const locks = connections[network];
  const now = () => Number(process.hrtime.bigint() - start) / 1e6;
  const calls = [];

  async function hold(called) {
    const from = now();
    // After the end, the queue drains without holding.
    if (holdMs > 0 && from < durationMs) await sleep(holdMs + randomInt(-spreadMs, spreadMs + 1));
    calls.push({ called, from, to: now() });
  }

  async function callRepeatedly() {
    while (now() < durationMs) {
      const called = now();
      await locks.withLock(key, () => hold(called), { wait: Infinity, permits });
    }
  }

  async function callAtRate({ perSecond, waitMs }) {
    const interval = (1000 * processes) / perSecond;
    const started = [];
    for (let called = 0; called < durationMs; called += interval) {
      const early = called - now();
      if (early > 0) await sleep(early);
      const call = locks.withLock(key, () => hold(called), { wait: waitMs, permits });
      started.push(call.catch((error) => locks.isTimeout(error) || Promise.reject(error)));
    }
    await Promise.all(started);
  }

  await sleep(Math.max(0, -now()));
  await (arrivals ? callAtRate(arrivals) : Promise.all(Array.from({ length: callers }, callRepeatedly)));
  return calls;
}

serve({ open, run, close: () => closeAll(connections) });
