// Compares contestants across processes. tinybench and mitata time one function after another in a single process,
// where contestants share a heap and an async context, and where a change in the machine's speed affects only one.
import { place } from './placement.mjs';
import { mean } from './statistics.mjs';

/** The least that yields a confidence interval. */
const QUICK = { trials: 2, rounds: 1 };

/**
 * Measures contestants in several trials, each with new processes. A process keeps its compiled code and heap layout,
 * and with them a bias that further rounds do not average out. So only trials are independent samples. See Kalibera
 * and Jones, "Rigorous Benchmarking in Reasonable Time" (2013).
 *
 * @param scenario `(contestant, context)` starts a contestant's processes, connects them through each of
 *   `context.networks`, and resolves to a runner:
 *   - `warmUp()`
 *   - `phases`, functions that take one turn on the network with the given index, and resolve to numbers by the name of
 *     their metric. All rounds of one phase precede those of the next, so that a turn does not collect the garbage of a
 *     different load.
 *   - `stop()`
 *   - optionally `pids`, processes that get a CPU of their own during the rounds
 * @param contestants the contestants by name
 * @param plan the number of `trials`, and of `rounds` in each phase. In a round, every contestant takes one turn.
 * @returns for each network, its `roundTrip` and `samples[name][metric]`, an array with the mean of each trial
 */
export async function runTrials(scenario, contestants, context, plan) {
  const { trials, rounds } = context.quick ? QUICK : plan;
  const names = Object.keys(contestants);
  const networks = context.networks.map(({ roundTrip }) => ({
    roundTrip,
    samples: Object.fromEntries(names.map((name) => [name, {}])),
  }));
  for (let trial = 0; trial < trials; trial += 1) {
    const start = async (name) => ({ name, ...(await scenario(contestants[name], context)) });
    const runners = await Promise.all(rotate(names, trial).map(start));
    // Before pinning, so that V8's compiler threads can use every CPU.
    if (!context.quick) await Promise.all(runners.map((runner) => runner.warmUp()));
    await whilePinned(runners, context.processors, async () => {
      for (const [network, { samples }] of networks.entries()) {
        const turns = await runRounds(runners, rounds, network);
        for (const name of names) {
          // A median would leave out garbage collection, which occurs in only some turns.
          for (const [metric, values] of Object.entries(turns[name])) append(samples[name], metric, mean(values));
        }
      }
    });
    await Promise.all(runners.map((runner) => runner.stop()));
  }
  return networks;
}

/** Interleaves the turns, so that changes in the machine's speed affect all contestants alike. */
async function runRounds(runners, rounds, network) {
  const turns = Object.fromEntries(runners.map(({ name }) => [name, {}]));
  for (const phase of runners[0].phases.keys()) {
    for (let round = 0; round < rounds; round += 1) {
      for (const { name, phases } of rotate(runners, round)) {
        for (const [metric, value] of Object.entries(await phases[phase](network))) append(turns[name], metric, value);
      }
    }
  }
  return turns;
}

async function whilePinned(runners, processors, measure) {
  if (!processors) return measure();
  for (const pid of runners.flatMap(({ pids = [] }) => pids)) place(pid, processors.client);
  // This process generates the HTTP load, so it must stay off the measured CPU.
  place(process.pid, processors.servers);
  try {
    return await measure();
  } finally {
    place(process.pid, processors.all);
  }
}

const append = (series, metric, value) => (series[metric] ??= []).push(value);
const rotate = (items, steps) => items.map((_, index) => items[(index + steps) % items.length]);
