// The drain under the ways in which a process is started and stopped.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import { isListening } from '../../../tools/servers/ports.js';
import { compiled } from '../../support/compiled.js';
import { until } from '../../support/time.js';
import { soon, useApplications, WORKER } from './sigterm.js';
import type { Config } from './sigterm.worker.js';

const canUnshare = spawnSync('unshare', ['--pid', '--fork', 'true']).status === 0;
/** The `script` of macOS has other arguments. */
const hasScript = spawnSync('script', ['--quiet', '--command', 'true', '/dev/null']).status === 0;

const { cleanUps, prepare, heldKeys, queueOf } = useApplications();

/** Starts the application in a process group of its own, without a terminal, and sends it a charge. */
async function startCharge(commandOf: (args: string[]) => string[], given?: Partial<Config>) {
  const app = await prepare(given);
  const [program, ...args] = commandOf([compiled(WORKER), JSON.stringify(app.config)]);
  const child = spawn(program!, args, { detached: true });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (data: Buffer) => (output += data.toString()));
  let isClosed = false;
  // After every process that has inherited the output.
  const closed = once(child, 'close').finally(() => (isClosed = true));
  cleanUps.push(async () => isClosed || process.kill(-child.pid!, 'SIGKILL'));
  await until(() => isListening(app.config.port));
  const status = app.post('orders/7').then(
    (response) => response.status,
    () => 'cut off',
  );
  await app.reaches('charge 7 starts');
  const hasStoppedListening = () => until(async () => !(await isListening(app.config.port)));
  return { ...app, child, status, hasStoppedListening, ended: () => soon(closed), output: () => output };
}

const node = (args: string[]) => [process.execPath, ...args];

describe('SIGINT', () => {
  it('counts like SIGTERM without a terminal, as under PM2', async () => {
    const app = await startCharge(node);

    app.child.kill('SIGINT');
    await app.hasStoppedListening();
    app.go();

    expect([await app.status, await app.ended()]).toEqual([201, [null, 'SIGINT']]);
  });

  it('leaves SIGTERM to the drain if the application handles only SIGINT', async () => {
    const app = await startCharge((args) =>
      node(['--import', `data:text/javascript,process.on('SIGINT', () => {})`, ...args]),
    );
    app.child.kill('SIGINT');
    await sleep(300);
    expect(await isListening(app.config.port)).toBe(true);

    app.child.kill('SIGTERM');
    await app.hasStoppedListening();
    app.go();

    expect([await app.status, await app.ended()]).toEqual([201, [null, 'SIGTERM']]);
  });

  (hasScript ? it : it.skip).each(['', '< /dev/null'])('ends the process at once at a terminal %s', async (input) => {
    const quoted = (args: string[]) => args.map((arg) => `'${arg}'`).join(' ');
    const app = await startCharge((args) => ['script', '-q', '-c', `exec ${quoted(node(args))} ${input}`, '/dev/null']);
    const CTRL_C = '\x03';
    app.child.stdin.write(CTRL_C);
    expect(await soon(app.status)).toBe('cut off');
  });
});

describe('a worker of node:cluster', () => {
  const primary = `
    const cluster = require('node:cluster');
    cluster.setupPrimary({ exec: process.argv[1], args: [process.argv[2]], execArgv: [] });
    cluster.fork();`;
  type Application = Awaited<ReturnType<typeof startCharge>>;
  const exitOfPrimary = ({ child }: Application) => once(child, 'exit');

  it.each<[string, (app: Application) => unknown]>([
    ['the whole group, as under systemd', ({ child }) => process.kill(-child.pid!, 'SIGTERM')],
    ['only the primary', ({ child }) => child.kill('SIGTERM')],
    [
      'the primary, and much later the worker',
      async (app) => {
        app.child.kill('SIGTERM');
        await exitOfPrimary(app);
        await sleep(500);
        process.kill(app.pid(), 'SIGTERM');
      },
    ],
    [
      'the worker, while its primary can no longer receive',
      async (app) => {
        process.kill(app.pid(), 'SIGUSR2');
        await app.reaches('blocks');
        app.child.kill('SIGTERM');
      },
    ],
  ])('finishes its call if the signal reaches %s', async (_, stop) => {
    const app = await startCharge((args) => node(['-e', primary, ...args]));

    await stop(app);
    await sleep(500);
    app.go();

    expect(await app.status).toBe(201);
    expect(await app.ended()).not.toBe('still running');
    expect(app.output()).toBe('');
    expect(await heldKeys()).toEqual([]);
  });
});

(canUnshare ? describe : describe.skip)('process 1 of a container', () => {
  const inContainer = (args: string[]) => ['unshare', '--pid', '--kill-child', ...node(args)];
  const signal = ({ pid }: { pid?: number | undefined }, name: NodeJS.Signals) =>
    process.kill(Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8')), name);

  it('goes on serving, and stops only its ticks, leader and workers', async () => {
    const app = await startCharge(inContainer, {
      with: ['leader', 'cron', 'queue'],
      options: { shutdownTimeout: '1s' },
    });
    await app.reaches('leads');

    signal(app.child, 'SIGTERM');
    await app.reaches('booked by the leader');
    const job = await queueOf().add('decorated', 'account');
    await sleep(1_500);
    signal(app.child, 'SIGTERM');
    const ticks = () => app.steps().filter((step) => step === 'report starts');
    const before = ticks();
    await sleep(2_200);
    app.go();

    expect([await app.status, (await app.post('deposits/1/new')).status]).toEqual([201, 201]);
    expect([ticks(), await job.getState()]).toEqual([before, 'waiting']);
    expect(app.warnings()[0]).toMatch(/does not end process 1.*enableShutdownHooks.*init process/);
  });

  it('ignores SIGINT, which no SIGKILL follows', async () => {
    const app = await startCharge(inContainer, { with: ['leader'] });
    await app.reaches('leads');
    signal(app.child, 'SIGINT');
    await sleep(500);
    expect(await heldKeys()).toContain('leader');
  });

  it('finishes its call and ends with the hooks', async () => {
    const app = await startCharge(inContainer, { with: ['hooks'] });

    signal(app.child, 'SIGTERM');
    await sleep(300);
    app.go();

    expect([await app.status, await app.ended()]).toEqual([201, [0, null]]);
    expect(app.warnings()).toEqual([]);
  });
});

it('a worker thread, which receives no signal, does not delay the end', async () => {
  const main = `new (require('node:worker_threads').Worker)(process.argv[1], { argv: [process.argv[2]] })`;
  const app = await startCharge((args) => node(['-e', main, ...args]));
  app.child.kill('SIGTERM');
  expect(await app.ended()).toEqual([null, 'SIGTERM']);
});
