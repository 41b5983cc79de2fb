// Follows the README's quick start in a project made by `nest new`. The tests are steps that build on one another.
import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { RedisServer } from '../../tools/servers/redis/redis-server.js';
import { run, TIMEOUT_MS, useSandbox } from './project.js';

jest.setTimeout(TIMEOUT_MS);

const GENERATOR = ['@nestjs/cli@12.0.15', '@nestjs/schematics@12.0.17'];
/** Optional peers that the application already has, in versions that the stores do not support. */
const OLD_CLIENTS = { redis: '4.7.1', pg: '8.0.3', mysql2: '2.3.3' };
/** Large development tools of the scaffold that no step runs. */
const UNUSED_TOOLS = /^(@nestjs\/mau|@vitest\/coverage-v8|oxlint.*|prettier)$/;
/** The defaults of Vitest are too short for a busy machine. */
const VITEST_FLAGS = ['--', '--hookTimeout=120000', '--testTimeout=120000', '--no-color'];

const readme = readFileSync('README.md', 'utf8');

function fromReadme(pattern: RegExp): string {
  const found = pattern.exec(readme)?.[1];
  if (found === undefined) throw new Error(`README.md has nothing that matches ${pattern}.`);
  return found;
}

const quickStart = {
  packages: fromReadme(/^npm install (nestjs-distributed-lock .*redis.*)$/m).split(' '),
  module: fromReadme(/^```ts\n([^`]*LockModule\.forRoot\(\{ store: redisStore[^`]*class AppModule[^`]*)```/m),
  method: fromReadme(/^( *@DistributedLock\('order:<orderId>'.*\n *async pay\([^]*?^ {2}\})/m),
  testImports: fromReadme(/`(imports: \[LockModule\.forRoot\(testLocks.*?\])`/),
};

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
  edit(
    'src/app.module.ts',
    /^[^]*$/,
    () =>
      quickStart.module
        .replace('redis://localhost:6379', redis.url)
        .replace(/^\}\)$/m, '  controllers: [AppController],\n  providers: [AppService],\n})'),
    "import { AppController } from './app.controller.js';\nimport { AppService } from './app.service.js';\n",
  );
  // The method reports to the test, which decides when it returns.
  const body = 'if (process.env.BANK_URL) await fetch(`${process.env.BANK_URL}/${orderId}`);';
  edit(
    'src/app.service.ts',
    /class AppService \{/,
    (start) => `${start}\n${quickStart.method.replace(/\}$/, () => `${body}\n}`)}`,
    "import { DistributedLock } from 'nestjs-distributed-lock';\n",
  );
  edit(
    'src/app.controller.ts',
    /@Get\(\)/,
    (get) => `@Post(':id') pay(@Param('id') id: string) { return this.appService.pay(id); }\n${get}`,
    "import { Param, Post } from '@nestjs/common';\n",
  );
  edit(
    'src/main.ts',
    /await app\.listen\(.*/,
    () => "await app.listen(0, '127.0.0.1');\nconsole.log(`Listening on ${await app.getUrl()}.`);",
  );
});

it("fails the scaffold's unit test with an error that names the README's fix", async () => {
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

it("passes the scaffold's e2e test, with a second test that starts another application", async () => {
  const second = "it('pays', () => request(app.getHttpServer()).post('/7').expect(201));";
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

it('runs one payment per order across two instances', async () => {
  const charged: string[] = [];
  const bank = createServer((request, response) => {
    if (charged.push(request.url!) > 1) response.end();
  }).listen(0, '127.0.0.1');
  await once(bank, 'listening');
  cleanups.push(async () => bank.close().closeAllConnections());
  const bankUrl = `http://127.0.0.1:${(bank.address() as AddressInfo).port}`;
  await inProject('npm', 'run', 'build');
  const [first, second] = await Promise.all([startInstance(bankUrl), startInstance(bankUrl)]);
  const pay = async (instance: string, id: number) => (await fetch(`${instance}/${id}`, { method: 'POST' })).status;

  const reachedBank = once(bank, 'request') as Promise<[unknown, ServerResponse]>;
  const holder = pay(first, 1);
  const [, pending] = await reachedBank;
  // 503 if the machine stalls just as the wait ends. In both cases the method must not run.
  expect([423, 503]).toContain(await pay(second, 1));
  expect(await pay(second, 2)).toBe(201);
  pending.end();
  expect(await holder).toBe(201);
  expect(await pay(second, 1)).toBe(201);
  expect(charged).toEqual(['/1', '/2', '/1']);
});

/** Starts the built application, and returns its URL once it listens. */
function startInstance(bankUrl: string): Promise<string> {
  const child = spawn(process.execPath, ['dist/main'], { cwd: sandbox.path('shop'), env: { BANK_URL: bankUrl } });
  const closed = once(child, 'close');
  cleanups.push(() => {
    child.kill('SIGKILL');
    return closed;
  });
  return new Promise((resolve, reject) => {
    let log = '';
    const append = (data: Buffer) => {
      log += data.toString();
      const url = /Listening on (http:\S+:\d+)\./.exec(log)?.[1];
      if (url) resolve(url);
    };
    child.stdout.on('data', append);
    child.stderr.on('data', append);
    closed.then(() => reject(new Error(`The instance exited:\n${log}`)), reject);
  });
}
