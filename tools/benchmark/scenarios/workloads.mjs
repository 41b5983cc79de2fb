import { metricOf } from '../support/comparison.mjs';
import { nearestOf } from '../support/networks.mjs';
import { request, startWorker, stopWorker } from '../support/worker.mjs';

export const PLAN = { trials: 3, rounds: 3 };

/** A turn has a duration instead of a number of calls, so that a slow feature does not lengthen the run. */
const TURN_MS = 100;
/** For all loads together, on the nearest network. On each other one, a load warms up for one turn. */
const WARM_UP_MS = 3_000;

/**
 * Creates a scenario in which one process uses a feature on new keys. Each step of each load has these measures per
 * call: the elapsed `time` and the process's `cpu` time, in µs. A turn fails if a callback runs more or less often than
 * it should.
 *
 * @param loads each has a `label`, a `workload` of workloads.worker.mjs with its parameters, and `callers` (default: 1)
 * @param instances how often the process connects the contestant through a network
 * @param serverCommands resolves to the number of commands that the server has run. It adds the measure `commands` for
 *   each run of a callback, and needs loads of one step
 */
export const workloads = (loads, { instances = 1, serverCommands } = {}) =>
  async function start(contestant, context) {
    const worker = startWorker(new URL('workloads.worker.mjs', import.meta.url));
    await request(worker, 'open', { contestant, context, instances });
    for (const load of loads) await request(worker, 'check', load);

    async function turn(load, network, durationMs) {
      const before = await serverCommands?.();
      const steps = await request(worker, 'run', { ...load, network, durationMs });
      const metrics = {};
      for (const { row, calls, runs, elapsedUs, cpuUs } of steps) {
        metrics[metricOf('time', row)] = elapsedUs / calls;
        metrics[metricOf('cpu', row)] = cpuUs / calls;
        if (serverCommands) metrics[metricOf('commands', row)] = ((await serverCommands()) - before) / runs;
      }
      return metrics;
    }

    return {
      pids: [worker.pid],
      async warmUp() {
        for (const network of context.networks.keys()) {
          const durationMs = network === nearestOf(context) ? WARM_UP_MS / loads.length : TURN_MS;
          for (const load of loads) await turn(load, network, durationMs);
        }
      },
      phases: loads.map((load) => (network) => turn(load, network, TURN_MS)),
      stop: () => stopWorker(worker),
    };
  };
