import { request, startWorker, stopWorker } from '../support/worker.mjs';

export const PLAN = { trials: 3, rounds: 4 };

/** A turn has a duration instead of a number of calls, so that a slow feature does not lengthen the run. */
const TURN_MS = 100;
/** For all loads together. */
const WARM_UP_MS = 3_000;

/**
 * Creates a scenario in which one process uses a feature on new keys. Each step of each load is a metric: the elapsed
 * time per call, in µs. A turn fails if a callback runs more or less often than it should.
 *
 * @param loads each has a `label`, a `workload` of workloads.worker.mjs with its parameters, and `callers` (default: 1)
 * @param instances how often the process connects the contestant
 */
export const workloads = (loads, instances = 1) =>
  async function start(contestant, context) {
    const worker = startWorker(new URL('workloads.worker.mjs', import.meta.url));
    await request(worker, 'open', { contestant, context, instances });
    for (const load of loads) await request(worker, 'check', load);
    const turn = (load, durationMs) => request(worker, 'run', { ...load, durationMs });

    return {
      pid: worker.pid,
      async warmUp() {
        for (const load of loads) await turn(load, WARM_UP_MS / loads.length);
      },
      phases: loads.map((load) => () => turn(load, TURN_MS)),
      stop: () => stopWorker(worker),
    };
  };
