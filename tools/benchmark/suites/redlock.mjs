import { uncontended } from '../support/uncontended.mjs';

export { printUncontended as print } from '../support/uncontended.table.mjs';

export const title = 'Redlock, three nodes: taking a free key and releasing it';
export const oneCaller = true;

export function run(context) {
  return uncontended(['bare quorum', 'ours (redlock)', 'redlock, three nodes'], context);
}
