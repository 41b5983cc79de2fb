import { uncontended } from '../support/uncontended.mjs';

export { printUncontended as print } from '../support/uncontended.table.mjs';

export const title = 'etcd: taking a free key and releasing it';
export const oneCaller = true;

export function run(context) {
  const names = ['bare put and delete (etcd)', 'ours (etcd)', 'Lock of etcd3'];
  return uncontended(names, context);
}
