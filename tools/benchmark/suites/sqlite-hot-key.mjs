import { hotKey, overlapsOf } from '../support/hot-key.mjs';

export { printHotKey as print } from '../support/hot-key.table.mjs';

export const title = 'SQLite: one hot key';

export async function run(context) {
  const loads = { '3 processes × 10, held 2 ms': { waiters: 10, hold: 2, seconds: 3 } };
  const results = await hotKey(['ours (sqlite)', 'proper-lockfile'], context, { processes: 3, loads });
  return { loads: results, problems: overlapsOf(results, 'SQLite') };
}
