// Runs the examples of the documentation: statements are run, methods are called, modules are started with real
// servers.
import { afterAll, afterEach, beforeAll, expect, it } from '@jest/globals';
import { Module, type DynamicModule } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockModule, LockService } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { fakeLockService, withTestLocks } from 'nestjs-distributed-lock/testing';
import { postgresSchema } from 'nestjs-distributed-lock/postgres';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { readFileSync } from 'node:fs';
import { of } from 'rxjs';
import { DataSource } from 'typeorm';
import {
  compiled,
  examples,
  fragments,
  importAll,
  importedNames,
  type Example,
  type Runnable,
} from '../../support/documentation.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { sharedRedis } from '../../../tools/servers/redis/redis-server.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';

/** Examples that another test runs, or that need what no test has. A page stands for all of its examples. */
const NOT_HERE: Readonly<Record<string, string>> = {
  'docs/tutorial.md': 'test/package/docs/tutorial.postgres.redis.spec.ts',
  'docs/zh/tutorial.md': 'the same',
  'sample-app/README.md': 'test/package/docs/sample.spec.ts',
  'docs/reference/contract.md': 'test/integration/conformance/key-value-store.redis.spec.ts',
  'docs/guides/consumers.md': 'test/integration/docs/redis.consumers.spec.ts and rabbitmq.redis.consumers.spec.ts',
  'docs/guides/detach.md': 'test/integration/docs/redis.postgres.guides.spec.ts',
  'docs/guides/migrating.md': 'test/integration/docs/redis.migrating.spec.ts',
  'docs/guides/recipes.md': 'test/integration/docs/redis.recipes.spec.ts and postgres.recipes.spec.ts',
  'docs/safety.md': 'test/integration/docs/sql.spec.ts',
  'docs/guides/testing.md': 'test/e2e/testing/testing.spec.ts and test/package/docs/scaffold.redis.spec.ts',
  'docs/guides/transactions.md': 'test/integration/docs/postgres.transactions.spec.ts and test/package/runtime.spec.ts',
  'docs/reference/transaction-interceptors.md': 'test/integration/docs/postgres.transactions.spec.ts',
  'docs/guides/sql-libraries.md': 'test/package, test/integration/libraries and postgres.adapter.spec.ts here',
  'docs/stores/mongodb.md': 'test/integration/docs/mongodb.spec.ts',
  'docs/stores': 'test/integration/stores and test/integration/pools: they have clients of all kinds',
  'docs/zh/redis.md': 'the same',
  'docs/zh/mysql.md': 'the same',
  'docs/guides/production.md': 'it listens on a fixed port; postgres.redis.running-system.spec.ts runs its procedures',
  'docs/zh/production.md': 'the same',
  'docs/guides/changing-a-running-system.md': 'test/integration/docs/postgres.redis.running-system.spec.ts',
  'sslmode=verify-full': 'test/integration/stores/postgres/postgres.tables.spec.ts',
  '@grpc/grpc-js': 'test/integration/docs/grpc.spec.ts',
  '// src/': 'test/package/docs/scaffold.redis.spec.ts',
  pLimit: 'test/integration/docs/shared-queues.spec.ts',
  'inspector.controllers': 'test/integration/docs/inspector.spec.ts',
  Sampler: 'test/integration/docs/tracing.spec.ts',
  fetchToken: 'test/integration/docs/redis.credentials.spec.ts',
  runJob: 'test/integration/docs/jobs.spec.ts',
  standardwebhooks: 'test/integration/docs/redis.webhooks.spec.ts',
  fencedRow: 'test/integration/docs/sql.spec.ts',
  '@nestjs/idempotency': 'test/integration/nestjs-idempotency: the package cannot be installed',
};
const here = examples('ts').filter(
  ({ file, code }) =>
    !Object.keys(NOT_HERE).some((name) =>
      /^(docs|sample-app)\//.test(name) ? file.startsWith(name) : code.includes(name),
    ),
);
const withServers = here.filter(
  ({ code }) =>
    (hasServer('redis') || !/redis|redlock/i.test(code)) &&
    (hasServer('postgres') || !/postgres|dataSource/i.test(code)),
);

const PRELUDE = readFileSync('test/support/example-prelude.ts', 'utf8');
const cleanUps: (() => unknown)[] = [];
/** What an example has made by `LockModule.forRoot()`, and put into no module. */
let modules: DynamicModule[] = [];
let dataSource: DataSource;
let redisUrl = 'redis://localhost:6379';

beforeAll(async () => {
  if (!hasServer('redis')) return;
  const redis = await sharedRedis();
  cleanUps.push(() => redis.stop());
  redisUrl = redis.url;
});
beforeAll(async () => {
  if (!hasServer('postgres')) return;
  const postgres = await sharedPostgres();
  cleanUps.push(() => postgres.stop());
  const setUp = await new DataSource({ type: 'postgres', url: postgres.url }).initialize();
  await setUp.query('DROP SCHEMA IF EXISTS examples CASCADE; CREATE SCHEMA examples');
  await setUp.destroy();
  const extra = { options: '-c search_path=examples' };
  dataSource = await new DataSource({ type: 'postgres', url: postgres.url, extra }).initialize();
  cleanUps.push(() => dataSource.destroy());
  await dataSource.query(`CREATE TABLE account (id int PRIMARY KEY, balance int); CREATE TABLE orders (id int, paid boolean);
    CREATE TABLE shipment (order_id int UNIQUE); INSERT INTO orders VALUES (1, false)`);
  for (const statement of postgresSchema({ feature: 'once' })) await dataSource.query(statement);
}, 90_000);
afterEach(() => {
  modules = [];
});
afterAll(async () => {
  for (const cleanUp of cleanUps.reverse()) await cleanUp();
});

const done = async (): Promise<void> => undefined;
const order = { id: 7, sku: 'tea', orderId: '7', items: [] };
/** What methods are called with, by the names of their parameters. */
const ARGUMENTS: Readonly<Record<string, unknown>> = {
  ...{ orderId: '7', userId: 'ada', id: '7', sku: 'tea', from: '1', to: '2', amount: 1, token: 't' },
  ...{ notice: { id: 'n1', orderId: 7 }, order, dto: order, event: order, command: order, job: { data: order } },
};

/** What the prelude declares without saying where it comes from. */
function declared(locks: LockService): Record<string, unknown> {
  const query = done;
  class ConfigService {
    getOrThrow = () => redisUrl;
  }
  @Module({ providers: [ConfigService], exports: [ConfigService] })
  class ConfigModule {}
  class Declared {}
  class SignatureGuard {
    canActivate = () => false;
  }
  class OrderService {
    @DistributedLock('order:<orderId>', { wait: '5s' })
    async pay(orderId: string): Promise<string> {
      return orderId;
    }
  }
  const self = {
    ...{ locks, dataSource, db: { query }, database: { query }, feed: of({ data: 1 }) },
    ...{ shop: { charge: done }, importFiles: done, report: done },
    ...{ computeTotal: done, transfer: done, book: done, payments: { send: () => of('paid') } },
  };
  return {
    ...{
      self,
      locks,
      dataSource,
      ConfigService,
      ConfigModule,
      SignatureGuard,
      id: 1,
      from: 1,
      to: 2,
    },
    ...{ OrderService, OrderDto: Declared, Order: Declared, Shop: Declared },
  };
}

async function scopeOf({ code }: Example, locks: LockService): Promise<Record<string, unknown>> {
  const used = new Set(code.match(/\b[A-Za-z_]\w+\b/g));
  const imports = [...importedNames(PRELUDE).filter(([name]) => used.has(name)), ...importedNames(code)];
  const scope = { ...declared(locks), ...(await importAll(imports)) };
  // Channels belong to the process, so a subscription would receive the events of later specs.
  if (scope.subscribe === subscribe) {
    scope.subscribe = (...args: Parameters<typeof subscribe>) => {
      subscribe(...args);
      cleanUps.push(() => unsubscribe(...args));
    };
  }
  const note = (module: DynamicModule): DynamicModule => {
    modules.push(module);
    return module;
  };
  scope.LockModule = {
    forRoot: (options: Parameters<typeof LockModule.forRoot>[0]) => note(LockModule.forRoot(options)),
    forRootAsync: (options: Parameters<typeof LockModule.forRootAsync>[0]) => note(LockModule.forRootAsync(options)),
  };
  return scope;
}

/** Calls the locked methods of an example that is a part of a class. */
async function callMethods(
  Made: new () => object,
  code: string,
  { self, locks }: Record<string, unknown>,
): Promise<void> {
  // These need a request, which the tests of each transport have.
  if (!/@(DistributedLock|OnOneInstance|WithoutOverlapping)/.test(code) || code.includes('<ctx.')) return;
  const object = withTestLocks(Object.assign(new Made(), self), locks as LockService);
  const methods = code.matchAll(/^(?:async )?(\w+)\((.*)\).* \{/gm);
  for (const [, name, parameters] of methods) {
    // A destructured parameter gets the order.
    const plain = parameters!.replaceAll(/@\w+\(.*?\) (?=\w+\??:|\{)/g, '').replace(/^\{.*?\}: \{.*?\}/, 'order: ');
    const values = [...plain.matchAll(/(\w+)\??: /g)].map(([, parameter]) => ARGUMENTS[parameter!]);
    expect(values).not.toContain(undefined);
    await (object as Record<string, (...args: unknown[]) => unknown>)[name!]!(...values);
  }
}

/** Starts what an example has made: modules, or classes that Nest creates. */
async function start(made: Record<string, new () => object>): Promise<void> {
  const classes = Object.values(made);
  const whole = classes.filter(
    (type) => Reflect.hasMetadata('imports', type) || Reflect.hasMetadata('providers', type),
  );
  const database = {
    module: class {},
    global: true,
    providers: [{ provide: DataSource, useValue: dataSource }],
    exports: [DataSource],
  };
  if (whole.length > 0 || modules.length > 0) {
    const locks = modules.length > 0 ? [] : [LockModule.forRoot({ store: memoryStore() })];
    const imports = [database, ...locks, ...(whole.length > 0 ? whole : modules)];
    const app = await NestFactory.createApplicationContext(
      { module: class {}, imports },
      { logger: silent, abortOnError: false },
    );
    if (whole.length === 0) await app.get(LockService, { strict: false }).withLock('example', done);
    await app.close();
    return;
  }
  const controllers = classes.filter((type) => Reflect.hasMetadata('path', type));
  const builder = Test.createTestingModule({
    imports: [LockModule.forRoot({ store: memoryStore() })],
    controllers,
    providers: classes.filter((type) => !controllers.includes(type)),
  });
  const module = await builder
    .useMocker(() => ({}))
    .setLogger(silent)
    .compile();
  await module.init();
  await module.close();
}

it.each(withServers.map((example) => ({ example, place: `${example.file}:${example.line}` })))(
  '$place',
  async ({ example }) => {
    const code = example.code.replaceAll('redis://localhost:6379', redisUrl);
    const scope = await scopeOf({ ...example, code }, fakeLockService());
    for (const fragment of fragments({ ...example, code })) {
      const made: Runnable = compiled(fragment, scope);
      if (fragment.kind === 'members') await callMethods(made as new () => object, fragment.body, scope);
      else
        await start(
          ((await (made as () => Promise<unknown>).call(scope.self)) ?? {}) as Record<string, new () => object>,
        );
    }
  },
);

it('are most of all examples', () => expect(here.length).toBeGreaterThan(50));
