import { Redis } from 'ioredis';
import { bare, ours, PEERS } from '../contestants/index.mjs';
import { freeKeys, IN_FLIGHT } from '../scenarios/free-keys.mjs';
import { ms, ratio, us } from '../support/format.mjs';
import { median } from '../support/statistics.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Redis: free keys, compared with other libraries';

const BASELINE = 'bare pair';
const OTHER_LIBRARIES = {
  ...PEERS,
  // Ours batches concurrent calls, and with this option ioredis does so for the fastest peer.
  '@verrou/core, auto-pipelining': { ...PEERS['@verrou/core'], clientOptions: { enableAutoPipelining: true } },
};
const CONTESTANTS = {
  [BASELINE]: bare('redis'),
  ours: ours('redis'),
  'ours, awaitRelease: false': ours('redis', { moduleOptions: { awaitRelease: false } }),
  ...OTHER_LIBRARIES,
};

export async function run(context) {
  const client = new Redis(context.redisUrl);
  const scenario = freeKeys({ maxWarmUpMs: 15_000, serverCpu: () => cpuTime(client) });
  const networks = await runTrials(scenario, CONTESTANTS, context, { trials: 3, rounds: 14 });
  await client.quit();
  return networks;
}

/** Returns the CPU time that Redis has used, in µs. */
async function cpuTime(client) {
  const info = await client.info('cpu');
  const seconds = (field) => Number(info.match(`${field}:(.+)`)[1]);
  return (seconds('used_cpu_user') + seconds('used_cpu_sys')) * 1e6;
}

export function print(networks, render) {
  function table({ roundTrip, samples }, heading, phase) {
    const timesOf = (name) => samples[name][`${phase}Us`];
    const [best] = Object.keys(OTHER_LIBRARIES).toSorted((a, b) => median(timesOf(a)) - median(timesOf(b)));
    return render(
      [
        `${heading}, round trip of ${ms(roundTrip)}`,
        'time per lock',
        'ratio to the best other library',
        `ratio to the ${BASELINE}`,
        'Redis CPU per lock',
      ],
      Object.entries(samples).map(([name, sample]) => [
        name,
        us(median(timesOf(name))),
        ratio(timesOf(name), timesOf(best)),
        ratio(timesOf(name), timesOf(BASELINE)),
        us(median(sample[`${phase}ServerUs`])),
      ]),
    );
  }
  return networks
    .flatMap((network) => [
      table(network, 'one caller', 'oneCaller'),
      table(network, `${IN_FLIGHT} in flight`, 'inFlight'),
    ])
    .join('\n\n');
}

export const chart = ([{ roundTrip, samples }]) => ({
  title: `Free keys, one caller, round trip of ${roundTrip} ms: time per lock (less is better)`,
  bars: Object.entries(samples).map(([name, { oneCallerUs }]) => ({ name, value: median(oneCallerUs) })),
  format: us,
});
