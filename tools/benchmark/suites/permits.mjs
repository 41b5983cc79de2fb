import { table } from '../../shared/table.mjs';
import { failed, rateOf, Workers } from '../support/contended.mjs';
import { times, whole } from '../support/format.mjs';
import { onEachNetwork } from '../support/round-trip.mjs';
import { atLeast } from '../support/target.mjs';

export const title = 'Permits, compared with a mutex';

const PROCESSES = 4;
const LOAD = { callers: 5, hold: 10 };
const PERMITS = 5;
const REDIS_TARGET = 4;
const NAMES = [
  'ours (redis)',
  'redis-semaphore',
  'ours (postgres)',
  'ours (mysql)',
  'ours (sqlite)',
  'ours (etcd)',
  'ours (zookeeper)',
];

export async function run(context) {
  // The rate is counted from `start`, when the queue has formed.
  const [start, end] = context.quick ? [0, 200] : [200, 1_000];
  const workers = new Workers(PROCESSES);
  const rows = [];
  for (const [name, network] of onEachNetwork(NAMES, context.networks)) {
    await workers.open(name, { ...context, ...network });
    const mutex = (await workers.run(LOAD, end)).flat();
    const permits = (await workers.run({ ...LOAD, options: { permits: PERMITS } }, end)).flat();
    rows.push({
      name,
      roundTrip: network.roundTrip,
      mutex: rateOf(mutex, start, end),
      permits: rateOf(permits, start, end),
      failed: failed([...mutex, ...permits]).length,
    });
  }
  await workers.stop();
  return { rows, problems: workers.problems };
}

export const print = ({ rows }, render = table) =>
  render(
    [
      `${PROCESSES} processes × ${LOAD.callers} callers, held ${LOAD.hold} ms`,
      ...['round trip', 'mutex, holds/s', `${PERMITS} permits, holds/s`, 'rate to the mutex', 'target', 'failed'],
    ],
    rows.map(({ name, roundTrip, mutex, permits, failed }) => [
      name,
      `${roundTrip} ms`,
      whole(mutex),
      whole(permits),
      times(permits / mutex),
      name === 'ours (redis)' ? atLeast(REDIS_TARGET, permits / mutex) : '',
      failed,
    ]),
  );
