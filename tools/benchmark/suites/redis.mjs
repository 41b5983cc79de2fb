import { Redis } from 'ioredis';
import { bare, ours, PEERS } from '../contestants/index.mjs';
import { freeKeys, IN_FLIGHT } from '../scenarios/free-keys.mjs';
import { ratio, us } from '../support/format.mjs';
import { median } from '../support/statistics.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Redis: free keys, compared with other libraries';

const BASELINE = 'bare pair';
const CONTESTANTS = {
  [BASELINE]: bare('redis'),
  ours: ours('redis'),
  ...PEERS,
  // Ours batches concurrent calls, and with this option ioredis does so for the fastest peer.
  '@verrou/core, auto-pipelining': { ...PEERS['@verrou/core'], clientOptions: { enableAutoPipelining: true } },
};

export async function run(context) {
  const client = new Redis(context.redisUrl);
  const scenario = freeKeys({ serverCpu: () => cpuTime(client) });
  const samples = await runTrials(scenario, CONTESTANTS, context, { trials: 5, rounds: 18 });
  await client.quit();
  return samples;
}

/** Returns the CPU time that Redis has used, in µs. */
async function cpuTime(client) {
  const info = await client.info('cpu');
  const seconds = (field) => Number(info.match(`${field}:(.+)`)[1]);
  return (seconds('used_cpu_user') + seconds('used_cpu_sys')) * 1e6;
}

export function print(samples, render) {
  const table = (heading, metric, serverMetric) =>
    render(
      [heading, 'time per lock', 'ratio', 'Redis CPU per lock'],
      Object.entries(samples).map(([name, sample]) => [
        name,
        us(median(sample[metric])),
        ratio(sample[metric], samples[BASELINE][metric]),
        us(median(sample[serverMetric])),
      ]),
    );
  return [
    table('one caller', 'oneCallerUs', 'oneCallerServerUs'),
    table(`${IN_FLIGHT} in flight`, 'inFlightUs', 'inFlightServerUs'),
  ].join('\n\n');
}

export const chart = (samples) => ({
  title: `Free keys, ${IN_FLIGHT} in flight: time per lock (less is better)`,
  bars: Object.entries(samples).map(([name, { inFlightUs }]) => ({ name, value: median(inFlightUs) })),
  format: us,
});
