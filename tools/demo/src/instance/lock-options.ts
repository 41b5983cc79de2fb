import type { LockModuleOptions, LockStore } from 'nestjs-distributed-lock';
import { etcdStore } from 'nestjs-distributed-lock/etcd';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { mongodbStore } from 'nestjs-distributed-lock/mongodb';
import { mysqlStore } from 'nestjs-distributed-lock/mysql';
import { redlockStore } from 'nestjs-distributed-lock/redlock';
import { zookeeperStore } from 'nestjs-distributed-lock/zookeeper';
import { createStore } from '../../../../sample-app/src/locks/lock-config.service.js';

/** Much shorter than the default, so that the takeover from a killed holder is quick to watch. */
export const LOCK_TTL_MS = 2_000;
export const WAIT_MS = 20_000;

/** Describes the settings that the figures of a scenario depend on. */
export const settings = (...others: readonly string[]): string =>
  `Settings: ${[`ttl ${LOCK_TTL_MS / 1_000} s (default: 30 s)`, `wait ${WAIT_MS / 1_000} s`, ...others].join(', ')}.`;

export function lockOptions(location: string, instance: string): LockModuleOptions {
  return {
    stores: {
      default: storeAt(location),
      // Deliberately untrue: the flash sale shows what an in-process mutex does in a cluster.
      memory: memoryStore({ singleProcess: true }),
    },
    ttl: LOCK_TTL_MS,
    wait: WAIT_MS,
    instance,
  };
}

/** Whether the store accepts a job with `catchUp` or `retries`. */
export function keepsJobProgress(location: string): boolean {
  const store = storeAt(location);
  return store.transfer !== undefined && !store.isVolatile;
}

/** Adds the stores that the sample application does not offer. */
function storeAt(url: string): LockStore {
  if (url.startsWith('redlock:')) {
    // One URL for all nodes: redlock:host:port,host:port,host:port
    const nodes = url.slice('redlock:'.length).split(',');
    return redlockStore({ urls: nodes.map((node) => `redis://${node}`) });
  }
  if (url.startsWith('mysql:')) return mysqlStore({ connection: url });
  if (url.startsWith('mongodb')) return mongodbStore({ url });
  // Debian's etcd is a version that can revoke live leases.
  if (url.startsWith('http')) return etcdStore({ hosts: url, allowDataLoss: true });
  // ZooKeeper locks expire with the session, regardless of their ttl, and so do the claims of the cron scenario.
  if (url.startsWith('zookeeper:'))
    return zookeeperStore({ connectionString: new URL(url).host, sessionTimeout: LOCK_TTL_MS, allowDataLoss: true });
  return createStore(url);
}
