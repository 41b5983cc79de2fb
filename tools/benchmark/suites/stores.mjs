import { table } from '../../shared/table.mjs';
import { times, us } from '../support/format.mjs';
import { atMost } from '../support/target.mjs';
import { uncontended } from '../support/uncontended.mjs';

export const title = 'A free key on each store, one caller';
export const oneCaller = true;

/** The first of each group is the baseline of the others. */
const GROUPS = [
  ['bare pair', 'ours (redis)'],
  ['bare quorum', 'ours (redlock)'],
  ['bare upsert and delete (postgres)', 'ours (postgres table)', 'ours (postgres row)'],
  ['bare advisory pair (postgres)', 'ours (postgres advisory)'],
  ['bare upsert and delete (mysql)', 'ours (mysql table)', 'ours (mysql row)'],
  ['bare named pair (mysql)', 'ours (mysql named)'],
  ['bare rows', 'ours (sqlite)'],
  ['bare put and delete (etcd)', 'ours (etcd)'],
  ['bare create, read and delete (zookeeper)', 'ours (zookeeper)'],
];

/** Batching must not slow a single call: this is the ratio of Postgres `table` without it. */
const POSTGRES_TARGET = 1.27;

export async function run(context) {
  const rows = [];
  for (const names of GROUPS) {
    const [bare, ...ours] = await uncontended(names, context, { rounds: 9, turnMs: 60, warmUpMs: 400 });
    rows.push(...ours.map((result) => ({ ...result, baseline: bare.name })));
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
      name === 'ours (postgres table)' ? atMost(POSTGRES_TARGET, ratio) : '',
      baseline,
    ]),
  );
