import { existsSync } from 'node:fs';
import type { LockStore, RecordStore } from '../core/contract/index.js';
import { LockOptionsError } from '../core/errors/index.js';
import { quoted } from './terminal.js';

type Factories<Store> = Readonly<Record<string, (url: string, options: object) => Promise<Store>>>;

/** The tool grants no lock and runs no call, so data loss is no risk to it. */
const ANY_SERVER = { allowDataLoss: true };
const EXISTING_TABLE = { ...ANY_SERVER, createTable: false };

/** Stores are imported on demand, so that only one client has to be installed. */
const STORES: Factories<LockStore> = {
  redis: async (url, options) =>
    (await import('../stores/redis/store/index.js')).redisStore({ url, ...ANY_SERVER, ...options }),
  postgres: async (connection, options) =>
    (await import('../stores/sql/postgres/index.js')).postgresStore({ connection, ...EXISTING_TABLE, ...options }),
  mysql: async (connection, options) =>
    (await import('../stores/sql/mysql/index.js')).mysqlStore({ connection, ...EXISTING_TABLE, ...options }),
  sqlite: async (url, options) => {
    const filename = existingFile(url);
    return (await import('../stores/sql/sqlite/index.js')).sqliteStore({ filename, createTable: false, ...options });
  },
  mongodb: async (url, options) =>
    (await import('../stores/mongodb/mongodb-store.js')).existingMongodbStore({ url, ...options }),
  etcd: async (url, options) => {
    const hosts = url.replace(/^etcd:/, 'http:').replace(/^etcds:/, 'https:');
    return (await import('../stores/coordination/etcd/index.js')).etcdStore({ hosts, ...ANY_SERVER, ...options });
  },
  zookeeper: async (url, options) => {
    const connectionString = url.replace(/^zookeeper:\/\//, '');
    return (await import('../stores/coordination/zookeeper/index.js')).zookeeperStore({ connectionString, ...options });
  },
};

const RECORD_STORES: Factories<RecordStore> = {
  redis: async (url, options) =>
    (await import('../stores/redis/store/index.js')).redisRecords({ url, ...ANY_SERVER, ...options }),
  postgres: async (connection, options) =>
    (await import('../stores/sql/postgres/index.js')).postgresRecords({ connection, ...EXISTING_TABLE, ...options }),
  mysql: async (connection, options) =>
    (await import('../stores/sql/mysql/index.js')).mysqlRecords({ connection, ...EXISTING_TABLE, ...options }),
  sqlite: async (url, options) => {
    const filename = existingFile(url);
    return (await import('../stores/sql/sqlite/index.js')).sqliteRecords({ filename, createTable: false, ...options });
  },
  mongodb: async (url, options) =>
    (await import('../stores/mongodb/mongodb-records.js')).existingMongodbRecords({ url, ...options }),
};

function existingFile(url: string): string {
  // As in a file URL, a slash precedes a drive letter: sqlite:///C:/data/locks.sqlite.
  const filename = url.replace(/^sqlite:(\/\/)?(\/(?=[a-z]:[/\\]))?/i, '');
  // SQLite would create a missing file, which would hide a typo.
  if (!existsSync(filename)) throw new LockOptionsError(`There is no file ${quoted(filename)}.`);
  return filename;
}

const ALIASES: Readonly<Record<string, string>> = {
  rediss: 'redis',
  unix: 'redis',
  socket: 'postgres',
  postgresql: 'postgres',
  mariadb: 'mysql',
  'mongodb+srv': 'mongodb',
  etcds: 'etcd',
};

const ADDRESS_OPTIONS = ['url', 'connection', 'filename', 'hosts', 'connectionString'];

export const storeFromUrl = (url: string, options: object): Promise<LockStore> => fromUrl(STORES, url, options);

export const recordsFromUrl = (url: string, options: object): Promise<RecordStore> =>
  fromUrl(RECORD_STORES, url, options);

async function fromUrl<Store>(factories: Factories<Store>, url: string, options: object): Promise<Store> {
  const protocol = /^([a-z+]+):/i.exec(url)?.[1]?.toLowerCase() ?? '';
  const create = factories[ALIASES[protocol] ?? protocol];
  // The message omits the URL, which may contain a password.
  if (create === undefined) {
    throw new LockOptionsError(`--url must begin with one of: ${Object.keys(factories).join(':, ')}:`);
  }
  const address = ADDRESS_OPTIONS.find((name) => name in options);
  if (address !== undefined)
    throw new LockOptionsError(
      `--options has "${address}", which would replace --url. Pass the address in --url only.`,
    );
  return create(url.replace(/^mariadb:/i, 'mysql:'), options);
}
