import { describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { win32 } from 'node:path';
import { loadPackage, type OptionalPackage } from '../../../lib/core/load-package.js';
import { ownClients } from '../../../lib/stores/coordination/etcd/etcd-client.js';
import { ownClient as zookeeperClient } from '../../../lib/stores/coordination/zookeeper/zookeeper-client.js';
import { ownClient as redisClient } from '../../../lib/stores/redis/client/driver-factory.js';
import { readClientSettings } from '../../../lib/stores/redis/client/redis-address.js';
import { ownPool as mysqlPool } from '../../../lib/stores/sql/mysql/mysql-driver.js';
import { ownPool as postgresPool } from '../../../lib/stores/sql/postgres/postgres-driver.js';
import { loadDriver } from '../../../lib/stores/sql/sqlite/sqlite-driver.js';

const redisSettings = { ...readClientSettings('redis://localhost', {}, 'redisStore'), connectTimeout: 100 };
const etcd = { hosts: ['localhost:2379'], credentials: undefined, options: {} };

/** Each case: the feature, its package, the error when that is missing, and a call that loads it. */
const uses: [callSite: string, name: string, advice: RegExp, use: (library: OptionalPackage) => Promise<unknown>][] = [
  [
    'redisStore',
    'redis',
    /Install ioredis or redis, or pass a client/,
    (redis) => redisClient(redisSettings, { ioredis: failing('ioredis'), redis }),
  ],
  [
    'redisStore',
    'ioredis',
    /Install ioredis or redis, or pass a client/,
    (ioredis) => redisClient(redisSettings, { ioredis, redis: failing('redis') }),
  ],
  ['postgresStore', 'pg', /Install pg, or pass a pool/, (library) => postgresPool({}, () => undefined, library)],
  ['mysqlStore', 'mysql2', /Install mysql2, or pass a pool/, (library) => mysqlPool({}, library)],
  // Named explicitly, so that Node's built-in driver is not used instead.
  ['sqliteStore', 'better-sqlite3', /install better-sqlite3/, (library) => loadDriver('better-sqlite3', library)],
  ['etcdStore', 'etcd3', /Install etcd3, or pass a client/, (library) => ownClients(etcd, library)],
  [
    'zookeeperStore',
    'node-zookeeper-client',
    /Install node-zookeeper-client, or pass a client/,
    (library) => zookeeperClient({ connectionString: 'localhost:2181', sessionTimeout: 1_000, auth: [] }, library),
  ],
];

describe.each(uses)('%s with %s', (callSite, name, advice, use) => {
  it.each([
    ['ERR_MODULE_NOT_FOUND', `Cannot find package '${name}' imported from /app/main.js`],
    ['MODULE_NOT_FOUND', `Cannot find module '${name}'\nRequire stack:\n- /app/main.js`],
    ['MODULE_NOT_FOUND', `app tried to access ${name} (a peer dependency) but it isn't provided`],
  ])('says what to install if the package is missing (%s)', async (code, message) => {
    const failure = Object.assign(new Error(message), { code, requireStack: [`/srv/${name}/main.js`] });
    await expect(use(failing(name, failure))).rejects.toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringMatching(advice),
      cause: expect.objectContaining({ code: expect.stringMatching(/MODULE_NOT_FOUND$/) }),
    });
  });

  it('names the required version if the installed one is too old', async () => {
    const minimum = { version: '5', exports: 'added' };
    const library = { name, exports: 'old', minimum, load: async () => ({ names: { old: true } }) };
    const failure = use(library);
    await expect(failure).rejects.toMatchObject({ code: 'LOCK_OPTIONS' });
    await expect(failure).rejects.toThrow(`${callSite}: the installed ${name} is too old. Install ${name} 5 or later.`);
  });

  it('says why the package cannot be loaded', async () => {
    const failure = new Error('Unexpected token');
    await expect(use(failing(name, failure))).rejects.toThrow(
      `${callSite}: ${name} could not be loaded: Unexpected token`,
    );
  });
});

describe('a package that is installed, but broken', () => {
  const [callSite, name] = ['x()', '@scope/driver'];
  const use = (library: OptionalPackage) => loadPackage(callSite, library, 'Install it.');

  it('shows which file is missing if the package lacks its entry file', async () => {
    const message = `Cannot find module '/app/node_modules/${name}/lib.js'`;
    const failure = Object.assign(new Error(message), { code: 'ERR_MODULE_NOT_FOUND' });
    await expect(use(failing(name, failure))).rejects.toThrow(message);
  });

  const notFoundIn = (file: string) => ({ code: 'MODULE_NOT_FOUND', requireStack: [file] });
  it.each([
    [
      'a dependency is missing',
      notFoundIn(`/app/node_modules/${name}/lib.js`),
      "Cannot find module 'x'\nRequire stack:",
    ],
    ['a dependency is missing on Windows', notFoundIn(win32.join('C:/node_modules', name, 'lib.js')), 'Not found'],
    ['its addon fails', { code: 'ERR_DLOPEN_FAILED' }, 'libstdc++.so.6: version `GLIBCXX_3.4.32` not found'],
  ])('says why the package cannot be loaded if %s', async (_, properties, message) => {
    const failure = Object.assign(new Error(message), properties);
    await expect(use(failing(name, failure))).rejects.toMatchObject({
      code: 'LOCK_OPTIONS',
      message: `${callSite}: ${name} could not be loaded: ${message.split('\n')[0]}`,
      cause: failure,
    });
  });

  it('names the missing export of a different package with the same name', async () => {
    const library = { name, exports: 'absent', load: async () => ({ names: {} }) };
    await expect(use(library)).rejects.toMatchObject({
      code: 'LOCK_OPTIONS',
      message: `${callSite}: ${name} could not be loaded: it exports no absent`,
    });
  });
});

it('finds the exports of a CommonJS package, however it was loaded', async () => {
  const library = { answer: 42 };
  for (const names of [library, { default: library }, { ...library, default: {} }]) {
    const wanted = { name: 'x', exports: 'answer', load: async () => ({ names }) };
    expect(await loadPackage('x()', wanted, 'Install x.')).toMatchObject(library);
  }
});

it('uses redis if the installed ioredis is too old', async () => {
  const client = {};
  const minimum = { version: '5.3', exports: 'Redis' };
  const packages = {
    ioredis: { name: 'ioredis', exports: 'Redis', minimum, load: async () => ({ names: {} }) },
    redis: { name: 'redis', exports: 'createClient', load: async () => ({ names: { createClient: () => client } }) },
  };
  expect(await redisClient(redisSettings, packages)).toBe(client);
});

it('accepts every version of an optional peer, so that none can block an installation', () => {
  const manifest = JSON.parse(readFileSync('package.json', 'utf8')) as Record<string, Record<string, unknown>>;
  const ranges = Object.keys(manifest['peerDependenciesMeta']!).map((name) => manifest['peerDependencies']![name]);
  expect(new Set(ranges)).toEqual(new Set(['*']));
});

function failing(name: string, failure: unknown = missing(name)): OptionalPackage {
  return { name, exports: 'anything', load: async () => ({ failure }) };
}

function missing(name: string): Error {
  return Object.assign(new Error(`Cannot find package '${name}'`), { code: 'ERR_MODULE_NOT_FOUND' });
}
