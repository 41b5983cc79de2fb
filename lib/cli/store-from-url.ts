import { existsSync } from 'node:fs';
import type { LockStore } from '../core/contract/index.js';
import { LockOptionsError } from '../core/errors/index.js';

type Create = (url: string, options: object) => Promise<LockStore>;

/** The store factories by URL protocol. Stores are imported on demand, so that only one client has to be installed. */
const STORES: Readonly<Record<string, Create>> = {
  redis: async (url, options) => (await import('../stores/redis/store/index.js')).redisStore({ url, ...options }),
  postgres: async (connection, options) =>
    (await import('../stores/sql/postgres/index.js')).postgresStore({ connection, createTable: false, ...options }),
  mysql: async (connection, options) =>
    (await import('../stores/sql/mysql/index.js')).mysqlStore({ connection, createTable: false, ...options }),
  sqlite: async (url, options) => {
    // As in a file URL, a slash precedes a drive letter: sqlite:///C:/data/locks.sqlite.
    const filename = url.replace(/^sqlite:(\/\/)?(\/(?=[a-z]:[/\\]))?/i, '');
    // SQLite would create a missing file, which would hide a typo.
    if (!existsSync(filename)) throw new LockOptionsError(`There is no file "${filename}".`);
    return (await import('../stores/sql/sqlite/index.js')).sqliteStore({ filename, createTable: false, ...options });
  },
  mongodb: async (url, options) =>
    (await import('../stores/mongodb/mongodb-store.js')).existingMongodbStore({ url, ...options }),
  etcd: async (url, options) => {
    const hosts = url.replace(/^etcd:/, 'http:').replace(/^etcds:/, 'https:');
    return (await import('../stores/coordination/etcd/index.js')).etcdStore({ hosts, ...options });
  },
  zookeeper: async (url, options) => {
    const connectionString = url.replace(/^zookeeper:\/\//, '');
    return (await import('../stores/coordination/zookeeper/index.js')).zookeeperStore({ connectionString, ...options });
  },
};

const ALIASES: Readonly<Record<string, string>> = {
  rediss: 'redis',
  unix: 'redis',
  socket: 'postgres',
  postgresql: 'postgres',
  mariadb: 'mysql',
  'mongodb+srv': 'mongodb',
  etcds: 'etcd',
};

/** The store options that `--url` sets. */
const ADDRESS_OPTIONS = ['url', 'connection', 'filename', 'hosts', 'connectionString'];

/** @throws LockOptionsError when there is no store for the URL's protocol, or `options` would replace the URL */
export async function storeFromUrl(url: string, options: object): Promise<LockStore> {
  const protocol = /^([a-z+]+):/i.exec(url)?.[1]?.toLowerCase() ?? '';
  const create = STORES[ALIASES[protocol] ?? protocol];
  // The message omits the URL, which may contain a password.
  if (create === undefined) {
    throw new LockOptionsError(`--url must begin with one of: ${Object.keys(STORES).join(':, ')}:`);
  }
  const address = ADDRESS_OPTIONS.find((name) => name in options);
  if (address !== undefined)
    throw new LockOptionsError(
      `--options has "${address}", which would replace --url. Pass the address in --url only.`,
    );
  return create(url.replace(/^mariadb:/i, 'mysql:'), options);
}
