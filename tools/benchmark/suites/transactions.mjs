import { PLAN, workloads } from '../scenarios/workloads.mjs';
import { printComparison } from '../support/comparison.mjs';
import { PAYLOAD_KB } from '../support/payload.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Locks and records in a transaction, compared with bare statements';

const LOADS = [
  { label: '1 lock', workload: 'locks', keys: 1 },
  { label: '10 locks', workload: 'locks', keys: 10 },
  ...PAYLOAD_KB.map((kB) => ({ label: `once, ${kB} kB`, workload: 'once', kB })),
];

export async function run(context) {
  const stores = {};
  for (const store of ['postgres', 'mysql']) {
    const contestants = {
      ours: { file: 'ours-transaction', store },
      'bare statements': { file: 'bare/transaction', store },
    };
    stores[store] = await runTrials(workloads(LOADS), contestants, context, PLAN);
  }
  return stores;
}

export const print = (stores, render) =>
  Object.entries(stores)
    .map(([store, networks]) => printComparison({ heading: `${store}, time per transaction` }, networks, render))
    .join('\n\n');
