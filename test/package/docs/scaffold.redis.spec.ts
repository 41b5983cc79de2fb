// Runs the program of each README in projects made by `nest new`, and then adds locks to the scaffold's own module and
// tests. The tests build on one another.
import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import { Redis } from 'ioredis';
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { freePort } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { examples, exampleWith } from '../../support/documentation.js';
import { until } from '../../support/time.js';
import { paymentModule } from '../payment-module.js';
import { ProcessGroup } from '../process-group.js';
import { USER_ENVIRONMENT } from '../../support/user-environment.js';
import { pinned, run, TIMEOUT_MS, useSandbox } from '../project.js';

jest.setTimeout(TIMEOUT_MS);

const GENERATOR = ['@nestjs/cli@12.1.0', '@nestjs/schematics@12.1.0'];
const OLDER_GENERATORS = [
  { nest: 10, cli: '@nestjs/cli@10.4.9' },
  { nest: 11, cli: '@nestjs/cli@11.0.13' },
];
/** The development tools that `npm start` needs. */
const BUILD_TOOLS = /^(@nestjs\/cli|typescript|@types\/(node|express))$/;
/** Optional peers that the application already has, in versions that the stores do not support. */
const OLD_CLIENTS = { redis: '4.7.1', pg: '8.0.3', mysql2: '2.3.3' };
/** Large development tools of the scaffold that no step runs. */
const UNUSED_TOOLS = /^(@nestjs\/mau|@vitest\/coverage-v8|oxlint.*|prettier)$/;
const INSTALL = ['install', '--legacy-peer-deps=false', '--no-audit', '--no-fund', '--prefer-offline'];
/** The defaults of Vitest are too short for a busy machine. */
const VITEST_FLAGS = ['--', '--hookTimeout=120000', '--testTimeout=120000', '--no-color'];

/** A module whose store is configured from the environment, as in a real application. */
const CONFIGURED_MODULE = `
import { Controller, Module, Param, ParseIntPipe, Post } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { DistributedLock, LockModule } from 'nestjs-distributed-lock';
import { redisStore } from 'nestjs-distributed-lock/redis';

@Controller('orders')
export class OrderController {
  @Post(':orderId/pay')
  @DistributedLock('order:<orderId>')
  async pay(@Param('orderId', ParseIntPipe) orderId: number) {
    return { paid: orderId };
  }
}

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({ store: redisStore({ url: config.getOrThrow('REDIS_URL') }) }),
    }),
  ],
  controllers: [OrderController],
})
export class AppModule {}
`;
/** The fix that an error names when a unit test has no module. */
const TEST_IMPORTS = 'imports: [LockModule.forRoot(testLocks().options)]';

function quickStartOf(file: string) {
  const readme = readFileSync(file, 'utf8');
  const find = (pattern: RegExp): string => {
    const found = pattern.exec(readme)?.[1];
    if (found === undefined) throw new Error(`${file} has nothing that matches ${pattern}.`);
    return found;
  };
  return {
    packages: find(/^npm install (nestjs-distributed-lock .*)$/m).split(' '),
    main: find(/^(\/\/ src\/main\.ts\n[^]*?)^```/m),
    start: find(/`PORT=3001 (npm start)`/),
    route: find(/`curl -X POST localhost:3001(.*?)`/),
  };
}

const quickStart = quickStartOf('README.md');

const cleanups: (() => Promise<unknown>)[] = [];
// Registered first, so that the instances stop before their folder is removed.
afterAll(async () => {
  for (const cleanup of cleanups.reverse()) await cleanup();
});

const sandbox = useSandbox();
const inProject = (program: string, ...args: string[]) => run(program, args, sandbox.path('shop'));

/** Replaces text in a file of the project, and adds `imports` at its top. */
function edit(file: string, pattern: RegExp, replace: (match: string) => string, imports = ''): void {
  const path = sandbox.path('shop', file);
  const source = readFileSync(path, 'utf8');
  expect(source).toMatch(pattern);
  writeFileSync(path, imports + source.replace(pattern, replace));
}

/** Adds the declarations, imports and controllers of an example to the scaffold's module. */
function addToAppModule(example: string): void {
  const [, declarations, imports, controllers] =
    /^([^]*)@Module\(\{\s*imports: \[([^]*)\],\s*controllers: \[(.*)\]/.exec(example)!;
  edit('src/app.module.ts', /import \{ Module \} from .*\n/, () => '');
  edit('src/app.module.ts', /@Module\(\{\s*imports: \[/, (start) => declarations + start + imports);
  edit('src/app.module.ts', /controllers: \[/, (start) => `${start}${controllers}, `);
}

/** Creates a project with `nest new`, and installs the README's packages in it. */
async function createProject(
  name: string,
  { generator, flags = [], isUsed, dependencies = {} }: ProjectOptions,
): Promise<void> {
  await sandbox.install(`${name}-generator`, generator);
  const nest = sandbox.path(`${name}-generator/node_modules/@nestjs/cli/bin/nest.js`);
  const args = [nest, 'new', name, '-p', 'npm', '--skip-install', '--skip-git', ...flags];
  await run(process.execPath, args, sandbox.path());

  const path = sandbox.path(name, 'package.json');
  const manifest = JSON.parse(readFileSync(path, 'utf8')) as Record<'dependencies' | 'devDependencies', object>;
  manifest.dependencies = { ...manifest.dependencies, ...dependencies };
  manifest.devDependencies = Object.fromEntries(
    Object.entries(manifest.devDependencies).filter(([tool]) => isUsed(tool)),
  );
  writeFileSync(path, JSON.stringify(manifest));
  const packages = quickStart.packages.map((name) => (name === 'nestjs-distributed-lock' ? sandbox.tarball : name));
  await run('npm', [...INSTALL, ...packages], sandbox.path(name));
}

let redisUrl: string;

beforeAll(async () => {
  await createProject('shop', {
    generator: GENERATOR,
    flags: ['--no-interactive', '--skip-skills', '--no-observe'],
    isUsed: (tool) => !UNUSED_TOOLS.test(tool),
    dependencies: OLD_CLIENTS,
  });
  const redis = await RedisServer.start();
  cleanups.push(() => redis.stop());
  redisUrl = redis.url;
});

it.each(['README.md', 'README-zh-CN.md'])('%s: two instances pay an order one after the other', async (file) => {
  expect(quickStartOf(file).packages).toEqual(quickStart.packages);
  await expectProgramToLock(file, 'shop');
});

it.each(OLDER_GENERATORS)("the README's program also runs on Nest $nest", async ({ nest, cli }) => {
  const project = `shop-${nest}`;
  await createProject(project, { generator: [cli], isUsed: (tool) => BUILD_TOOLS.test(tool) });
  const core = readFileSync(sandbox.path(project, 'node_modules/@nestjs/core/package.json'), 'utf8');
  expect(core).toContain(`"version": "${nest}.`);
  await expectProgramToLock('README.md', project);
});

async function expectProgramToLock(readme: string, project: string): Promise<void> {
  const { main, start, route } = quickStartOf(readme);
  const path = sandbox.path(project, 'src/main.ts');
  const original = readFileSync(path);
  writeFileSync(path, main.replace('redis://localhost:6379', redisUrl));
  const instances = [await startInstance(start, project), await startInstance(start, project)] as const;
  writeFileSync(path, original);
  const pay = async ({ url }: Instance, path = route) => (await fetch(url + path, { method: 'POST' })).status;
  const redis = new Redis(redisUrl);
  cleanups.push(async () => redis.disconnect());
  const exists = (key: string) => until(async () => (await redis.exists(key)) === 1);

  const began = performance.now();
  // Another spelling of the ID must not avoid the lock.
  const payments = Promise.all([pay(instances[0]), pay(instances[1], route.replace('/7/', '/007/'))]);
  await exists('{lock::order:7}:queue');
  expect(await payments).toEqual([201, 201]);
  // Each takes three seconds. A slow machine cannot fail a lower bound.
  expect(performance.now() - began).toBeGreaterThan(5_900);

  // A deploy lets the holder finish.
  const last = pay(instances[0]);
  await exists('{lock::order:7}');
  await Promise.all(instances.map(({ group }) => group.stop('SIGTERM')));
  expect(await last).toBe(201);
  expect(await redis.exists('{lock::order:7}')).toBe(0);
}

it("fails the scaffold's unit test with an error that names the fix", async () => {
  await inProject('npm', ...INSTALL, pinned('@nestjs/config'));
  addToAppModule(CONFIGURED_MODULE);
  edit(
    'src/app.service.ts',
    /class AppService \{/,
    (start) => `${start}\n@DistributedLock('order:<orderId>') async pay(orderId: string) { return orderId; }`,
    "import { DistributedLock } from 'nestjs-distributed-lock';\n",
  );
  await expect(inProject('npm', 'test', ...VITEST_FLAGS)).rejects.toThrow(TEST_IMPORTS);
});

it("passes the scaffold's unit test with that fix", async () => {
  edit(
    'src/app.controller.spec.ts',
    /createTestingModule\(\{/,
    (start) => `${start} ${TEST_IMPORTS},`,
    "import { LockModule } from 'nestjs-distributed-lock';\nimport { testLocks } from 'nestjs-distributed-lock/testing';\n",
  );
  await inProject('npm', 'test', ...VITEST_FLAGS);
});

it('compiles and passes the examples of the testing guide', async () => {
  const [first] = examples('ts').filter(({ file }) => file === 'docs/guides/testing.md');
  const [ownFile, others] = ['src/first.spec.ts', 'src/others.spec.ts'];
  writeFileSync(sandbox.path('shop', ownFile), first!.code);
  cpSync('test/e2e/testing/testing.spec.ts', sandbox.path('shop', others));
  edit(others, /import .* from '@jest\/globals';/, () => '');
  edit(others, /import \{ silent \} .*/, () => 'const silent = { log() {}, warn() {}, error() {} };');
  edit(others, /it\('matches the examples[^]*/, () => '');
  // The guide says that Vitest emits decorator metadata here.
  edit(others, /@Inject\(\w+\) /g, () => '');

  await inProject('npx', 'tsc', '--noEmit', '--incremental', 'false');
  expect(await inProject('npm', 'test', ...VITEST_FLAGS)).toMatch(/Test Files +3 passed/);
  for (const file of [ownFile, others]) rmSync(sandbox.path('shop', file));
});

it('starts a payment callback on a stock Redis with NODE_ENV in .env, and refuses to without it', async () => {
  const restore = addPaymentModule(redisUrl);
  writeFileSync(sandbox.path('shop/.env'), `REDIS_URL=${redisUrl}\nNODE_ENV=development\n`);
  const { url, group } = await startInstance(quickStart.start, 'shop');
  expect((await fetch(`${url}/payments`, { method: 'POST' })).status).toBe(403);
  await group.stop('SIGKILL');

  writeFileSync(sandbox.path('shop/.env'), `REDIS_URL=${redisUrl}\n`);
  const inProduction = startInstance(quickStart.start, 'shop');
  await expect(inProduction).rejects.toThrow('neither an append-only file nor a replica');
  rmSync(sandbox.path('shop/.env'));
  restore();
});

it("passes the scaffold's e2e test with a payment callback and no Redis only with the guide's overrides", async () => {
  const e2e = () => inProject('npm', 'run', 'test:e2e', ...VITEST_FLAGS);
  await expect(e2e()).rejects.toThrow('REDIS_URL');

  const spec = 'test/app.e2e-spec.ts';
  const original = readFileSync(sandbox.path('shop', spec));
  const restore = addPaymentModule(`redis://127.0.0.1:${await freePort()}`);
  const { code } = exampleWith('overrideProvider(LOCK_MODULE_OPTIONS)');
  const [imports, statement] = code.split('\n\n');
  edit(spec, /const moduleFixture[^;]*;/, () => statement!, `${imports}\n`);
  await e2e();
  writeFileSync(sandbox.path('shop', spec), original);
  restore();
});

it("passes the scaffold's e2e test, with a second test that starts another application", async () => {
  const second = `it('pays', () => request(app.getHttpServer()).post('${quickStart.route}').expect(201));`;
  writeFileSync(sandbox.path('shop/.env'), `REDIS_URL=${redisUrl}\n`);
  edit('test/app.e2e-spec.ts', /afterEach\(/, (hook) => `${second}\n${hook}`);
  expect(await inProject('npm', 'run', 'test:e2e', ...VITEST_FLAGS)).toContain('2 passed');
});

it('names the required version when a store needs one of the old clients', async () => {
  const script = `
    import { postgresStore } from 'nestjs-distributed-lock/postgres';
    import { mysqlStore } from 'nestjs-distributed-lock/mysql';
    for (const store of [postgresStore({ connection: 'postgres://127.0.0.1:1/a' }), mysqlStore({ connection: 'mysql://127.0.0.1:1/a' })])
      await store.open().catch((error) => console.log(error.message));`;
  const output = await inProject(process.execPath, '--input-type=module', '--eval', script);
  expect(output).toContain('pg 8.11 or later');
  expect(output).toContain('mysql2 3 or later');
});

/** Adds a payment callback to the application, and returns the function that removes it. */
function addPaymentModule(url: string): () => void {
  const module = 'src/app.module.ts';
  const original = readFileSync(sandbox.path('shop', module));
  writeFileSync(sandbox.path('shop/src/payment.ts'), paymentModule(url, { isSigned: false }));
  edit(module, /imports: \[/, (start) => `${start}PaymentModule, `, "import { PaymentModule } from './payment.js';\n");
  return () => writeFileSync(sandbox.path('shop', module), original);
}

interface ProjectOptions {
  readonly generator: readonly string[];
  readonly flags?: readonly string[];
  /** Selects the development tools to install. */
  readonly isUsed: (tool: string) => boolean;
  readonly dependencies?: object;
}

interface Instance {
  readonly url: string;
  readonly group: ProcessGroup;
}

/** Runs the README's start command on a free port, and waits until the application listens. */
async function startInstance(command: string, project: string): Promise<Instance> {
  const port = await freePort();
  const options = { cwd: sandbox.path(project), env: USER_ENVIRONMENT };
  const group = new ProcessGroup('sh', ['-c', `PORT=${port} ${command}`], options);
  cleanups.push(() => group.stop('SIGKILL'));

  const url = `http://localhost:${port}`;
  await until(async () => {
    if (group.isClosed) throw new Error(`The instance exited:\n${group.log}`);
    return fetch(url).then(Boolean, () => false);
  }, TIMEOUT_MS);
  return { url, group };
}
