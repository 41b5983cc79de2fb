// Follows sample-app/README.md outside the repository: copy, install the tarball, `nest start`, curl.
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { outputPattern, run, TIMEOUT_MS, useSandbox } from './project.js';

const readme = readFileSync('sample-app/README.md', 'utf8');

/** The commands in the README's console blocks, each with the output below it. They build on one another. */
const examples = [...readme.matchAll(/^```console\n([^]*?)^```$/gm)]
  .flatMap(([, block]) => block!.split(/^\$ /m).slice(1))
  .map((example) => {
    const [command = '', ...output] = example.trim().split(/(?<!\\)\n/);
    return { command, output: output.join('\n'), path: /localhost:3000(\S+)/.exec(command)?.[1] };
  });

let app: ChildProcess | undefined;
let closed: Promise<unknown>;
let host: string;
let log = '';

// Registered first, so that the application stops before its folder is removed.
afterAll(async () => {
  // npm starts the Nest CLI, which starts the application: signal the whole process group.
  if (app?.pid && app.exitCode === null) process.kill(-app.pid, 'SIGTERM');
  await closed;
});

const sandbox = useSandbox();

beforeAll(async () => {
  const folder = sandbox.path('shop');
  const filter = (path: string) => !/^(node_modules|dist|\.env)$|\.sqlite(-\w+)?$/.test(basename(path));
  cpSync('sample-app', folder, { recursive: true, filter });
  await run('npm', ['install', '--no-audit', '--no-fund', '--prefer-offline', sandbox.tarball], folder);
  host = await start(folder);
  // The README shows the job history, which is empty until the first tick.
  while ((await (await fetch(`http://${host}/jobs/report/runs`)).text()) === '[]') await setTimeout(100);
}, TIMEOUT_MS);

/** Runs `npm start` on a free port, and returns the host and port once the application listens. */
function start(cwd: string): Promise<string> {
  const { PATH, HOME } = process.env;
  const child = spawn('npm', ['start'], { cwd, env: { PATH, HOME, PORT: '0' }, detached: true });
  app = child;
  closed = once(child, 'close');
  return new Promise((resolve, reject) => {
    const append = (data: Buffer) => {
      log += data.toString();
      const address = /Listening on http:\/\/([\d.]+:\d+)\D/.exec(log)?.[1];
      if (address) resolve(address);
    };
    child.stdout.on('data', append);
    child.stderr.on('data', append);
    closed.then(() => reject(new Error(`npm start exited:\n${log}`)), reject);
  });
}

it('finds every curl command of the README', () => {
  expect(examples).toHaveLength(readme.match(/\bcurl /g)!.length);
});

it.each(examples)('example $#: $path responds as documented', async ({ command, output }) => {
  const response = await run('sh', [
    '-c',
    command.replace('localhost:3000', host).replace('curl', "curl --noproxy '*'"),
  ]);
  expect(response.trim()).toMatch(outputPattern(output));
});

it('logs no warnings while its jobs run', async () => {
  const runs = async () => ((await (await fetch(`http://${host}/jobs/report/runs`)).json()) as unknown[]).length;
  while ((await runs()) < 3) await setTimeout(100);
  expect(log).not.toMatch(/WARN.*\[Lock/);
});

it('serves the lock inspector', async () => {
  expect((await fetch(`http://${host}/locks`)).status).toBe(200);
});
