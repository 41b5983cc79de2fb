// Runs the commit of each format version beside the working tree, as in a rolling deploy and in its rollback.
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { buildSync } from 'esbuild';
import { randomUUID } from 'node:crypto';
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { ZookeeperServer } from '../../../tools/servers/zookeeper-server.js';
import { buildCommit } from '../../../tools/shared/build-commit.mjs';
import { useCleanUps, useServer } from '../../support/clean-ups.js';
import { SqliteBackend } from '../../support/stores/sqlite-backend.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Instance, InstanceConfig } from './instance.worker.js';
import { PROMISES, SINCE, type Check } from './promises.js';

const WORKER = 'test/integration/upgrade/instance.worker.ts';
const START_TIMEOUT_MS = 300_000;

/** The rows of the table of format versions. */
const FORMATS = [
  ...readFileSync('docs/reference/stability.md', 'utf8').matchAll(/^\| (\d+) \| `([0-9a-f]{8})` \|/gm),
].map(([, version, commit]) => ({ version: Number(version), commit: commit! }));

/** Those, and the releases that have followed the commit of their format. */
const COMMITS = [...FORMATS, { version: 2, commit: '680394bd' }, { version: 4, commit: '4a514ad4' }];
const CURRENT_VERSION = FORMATS.length;

interface Server {
  readonly url: string;
  stop(): unknown;
}

async function startRedlock(): Promise<Server> {
  const nodes = await Promise.all([1, 2, 3].map(() => RedisServer.start()));
  return { url: nodes.map(({ url }) => url).join(), stop: () => Promise.all(nodes.map((node) => node.stop())) };
}

async function startSqlite(): Promise<Server> {
  const backend = new SqliteBackend();
  return { url: backend.filename, stop: () => backend.stop() };
}

const LEASES = ['locks', 'tokens', 'transfers', 'durableJobs', 'jobControls'] as const;
const RECORDS = ['records', 'callers', 'addedFingerprints', 'recordSpellings'] as const;
const SQL = [...LEASES, 'modes', ...RECORDS, 'once', 'onceSpellings'] as const;
const STORES: Record<InstanceConfig['store'], [() => Promise<Server>, ...(keyof typeof PROMISES)[]]> = {
  redis: [() => RedisServer.start(), ...LEASES, 'modes', ...RECORDS],
  redlock: [startRedlock, 'locks', 'transfers'],
  postgres: [() => PostgresServer.start(), ...SQL, 'transactionLocks', 'onceLocks'],
  mysql: [() => MysqlServer.start(), ...SQL, 'transactionLocks', 'onceLocks'],
  sqlite: [startSqlite, ...SQL],
  mongodb: [() => MongodbServer.start(), ...LEASES, ...RECORDS],
  etcd: [() => EtcdServer.start(), 'locks', 'tokens', 'modes'],
  zookeeper: [() => ZookeeperServer.start(), 'locks', 'tokens', 'modes'],
};

const temporary = realpathSync(mkdtempSync(join(tmpdir(), 'lock-upgrade-')));
afterAll(() => rmSync(temporary, { recursive: true }));

/** Returns the folder of a commit, with its `dist` and the worker. */
function built(commit: string): string {
  const folder = join(temporary, commit);
  if (existsSync(folder)) return folder;
  buildCommit(commit, folder);
  // In that folder, the name of the package resolves to its own `dist`.
  const resolution = { bundle: true, packages: 'external' as const, external: ['nestjs-distributed-lock'] };
  const outfile = join(folder, 'instance.mjs');
  buildSync({ entryPoints: [WORKER], outfile, platform: 'node', format: 'esm', target: 'node26', ...resolution });
  return folder;
}

/** Starts an instance of a built commit, or without one of the working tree. */
function launch(config: InstanceConfig, build?: string): Promise<WorkerProcess<Instance>> {
  return build === undefined
    ? WorkerProcess.launch(WORKER, config)
    : WorkerProcess.launchProgram(join(build, 'instance.mjs'), config);
}

it('the docs list the format versions in order, from the first', () => {
  expect(FORMATS[0]).toEqual({ version: 1, commit: '722a1135' });
  expect(FORMATS.map(({ version }) => version)).toEqual(FORMATS.map((_, index) => index + 1));
});

describe.each(COMMITS)('format version $version at $commit', ({ version, commit }) => {
  const available = (Object.keys(STORES) as (keyof typeof STORES)[]).filter((store) => hasServer(store));
  describe.each(available)('on %s', (store) => {
    const [start, ...features] = STORES[store];
    let released: WorkerProcess<Instance>;
    let current: WorkerProcess<Instance>;
    afterAll(() => Promise.all([released?.kill(), current?.kill()]));
    const server = useServer(start);

    beforeAll(async () => {
      // The release creates the tables, as before an upgrade.
      released = await launch({ store, url: server().url, version }, built(commit));
      current = await launch({ store, url: server().url, version: CURRENT_VERSION });
    }, START_TIMEOUT_MS);

    for (const feature of features) {
      const { upgrade = 1, rollback = 1 } = SINCE[feature] ?? {};
      if (version < upgrade) continue;
      describe.each(Object.entries<Check>(PROMISES[feature]))('%s', (_, check) => {
        it('after the upgrade', () => check(released.remote, current.remote, randomUUID()));
        if (version >= rollback) it('after a rollback', () => check(current.remote, released.remote, randomUUID()));
      });
    }
  });
});

if (hasServer('redis')) {
  describe('the checks fail beside a copy of format version 1', () => {
    const { locks, tokens, modes, records } = PROMISES;
    const server = useServer(() => RedisServer.start());
    const cleanUps = useCleanUps();

    it.each<[string, Check, string, string]>([
      ['with another name for a lock', locks['a lock excludes another'], '`{${prefix}::`', '`{${prefix}:`'],
      ['with another channel', locks['a release wakes a waiter'], ':wake:', ':wake-up:'],
      ['with another name for a claim', locks['a tick runs once'], '<tick>:', '<tick>/'],
      ['with another scale of tokens', tokens['tokens grow'], 'HAND_OFF_BITS = 10n', 'HAND_OFF_BITS = 9n'],
      ['with another name for the holders', modes['permits are counted together'], '}:holders', '}:permits'],
      ['with another name for a record', records['a call in flight excludes another'], '<operation>:', '<call>:'],
      ['with another encoding', records['the response for a header is replayed'], "PLAIN = 'plain'", "PLAIN = 'raw'"],
      ['with another cipher', records['an encrypted response is replayed'], 'aes-256-gcm', 'chacha20-poly1305'],
    ])('%s', async (_, check, text, replacement) => {
      const copy = join(temporary, randomUUID());
      cpSync(built('722a1135'), copy, { recursive: true });
      for (const name of readdirSync(join(copy, 'dist/esm'), { recursive: true, encoding: 'utf8' })) {
        const file = join(copy, 'dist/esm', name);
        if (name.endsWith('.js')) writeFileSync(file, readFileSync(file, 'utf8').replaceAll(text, replacement));
      }
      const config = { store: 'redis', url: server().url } as const;
      const [changed, current] = await Promise.all([
        launch({ ...config, version: 1 }, copy),
        launch({ ...config, version: CURRENT_VERSION }),
      ]);
      cleanUps.push(() => Promise.all([changed.kill(), current.kill()]));
      await expect(check(changed.remote, current.remote, randomUUID())).rejects.toThrow(/^expect\(|^Still false/);
    });
  });
}
