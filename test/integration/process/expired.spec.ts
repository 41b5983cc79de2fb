import { expect, it } from '@jest/globals';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { ZookeeperServer } from '../../../tools/servers/zookeeper-server.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { SqliteBackend } from '../../support/stores/sqlite-backend.js';

/** Less than the length of a key. */
const MAX_BYTES_PER_LOCK = 800;

const cleanUps = useCleanUps();

async function urlOf(starting: Promise<{ readonly url: string; stop(): Promise<unknown> }>): Promise<string> {
  const server = await starting;
  cleanUps.push(() => server.stop());
  return server.url;
}

async function sqliteFile(): Promise<string> {
  const backend = new SqliteBackend();
  cleanUps.push(() => backend.stop());
  return backend.filename;
}

// SQLite stands for the SQL stores, which keep their holds in the same class.
const STORES: [store: string, isInstalled: boolean, start: () => Promise<string>][] = [
  ['memory', true, async () => ''],
  ['sqlite', true, sqliteFile],
  ['redis', hasServer('redis'), () => urlOf(RedisServer.start())],
  ['redlock', hasServer('redis'), () => urlOf(RedisServer.start())],
  ['mongodb', hasServer('mongodb'), () => urlOf(MongodbServer.start())],
  ['etcd', hasServer('etcd'), () => urlOf(EtcdServer.start())],
  ['zookeeper', hasServer('zookeeper'), () => urlOf(ZookeeperServer.start())],
];

it.each(STORES.filter(([, isInstalled]) => isInstalled))(
  '%s keeps no memory for manual locks that expire unreleased',
  async (store, _, start) => {
    const args = [
      '--expose-gc',
      '--import',
      'tsx',
      'test/integration/process/expired.process.ts',
      store,
      await start(),
    ];
    const { stdout } = await promisify(execFile)(process.execPath, args);
    expect(Number.parseInt(stdout, 10)).toBeLessThan(MAX_BYTES_PER_LOCK);
  },
  180_000,
);
