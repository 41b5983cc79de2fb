// Follows the quick start of each README in a project made by `nest new`. The tests build on one another.
import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { Redis } from 'ioredis';
import { freePort } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { examples, exampleWith } from '../../support/documentation.js';
import { until } from '../../support/time.js';
import { ProcessGroup } from '../process-group.js';
import { run, TIMEOUT_MS, USER_ENVIRONMENT, useSandbox } from '../project.js';

jest.setTimeout(TIMEOUT_MS);

const GENERATOR = ['@nestjs/cli@12.0.15', '@nestjs/schematics@12.0.17'];
/** Optional peers that the application already has, in versions that the stores do not support. */
const OLD_CLIENTS = { redis: '4.7.1', pg: '8.0.3', mysql2: '2.3.3' };
/** Large development tools of the scaffold that no step runs. */
const UNUSED_TOOLS = /^(@nestjs\/mau|@vitest\/coverage-v8|oxlint.*|prettier)$/;
/** The defaults of Vitest are too short for a busy machine. */
const VITEST_FLAGS = ['--', '--hookTimeout=120000', '--testTimeout=120000', '--no-color'];

function quickStartOf(file: string) {
  const readme = readFileSync(file, 'utf8');
  const find = (pattern: RegExp): string => {
    const found = pattern.exec(readme)?.[1];
    if (found === undefined) throw new Error(`${file} has nothing that matches ${pattern}.`);
    return found;
  };
  return {
    packages: find(/^npm install (nestjs-distributed-lock .*)$/m).split(' '),
    module: find(/^\/\/ src\/app\.module\.ts.*\n([^]*?)^```/m),
    main: find(/^\/\/ src\/main\.ts\n([^]*?)^```/m),
    environment: find(/^(# \.env\n[^]*?)^```/m),
    start: find(/`(npm start)`/),
    route: find(/`curl -X POST localhost:3001(.*?)`/),
    paymentRecipe: find(/^```ts\n(import \{ IdempotencyModule[^]*?)^```/m),
    testImports: find(/`(imports: \[LockModule\.forRoot\(testLocks.*?\])`/),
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

let redisUrl: string;
/** The sources of the scaffold that the quick start changes, by file. */
const scaffold = new Map<string, string>();

beforeAll(async () => {
  await sandbox.install('generator', GENERATOR);
  const nest = sandbox.path('generator/node_modules/@nestjs/cli/bin/nest.js');
  const offline = ['--skip-install', '--skip-git', '--skip-skills', '--no-observe'];
  await run(process.execPath, [nest, 'new', 'shop', '-p', 'npm', '--no-interactive', ...offline], sandbox.path());

  edit('package.json', /^[^]*$/, (text) => {
    const manifest = JSON.parse(text) as Record<'dependencies' | 'devDependencies', object>;
    const tools = Object.entries(manifest.devDependencies).filter(([name]) => !UNUSED_TOOLS.test(name));
    const dependencies = { ...manifest.dependencies, ...OLD_CLIENTS };
    return JSON.stringify({ ...manifest, dependencies, devDependencies: Object.fromEntries(tools) });
  });
  const packages = quickStart.packages.map((name) => (name === 'nestjs-distributed-lock' ? sandbox.tarball : name));
  const flags = ['--legacy-peer-deps=false', '--no-audit', '--no-fund', '--prefer-offline'];
  await inProject('npm', 'install', ...flags, ...packages);

  const redis = await RedisServer.start();
  cleanups.push(() => redis.stop());
  redisUrl = redis.url;
  for (const file of ['src/app.module.ts', 'src/main.ts'])
    scaffold.set(file, readFileSync(sandbox.path('shop', file), 'utf8'));
});

it.each(['README.md', 'README-zh-CN.md'])('%s: two instances pay an order one after the other', async (file) => {
  const { packages, module, main, environment, start, route } = quickStartOf(file);
  expect(packages).toEqual(quickStart.packages);
  for (const [path, source] of scaffold) writeFileSync(sandbox.path('shop', path), source);
  addToAppModule(module);
  edit('src/main.ts', /await app\.listen\(/, (listen) => main + listen);
  const instances = [await startInstance(start, environment), await startInstance(start, environment)] as const;
  // A later test needs a project without it.
  rmSync(sandbox.path('shop/.env'));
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

  // With the shutdown hooks, a deploy lets the holder finish.
  const last = pay(instances[0]);
  await exists('{lock::order:7}');
  await Promise.all(instances.map(({ group }) => group.stop('SIGTERM')));
  expect(await last).toBe(201);
  expect(await redis.exists('{lock::order:7}')).toBe(0);
});

it("fails the scaffold's unit test with an error that names the README's fix", async () => {
  edit(
    'src/app.service.ts',
    /class AppService \{/,
    (start) => `${start}\n@DistributedLock('order:<orderId>') async pay(orderId: string) { return orderId; }`,
    "import { DistributedLock } from 'nestjs-distributed-lock';\n",
  );
  await expect(inProject('npm', 'test', ...VITEST_FLAGS)).rejects.toThrow(quickStart.testImports);
});

it("passes the scaffold's unit test with that fix", async () => {
  edit(
    'src/app.controller.spec.ts',
    /createTestingModule\(\{/,
    (start) => `${start} ${quickStart.testImports},`,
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

it("starts the first recipe on a stock Redis with the README's .env, and refuses to without its NODE_ENV", async () => {
  const restore = addPaymentRecipe(redisUrl);
  const { start, environment } = quickStart;
  const { url, group } = await startInstance(start, environment);
  expect((await fetch(`${url}/payments`, { method: 'POST' })).status).toBe(403);
  await group.stop('SIGKILL');

  const inProduction = startInstance(start, environment.replace(/^NODE_ENV=.*/m, ''));
  await expect(inProduction).rejects.toThrow('neither an append-only file nor a replica');
  rmSync(sandbox.path('shop/.env'));
  restore();
});

it("passes the scaffold's e2e test with the first recipe and no Redis only with the guide's overrides", async () => {
  const e2e = () => inProject('npm', 'run', 'test:e2e', ...VITEST_FLAGS);
  await expect(e2e()).rejects.toThrow('REDIS_URL');

  const spec = 'test/app.e2e-spec.ts';
  const original = readFileSync(sandbox.path('shop', spec));
  const restore = addPaymentRecipe(`redis://127.0.0.1:${await freePort()}`);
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

/** Adds the README's payment module to the application, and returns the function that removes it. */
function addPaymentRecipe(url: string): () => void {
  const module = 'src/app.module.ts';
  const original = readFileSync(sandbox.path('shop', module));
  const recipe = quickStart.paymentRecipe.replace('redis://localhost:6379', url);
  const nest = "import { Body, Controller, Module, Post, UseGuards } from '@nestjs/common';\n";
  const guard = 'class SignatureGuard { canActivate = () => false; }\n';
  writeFileSync(sandbox.path('shop/src/payment.ts'), nest + guard + recipe);
  edit(module, /imports: \[/, (start) => `${start}PaymentModule, `, "import { PaymentModule } from './payment.js';\n");
  return () => writeFileSync(sandbox.path('shop', module), original);
}

interface Instance {
  readonly url: string;
  readonly group: ProcessGroup;
}

/** Runs the README's start command with its `.env` file, on a free port, and waits until the application listens. */
async function startInstance(command: string, environment: string): Promise<Instance> {
  const port = await freePort();
  const local = environment.replace('redis://localhost:6379', redisUrl).replace('PORT=3001', `PORT=${port}`);
  writeFileSync(sandbox.path('shop/.env'), local);
  const group = new ProcessGroup('sh', ['-c', command], { cwd: sandbox.path('shop'), env: USER_ENVIRONMENT });
  cleanups.push(() => group.stop('SIGKILL'));

  const url = `http://localhost:${port}`;
  await until(async () => {
    if (group.isClosed) throw new Error(`The instance exited:\n${group.log}`);
    return fetch(url).then(Boolean, () => false);
  }, TIMEOUT_MS);
  return { url, group };
}
