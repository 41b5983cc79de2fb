import { table } from '../../shared/table.mjs';
import { ms } from '../support/format.mjs';
import { hotKey, overlapsOf } from '../support/hot-key.mjs';
import { statementsOfWaiter } from '../support/statements-of-waiter.mjs';

export const title = 'Hand-off: from a release in one process to the next holder in another';

const names = [
  'one message through Redis',
  'ours',
  'ours (postgres table)',
  'ours (postgres advisory)',
  'ours (mysql table)',
  'ours (mysql named)',
  'ours (sqlite)',
];
// With one caller in each process, every release goes to the other process.
const loads = { '2 processes × 1, held 50 ms': { waiters: 1, hold: 50, seconds: 2 } };

export async function run(context) {
  const results = await hotKey(names, context, { processes: 2, rounds: 3, loads });
  const statements = await statementsOfWaiter(context);
  return { loads: results, statements, problems: overlapsOf(results, 'a hand-off') };
}

export const HEAD = ['', 'hand-off p50', 'p99', 'polling: statements a second', 'overlaps'];

export const rowsOf = ({ loads, statements }) =>
  Object.entries(Object.values(loads)[0].results).map(([name, { handOffMs, overlaps }]) => [
    name === 'ours' ? 'ours (redis)' : name,
    ms(handOffMs.p50),
    ms(handOffMs.p99),
    statements[name]?.toFixed(0) ?? '–',
    overlaps,
  ]);

export const print = (result) => table(HEAD, rowsOf(result));
