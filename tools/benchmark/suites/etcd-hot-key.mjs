import { hotKey, overlapsOf } from '../support/hot-key.mjs';

export { printHotKey as print } from '../support/hot-key.table.mjs';

export const title = 'etcd: one hot key';

// `etcdctl lock` is a process for each waiter.
export async function run(context) {
  const loads = { '4 processes × 2, held 2 ms': { waiters: 2, hold: 2, seconds: 3 } };
  const results = await hotKey(['ours (etcd)', 'etcdctl lock'], context, { processes: 4, loads });
  return { loads: results, problems: overlapsOf(results, 'etcd') };
}
