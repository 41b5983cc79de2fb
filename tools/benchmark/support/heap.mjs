import { setTimeout as sleep } from 'node:timers/promises';

/** Returns the bytes that are reachable. Needs `--expose-gc`. */
export async function heapUsed() {
  // Pending callbacks and finalizers free more objects after a collection.
  for (let pass = 0; pass < 2; pass += 1) {
    await sleep(20);
    globalThis.gc();
  }
  return process.memoryUsage().heapUsed;
}
