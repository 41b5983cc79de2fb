import { randomUUID } from 'node:crypto';
import { request, startWorker } from './worker.mjs';

/** The time from sending a load to its common start. */
const LEAD_NS = 20_000_000n;

/**
 * Worker processes that contend for one key.
 *
 * A *load* is what one process does: `{ callers, pause }` for callers that call again after each call, or
 * `{ perSecond }` for calls that arrive at a fixed rate, whether or not earlier ones have finished. Both take `hold` in
 * ms, and `options` for the lock.
 *
 * A *call* is `{ called, from, to, limit }`, or `{ called, error }` if it failed. Times are ms since the start, on the
 * machine's monotonic clock. `limit` is the number of holders that the call allows.
 */
export class Workers {
  /** Violations of mutual exclusion by this library. */
  problems = [];
  #children;
  #contestant;

  constructor(count) {
    const file = new URL('contended.worker.mjs', import.meta.url);
    this.#children = Array.from({ length: count }, () => startWorker(file));
  }

  /** Replaces the contestant in every process. */
  async open(name, context) {
    this.#contestant = name;
    await Promise.all(this.#children.map((child) => request(child, 'open', { name, context })));
  }

  /**
   * Runs loads on a new key for `duration` ms, and waits until the remaining calls have finished.
   *
   * @param loads one load for all processes, or an array with one for each
   * @returns the calls of each process
   */
  async run(loads, duration) {
    const common = { key: `hot:${randomUUID()}`, start: process.hrtime.bigint() + LEAD_NS, duration };
    const calls = await Promise.all(
      this.#children.map((child, index) =>
        request(child, 'run', { ...common, ...(Array.isArray(loads) ? loads[index] : loads) }),
      ),
    );
    const overlaps = countOverlaps(calls.flat());
    if (overlaps > 0 && this.#contestant.startsWith('ours'))
      this.problems.push(`${this.#contestant} admitted too many holders ${overlaps} times`);
    return calls;
  }

  async stop() {
    await Promise.all(this.#children.map((child) => request(child, 'close')));
    for (const child of this.#children) child.disconnect();
  }
}

export const served = (calls) => calls.filter(({ error }) => error === undefined);
export const failed = (calls) => calls.filter(({ error }) => error !== undefined);
export const waitsOf = (calls) => served(calls).map(({ called, from }) => from - called);

/** Returns the calls per second that completed between `start` and `end`. */
export const rateOf = (calls, start, end) =>
  (served(calls).filter(({ to }) => to > start && to <= end).length * 1000) / (end - start);

/** Counts the holds that began although the key had no room for them. */
function countOverlaps(calls) {
  let holders = [];
  let overlaps = 0;
  for (const call of served(calls).sort((a, b) => a.from - b.from)) {
    holders = [...holders.filter(({ to }) => to > call.from), call];
    if (holders.some(({ limit }) => holders.length > limit)) overlaps += 1;
  }
  return overlaps;
}
