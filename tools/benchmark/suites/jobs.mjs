import { Redis } from 'ioredis';
import { bare, ours } from '../contestants/index.mjs';
import { PLAN, workloads } from '../scenarios/workloads.mjs';
import { printComparison } from '../support/comparison.mjs';
import { number } from '../support/format.mjs';
import { sum } from '../support/statistics.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Redis: the ticks of jobs, compared with bare commands';

/** The benchmark's Redis keeps nothing on disk. */
const CONTESTANTS = { ours: ours('redis', { storeOptions: { allowDataLoss: true } }), 'bare commands': bare('redis') };
const INSTANCES = 3;
const KINDS = {
  'on one instance': {},
  'without overlapping': { withoutOverlapping: true },
  'with retries': { retries: 3 },
};
const LOADS = Object.entries(KINDS).flatMap(([kind, options]) =>
  [10, 100].map((jobs) => ({ label: `${jobs} jobs, ${kind}`, workload: 'jobs', jobs, options })),
);

export async function run(context) {
  const client = new Redis(context.redisUrl);
  const scenario = workloads(LOADS, { instances: INSTANCES, serverCommands: () => countCommands(client) });
  const networks = await runTrials(scenario, CONTESTANTS, context, PLAN);
  await client.quit();
  return networks;
}

/** Redis counts a script, and also each command that the script calls. */
async function countCommands(client) {
  const counts = (await client.info('commandstats')).matchAll(/^cmdstat_(?!info:)[^:]+:calls=(\d+)/gm);
  return sum(Array.from(counts, ([, calls]) => Number(calls)));
}

/** The time of a tick with retries is only the sleep of the instances that have lost it. */
const hasNoRetries = (label) => !LOADS.find((load) => load.label === label).options.retries;

export function print(networks, render) {
  const table = (what, options, shown) =>
    printComparison({ heading: `${INSTANCES} instances, ${what}`, ...options }, shown, render);
  const first = networks.slice(0, 1);
  return [
    table('time per tick', { shows: hasNoRetries }, networks),
    table('CPU per tick', { measure: 'cpu' }, first),
    table('Redis commands per job and tick', { measure: 'commands', format: number }, first),
  ].join('\n\n');
}
