import { NODE_IDEMPOTENCY, OURS_IDEMPOTENCY } from '../contestants/index.mjs';
import { CONCURRENCY } from '../scenarios/free-keys.mjs';
import { PLAN, workloads } from '../scenarios/workloads.mjs';
import { printComparison } from '../support/comparison.mjs';
import { PAYLOAD_KB } from '../support/payload.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Redis: an idempotent method, compared with @node-idempotency/core';

const CONTESTANTS = { ours: OURS_IDEMPOTENCY, '@node-idempotency/core': NODE_IDEMPOTENCY };
const LOADS = Object.entries(CONCURRENCY).flatMap(([name, callers]) =>
  PAYLOAD_KB.map((kB) => ({ label: `${name}, ${kB} kB`, workload: 'once', callers, kB })),
);

export const run = (context) => runTrials(workloads(LOADS), CONTESTANTS, context, PLAN);

export const print = (networks, render) => printComparison({ heading: 'time per call' }, networks, render);
