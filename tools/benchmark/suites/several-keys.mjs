import { ours, PEERS } from '../contestants/index.mjs';
import { CONCURRENCY } from '../scenarios/free-keys.mjs';
import { PLAN, workloads } from '../scenarios/workloads.mjs';
import { printComparison } from '../support/comparison.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Redis: several keys in one call, compared with redlock';

const CONTESTANTS = { ours: ours('redis'), 'redlock 4': PEERS['redlock 4'] };
const LOADS = Object.entries(CONCURRENCY).flatMap(([name, callers]) =>
  [3, 30].map((keys) => ({ label: `${name}, ${keys} keys`, workload: 'locks', callers, keys })),
);

export const run = (context) => runTrials(workloads(LOADS), CONTESTANTS, context, PLAN);

export const print = (networks, render) => printComparison({ heading: 'time per call' }, networks, render);
