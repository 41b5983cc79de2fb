import { hasServer } from '../servers/available.js';
import { EtcdBackend } from '../servers/etcd-backend.js';
import type { StoreLocation } from './fault-worker.config.js';
import { MysqlBackend } from '../servers/mysql-backend.js';
import { PostgresBackend } from '../servers/postgres-backend.js';
import { RedisBackend } from '../servers/redis/redis-backend.js';
import { SqliteBackend } from '../servers/sqlite-backend.js';
import { ZookeeperBackend } from '../servers/zookeeper-backend.js';

interface Started {
  readonly location: StoreLocation;
  stop(): unknown;
}

const STORES: Record<string, () => Promise<Started>> = {
  redis: async () => {
    const backend = await RedisBackend.start();
    return { location: { redis: backend.url }, stop: () => backend.stop() };
  },
  postgres: async () => {
    const backend = await PostgresBackend.start();
    return { location: { postgres: backend.url }, stop: () => backend.stop() };
  },
  mysql: async () => {
    const backend = await MysqlBackend.start();
    return { location: { mysql: backend.url }, stop: () => backend.stop() };
  },
  sqlite: async () => {
    const backend = new SqliteBackend();
    return { location: { sqlite: backend.filename }, stop: () => backend.stop() };
  },
  etcd: async () => {
    const backend = await EtcdBackend.start();
    return { location: { etcd: [backend.url] }, stop: () => backend.stop() };
  },
  zookeeper: async () => {
    const backend = await ZookeeperBackend.start();
    return { location: { zookeeper: backend.url }, stop: () => backend.stop() };
  },
};

/** The available stores whose locks expire with a lease or a session, each with a function that starts its server. */
export const FAULT_STORES = Object.entries(STORES).filter(([name]) => hasServer(name));
