import { request, startWorker, stopWorker } from '../support/worker.mjs';

export const IN_FLIGHT = 64;
/** The numbers of callers, by their label. */
export const CONCURRENCY = { 'one caller': 1, [`${IN_FLIGHT} in flight`]: IN_FLIGHT };

/**
 * The time of a call settles after about 25,000 calls, which are quickest to make concurrently. Code that runs once
 * for each batch needs thousands of single calls in addition.
 */
const WARM_UP = [
  { callers: IN_FLIGHT, calls: 30_000 },
  { callers: 1, calls: 10_000 },
];

/**
 * Creates a scenario that acquires and releases free keys, first with one caller and then with many in flight.
 *
 * @param oneCallerCalls the calls in a turn with one caller
 * @param inFlightCalls the calls in a turn with many in flight
 * @param maxWarmUpMs the time limit for each step of the warm-up
 * @param serverCpu resolves to the CPU time that the server has used, in µs
 */
export const freeKeys = ({ oneCallerCalls = 100, inFlightCalls = 16 * IN_FLIGHT, maxWarmUpMs, serverCpu } = {}) =>
  async function start(contestant, context) {
    const worker = startWorker(new URL('free-keys.worker.mjs', import.meta.url));
    await request(worker, 'open', { contestant, context });

    async function turn(phase, callers, calls) {
      const before = await serverCpu?.();
      const elapsedMs = await request(worker, 'run', { callers, calls });
      const metrics = { [`${phase}Us`]: (elapsedMs * 1000) / calls };
      if (serverCpu) metrics[`${phase}ServerUs`] = ((await serverCpu()) - before) / calls;
      return metrics;
    }

    return {
      pid: worker.pid,
      async warmUp() {
        for (const step of WARM_UP) await request(worker, 'run', { ...step, maxMs: maxWarmUpMs });
      },
      phases: [() => turn('oneCaller', 1, oneCallerCalls), () => turn('inFlight', IN_FLIGHT, inFlightCalls)],
      stop: () => stopWorker(worker),
    };
  };
