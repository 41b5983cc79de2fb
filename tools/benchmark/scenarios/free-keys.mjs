import { nearestOf } from '../support/networks.mjs';
import { request, startWorker, stopWorker } from '../support/worker.mjs';

export const IN_FLIGHT = 64;
/** The numbers of callers, by their label. */
export const CONCURRENCY = { 'one caller': 1, [`${IN_FLIGHT} in flight`]: IN_FLIGHT };

/**
 * The time of a call settles after about 25,000 calls, which are quickest to make concurrently. Code that runs once
 * for each batch needs thousands of single calls in addition.
 */
const WARM_UP = [
  { callers: IN_FLIGHT, maxCalls: 30_000 },
  { callers: 1, maxCalls: 10_000 },
];
/** Opens the connections on a network that the warm-up does not use. */
const CONNECT = { callers: IN_FLIGHT, maxMs: 200 };

/**
 * Creates a scenario that acquires and releases free keys, first with one caller and then with many in flight.
 *
 * @param oneCallerMs the duration of a turn with one caller
 * @param inFlightMs the duration of a turn with many in flight
 * @param maxWarmUpMs the time limit for each step of the warm-up
 * @param serverCpu resolves to the CPU time that the server has used, in µs
 */
export const freeKeys = ({ oneCallerMs = 25, inFlightMs = 40, maxWarmUpMs, serverCpu } = {}) =>
  async function start(contestant, context) {
    const worker = startWorker(new URL('free-keys.worker.mjs', import.meta.url));
    await request(worker, 'open', { contestant, context });

    const turn = (phase, callers, maxMs) => async (network) => {
      const before = await serverCpu?.();
      const { calls, elapsedMs } = await request(worker, 'run', { network, callers, maxMs });
      const metrics = { [`${phase}Us`]: (elapsedMs * 1000) / calls };
      if (serverCpu) metrics[`${phase}ServerUs`] = ((await serverCpu()) - before) / calls;
      return metrics;
    };

    return {
      pids: [worker.pid],
      async warmUp() {
        const nearest = nearestOf(context);
        for (const network of context.networks.keys())
          if (network !== nearest) await request(worker, 'run', { ...CONNECT, network });
        for (const step of WARM_UP) await request(worker, 'run', { ...step, network: nearest, maxMs: maxWarmUpMs });
      },
      phases: [turn('oneCaller', 1, oneCallerMs), turn('inFlight', IN_FLIGHT, inFlightMs)],
      stop: () => stopWorker(worker),
    };
  };
