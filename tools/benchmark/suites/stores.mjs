import { table } from '../../shared/table.mjs';
import { times, us } from '../support/format.mjs';
import { atMost } from '../support/target.mjs';
import { uncontended } from '../support/uncontended.mjs';

export const title = 'A free key on each store, one caller';
export const oneCaller = true;

/** Each store, preceded by its baseline. */
const PAIRS = [
  ['bare pair', 'ours (redis)'],
  ['bare quorum', 'ours (redlock)'],
  ['bare upsert and delete (postgres)', 'ours (postgres)'],
  ['bare upsert and delete (mysql)', 'ours (mysql)'],
  ['bare rows', 'ours (sqlite)'],
  ['bare put and delete (etcd)', 'ours (etcd)'],
  ['bare create, read and delete (zookeeper)', 'ours (zookeeper)'],
];

/** Batching must not slow a single call: this is the ratio of Postgres without it. */
const POSTGRES_TARGET = 1.27;

export async function run(context) {
  const rows = [];
  for (const names of PAIRS) {
    const [bare, ours] = await uncontended(names, context, { rounds: 9, turnMs: 60, warmUpMs: 400 });
    rows.push({ ...ours, baseline: bare.name });
  }
  return { rows };
}

export const print = ({ rows }, render = table) =>
  render(
    ['', 'acquire and release', 'time to the baseline', 'target', 'baseline'],
    rows.map(({ name, microseconds, ratio, baseline }) => [
      name,
      us(microseconds),
      times(ratio),
      name === 'ours (postgres)' ? atMost(POSTGRES_TARGET, ratio) : '',
      baseline,
    ]),
  );
