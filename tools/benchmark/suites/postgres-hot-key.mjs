import { hotKey, overlapsOf } from '../support/hot-key.mjs';

export { printHotKey as print } from '../support/hot-key.table.mjs';

export const title = 'Postgres: one hot key';

export async function run(context) {
  const loads = { '4 processes × 50, held 2 ms': { waiters: 50, hold: 2, seconds: 3 } };
  const names = ['ours (postgres table)', 'ours (postgres advisory)', 'table polled with backoff'];
  const results = await hotKey(names, context, { processes: 4, loads });
  return { loads: results, problems: overlapsOf(results, 'Postgres') };
}
