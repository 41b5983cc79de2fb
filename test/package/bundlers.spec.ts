// Bundles applications in a project that has only two of the clients, then runs them where no package is installed.
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { hasServer } from '../../tools/servers/binaries.mjs';
import { MongodbServer } from '../../tools/servers/mongodb-server.js';
import { sharedPostgres } from '../../tools/servers/postgres-server.js';
import { sharedRedis } from '../../tools/servers/redis/redis-server.js';
import { pinned, run, TIMEOUT_MS, useSandbox } from './project.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useSandbox();

const INSTALLED_CLIENTS = ['ioredis', 'pg'];
const BUNDLERS = [pinned('esbuild'), 'webpack@5.113.0'];

const TARGETS = ['esbuild', 'webpack'].flatMap((bundler) => ['esm', 'cjs'].map((format) => ({ bundler, format })));

const STORES = [
  { store: 'redis', client: 'ioredis', option: 'url', start: sharedRedis },
  { store: 'postgres', client: 'pg', option: 'connection', start: sharedPostgres },
] as const;

beforeAll(() => sandbox.createProject(12, [...INSTALLED_CLIENTS.map(pinned), ...BUNDLERS]));

test.each(TARGETS)('$bundler, $format: runs in memory, and names each client that is missing', async (target) => {
  const subpaths = {
    mysql: 'mysqlStore',
    mongodb: 'mongodbStore',
    etcd: 'etcdStore',
    zookeeper: 'zookeeperStore',
    sqlite: 'sqliteStore',
    memory: 'memoryStore',
    opentelemetry: 'openTelemetry',
    terminus: 'LockHealthIndicator',
  };
  const body = `refuseToStart({ ...api, LockHealthIndicator }, {
    'Install mysql2': { store: mysqlStore({ connection: 'mysql://user@127.0.0.1:1/app' }) },
    'Install mongodb': { store: mongodbStore({ url: 'mongodb://127.0.0.1:1/app' }) },
    'Install etcd3': { store: etcdStore({ hosts: '127.0.0.1:1' }) },
    'Install node-zookeeper-client': { store: zookeeperStore({ connectionString: '127.0.0.1:1' }) },
    'install better-sqlite3': { store: sqliteStore({ filename: 'locks.db', driver: 'better-sqlite3' }) },
    'install @opentelemetry/api': { store: memoryStore(), telemetry: openTelemetry() },
  }).then(() => runApplication({ ...api, store: memoryStore({ singleProcess: true }) }));`;
  expect(await bundleAndRun(target, subpaths, body)).toEqual({ clients: [], output: 'as expected\n'.repeat(2) });
});

for (const { store, client, option, start } of STORES.filter(({ store }) => hasServer(store))) {
  describe(store, () => {
    let server: Awaited<ReturnType<typeof start>>;
    beforeAll(async () => {
      server = await start();
    });
    afterAll(() => server.stop());

    test.each(TARGETS)(`$bundler, $format: includes only ${client}, and locks on the server`, async (target) => {
      const body = `runApplication({ ...api, store: ${store}Store(${JSON.stringify({ [option]: server.url })}) });`;
      const result = await bundleAndRun(target, { [store]: `${store}Store` }, body);
      expect(result).toEqual({ clients: [client], output: 'as expected\n' });
    });
  });
}

if (hasServer('mongodb')) {
  describe.each(['mongoose', 'mongodb'])('with only %s', (client) => {
    const own = useSandbox();
    let server: MongodbServer;
    beforeAll(async () => {
      server = await MongodbServer.start();
      await own.createProject(12, [pinned(client), ...BUNDLERS, 'vite6@npm:vite@6.4.6', 'vite8@npm:vite@8.4.6']);
    });
    afterAll(() => server.stop());

    test.each([
      { bundler: 'esbuild', format: 'esm' },
      { bundler: 'webpack', format: 'cjs' },
      // Vite replaces a missing optional peer with a module that is empty in version 6, and throws in version 8.
      { bundler: 'vite6', format: 'esm' },
      { bundler: 'vite8', format: 'esm' },
    ])('$bundler, $format: locks on the server', async (target) => {
      const body = `runApplication({ ...api, store: mongodbStore({ url: '${server.url}' }) });`;
      const { output } = await bundleAndRun(target, { mongodb: 'mongodbStore' }, body, own.path('nest-12'));
      expect(output).toBe('as expected\n');
    });
  });
}

/** @param subpaths the name that `body` imports from each subpath */
async function bundleAndRun(
  { bundler, format }: (typeof TARGETS)[number],
  subpaths: Record<string, string>,
  body: string,
  project = sandbox.path('nest-12'),
) {
  const load = (names: string, from: string) =>
    format === 'esm' ? `import { ${names} } from '${from}';` : `const { ${names} } = require('${from}');`;
  const source = [
    load('', 'reflect-metadata'),
    load('Module', '@nestjs/common'),
    load('NestFactory', '@nestjs/core'),
    load('DistributedLock, LockModule, LockService', 'nestjs-distributed-lock'),
    ...Object.entries(subpaths).map(([subpath, name]) => load(name, `nestjs-distributed-lock/${subpath}`)),
    load('runApplication, refuseToStart', './exercise.cjs'),
    'const api = { Module, NestFactory, DistributedLock, LockModule, LockService };',
    body,
  ];
  const file = format === 'esm' ? 'main.mjs' : 'main.cjs';
  const deployment = mkdtempSync(sandbox.path('deployment-'));
  const entry = join(project, file);
  const outfile = join(deployment, file);
  writeFileSync(entry, source.join('\n'));
  await run(process.execPath, ['bundle.mjs', JSON.stringify({ bundler, format, entry, outfile })], project);
  const bundle = readFileSync(outfile, 'utf8');
  return {
    clients: INSTALLED_CLIENTS.filter((client) => bundle.includes(`node_modules/${client}/`)),
    output: await run(process.execPath, [outfile], deployment),
  };
}
