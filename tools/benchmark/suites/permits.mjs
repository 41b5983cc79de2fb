import { ours, PEERS } from '../contestants/index.mjs';
import { contended, describeLoad } from '../scenarios/contended.mjs';
import { ms } from '../support/format.mjs';

export const title = 'Permits, compared with a mutex';

const LOAD = { processes: 4, callers: 5, holdMs: 10 };
const PERMITS = 5;
const STORES = ['redis', 'postgres', 'mysql', 'sqlite', 'etcd', 'zookeeper'];
const CONTESTANTS = {
  'redis-semaphore': PEERS['redis-semaphore'],
  ...Object.fromEntries(STORES.map((store) => [`ours, ${store}`, ours(store)])),
};

/** Measures each row once, which shows large differences only. Without a spread, it reports no ratios. */
export async function run(context) {
  const start = contended({ ...LOAD, durationMs: context.quick ? 300 : 1_000 });
  const rows = [];
  for (const [name, contestant] of Object.entries(CONTESTANTS)) {
    for (const { roundTrip, urls } of context.networks) {
      if (contestant.store === 'sqlite' && roundTrip > 0) continue;
      const runner = await start(contestant, { ...context, ...urls });
      await runner.warmUp();
      const [turn] = runner.phases;
      const mutex = await turn();
      const permits = await turn(PERMITS);
      await runner.stop();
      rows.push({ name, roundTrip, mutex: mutex.rate, permits: permits.rate });
    }
  }
  return rows;
}

export const print = (rows, render) =>
  render(
    [describeLoad(LOAD), 'round trip', 'mutex, holds/s', `${PERMITS} permits, holds/s`],
    rows.map(({ name, roundTrip, mutex, permits }) => [name, ms(roundTrip), Math.round(mutex), Math.round(permits)]),
  );
