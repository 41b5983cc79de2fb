import { uncontended } from '../support/uncontended.mjs';

export { printUncontended as print } from '../support/uncontended.table.mjs';

export const title = 'ZooKeeper: taking a free key and releasing it';
export const oneCaller = true;

export function run(context) {
  const names = ['bare create, read and delete (zookeeper)', 'ours (zookeeper)'];
  return uncontended(names, context);
}
