import { uncontended } from '../support/uncontended.mjs';

export { printUncontended as print } from '../support/uncontended.table.mjs';

export const title = 'SQLite, and a file, for the processes of one host: taking a free key and releasing it';

export function run(context) {
  return uncontended(['bare rows', 'ours (sqlite)', 'proper-lockfile'], context);
}
