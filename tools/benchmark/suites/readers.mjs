import { bare, ours } from '../contestants/index.mjs';
import { PLAN, workloads } from '../scenarios/workloads.mjs';
import { printComparison } from '../support/comparison.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Redis: readers of one key, compared with bare commands';

const CONTESTANTS = { ours: ours('redis'), 'bare commands': bare('redis-readers') };
const LOADS = [false, true].flatMap((oneByOne) =>
  [30, 300].map((readers) => ({
    label: `${readers} readers, ${oneByOne ? 'one by one' : 'at once'}`,
    workload: 'readers',
    readers,
    oneByOne,
  })),
);

export const run = (context) => runTrials(workloads(LOADS), CONTESTANTS, context, PLAN);

export const print = (networks, render) => printComparison({ heading: 'time for all readers' }, networks, render);
