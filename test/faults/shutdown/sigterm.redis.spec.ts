// SIGTERM in an application that does not call enableShutdownHooks().
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeEach, describe, expect, it } from '@jest/globals';
import { Queue } from 'bullmq';
import { createLockService } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { freePort } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { compiled } from '../../support/compiled.js';
import { until } from '../../support/time.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands, Config } from './sigterm.worker.js';

const WORKER = 'test/faults/shutdown/sigterm.worker.ts';
/** Far below the `shutdownTimeout` of the tests that use it, so that only an early end passes. */
const SOON_MS = 5_000;
const PATIENT = { shutdownTimeout: '1m' };

const canUnshare = spawnSync('unshare', ['--pid', '--fork', 'true']).status === 0;

const cleanUps = useCleanUps();
let server: RedisServer;

beforeEach(async () => {
  server = await RedisServer.start();
  cleanUps.push(() => server.stop());
});

async function configOf(given: Partial<Config>) {
  const port = await freePort();
  const config: Config = {
    url: server.url,
    port,
    log: join(server.folder, `steps-${port}`),
    options: PATIENT,
    ...given,
  };
  writeFileSync(config.log, '');
  const steps = (): string[] => readFileSync(config.log, 'utf8').split('\n').slice(0, -1);
  return {
    config,
    steps,
    reaches: (step: string) => until(() => steps().includes(step)),
    go: () => writeFileSync(`${config.log}.go`, ''),
    post: (path: string) => fetch(`http://127.0.0.1:${port}/${path}`, { method: 'POST' }),
  };
}

async function start(given: Partial<Config> = {}) {
  const app = await configOf(given);
  const worker = await WorkerProcess.launch<Commands>(WORKER, app.config, ['--expose-gc']);
  cleanUps.push(() => worker.kill());
  /** Resolves once the process has handled the signal. */
  const signal = async () => {
    const ended = worker.terminate();
    await sleep(300);
    return { ended: Promise.race([ended, sleep(SOON_MS, 'still running', { ref: false })]) };
  };
  return { ...app, ...{ worker, remote: worker.remote, signal } };
}

async function heldKeys(prefix?: string): Promise<string[]> {
  await using locks = await createLockService({ store: redisStore({ url: server.url, prefix }), logger: false });
  return (await locks.list()).map(({ key }) => key);
}

describe('a running call', () => {
  it('sends its response, and its repeat does not charge again', async () => {
    const app = await start();
    const response = app.post('orders/7');
    await app.reaches('charge 7 starts');

    const { ended } = await app.signal();
    app.go();

    expect(await (await response).text()).toBe('charge 7');
    expect(await ended).toBe('SIGTERM');
    expect(app.steps()).toEqual(['charge 7 starts', 'booked 7', 'charge 7 ends']);
    expect(await heldKeys()).toEqual([]);
    const next = await start();
    expect(await (await next.post('orders/7')).text()).toBe('charge 7');
    expect(next.steps()).toEqual([]);
  });

  it.each(['withLock', 'acquire', 'resume', 'transaction', 'runJob', 'durableJob', 'campaign', 'event'] as const)(
    'of the kind %s makes its nested call, while a new one stays pending',
    async (kind) => {
      const app = await start();
      for (const key of kind === 'resume' ? ['old', 'new'] : []) await app.remote.detach(key);
      await app.remote.begin(kind, 'old');
      await app.reaches('old starts');

      const { ended } = await app.signal();
      await app.remote.begin(kind, 'new');
      await app.remote.begin('idempotent', 'new');
      await sleep(200);
      app.go();

      expect(await ended).toBe('SIGTERM');
      expect(app.steps().sort()).toEqual(['booked old', 'old ends', 'old returns', 'old starts']);
      expect(await heldKeys()).toEqual(kind === 'resume' ? ['new'] : []);
    },
  );

  it('is followed by the calls that were waiting for its key', async () => {
    const app = await start();
    for (let call = 0; call < 3; call += 1) await app.remote.begin('withLock', 'k');
    await app.reaches('k starts');

    const { ended } = await app.signal();
    app.go();

    expect(await ended).toBe('SIGTERM');
    expect(app.steps().filter((step) => step === 'k returns')).toHaveLength(3);
  });

  it('gets no more than shutdownTimeout. Its key is then freed, and its waiters have not failed', async () => {
    const app = await start({ options: { shutdownTimeout: '1s' } });
    for (const kind of ['withLock', 'withLock', 'idempotent', 'idempotent'] as const) await app.remote.begin(kind, 'k');
    await app.reaches('charge k starts');

    const since = performance.now();
    expect(await (await app.signal()).ended).toBe('SIGTERM');

    expect(performance.now() - since).toBeGreaterThan(1_000);
    expect(app.steps().sort()).toEqual(['charge k starts', 'k starts']);
    expect(await heldKeys()).toEqual([]);
  });

  it('does not keep the process from ending if the store has stalled', async () => {
    const app = await start({ options: { shutdownTimeout: '1s' } });
    await app.remote.begin('withLock', 'k');
    await app.reaches('k starts');
    await server.pause();
    cleanUps.push(async () => server.resume());
    expect(await (await app.signal()).ended).toBe('SIGTERM');
  });

  it('is cut off by a second signal', async () => {
    const app = await start();
    await app.remote.begin('withLock', 'k');
    await app.reaches('k starts');
    await app.signal();
    await app.remote.begin('withLock', 'new');

    expect(await (await app.signal()).ended).toBe('SIGTERM');
    expect(app.steps()).toEqual(['k starts']);
  });

  it('outlasts a signal that a parent passes on at once', async () => {
    const app = await start();
    await app.remote.begin('withLock', 'k');
    await app.reaches('k starts');
    await app.remote.signalTwice();

    await sleep(300);
    app.go();

    await app.reaches('k returns');
  });

  it('that waits for a second manual lock is not reported as a leak', async () => {
    const app = await start({ options: { shutdownTimeout: '2s' } });
    await app.remote.acquireTwice();
    await app.reaches('first starts');
    const { ended } = await app.signal();
    app.go();
    expect(await ended).toBe('SIGTERM');
    expect(app.steps()).toEqual(['first starts']);
  });

  it('is cut off at once with drainOnSigterm: false on one of the modules', async () => {
    const app = await start({ options: { ...PATIENT, drainOnSigterm: false } });
    await app.remote.begin('idempotent', 'k');
    await app.reaches('charge k starts');
    expect(await (await app.signal()).ended).toBe('SIGTERM');
  });

  it.each(['application', 'standalone'] as const)('of a second %s can call into the first', async (extra) => {
    const app = await start({ with: [extra] });
    await app.remote.begin('second', 'k');
    await app.reaches('k starts');

    const { ended } = await app.signal();
    await app.remote.begin('second', 'new');
    app.go();

    expect(await ended).toBe('SIGTERM');
    expect(app.steps()).toEqual(['k starts', 'booked k', 'k ends', 'k returns']);
    expect(await heldKeys('second')).toEqual([]);
  });
});

describe('the process', () => {
  it('ends at once if it is idle, also while its store has stalled', async () => {
    const app = await start();
    await server.pause();
    cleanUps.push(async () => server.resume());
    expect(await (await app.signal()).ended).toBe('SIGTERM');
    expect(app.steps()).toEqual([]);
  });

  it('answers a request that only reads, and starts none that can write', async () => {
    const app = await start();
    await app.remote.begin('withLock', 'k');
    await app.reaches('k starts');

    const { ended } = await app.signal();
    const response = app.post('deposits/1/new').catch(() => 'no response');
    expect(await (await fetch(`http://127.0.0.1:${app.config.port}/health`)).text()).toBe('up');
    expect(await Promise.race([response, sleep(300, 'pending')])).toBe('pending');
    app.go();

    expect([await ended, await response]).toEqual(['SIGTERM', 'no response']);
    expect(app.steps()).not.toContain('deposit new arrives');
  });

  it('claims no further tick, and its leader steps down', async () => {
    const app = await start({ with: ['leader', 'cron'] });
    await app.reaches('leads');
    await app.reaches('report starts');

    const { ended } = await app.signal();
    const started = app.steps().filter((step) => step === 'report starts');
    await app.reaches('booked by the leader');
    await sleep(2_200);
    expect(await heldKeys()).toEqual([]);
    app.go();

    expect(await ended).toBe('SIGTERM');
    expect(app.steps().filter((step) => step === 'report starts')).toEqual(started);
    expect(app.steps().filter((step) => step === 'report ends')).toHaveLength(started.length);
  });

  it('leaves a standby campaign() pending, whose rejection nothing may handle', async () => {
    const [leader, standby] = await Promise.all([start(), start()]);
    await leader.remote.begin('campaign', 'k');
    await leader.reaches('k starts');
    await standby.remote.begin('campaign', 'k');
    expect(await (await standby.signal()).ended).toBe('SIGTERM');
    expect(standby.steps()).toEqual([]);
  });

  it('keeps no listener once its application has closed', async () => {
    expect(await (await start()).remote.close()).toBe(0);
  });

  (canUnshare ? it : it.skip)('ends with status 143 as the first process of a container', async () => {
    const { config, reaches, go, post } = await configOf({});
    const command = ['--pid', '--kill-child', process.execPath, compiled(WORKER)];
    const parent = spawn('unshare', [...command, JSON.stringify(config)], { stdio: 'inherit' });
    cleanUps.push(async () => parent.kill('SIGKILL'));
    const exit = once(parent, 'exit');
    await until(() => post('none').then(Boolean, () => false));
    const response = post('orders/7');
    await reaches('charge 7 starts');

    process.kill(Number(readFileSync(`/proc/${parent.pid}/task/${parent.pid}/children`, 'utf8')), 'SIGTERM');
    await sleep(300);
    go();

    expect([(await response).status, (await exit)[0]]).toEqual([201, 143]);
  });
});

describe('under steady load', () => {
  const finished = (steps: string[], end: string) =>
    steps.flatMap((step) => new RegExp(`^deposit (.+) ${end}$`).exec(step)?.[1] ?? []).sort();

  it('a server answers each request that it has started, and fails none', async () => {
    const app = await start();
    const statuses = new Map<string, number>();
    const clients = Array.from({ length: 8 }, async (_, client) => {
      for (let count = 0; ; count += 1) {
        const id = `${client}-${count}`;
        const response = await app.post(`deposits/${client % 3}/${id}`).catch(() => undefined);
        if (response === undefined) return;
        statuses.set(id, response.status);
      }
    });
    await until(() => statuses.size > 30);

    expect(await (await app.signal()).ended).toBe('SIGTERM');

    await Promise.all(clients);
    expect(new Set(statuses.values())).toEqual(new Set([201]));
    expect([...statuses.keys()].sort()).toEqual(finished(app.steps(), 'starts'));
    expect(await heldKeys()).toEqual([]);
  });

  it.each(['decorated', 'manual'])(
    'a BullMQ worker with a %s lock completes its jobs, and fails none',
    async (name) => {
      const queue = new Queue('deposits', { connection: { url: server.url } });
      cleanUps.push(() => queue.close());
      await queue.addBulk(Array.from({ length: 2_000 }, (_, index) => ({ name, data: String(index % 3) })));
      const app = await start({ with: ['queue'] });
      await until(() => finished(app.steps(), 'ends').length > 30);

      expect(await (await app.signal()).ended).toBe('SIGTERM');

      const completed = (await queue.getCompleted()).map(({ id }) => id).sort();
      expect(completed).toEqual(finished(app.steps(), 'starts'));
      expect(await queue.getFailedCount()).toBe(0);
      expect((await queue.getActive()).map(({ attemptsMade }) => attemptsMade)).toEqual([0, 0, 0, 0]);
      expect(await heldKeys()).toEqual([]);
    },
  );
});

describe('beside other listeners', () => {
  it.each([[['signal-exit']], [['signal-exit3']], [['signal-exit', 'signal-exit3']]] as const)(
    'the calls finish before %j acts',
    async (extras) => {
      const app = await start({ with: extras });
      await app.remote.begin('withLock', 'k');
      await app.reaches('k starts');

      const { ended } = await app.signal();
      app.go();

      expect(await ended).toBe('SIGTERM');
      expect(app.steps().slice(3, 5)).toEqual(['k returns', `${extras[0]} sees SIGTERM`]);
    },
  );

  it('an application with the hooks still starts new calls, and runs its hooks', async () => {
    const app = await start({ with: ['hooks', 'signal-exit'] });
    await app.remote.begin('withLock', 'old');
    await app.reaches('old starts');

    const { ended } = await app.signal();
    await app.remote.begin('withLock', 'new');
    await app.reaches('new starts');
    app.go();

    expect(await ended).toBe('SIGTERM');
    expect(app.steps()).toEqual(expect.arrayContaining(['new returns', 'onModuleDestroy', 'signal-exit sees SIGTERM']));
  });

  it('an application with a listener of its own goes on', async () => {
    const app = await start({ with: ['listener'] });
    await app.signal();
    app.go();
    await app.remote.begin('withLock', 'new');
    await app.reaches('new returns');
    expect(app.steps()[0]).toBe('0 other listeners');
    expect(await (await app.signal()).ended).toBe('SIGTERM');
  });

  it("Jest's copy of the process gets none, which would swallow the signal", async () => {
    const before = process.listenerCount('SIGTERM');
    await using _ = await createLockService({ store: memoryStore(), logger: false });
    expect(process.listenerCount('SIGTERM')).toBe(before);
  });

  it('a worker thread, which receives no signal, does not delay the end', async () => {
    const { config, reaches, post } = await configOf({});
    const main = `new (require('node:worker_threads').Worker)(process.argv[1], { argv: [process.argv[2]] })`;
    const child = spawn(process.execPath, ['-e', main, compiled(WORKER), JSON.stringify(config)], { stdio: 'inherit' });
    cleanUps.push(async () => child.kill('SIGKILL'));
    await until(() => post('none').then(Boolean, () => false));
    post('orders/7').catch(() => undefined);
    await reaches('charge 7 starts');

    child.kill('SIGTERM');
    expect(await once(child, 'exit')).toEqual([null, 'SIGTERM']);
  });
});
