import { randomUUID } from 'node:crypto';
import { percentile } from '../support/statistics.mjs';
import { request, startWorker, stopWorker } from '../support/worker.mjs';

export const HOT_KEY = { processes: 4, callers: 10, holdMs: 2 };

/** The time from sending a load to its common start. */
const LEAD_NS = 20_000_000n;
/** Opens the connections and runs the contended path. It can be short, because holds and round trips dominate. */
const WARM_UP = { holdMs: 0, durationMs: 500 };
/** The rate leaves out the start of a turn, when the queue is still forming. */
const SETTLING_MS = 100;

export const describeLoad = ({ processes, callers, holdMs }) =>
  `${processes} processes × ${callers} callers, held ${holdMs} ms`;

/**
 * Creates a scenario in which callers in several processes request one key continuously. A turn takes the index
 * of a network, and optionally a number of permits. It fails if a call fails, or if the key had too many holders.
 *
 * With `arrivals` as the third argument of a turn, the callers do not wait for each other: `perSecond` calls arrive,
 * and each gives up after `waitMs`.
 *
 * @param load the `processes`, the `callers` in each, `holdMs`, and the `durationMs` of a turn. With `spreadMs`, each
 *   hold is up to that much shorter or longer, at random
 */
export const contended = (load) =>
  async function start(contestant, context) {
    const file = new URL('contended.worker.mjs', import.meta.url);
    const workers = Array.from({ length: load.processes }, () => startWorker(file));
    const requestAll = (...message) => Promise.all(workers.map((worker) => request(worker, ...message)));
    await requestAll('open', { contestant, context });

    async function run(overrides) {
      const start = process.hrtime.bigint() + LEAD_NS;
      return (await requestAll('run', { ...load, ...overrides, key: `hot:${randomUUID()}`, start })).flat();
    }

    async function turn(network, permits, arrivals) {
      // The queue is full only once the first calls time out.
      const measuredFrom = SETTLING_MS + (arrivals?.waitMs ?? 0);
      const durationMs = load.durationMs + (arrivals?.waitMs ?? 0);
      const calls = await run({ network, permits, arrivals, durationMs });
      if (mostHolders(calls) > (permits ?? 1)) throw new Error(`Too many holders: ${JSON.stringify(contestant)}`);
      return summarize(calls, measuredFrom, durationMs);
    }

    async function warmUp() {
      for (const network of context.networks.keys()) await run({ ...WARM_UP, network });
    }

    return { warmUp, phases: [turn], stop: () => Promise.all(workers.map(stopWorker)) };
  };

function summarize(calls, measuredFrom, durationMs) {
  const completed = calls.filter(({ to }) => to > measuredFrom && to <= durationMs);
  const waits = calls.map(({ called, from }) => from - called);
  return {
    rate: (completed.length * 1000) / (durationMs - measuredFrom),
    waitP50Ms: percentile(waits, 0.5),
    waitP99Ms: percentile(waits, 0.99),
  };
}

function mostHolders(calls) {
  let holders = [];
  let most = 0;
  for (const call of calls.toSorted((a, b) => a.from - b.from)) {
    holders = [...holders.filter(({ to }) => to > call.from), call];
    most = Math.max(most, holders.length);
  }
  return most;
}
