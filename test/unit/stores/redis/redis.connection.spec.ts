import { describe, expect, it } from '@jest/globals';
import { getEventListeners } from 'node:events';
import { inspect } from 'node:util';
import { EXCLUSIVE, SHARED } from '../../../../lib/core/contract/index.js';
import { RedisConnection } from '../../../../lib/stores/redis/client/redis-connection.js';
import type { ConnectionListener, RedisDriver, RedisNode } from '../../../../lib/stores/redis/client/redis-driver.js';
import { script } from '../../../../lib/stores/redis/client/redis-script.js';
import { RedisKeys } from '../../../../lib/stores/redis/store/redis-keys.js';
import { RedisLocks } from '../../../../lib/stores/redis/store/redis-locks.js';
import { Replicas } from '../../../../lib/stores/redis/store/redis-replicas.js';
import { lockBatch } from '../../../../lib/stores/redis/store/redis-scripts.js';
import { endOfTurn } from '../../../../lib/utils/end-of-turn.js';
import { failureOf } from '../../../support/failure.js';
import { newOwner } from '../../../support/stores/requests.js';
import { block, elapse, until } from '../../../support/time.js';
import { inRealTime, useVirtualTime } from '../../../support/virtual-time.js';

useVirtualTime();

const echoScript = script('echo', (reply) => reply, 'return 1');

class FakeDriver implements RedisDriver, RedisNode {
  readonly clustered = false;
  ordered = true;
  readonly address = 'host:1';
  status = 'ready';
  readonly sent: string[] = [];
  readonly listeners = new Set<ConnectionListener>();
  respond: (call: string) => Promise<unknown> = async () => 'done';

  get ready() {
    return this.status === 'ready';
  }
  get ended() {
    return this.status === 'end';
  }
  start() {
    this.sent.push('start');
  }
  masters() {
    return Promise.resolve([this]);
  }
  listen(listener: ConnectionListener) {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }
  evalsha() {
    this.sent.push('evalsha');
    return this.respond('evalsha');
  }
  eval() {
    this.sent.push('eval');
    return this.respond('eval');
  }
  async node() {
    return this;
  }
  command(name: string) {
    this.sent.push(name);
    return this.respond(name);
  }
  subscriber(): never {
    throw new Error('not here');
  }
  quit = async () => undefined;
  destroy = () => undefined;
}

async function later<T>(ms: number, settle: () => T | Promise<T>): Promise<T> {
  await elapse(ms);
  return settle();
}
const noScript = () => Promise.reject(new Error('NOSCRIPT No matching script'));

describe('a request', () => {
  it('is sent by digest, and by source if the server has not cached the script', async () => {
    const driver = new FakeDriver();
    const connection = new RedisConnection(driver, 100, lockBatch);
    expect(await connection.run(echoScript, [], [])).toMatchObject({ reply: 'done' });
    driver.respond = (call) => (call === 'evalsha' ? noScript() : Promise.resolve('by source'));
    expect(await connection.run(echoScript, [], [])).toMatchObject({ reply: 'by source' });
    expect(driver.sent).toEqual(['evalsha', 'evalsha', 'eval']);
  });

  it('that is no longer wanted leaves the loading of its script to the next one', async () => {
    const driver = new FakeDriver();
    const connection = new RedisConnection(driver, 100, lockBatch);
    driver.respond = (call) => (call === 'evalsha' ? noScript() : Promise.resolve('by source'));
    const unwanted = () => connection.run(echoScript, [], [], { wanted: () => false });
    await expect(unwanted()).rejects.toThrow('NOSCRIPT');
    expect(await unwanted()).toMatchObject({ reply: 'by source' });
    expect(driver.sent).toEqual(['evalsha', 'eval']);
  });

  it('is not retried after its timeout, when it could overtake newer requests', async () => {
    const driver = new FakeDriver();
    driver.respond = () => later(200, noScript);
    await expect(new RedisConnection(driver, 30, lockBatch).run(echoScript, [], [])).rejects.toMatchObject({
      retryable: true,
    });
    await elapse(220);
    expect(driver.sent).toEqual(['evalsha', 'PING']);
  });

  it('rejects if the client throws synchronously', async () => {
    const driver = new FakeDriver();
    driver.respond = () => {
      throw new Error('the client is closed');
    };
    await expect(new RedisConnection(driver, 60, lockBatch).run(echoScript, [], [])).rejects.toMatchObject({
      code: 'LOCK_STORE',
      message: 'redis at host:1: the client is closed',
    });
  });
});

describe('a backlog', () => {
  const TIMEOUT = 1_000;

  /** Sends one request for each delay of a reply, and resolves to how and when each has ended. */
  function send(connection: RedisConnection, delays: readonly number[]) {
    const start = performance.now();
    return Promise.all(
      delays.map(async (delay) => {
        (connection.driver as FakeDriver).respond = () => later(delay, () => 'done');
        const end = await connection.run(echoScript, [], []).then(
          () => 'replied',
          () => 'failed',
        );
        return `${end} after ${Math.round((performance.now() - start) / 100) * 100} ms`;
      }),
    );
  }
  const ofRecords = (driver: FakeDriver) => new RedisConnection(driver, TIMEOUT, lockBatch, undefined, true);

  it('of records is awaited while replies arrive, and times out from the last of them', async () => {
    const driver = new FakeDriver();
    expect(await send(ofRecords(driver), [900, 1_800, 2_700, 9_000])).toEqual([
      'replied after 900 ms',
      'replied after 1800 ms',
      'replied after 2700 ms',
      'failed after 3700 ms',
    ]);
    expect(driver.sent.at(-1)).toBe('PING');
  });

  it('of records does not delay the timeout on a silent connection', async () => {
    const connection = ofRecords(new FakeDriver());
    await send(connection, [500]);
    expect(await send(connection, [9_000, 9_000])).toEqual(['failed after 1000 ms', 'failed after 1000 ms']);
  });

  it('of records on a new connection neither keeps a lost request pending nor is suspended for it', async () => {
    const driver = new FakeDriver();
    const connection = ofRecords(driver);
    const lost = send(connection, [9_000]);
    driver.listeners.forEach((listener) => listener.ready());
    await send(connection, [900, 1_800]);
    expect(await lost).toEqual(['failed after 1000 ms']);
    expect(driver.sent).not.toContain('PING');
  });

  it.each([
    ['locks', (driver: FakeDriver) => new RedisConnection(driver, TIMEOUT, lockBatch)],
    ['an unordered client', (driver: FakeDriver) => ofRecords(Object.assign(driver, { ordered: false }))],
  ])('of %s times out from each request', async (_, connect) => {
    expect(await send(connect(new FakeDriver()), [900, 1_800])).toEqual([
      'replied after 900 ms',
      'failed after 1000 ms',
    ]);
  });
});

describe('a connection that is down', () => {
  it('receives no commands, and has one set of listeners for all waiting callers', async () => {
    const driver = new FakeDriver();
    driver.status = 'reconnecting';
    const connection = new RedisConnection(driver, 50, lockBatch);
    const results = await Promise.allSettled([1, 2, 3].map(() => connection.run(echoScript, [], [])));
    expect(results.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'rejected']);
    expect(driver.sent).not.toContain('evalsha');
    const waiting = [1, 2, 3].map(() => connection.run(echoScript, [], []));
    expect(driver.listeners.size).toBe(1);
    driver.status = 'ready';
    driver.listeners.forEach((listener) => listener.ready());
    await Promise.all(waiting);
    connection.close(new Error('closed'));
    expect(driver.listeners.size).toBe(0);
  });

  it('reports the reason if it is known', async () => {
    const driver = new FakeDriver();
    driver.status = 'reconnecting';
    const waiting = new RedisConnection(driver, 30, lockBatch).run(echoScript, [], []);
    driver.listeners.forEach((listener) => listener.failed(new Error('connect ECONNREFUSED')));
    await expect(waiting).rejects.toMatchObject({
      message: 'redis at host:1 is not reachable (status reconnecting): connect ECONNREFUSED',
      cause: { message: 'connect ECONNREFUSED' },
      retryable: true,
    });
  });

  it('reports a failed login without the password, which the error of ioredis carries', async () => {
    const driver = new FakeDriver();
    const connection = new RedisConnection(driver, 30, lockBatch);
    driver.status = 'reconnecting';
    const refusal = Object.assign(new Error('WRONGPASS invalid'), { command: { name: 'auth', args: ['hunter2'] } });
    driver.listeners.forEach((listener) => listener.failed(refusal));
    const shown = inspect(await failureOf(connection.run(echoScript, [], [])), { depth: 20, showHidden: true });
    expect(shown).toContain('WRONGPASS');
    expect(shown).not.toContain('hunter2');
  });

  it('reports a reason that is older than the request, but not one of an earlier outage', async () => {
    const driver = new FakeDriver();
    const connection = new RedisConnection(driver, 30, lockBatch);
    driver.status = 'reconnecting';
    driver.listeners.forEach((listener) => listener.failed(new Error('ERR max number of clients reached')));
    await expect(connection.run(echoScript, [], [])).rejects.toThrow('max number of clients');
    driver.listeners.forEach((listener) => listener.ready());
    await expect(connection.run(echoScript, [], [])).rejects.not.toThrow('max number of clients');
  });

  it('fails immediately if it is permanently refused or closed', async () => {
    const driver = new FakeDriver();
    driver.status = 'reconnecting';
    const connection = new RedisConnection(driver, 10_000, lockBatch);
    const refused = connection.run(echoScript, [], []);
    driver.listeners.forEach((listener) => listener.failed(new Error('WRONGPASS invalid')));
    await expect(refused).rejects.toMatchObject({ retryable: false });
    const ended = connection.run(echoScript, [], []);
    driver.status = 'end';
    driver.listeners.forEach((listener) => listener.ended());
    await expect(ended).rejects.toThrow(/is not reachable \(status end\): WRONGPASS/);
  });
});

describe('a silent node', () => {
  async function setUp(driver = new FakeDriver()) {
    const connection = new RedisConnection(driver, 100, lockBatch);
    let reply!: () => void;
    driver.respond = () => new Promise<void>((resolve) => (reply = resolve));
    await expect(connection.run(echoScript, ['a'], [])).rejects.toThrow(/did not reply/);
    driver.respond = async () => 'done';
    return { driver, connection, reply, scripts: () => driver.sent.filter((name) => name === 'evalsha').length };
  }

  it('receives only the requests whose callers are still waiting when it replies', async () => {
    const { connection, reply, scripts } = await setUp();
    await expect(connection.run(echoScript, ['a'], [])).rejects.toThrow(/has not replied since a request timed out/);
    const caller = new AbortController();
    const aborted = connection.run(echoScript, ['a'], [], { signal: caller.signal });
    const waiting = connection.run(echoScript, ['a'], []);
    caller.abort();
    await expect(aborted).rejects.toBeDefined();
    reply();
    await waiting;
    expect(scripts()).toBe(2);
  });

  it('is used again if the client has dropped the request without settling it', async () => {
    const driver = new FakeDriver();
    const connection = new RedisConnection(driver, 100, lockBatch);
    driver.respond = () => new Promise(() => undefined);
    const dropped = connection.run(echoScript, [], []);
    driver.respond = async () => 'done';
    await expect(dropped).rejects.toThrow(/did not reply/);
    expect(await connection.run(echoScript, [], [])).toMatchObject({ reply: 'done' });
  });

  it('does not affect the other nodes of a cluster', async () => {
    const { connection } = await setUp(Object.assign(new FakeDriver(), { nodeAddress: (key: string) => key }));
    expect(await connection.run(echoScript, ['b'], [])).toMatchObject({ reply: 'done' });
    await expect(connection.run(echoScript, ['a'], [])).rejects.toThrow(/has not replied/);
  });

  it('is probed if the client times out its requests itself', async () => {
    const driver = new FakeDriver();
    const connection = new RedisConnection(driver, 1_000, lockBatch);
    driver.respond = () => later(50, () => Promise.reject(new Error('Command timed out')));
    await expect(connection.run(echoScript, [], [])).rejects.toThrow(/Command timed out/);
    await expect(connection.run(echoScript, [], [])).rejects.toThrow(/has not replied/);
    driver.respond = async () => 'done';
    expect(await connection.run(echoScript, [], [])).toMatchObject({ reply: 'done' });
  });
});

describe('replica confirmation', () => {
  const waitReplicas = { count: 2, timeout: 50 };
  const write = { script: echoScript, keys: ['key'], args: [], ttl: 10_000, hasWritten: () => true };
  const connectionOf = (driver: FakeDriver, timeout = 100) =>
    new Replicas(new RedisConnection(driver, timeout, lockBatch), waitReplicas, {
      keeps: 'locks',
      warn: () => undefined,
    });

  /** WAIT is sent at the end of a turn of the real event loop. */
  const settle = () => elapse(1).then(endOfTurn);

  it('sends WAIT on the connection that ran the script', async () => {
    const driver = new FakeDriver();
    driver.respond = async (call) => (call === 'WAIT' ? 2 : 'id=7 addr=a:1 laddr=b:2 age=1');
    expect(await connectionOf(driver).run(write)).toHaveProperty('reply');
    expect(driver.sent).toEqual(['CLIENT', 'evalsha', 'WAIT', 'CLIENT']);
  });

  it('does not postpone the start of a lease', async () => {
    const driver = new FakeDriver();
    driver.respond = (call) => later(20, () => (call === 'WAIT' ? 2 : 'id=7 addr=a:1 laddr=b:2'));
    const asked = performance.now();
    expect(await connectionOf(driver).run(write)).toMatchObject({ start: asked });
  });

  it('is skipped if the script changed nothing', async () => {
    const driver = new FakeDriver();
    await connectionOf(driver).run({ ...write, hasWritten: () => false });
    expect(driver.sent).toEqual(['CLIENT', 'evalsha']);
  });

  it('fails if too few replicas confirm', async () => {
    const driver = new FakeDriver();
    driver.respond = async (call) => (call === 'WAIT' ? 1 : 'id=7 addr=a:1 laddr=b:2');
    await expect(connectionOf(driver).run(write)).rejects.toMatchObject({
      message: 'redis at host:1: 1 of 2 replicas confirmed the lock within 50 ms (waitReplicas)',
      retryable: true,
    });
  });

  it('shares one WAIT among the writes made during the previous one', async () => {
    const driver = new FakeDriver();
    const confirm: (() => void)[] = [];
    driver.respond = async (call) => {
      if (call !== 'WAIT') return 'id=7 addr=a:1 laddr=b:2';
      await new Promise<void>((resolve) => confirm.push(resolve));
      return 2;
    };
    const connection = connectionOf(driver, 60_000);
    const run = () => connection.run(write);
    const first = run();
    await settle();
    const others = Array.from({ length: 20 }, run);
    await settle();
    expect(confirm).toHaveLength(1);
    confirm[0]?.();
    await first;
    await settle();
    expect(confirm).toHaveLength(2);
    confirm[1]?.();
    await Promise.all(others);
    const last = run();
    await settle();
    expect(confirm).toHaveLength(3);
    confirm[2]?.();
    await last;
  });

  it('gives a write its own WAIT after one that too few replicas have confirmed', async () => {
    const driver = new FakeDriver();
    const firstWait = Promise.withResolvers<number>();
    const waits = [firstWait.promise, 2];
    driver.respond = async (call) => (call === 'WAIT' ? waits.shift() : 'id=7 addr=a:1 laddr=b:2');
    const replicas = connectionOf(driver, 60_000);
    const writes = [replicas.run(write)];
    await settle();
    writes.push(replicas.run(write));
    await settle();
    firstWait.resolve(1);
    expect(await Promise.allSettled(writes)).toMatchObject([{ status: 'rejected' }, { status: 'fulfilled' }]);
  });

  it('fails if the connection changed after the write', async () => {
    const driver = new FakeDriver();
    let connection = 7;
    driver.respond = async (call) => (call === 'WAIT' ? 2 : `id=${connection++} addr=a:1 laddr=b:2`);
    await expect(connectionOf(driver).run(write)).rejects.toThrow(/the connection was lost before replicas confirmed/);
  });
});

describe('a client that resends failed commands', () => {
  it('must settle timed-out requests before a clean-up counts as done', async () => {
    const driver = new FakeDriver();
    driver.ordered = false;
    let respond: (() => void) | undefined;
    driver.respond = () => new Promise<void>((resolve) => (respond ??= resolve));
    const connection = new RedisConnection(driver, 500, lockBatch);
    await connection.settled('key');
    await expect(connection.run(echoScript, ['key'], [])).rejects.toThrow(/did not reply/);
    await expect(connection.settled('another')).resolves.toBeUndefined();
    let settled = false;
    const wait = connection.settled('key').then(() => (settled = true));
    await elapse(5);
    expect(settled).toBe(false);
    respond?.();
    await wait;
    await expect(connection.settled('key')).resolves.toBeUndefined();
  });

  it('is waited for only until a timeout', async () => {
    const driver = new FakeDriver();
    driver.ordered = false;
    driver.respond = () => new Promise(() => undefined);
    const connection = new RedisConnection(driver, 20, lockBatch);
    await expect(connection.run(echoScript, ['key'], [])).rejects.toThrow(/did not reply/);
    await expect(connection.settled('key')).rejects.toThrow(/an earlier request may still be executed/);
  });
});

describe.each([EXCLUSIVE, SHARED])('a timed-out $kind attempt that the client may still send', (mode) => {
  async function setUp() {
    const driver = new FakeDriver();
    driver.ordered = false;
    const locks = new RedisLocks(new RedisConnection(driver, 20, lockBatch), new RedisKeys('lock', driver), () => '');
    const call = { key: 'k', owner: newOwner(), label: '', ttl: 10_000, wait: true, mode };
    let resend!: () => void;
    driver.respond = (name) =>
      new Promise((resolve) => (name === 'PING' ? resolve('PONG') : (resend = () => resolve([1, '1']))));
    await expect(locks.acquire(call)).rejects.toThrow('did not reply');
    driver.respond = () => Promise.resolve(1);
    return { driver, locks, owner: call.owner, resend };
  }

  it('is followed by another release', async () => {
    const { driver, locks, owner, resend } = await setUp();
    await expect((mode === SHARED ? locks.shared : locks).release('k', owner)).resolves.toBe(true);
    const sent = driver.sent.length;
    resend();
    await until(() => driver.sent.length > sent);
    expect(driver.sent.slice(sent)).toEqual(['evalsha']);
  });

  it('keeps its clean-up from succeeding', async () => {
    const { locks, owner, resend } = await setUp();
    await expect(locks.abandon('k', owner)).rejects.toThrow('an earlier request may still be executed');
    resend();
    await expect(locks.abandon('k', owner)).resolves.toBeUndefined();
  });
});

describe('a batch', () => {
  function releaseThree(driver: FakeDriver) {
    const locks = new RedisLocks(new RedisConnection(driver, 20, lockBatch), new RedisKeys('lock', driver), () => '');
    return { locks, released: Promise.allSettled(['a', 'b', 'c'].map((key) => locks.release(key, newOwner()))) };
  }

  it('is not overtaken by a later call that cannot join it', async () => {
    const driver = new FakeDriver();
    const { locks, released } = releaseThree(driver);
    await Promise.allSettled([released, locks.leave('b', newOwner())]);
    // Only the batch script is sent by its source.
    expect(driver.sent).toEqual(['eval', 'evalsha']);
  });

  it.each([[[1, 1]], [[1, 1, 1, 1]]])('fails for every caller if its reply has another length: %j', async (replies) => {
    const driver = new FakeDriver();
    driver.respond = async (call) => (call === 'eval' ? replies : 1);
    const unexpected = { reason: { message: expect.stringContaining('unexpected reply') } };
    expect(await releaseThree(driver).released).toMatchObject([unexpected, unexpected, unexpected]);
  });
});

it.each<[string, FakeDriver['respond']]>([
  ['a reply', () => Promise.resolve(1)],
  ['a reply that is not understood', () => Promise.resolve('OK')],
  ['an error', () => Promise.reject(new Error('ERR'))],
  ['a script that was not known', (call) => (call === 'evalsha' ? noScript() : Promise.resolve(1))],
  ['no reply', () => new Promise(() => undefined)],
])('a lone call is sent immediately and the next is batched, even after %s', async (_, respond) => {
  const driver = new FakeDriver();
  const locks = new RedisLocks(new RedisConnection(driver, 20, lockBatch), new RedisKeys('lock', driver), () => '');
  driver.respond = respond;
  await locks.release('a', newOwner()).catch(() => undefined);
  driver.listeners.forEach((listener) => listener.ready());
  driver.sent.length = 0;
  const first = locks.release('b', newOwner());
  await Promise.resolve();
  const released = Promise.allSettled([first, locks.release('c', newOwner())]);
  await Promise.resolve();
  expect(driver.sent).toEqual(['evalsha']);
  await released;
});

it(
  'the timeout of a call counts from when it is sent, even after the process was blocked',
  inRealTime(async () => {
    const driver = new FakeDriver();
    const locks = new RedisLocks(new RedisConnection(driver, 300, lockBatch), new RedisKeys('lock', driver), () => '');
    const released = [locks.release('a', newOwner()), locks.release('b', newOwner())];
    driver.respond = () => later(30, () => [1, 1]);
    block(400);
    expect(await Promise.all(released)).toEqual([true, true]);
  }),
);

it('leaves no listener on the signal of a caller whose wait for the connection has timed out', async () => {
  const driver = Object.assign(new FakeDriver(), { status: 'reconnecting' });
  const { signal } = new AbortController();
  const { readiness } = new RedisConnection(driver, 100, lockBatch);
  await expect(readiness.wait({ timeout: 100, signal })).rejects.toThrow();
  await elapse(1);
  expect(getEventListeners(signal, 'abort')).toEqual([]);
});
