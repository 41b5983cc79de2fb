// Usage: npm run test:sim -- [--workload NAME] [--seed N] [--seeds N] [--history]
import 'reflect-metadata';
import { parseArgs } from 'node:util';
import { positiveInteger } from '../support/arguments.js';
import { shrink, simulate, WORKLOADS, type Result } from './simulation.js';

const DEFAULT_SEEDS = 1_000;
const REPORTED_EVENTS = 60;
const REPORTED_SEEDS = 10;

function format({ environment, history, violation }: Result, maxEvents = Infinity): string {
  return [
    JSON.stringify({ ...environment, faults: environment.faults.length }),
    ...(history.length > maxEvents ? [`(${history.length - maxEvents} earlier events)`] : []),
    ...history.slice(-maxEvents),
    ...(violation === undefined ? [] : [`Violation: ${violation.detail}`]),
  ].join('\n');
}

const { values } = parseArgs({
  options: {
    workload: { type: 'string', default: 'locks' },
    seed: { type: 'string' },
    seeds: { type: 'string' },
    history: { type: 'boolean', default: false },
  },
});
const workloads = WORKLOADS[values.workload];
if (workloads === undefined) {
  throw new Error(`--workload is "${values.workload}", but must be one of: ${Object.keys(WORKLOADS).join(', ')}.`);
}
const first = positiveInteger('seed', values.seed ?? '1');
const count = positiveInteger('seeds', values.seeds ?? String(values.seed === undefined ? DEFAULT_SEEDS : 1));

// Stack traces of expected errors are a large part of the run time. The replay of a single seed has them.
if (count > 1) Error.stackTraceLimit = 0;

const failedSeeds = new Map<string, number[]>();
for (let seed = first; seed < first + count; seed += 1) {
  const result = await simulate(workloads, seed);
  if (values.history) console.log(`Seed ${seed}\n${format(result)}\n`);
  if (result.violation === undefined) continue;

  const { invariant } = result.violation;
  if (!failedSeeds.has(invariant)) {
    failedSeeds.set(invariant, []);
    console.log(
      `Seed ${seed} violates "${invariant}". Replay: npm run test:sim -- --workload ${values.workload} --seed ${seed} --history`,
    );
    console.log(`Reduced scenario: ${format(await shrink(workloads, seed, result), REPORTED_EVENTS)}\n`);
  }
  failedSeeds.get(invariant)?.push(seed);
}

for (const [invariant, seeds] of failedSeeds) {
  console.log(`"${invariant}" failed for ${seeds.length} seeds, first ${seeds.slice(0, REPORTED_SEEDS).join(', ')}`);
}
const failures = [...failedSeeds.values()].flat().length;
console.log(`${count - failures} of ${count} seeds passed.`);
// A failed run stops midway, and its waiting callers would keep the process alive.
if (failures > 0) process.stdout.write('', () => process.exit(1));
