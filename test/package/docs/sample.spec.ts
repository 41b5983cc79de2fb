// Follows sample-app/README.md in a copy of the repository, so that nothing is rebuilt while other specs read it.
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { blocksOf, outputPattern } from '../../support/documentation.js';
import { until } from '../../support/time.js';
import { ProcessGroup } from '../process-group.js';
import { npm, run, TIMEOUT_MS } from '../project.js';

const README = 'sample-app/README.md';
const readme = readFileSync(README, 'utf8');
const blocks = (language: string) =>
  blocksOf({ file: README, text: readme })
    .filter((block) => block.language === language)
    .map(({ code }) => code.trim());

const [START = '', PAY_TWICE = '', START_ON_REDIS = '', START_SECOND = ''] = blocks('sh');
const payments = PAY_TWICE.match(/^curl [^&\n]+/gm)!;

/** The commands in the README's console blocks, each with the output below it. They build on one another. */
const examples = blocks('console')
  .flatMap((block) => block.split(/^\$ /m).slice(1))
  .map((example) => {
    const [command = '', ...output] = example.trim().split(/(?<!\\)\n/);
    return { command, output: output.join('\n'), path: /localhost:3000(\S+)/.exec(command)?.[1] };
  });

let clone: string;
const started: Instance[] = [];

/** A start command of the README, on a free port. The leader of its group is npm. */
class Instance extends ProcessGroup {
  constructor(command: string) {
    const { PATH, HOME } = process.env;
    super('env', command.replace('PORT=3001', 'PORT=0').split(' '), { cwd: clone, env: { PATH, HOME, PORT: '0' } });
    started.push(this);
  }

  static async start(command: string): Promise<Instance> {
    const instance = new Instance(command);
    await until(() => instance.host !== '' || instance.isClosed, TIMEOUT_MS);
    if (instance.isClosed) throw new Error(`${command} exited:\n${instance.log}`);
    return instance;
  }

  get host(): string {
    return /Listening on http:\/\/([\d.]+:\d+)\D/.exec(this.log)?.[1] ?? '';
  }

  async curl(command: string): Promise<string> {
    const local = command.replace('localhost:3000', this.host).replace('curl', "curl --noproxy '*'");
    return (await run('sh', ['-c', local])).trim();
  }
}

/**
 * Sends the README's two payments at once, with different spellings of the ID. Only a request that has waited for the
 * other finds the order paid.
 */
async function expectOneToWait(instances: readonly [Instance, Instance], orderId: string): Promise<void> {
  const spellings = [orderId, `00${orderId}`];
  const outputs = await Promise.all(
    instances.map((instance, index) => instance.curl(payments[index]!.replace('/42/', `/${spellings[index]}/`))),
  );
  const outcomes = (lines: string[]) => lines.map((line) => line.replace(/[\d.,]+/, '…')).sort();
  expect(outcomes(outputs)).toEqual(outcomes(blocks('text')[0]!.split('\n')));
}

beforeAll(() => {
  clone = mkdtempSync(join(tmpdir(), 'lock-sample-'));
  const filter = (path: string) => !/^(node_modules|dist|\.env)$|\.sqlite(-\w+)?$/.test(basename(path));
  for (const path of ['.npmrc', 'package.json', 'package-lock.json', 'lib', 'sample-app', 'scripts']) {
    cpSync(path, join(clone, path), { recursive: true, filter });
  }
  // scripts/bootstrap.mjs never installs into a link, and does not build a dist that is newer than the sources.
  symlinkSync(resolve('node_modules'), join(clone, 'node_modules'));
  cpSync('dist', join(clone, 'dist'), { recursive: true });
});
afterAll(async () => {
  await Promise.all(started.map((instance) => instance.stop('SIGKILL')));
  rmSync(clone, { recursive: true, force: true });
});

it.each(blocks('ts'))('code block %# is an excerpt of the file that is linked above it', (code) => {
  const links = readme.slice(0, readme.indexOf(code)).match(/(?<=\]\()src\/[^)]+/g)!;
  const unindented = (text: string) => text.replaceAll(/^ +/gm, '');
  expect(unindented(readFileSync(`sample-app/${links.at(-1)}`, 'utf8'))).toContain(unindented(code));
});

it('finds every command of the README', () => {
  expect(blocks('sh')).toHaveLength(4);
  expect([...payments, ...examples]).toHaveLength(readme.match(/\bcurl /g)!.length);
});

it('start:dev states the size of its installation before it begins', async () => {
  const fresh = join(clone, 'fresh');
  for (const path of ['package.json', 'sample-app/package.json', 'scripts/bootstrap.mjs'])
    cpSync(path, join(fresh, path));
  // Offline and with an empty cache, the installation fails at once.
  const args = ['run', 'start:dev', '--offline', `--cache=${join(fresh, 'cache')}`];
  await expect(npm(args, join(fresh, 'sample-app'))).rejects.toThrow(/about [\d.]+ GB[^]*ENOTCACHED/);
});

describe('on SQLite', () => {
  let first: Instance;
  let second: Instance;
  const reportRuns = async () => (JSON.parse(await first.curl('curl localhost:3000/jobs/report/runs')) as []).length;

  beforeAll(async () => {
    first = await Instance.start(START);
    second = await Instance.start(START_SECOND);
    // The README shows the job history, which is empty until the first tick.
    await until(async () => (await reportRuns()) > 0);
  }, TIMEOUT_MS);

  it('a second payment waits for the first, on the same instance or on another', async () => {
    await Promise.all([expectOneToWait([first, first], '42'), expectOneToWait([first, second], '43')]);
  });

  it.each(examples)('example $#: $path responds as documented', async ({ command, output }) => {
    expect(await first.curl(command)).toMatch(outputPattern(output));
  });

  it('logs no warnings while its jobs run', async () => {
    await until(async () => (await reportRuns()) >= 3);
    expect(first.log).not.toMatch(/WARN.*\[Lock/);
  });

  it('serves the lock inspector', async () => {
    expect((await fetch(`http://${first.host}/locks`)).status).toBe(200);
  });

  it('leaves no process behind after Ctrl-C, or after SIGTERM to npm alone', async () => {
    second.leader.kill('SIGTERM');
    await Promise.all([first.stop('SIGINT'), second.closed]);
    expect(first.log + second.log).not.toMatch(/error/i);
  });
});

describe('on Redis', () => {
  const startOn = (url: string) => START_ON_REDIS.replace('redis://localhost:6379', url);

  if (hasServer('redis')) {
    it('a second payment waits for the first', async () => {
      const redis = await RedisServer.start();
      try {
        const instance = await Instance.start(startOn(redis.url));
        await expectOneToWait([instance, instance], '44');
        await instance.stop('SIGINT');
      } finally {
        await redis.stop();
      }
    });
  }

  it('reports the cause if the server is not running', async () => {
    const instance = new Instance(startOn('redis://127.0.0.1:1'));
    await until(() => instance.log.includes('ECONNREFUSED') || instance.isClosed, 60_000);
    await instance.stop('SIGKILL');
    expect(instance.log).toMatch(/ERROR.*could not be opened.*ECONNREFUSED 127.0.0.1:1/);
  });
});
