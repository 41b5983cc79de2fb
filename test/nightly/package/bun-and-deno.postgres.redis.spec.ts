// Runs the README's program and a payment callback on Bun and Deno, which imitate the modules of Node.js.
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import ts from 'typescript';
import { freePort, isListening } from '../../../tools/servers/ports.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { paymentModule } from '../../package/payment-module.js';
import { ProcessGroup } from '../../package/process-group.js';
import { USER_ENVIRONMENT } from '../../support/user-environment.js';
import { nestPackages, pinned, run, TIMEOUT_MS, useSandbox } from '../../package/project.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { exampleWith } from '../../support/documentation.js';
import { until } from '../../support/time.js';

jest.setTimeout(TIMEOUT_MS);

// The packages that `bun` and `deno` select from. Installing them directly needs no install script.
const { platform, arch } = process;
const BUN = {
  name: 'Bun',
  source: `@oven/bun-${platform}-${arch === 'arm64' ? 'aarch64' : arch}`,
  binary: 'bin/bun',
  flags: [],
};
const DENO = {
  name: 'Deno',
  source: `@deno/${platform}-${arch}${platform === 'linux' ? '-glibc' : ''}`,
  binary: 'deno',
  flags: ['run', '--allow-env', '--allow-net', '--allow-read', '--allow-sys'],
};
const RUNTIMES = [
  { ...BUN, version: '1.3.14' },
  { ...BUN, version: '1.5.0' },
  // Its v8.serialize() writes version 16 of the wire format.
  { ...DENO, version: '2.8.1' },
  { ...DENO, version: '2.9.6' },
];

const MAIN = `
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { AppModule } from './app.mjs';
import { PaymentModule } from './payment.mjs';
const app = await NestFactory.create({ module: class Shop {}, imports: [AppModule, PaymentModule] });
await app.listen(process.env.PORT, '127.0.0.1');
`;

const sandbox = useSandbox();
const cleanUps = useCleanUps();
let redis: RedisServer;
let postgres: PostgresServer;

function compile(file: string, code: string): void {
  const options = { target: ts.ScriptTarget.ES2025, experimentalDecorators: true, emitDecoratorMetadata: true };
  writeFileSync(sandbox.path('nest-12', file), ts.transpile(code, options));
}

beforeAll(async () => {
  [redis, postgres] = await Promise.all([RedisServer.start({ persist: true }), PostgresServer.start()]);
  const binaries = RUNTIMES.map(
    ({ name, source, version }) => `${name.toLowerCase()}-${version}@npm:${source}@${version}`,
  );
  await sandbox.install('runtimes', binaries);
  await sandbox.createProject(12, [...nestPackages(12, 'platform-express'), ...['ioredis', 'pg'].map(pinned)]);

  compile('payment.mjs', paymentModule(redis.url, { isSigned: true }));
  const program = exampleWith('class AppModule', 'README.md')
    .code.replace('redis://localhost:6379', redis.url)
    // A shorter payment leaves the second request a margin within its `wait`.
    .replace('3000', '1000')
    .replace(/^async function bootstrap[^]*/m, 'export { AppModule };');
  compile('app.mjs', program);
  compile('main.mjs', MAIN);
});
afterAll(() => Promise.all([redis?.stop(), postgres?.stop()]));

describe.each(RUNTIMES)('on $name $version', ({ name, version, binary, flags }) => {
  type Command = readonly [program: string, ...args: string[]];
  const own = (): Command => [sandbox.path(`runtimes/node_modules/${name.toLowerCase()}-${version}`, binary), ...flags];
  const node = (): Command => [process.execPath];
  const DIRECTIONS = [
    { direction: 'from Node.js', writer: node, reader: own },
    { direction: 'to Node.js', writer: own, reader: node },
  ];

  /** Starts an instance, and returns a function that sends it a request. */
  async function start([program, ...args] = own()) {
    const port = await freePort();
    const env = { ...USER_ENVIRONMENT, PORT: String(port) };
    const instance = new ProcessGroup(program, [...args, 'main.mjs'], { cwd: sandbox.path('nest-12'), env });
    cleanUps.push(() => instance.stop('SIGKILL'));
    await until(() => {
      if (instance.isClosed) throw new Error(`The instance exited:\n${instance.log}`);
      return isListening(port);
    }, TIMEOUT_MS);
    return async (path: string, body = {}) => {
      const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
      const response = await fetch(`http://127.0.0.1:${port}${path}`, request);
      return { status: response.status, body: await response.text() };
    };
  }

  it('two instances pay an order one after the other', async () => {
    const instances = await Promise.all([start(), start()]);
    const began = performance.now();
    const responses = await Promise.all(instances.map((post) => post('/orders/7/pay')));
    expect(responses).toEqual(Array(2).fill({ status: 201, body: '{"paid":7}' }));
    // A slow machine cannot fail a lower bound.
    expect(performance.now() - began).toBeGreaterThan(1_900);
  });

  it.each(DIRECTIONS)('responses are replayed $direction', async ({ writer, reader }) => {
    const [first, second] = await Promise.all([start(writer()), start(reader())]);
    const events = Array.from({ length: 10 }, () => ({ id: randomUUID() }));
    const responses = await Promise.all(events.map((event) => first('/payments', event)));
    expect(responses).toEqual(events.map(({ id }) => ({ status: 201, body: expect.stringContaining(id) })));
    expect(await Promise.all(events.map((event) => second('/payments', event)))).toEqual(responses);
  });

  it.each(DIRECTIONS)('the result of onceInTransaction() is replayed $direction', async ({ writer, reader }) => {
    const script = ['once-in-transaction.mjs', postgres.url, randomUUID()];
    const resultOn = ([program, ...args]: Command) => run(program, [...args, ...script], sandbox.path('nest-12'));
    const result = await resultOn(writer());
    expect(result).toContain('paidAt');
    expect(await resultOn(reader())).toBe(result);
  });

  it('is named in compatibility.md', () => {
    expect(readFileSync('docs/reference/compatibility.md', 'utf8')).toMatch(new RegExp(`${name} .*${version}`));
  });
});
