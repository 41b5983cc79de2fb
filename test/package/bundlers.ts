// Bundles applications in a project that has only two of the clients, then runs them where no package is installed.
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { hasServer } from '../../tools/servers/binaries.mjs';
import { MongodbServer } from '../../tools/servers/mongodb-server.js';
import { sharedPostgres } from '../../tools/servers/postgres-server.js';
import { sharedRedis } from '../../tools/servers/redis/redis-server.js';
import { pinned, run, useSandbox, type Sandbox } from './project.js';

const INSTALLED_CLIENTS = ['ioredis', 'pg'];

const BUNDLERS = {
  esbuild: pinned('esbuild'),
  webpack: 'webpack@5.114.6',
  vite6: 'vite6@npm:vite@6.4.6',
  vite8: 'vite8@npm:vite@8.4.6',
};

interface Target {
  readonly bundler: keyof typeof BUNDLERS;
  readonly format: 'esm' | 'cjs';
}

const bundlersOf = (targets: readonly Target[]): string[] => [
  ...new Set(targets.map(({ bundler }) => BUNDLERS[bundler])),
];

const STORES = [
  { store: 'redis', client: 'ioredis', option: 'url', start: sharedRedis },
  { store: 'postgres', client: 'pg', option: 'connection', start: sharedPostgres },
] as const;

/** Defines the tests of a bundler, in both formats. */
export function testBundler(bundler: Target['bundler']): void {
  const sandbox = useSandbox();
  const targets = (['esm', 'cjs'] as const).map((format) => ({ bundler, format }));
  beforeAll(() => sandbox.createProject(12, [...INSTALLED_CLIENTS.map(pinned), BUNDLERS[bundler]]));

  test.each(targets)('$bundler, $format: runs in memory, and names each client that is missing', async (target) => {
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
    'install @opentelemetry/api': { store: memoryStore({ singleProcess: true }), telemetry: openTelemetry() },
  }).then(() => runApplication({ ...api, store: memoryStore({ singleProcess: true }) }));`;
    expect(await bundleAndRun(sandbox, target, subpaths, body)).toEqual({
      clients: [],
      output: 'as expected\n'.repeat(2),
    });
  });

  for (const { store, client, option, start } of STORES.filter(({ store }) => hasServer(store))) {
    describe(store, () => {
      let server: Awaited<ReturnType<typeof start>>;
      beforeAll(async () => {
        server = await start();
      });
      afterAll(() => server.stop());

      test.each(targets)(`$bundler, $format: includes only ${client}, and locks on the server`, async (target) => {
        const body = `runApplication({ ...api, store: ${store}Store(${JSON.stringify({ [option]: server.url })}) });`;
        const result = await bundleAndRun(sandbox, target, { [store]: `${store}Store` }, body);
        expect(result).toEqual({ clients: [client], output: 'as expected\n' });
      });
    });
  }
}

/** Defines the tests of the MongoDB store, whose driver comes from either of two packages. */
export function testMongodbBundles(targets: readonly Target[]): void {
  if (!hasServer('mongodb')) return;
  describe.each(['mongoose', 'mongodb'])('with only %s', (client) => {
    const sandbox = useSandbox();
    let server: MongodbServer;
    beforeAll(async () => {
      server = await MongodbServer.start();
      await sandbox.createProject(12, [pinned(client), ...bundlersOf(targets)]);
    });
    afterAll(() => server.stop());

    test.each(targets)('$bundler, $format: locks on the server', async (target) => {
      const body = `runApplication({ ...api, store: mongodbStore({ url: '${server.url}' }) });`;
      const { output } = await bundleAndRun(sandbox, target, { mongodb: 'mongodbStore' }, body);
      expect(output).toBe('as expected\n');
    });
  });
}

/** @param subpaths the name that `body` imports from each subpath */
async function bundleAndRun(
  sandbox: Sandbox,
  { bundler, format }: Target,
  subpaths: Record<string, string>,
  body: string,
) {
  const project = sandbox.path('nest-12');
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
