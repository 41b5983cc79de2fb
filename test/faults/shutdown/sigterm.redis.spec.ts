// The drain: SIGTERM in an application that does not call enableShutdownHooks().
import { once } from 'node:events';
import { existsSync, rmSync } from 'node:fs';
import { Agent, request, type IncomingMessage } from 'node:http';
import { connect } from 'node:http2';
import { createConnection, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import { createLockService } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { isListening } from '../../../tools/servers/ports.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { until } from '../../support/time.js';
import { PATIENT, useApplications } from './sigterm.js';

const { cleanUps, redis, start, heldKeys, untilFree, queueOf } = useApplications();

const deposits = (steps: string[], end: string) =>
  steps.flatMap((step) => new RegExp(`^deposit (.+) ${end}$`).exec(step)?.[1] ?? []).sort();

/** A client with one kept-alive connection. */
function clientOf(port: number) {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  cleanUps.push(async () => agent.destroy());
  return async (method: string, path: string) => {
    const sent = request({ host: '127.0.0.1', port, method, path, agent }).end();
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    await text(response);
    return [response.statusCode, response.headers.connection];
  };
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
    expect(app.warnings()).toEqual([]);
    expect(await heldKeys()).toEqual([]);
    const next = await start();
    expect(await (await next.post('orders/7')).text()).toBe('charge 7');
    expect(next.steps()).toEqual([]);
  });

  it.each(['withLock', 'acquire', 'resume', 'transaction', 'runJob', 'durableJob', 'event'] as const)(
    'of the kind %s makes its nested call, and so does a new one',
    async (kind) => {
      const app = await start();
      for (const key of kind === 'resume' ? ['old', 'new'] : []) await app.remote.detach(key);
      await app.remote.begin(kind, 'old');
      await app.reaches('old starts');

      const { ended } = await app.signal();
      await app.remote.begin(kind, 'new');
      await app.remote.begin('idempotent', 'new');
      await app.reaches('new starts');
      await app.reaches('charge new starts');
      app.go();

      expect(await ended).toBe('SIGTERM');
      expect(
        app
          .steps()
          .filter((step) => /^booked|returns$|fails|interrupted/.test(step))
          .sort(),
      ).toEqual(['booked new', 'booked new', 'booked old', 'new returns', 'new returns', 'old returns']);
      expect(await heldKeys()).toEqual([]);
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

  it('is cut off and logged at shutdownTimeout. No call has failed, and the keys soon expire', async () => {
    const app = await start({ options: { shutdownTimeout: '1s' } });
    for (const kind of ['withLock', 'withLock', 'idempotent', 'idempotent'] as const) await app.remote.begin(kind, 'k');
    await app.remote.begin('permit', 'partner');
    await app.remote.begin('minHold', 'daily');
    await until(() => app.steps().length === 4);

    const since = performance.now();
    expect(await (await app.signal()).ended).toBe('SIGTERM');

    expect(performance.now() - since).toBeGreaterThan(1_000);
    expect(app.steps().sort()).toEqual(['charge k starts', 'daily starts', 'k starts', 'partner starts']);
    expect(app.warnings()).toEqual([
      expect.stringMatching(/cuts off the idempotent call "charge:k", the holder of "k", .*raise shutdownTimeout/),
    ]);
    await untilFree('k', 'partner');
    expect(await heldKeys()).toEqual(['daily']);
  });

  it('that blocks the event loop keeps its key until the process has ended', async () => {
    const app = await start({ options: { shutdownTimeout: '3s' } });
    await app.remote.begin('blocking', 'k');
    await app.reaches('k writes');
    await using rival = await createLockService({
      store: redisStore({ url: redis().url, ...TIMEOUTS }),
      logger: false,
    });

    const ended = app.worker.terminate();
    const stepsAtTakeover = await rival.withLock('k', { wait: '50s' }, () => app.steps());

    expect(await ended).toBe('SIGTERM');
    expect(app.steps()).toEqual(stepsAtTakeover);
    expect(app.warnings()).toEqual([expect.stringContaining('cuts off the holder of "k"')]);
  });

  it('does not keep the process from ending if the store has stalled', async () => {
    const app = await start({ options: { shutdownTimeout: '1s' } });
    await app.remote.begin('withLock', 'k');
    await app.reaches('k starts');
    await redis().pause();
    cleanUps.push(async () => redis().resume());
    expect(await (await app.signal()).ended).toBe('SIGTERM');
  });

  it('is cut off by a second signal', async () => {
    const app = await start();
    await app.remote.begin('withLock', 'k');
    await app.reaches('k starts');
    await app.signal();

    expect(await (await app.signal()).ended).toBe('SIGTERM');
    expect(app.steps()).toEqual(['k starts']);
    expect(app.warnings()).toEqual([expect.stringMatching(/^A second signal cuts off the holder of "k".*one signal/)]);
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
    app.go();

    expect(await ended).toBe('SIGTERM');
    expect(app.steps()).toEqual(['k starts', 'booked k', 'k ends', 'k returns']);
    expect(await heldKeys('second')).toEqual([]);
  });
});

describe('the process', () => {
  it('ends at once without a call, also during a request, and while its store has stalled', async () => {
    const app = await start();
    const response = app.post('exports').catch(() => 'cut off');
    await app.reaches('export starts');
    await redis().pause();
    cleanUps.push(async () => redis().resume());
    expect([await (await app.signal()).ended, await response]).toEqual(['SIGTERM', 'cut off']);
    expect(app.steps()).toEqual(['export starts']);
  });

  it('keeps no listener once its application has closed', async () => {
    expect(await (await start()).remote.close()).toBe(0);
  });

  it('stops the server and the worker that it opens after a signal during its start-up', async () => {
    const app = await start({ with: ['migration', 'queue'] }, async (starting) => {
      await starting.reaches('migration starts');
      process.kill(starting.pid(), 'SIGTERM');
      await sleep(300);
      starting.go();
    });
    await until(async () => !(await isListening(app.config.port)));
    await sleep(1_000);

    const job = await queueOf().add('decorated', 'account');
    await sleep(1_000);

    expect(await job.getState()).toBe('waiting');
    expect(app.worker.failure).toBeUndefined();
  });
});

describe('a server', () => {
  async function startCall(given?: Parameters<typeof start>[0]) {
    const app = await start(given);
    await app.remote.begin('withLock', 'k');
    await app.reaches('k starts');
    return app;
  }

  it.each(['http', 'http2', 'microservice'] as const)('frees its port, and so does one for %s', async (kind) => {
    const old = await startCall({ with: [kind] });
    const { port, otherPort } = old.config;
    const { ended } = await old.signal();

    await until(async () => !(await isListening(port)) && !(await isListening(otherPort)));
    const next = await start({ with: [kind], port, otherPort });
    old.go();

    expect((await next.post('deposits/1/next')).status).toBe(201);
    expect(await ended).toBe('SIGTERM');
    expect(old.steps()).toEqual(['k starts', 'booked k', 'k ends', 'k returns']);
  });

  it('that may be a tunnel to the database stays open', async () => {
    const app = await startCall({ with: ['tunnel'] });
    await app.signal();
    await until(async () => !(await isListening(app.config.port)));
    expect(await isListening(app.config.otherPort)).toBe(true);
  });

  it('closes an idle connection after its next response', async () => {
    const app = await startCall();
    const send = clientOf(app.config.port);
    expect(await send('GET', '/health')).toEqual([200, 'keep-alive']);

    await app.signal();
    await until(async () => !(await isListening(app.config.port)));

    expect(await send('POST', '/deposits/1/new')).toEqual([201, 'close']);
    await expect(send('GET', '/health')).rejects.toMatchObject({ code: 'ECONNREFUSED' });
  });

  it('closes a connection that stays idle, whose late request would be cut off', async () => {
    const app = await startCall({ options: { shutdownTimeout: '24s' } });
    const socket = createConnection(app.config.port, '127.0.0.1');
    socket.write('GET /health HTTP/1.1\r\nHost: shop\r\n\r\n');
    await once(socket, 'data');

    const [{ ended }] = await Promise.all([app.signal(), once(socket, 'close')]);
    app.go();

    expect([await ended, app.steps().at(-1)]).toEqual(['SIGTERM', 'k returns']);
  });

  it('frees its Unix socket', async () => {
    const app = await startCall({ with: ['socket'] });
    await app.signal();
    expect(existsSync(`${app.config.log}.sock`)).toBe(false);
  });

  it('leaves a Unix socket to the successor that has taken over its path', async () => {
    const app = await startCall({ with: ['socket'] });
    const path = `${app.config.log}.sock`;
    rmSync(path);
    await using _ = createServer((socket) => socket.end('successor')).listen(path);

    const { ended } = await app.signal();
    app.go();

    expect([await ended, await text(createConnection(path))]).toEqual(['SIGTERM', 'successor']);
  });

  it('finishes a request without a lock that began before the signal', async () => {
    const app = await startCall();
    const response = clientOf(app.config.port)('POST', '/exports');
    await app.reaches('export starts');

    const { ended } = await app.signal();
    app.go();

    expect([await response, await ended]).toEqual([[201, 'close'], 'SIGTERM']);
  });

  it('finishes a stream of HTTP/2', async () => {
    const app = await startCall({ with: ['http2'] });
    const session = connect(`http://127.0.0.1:${app.config.otherPort}`);
    cleanUps.push(async () => session.destroy());
    const response = text(session.request({ ':path': '/' }));
    await app.reaches('stream starts');

    const { ended } = await app.signal();
    app.go();

    expect([await response, await ended]).toEqual(['stream', 'SIGTERM']);
  });

  it('waits neither for a client that has left, nor for an event stream, whose key soon expires', async () => {
    const app = await startCall();
    const base = `http://127.0.0.1:${app.config.port}`;
    for (const path of ['feed', 'locked-feed']) (await fetch(`${base}/${path}`)).text().catch(() => undefined);
    await until(async () => (await heldKeys()).includes('feed'));
    const leaving = request(`${base}/exports`, { method: 'POST' }).on('error', () => undefined);
    leaving.end();
    await app.reaches('export starts');
    leaving.destroy();

    const { ended } = await app.signal();
    app.go();

    expect(await ended).toBe('SIGTERM');
    expect(app.warnings()).toEqual([]);
    await untilFree('feed');
  });

  it('under steady load answers each request that it has started, and fails none', async () => {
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
    expect([...statuses.keys()].sort()).toEqual(deposits(app.steps(), 'arrives'));
    expect(await heldKeys()).toEqual([]);
  });
});

describe('ticks and leaders', () => {
  it('no further tick is claimed, and the leader steps down', async () => {
    const app = await start({ with: ['leader', 'cron'] });
    await app.reaches('leads');
    await app.reaches('report starts');

    const { ended } = await app.signal();
    await app.reaches('booked by the leader');
    await app.remote.begin('cronJob', 'tenant');
    await sleep(1_000);
    const started = app.steps().filter((step) => step === 'report starts');
    await sleep(2_200);
    expect(await heldKeys()).toEqual([]);
    app.go();

    expect(await ended).toBe('SIGTERM');
    expect(app.steps().filter((step) => step === 'report starts')).toEqual(started);
    expect(app.steps().filter((step) => step === 'report ends')).toHaveLength(started.length);
    expect(app.steps().filter((step) => step.startsWith('tenant'))).toEqual(['tenant returns']);
  });

  it.each([0, 1])('a date for runJob() with %d retries runs, after a head start for the others', async (retries) => {
    const app = await start();
    await app.remote.begin('withLock', 'k');
    await app.reaches('k starts');
    await app.signal();

    const tick = Date.now();
    expect(await app.remote.runTick(tick, retries)).toBe('ran');
    expect(Date.now() - tick).toBeGreaterThan(1_000);
    expect(await app.remote.runTick(tick, retries)).toBeUndefined();
  });

  it('a standby leaves the election without a rejection, which nothing may handle, until its wait ends', async () => {
    const [leader, standby] = await Promise.all([start(), start()]);
    await leader.remote.begin('campaign', 'k');
    await leader.reaches('k starts');
    await standby.remote.begin('campaign', 'k');
    await standby.remote.begin('withLock', 'other');
    await standby.reaches('other starts');

    const { ended } = await standby.signal();
    leader.go();
    await leader.reaches('k returns');
    expect(await standby.remote.standBy('500ms')).toBe('LockShutdownError');
    standby.go();

    expect(await ended).toBe('SIGTERM');
    expect(standby.steps()).toEqual(['other starts', 'booked other', 'other ends', 'other returns']);
  });

  it('a standby is rejected if its application closes during the drain', async () => {
    const app = await start();
    await app.remote.begin('acquire', 'k');
    await app.reaches('k starts');
    await app.signal();
    const standby = app.remote.standBy('1h');
    app.remote.close().catch(() => undefined);
    expect(await standby).toBe('LockShutdownError');
  });
});

describe('a consumer', () => {
  it.each(['decorated', 'manual'])('of BullMQ with a %s lock completes its jobs, and takes no other', async (name) => {
    const queue = queueOf();
    await queue.addBulk(Array.from({ length: 2_000 }, (_, index) => ({ name, data: String(index % 3) })));
    const app = await start({ with: ['queue'] });
    await until(() => deposits(app.steps(), 'ends').length > 30);

    expect(await (await app.signal()).ended).toBe('SIGTERM');

    const completed = (await queue.getCompleted()).map(({ id }) => id).sort();
    expect(completed).toEqual(deposits(app.steps(), 'starts'));
    expect(await queue.getJobCounts('failed', 'active')).toEqual({ failed: 0, active: 0 });
    expect(await heldKeys()).toEqual([]);
  });

  it('of BullMQ completes a job without a lock', async () => {
    const job = await queueOf().add('slow', '');
    const app = await start({ with: ['queue'] });
    await app.remote.begin('withLock', 'k');
    await Promise.all([app.reaches('k starts'), app.reaches(`job ${job.id} starts`)]);

    const { ended } = await app.signal();
    app.go();

    expect([await ended, await job.getState()]).toEqual(['SIGTERM', 'completed']);
  });

  async function startConsumer(gap: number, given: Parameters<typeof start>[0]) {
    const app = await start(given);
    await app.remote.consume('a', gap);
    await app.remote.begin('withLock', 'k');
    await Promise.all([app.reaches('k starts'), app.reaches('deposit a-1 starts')]);
    const { ended } = await app.signal();
    app.go();
    expect(await ended).toBe('SIGTERM');
    return app;
  }

  it('of another broker ends between two calls', async () => {
    const app = await startConsumer(2, {});
    expect(deposits(app.steps(), 'ends')).toEqual(deposits(app.steps(), 'starts'));
    expect(app.warnings()).toEqual([]);
  });

  it('without a gap is cut off at shutdownTimeout, and the log names the fix', async () => {
    const app = await startConsumer(0, { options: { shutdownTimeout: '1s' } });
    expect(app.warnings()).toEqual([expect.stringMatching(/"account:a".*enableShutdownHooks.*onModuleDestroy/)]);
  });

  it('without a gap finishes its calls with that fix', async () => {
    const app = await startConsumer(0, { with: ['hooks'] });
    expect(deposits(app.steps(), 'ends')).toEqual(deposits(app.steps(), 'starts'));
    expect(app.warnings()).toEqual([]);
  });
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
});
