import { bare, ours } from '../contestants/index.mjs';
import { PLAN, workloads } from '../scenarios/workloads.mjs';
import { printComparison } from '../support/comparison.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Redis: the ticks of jobs, compared with bare commands';

const CONTESTANTS = { ours: ours('redis'), 'bare commands': bare('redis') };
const INSTANCES = 3;
const KINDS = {
  'on one instance': {},
  'without overlapping': { withoutOverlapping: true },
  'with retries': { retries: 3 },
};
const LOADS = Object.entries(KINDS).flatMap(([kind, options]) =>
  [10, 100].map((jobs) => ({ label: `${jobs} jobs, ${kind}`, workload: 'jobs', jobs, options })),
);

export const run = (context) => runTrials(workloads(LOADS, INSTANCES), CONTESTANTS, context, PLAN);

export const print = (samples, render) => printComparison(`${INSTANCES} instances, time per tick`, samples, render);
