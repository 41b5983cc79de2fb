import { createHook } from 'node:async_hooks';
import { getHeapStatistics } from 'node:v8';
import { median } from './statistics.mjs';

const ROUNDS = 15;
const CALLS = 200;

/**
 * What one call of `work` makes in this process, as the median of several rounds: promises, timers and bytes on the heap. The counting
 * does not depend on how fast the machine is. What a server's client makes is counted too.
 *
 * @param work (index) => Promise
 * @returns {Promise<{ promises: number, timers: number, bytes: number }>}
 */
export async function workOf(work) {
  // Compiled and with warm caches, as in a service that has run for a while.
  await repeat(work, 2_000);
  const counts = [];
  for (let round = 0; round < ROUNDS; round += 1) counts.push(await counted(work));
  // Counting makes objects of its own: bytes are measured without it.
  const bytes = [];
  for (let round = 0; round < ROUNDS; round += 1) bytes.push((await allocated(work)) - (await allocated(nothing)));
  return {
    promises: median(counts.map(({ promises }) => promises)),
    timers: median(counts.map(({ timers }) => timers)),
    bytes: median(bytes),
  };
}

async function counted(work) {
  let promises = 0;
  let timers = 0;
  const hook = createHook({
    init(_id, type) {
      if (type === 'PROMISE') promises += 1;
      else if (type === 'Timeout' || type === 'Immediate') timers += 1;
    },
  });
  hook.enable();
  // The loop makes promises too.
  await repeat(nothing, CALLS);
  const [ownPromises, ownTimers] = [promises, timers];
  promises = 0;
  timers = 0;
  await repeat(work, CALLS);
  hook.disable();
  return { promises: (promises - ownPromises) / CALLS, timers: (timers - ownTimers) / CALLS };
}

/** Between two collections of garbage the heap only grows; a round in which one ran is repeated. */
async function allocated(work) {
  for (;;) {
    globalThis.gc();
    const before = used();
    let least = before;
    for (let call = 0; call < CALLS; call += 1) {
      await work(call);
      const now = used();
      if (now < least) break;
      least = now;
    }
    const after = used();
    if (after >= least && after > before) return (after - before) / CALLS;
  }
}

const nothing = () => undefined;
const used = () => getHeapStatistics().used_heap_size;

async function repeat(work, calls) {
  for (let call = 0; call < calls; call += 1) await work(call);
}
