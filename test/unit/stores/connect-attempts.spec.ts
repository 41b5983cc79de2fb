import { EventEmitter } from 'node:events';
import { expect, it } from '@jest/globals';
import fc from 'fast-check';
import pg from 'pg';
import { detailOf } from '../../../lib/core/errors/index.js';
import type { Priority } from '../../../lib/stores/sql/pool/connection-slots.js';
import { PostgresClientPool } from '../../../lib/stores/sql/postgres/postgres-pool.js';
import { elapse } from '../../support/time.js';
import { inRealTime, useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

const CONNECT_TIMEOUT = 4_000;
const COMMAND_TIMEOUT = 1_000;
const ROUND_TRIP = 5;

/**
 * - `silent`: replies to nothing, not even later, like a server that has lost its address.
 * - `queueing`: accepts logins, and replies to no statement.
 * - `blocked`: replies to no write, as if its table were locked.
 * - `orphaned`: accepts logins, and fails every statement, like a pooler without a server.
 * - `closing`: closes the connection at a write.
 */
type State = 'healthy' | 'silent' | 'queueing' | 'blocked' | 'orphaned' | 'closing' | 'refusing' | 'read-only';

/** A model of a server, and the store's pool on pg's own pool class. */
class Setup {
  state: State = 'healthy';
  loginTime = 20;
  maxConnections = Infinity;
  /** How long the server takes to refuse a connection above its limit. */
  refusalTime = ROUND_TRIP;
  /** The times at which the server has received a connection. */
  readonly connects: number[] = [];
  /** The connections that the client has not closed. */
  open = 0;
  readonly pool: PostgresClientPool;

  constructor(
    poolSize = 10,
    options: pg.PoolConfig = {},
    private readonly connectTimeout = CONNECT_TIMEOUT,
  ) {
    const template = new pg.Pool({ idleTimeoutMillis: 0, ...options, Client: clientOf(this) as never });
    const source = { config: { max: poolSize, connectionTimeoutMillis: connectTimeout + 100 }, template };
    const timeouts = { connectTimeout, commandTimeout: COMMAND_TIMEOUT };
    this.pool = new PostgresClientPool({ source, address: 'db:5432', poolSize, ...timeouts });
  }

  /** Runs one statement, and returns `ok` or its error. */
  async call(priority: Priority = 'call'): Promise<string> {
    try {
      const connection = await this.pool.connect(this.connectTimeout, { priority });
      await connection.query('INSERT', [], COMMAND_TIMEOUT).finally(() => connection.release());
      return 'ok';
    } catch (error) {
      return detailOf(error);
    }
  }

  burst(size: number): Promise<string[]> {
    return Promise.all(Array.from({ length: size }, () => this.call()));
  }

  /** Starts a call every `interval` ms, and returns a promise of their outcomes. */
  async load(duration: number, interval = 50): Promise<{ outcomes: Promise<string[]> }> {
    const calls: Promise<string>[] = [];
    const arrivals = setInterval(() => calls.push(this.call()), interval);
    await elapse(duration);
    clearInterval(arrivals);
    return { outcomes: Promise.all(calls) };
  }

  /** Like {@link load}, but also waits for the outcomes. */
  async loadUntilSettled(duration: number, interval?: number): Promise<string[]> {
    const { outcomes } = await this.load(duration, interval);
    return outcomes;
  }
}

function clientOf(server: Setup) {
  return class extends EventEmitter {
    readonly _queryable = true;
    #isOpen = true;

    constructor(private readonly options: { connectionTimeoutMillis: number }) {
      super();
    }

    connect(done: (error?: Error) => void): void {
      server.connects.push(performance.now());
      server.open += 1;
      const fail = (message: string) => () => this.end(() => done(new Error(message)));
      if (server.state === 'silent') setTimeout(fail('timeout expired'), this.options.connectionTimeoutMillis);
      else if (server.state === 'refusing') setTimeout(fail('the password is wrong'), ROUND_TRIP);
      else if (server.open > server.maxConnections) setTimeout(fail('too many clients'), server.refusalTime);
      else setTimeout(done, server.loginTime);
    }

    query({ text }: { text: string }, done: (error: unknown, reply?: unknown) => void): void {
      if (server.state === 'silent' || server.state === 'queueing') return;
      if (server.state === 'orphaned') {
        setTimeout(() => done(Object.assign(new Error('no server'), { severity: 'FATAL' })), ROUND_TRIP);
        return;
      }
      if (server.state === 'blocked' && text === 'INSERT') return;
      if (server.state === 'closing' && text === 'INSERT') {
        setTimeout(() => done(new Error('the connection was reset')), ROUND_TRIP);
        return;
      }
      const isRefused = server.state === 'read-only' && text === 'INSERT';
      const error = Object.assign(new Error('read-only transaction'), { severity: 'ERROR', code: '25006' });
      const rows = [{ pid: '1', read_only: String(server.state === 'read-only') }];
      setTimeout(() => (isRefused ? done(error) : done(undefined, { rows, rowCount: 1 })), ROUND_TRIP);
    }

    end(done?: () => void): void {
      if (this.#isOpen) server.open -= 1;
      this.#isOpen = false;
      done?.();
    }
  };
}

it('opens one connection for each timeout while the server is silent, and recovers within 5 s', async () => {
  const scenarios = fc.record({
    state: fc.constantFrom<State>('silent', 'queueing'),
    poolSize: fc.integer({ min: 5, max: 20 }),
    warmUp: fc.nat(40),
    interval: fc.integer({ min: 40, max: 2_000 }),
    duration: fc.integer({ min: 100, max: 15_000 }),
  });
  const property = fc.asyncProperty(scenarios, async ({ state, poolSize, warmUp, interval, duration }) => {
    const server = new Setup(poolSize);
    await server.burst(warmUp);
    await elapse(100);
    const before = server.connects.length;

    server.state = state;
    await server.load(duration, interval);
    expect(server.connects.length - before).toBeLessThanOrEqual(Math.ceil(duration / CONNECT_TIMEOUT));

    server.state = 'healthy';
    await server.load(CONNECT_TIMEOUT + 200, interval);
    expect(await server.burst(30)).toEqual(Array(30).fill('ok'));
    await server.pool.close();
  });

  await fc.assert(property, { numRuns: 25, seed: 1 });
});

it('leaves a pooler about as many abandoned connections as the pool has, in a stall of two minutes', async () => {
  const server = new Setup(10);
  server.state = 'queueing';

  const outcomes = await server.loadUntilSettled(120_000, 500);

  expect(server.connects.length).toBeLessThanOrEqual(13);
  expect(outcomes.filter((outcome) => !/no connection to|did not reply/.test(outcome))).toEqual([]);

  const start = performance.now();
  await server.pool.close();
  expect(performance.now() - start).toBeLessThan(100);
  expect(server.open).toBe(0);
});

it('abandons a queued connection after the connect timeout again, once a long stall has ended', async () => {
  const server = new Setup(1, { idleTimeoutMillis: 1_000 });
  server.state = 'queueing';
  await server.call();
  server.state = 'healthy';
  await elapse(100);
  expect(await server.call()).toBe('ok');
  await elapse(2_000);

  server.state = 'queueing';
  await server.call();
  await elapse(100);

  expect(server.open).toBe(0);
});

it.each([
  ['refusing', 'the password is wrong'],
  ['read-only', 'read-only transaction'],
  ['closing', 'the connection was reset'],
  ['orphaned', 'no server'],
] as const)('backs off from a server that is %s, and tells every caller why', async (state, reason) => {
  const server = new Setup();
  server.state = state;

  const outcomes = await server.loadUntilSettled(10_000, 20);

  expect(new Set(outcomes)).toEqual(new Set([reason]));
  expect(server.connects.length).toBeLessThan(35);

  server.state = 'healthy';
  const start = performance.now();
  expect(await server.burst(30)).toEqual(Array(30).fill('ok'));
  expect(performance.now() - start).toBeLessThan(800);
});

it('fails a backlog after the connect timeout if only logins succeed', async () => {
  const server = new Setup();
  server.state = 'blocked';
  const start = performance.now();

  await server.burst(500);

  expect(performance.now() - start).toBeLessThan(CONNECT_TIMEOUT + COMMAND_TIMEOUT + 100);
});

it('does not fail a caller because the statement of another has timed out', async () => {
  const server = new Setup(1);
  server.state = 'blocked';
  const calls = server.burst(2);
  await elapse(500);
  server.state = 'healthy';

  expect(await calls).toEqual([expect.stringContaining('did not reply'), 'ok']);
});

it('does not fail a renewal, which is retried only seconds later, for an attempt that predates the recovery', async () => {
  const server = new Setup();
  server.state = 'silent';
  const call = server.call();
  await elapse(3_000);
  server.state = 'healthy';

  expect(await server.call('renewal')).toBe('ok');
  expect(await call).toContain('no connection');
});

it('lets a renewal skip the backoff, once a second', async () => {
  const server = new Setup();
  server.state = 'refusing';
  await server.loadUntilSettled(3_000);
  const [start, before] = [performance.now(), server.connects.length];

  expect(await server.call('renewal')).toBe('the password is wrong');
  expect(performance.now() - start).toBe(ROUND_TRIP);

  while (performance.now() - start < 10_000) await server.call('renewal');
  expect(server.connects.length - before).toBeLessThan(40);
});

it('recovers within 5 s although the connect timeout is longer', async () => {
  const server = new Setup(10, {}, 30_000);
  server.state = 'silent';
  const call = server.call();
  await elapse(100);
  server.state = 'healthy';
  const start = performance.now();

  expect(await call).toBe('ok');

  expect(performance.now() - start).toBeLessThan(5_000);
});

it('does not take statements that fail at once for the queue of a pooler', async () => {
  const server = new Setup();
  server.state = 'orphaned';
  await server.loadUntilSettled(10_000);
  server.state = 'queueing';
  await server.call();
  server.state = 'healthy';
  await elapse(COMMAND_TIMEOUT);

  expect(await server.call()).toBe('ok');
});

it('serves all callers with the connections that it has, while the server refuses more', async () => {
  const server = new Setup();
  server.maxConnections = 2;

  const outcomes = await server.burst(2_000);

  expect(new Set(outcomes)).toEqual(new Set(['ok']));
  expect(server.connects.length).toBeLessThan(25);
});

it('gives a new connection to a renewal, although calls have waited longer', async () => {
  const server = new Setup();
  const served: string[] = [];
  const calls = Array.from({ length: 20 }, () => server.call().then(() => served.push('call')));
  await elapse(10);

  await Promise.all([server.call('renewal').then(() => served.push('renewal')), ...calls]);

  expect(served[0]).toBe('renewal');
});

it('does not make the first callers of a slow server wait for a second login', async () => {
  const server = new Setup();
  server.loginTime = 3_000;
  const start = performance.now();

  expect(await server.burst(10)).toEqual(Array(10).fill('ok'));

  expect(performance.now() - start).toBeLessThan(3_100);
});

it.each(['healthy', 'refusing'] as const)('opens connections side by side once a %s server replies', async (state) => {
  const server = new Setup();
  server.state = state;
  await server.call();
  server.state = 'healthy';
  server.loginTime = 500;

  await Promise.all([server.burst(1_000), elapse(600).then(() => expect(server.open).toBe(10))]);
});

it('opens one connection at a time after a login has timed out, although the others work', async () => {
  const server = new Setup();
  await server.call();
  server.maxConnections = 1;
  server.refusalTime = CONNECT_TIMEOUT;

  const outcomes = await server.burst(4_000);

  expect(new Set(outcomes)).toEqual(new Set(['ok']));
  // The pool, and then one for each timeout in 20 s.
  expect(server.connects.length).toBeLessThanOrEqual(10 + 5);
});

it('does not fail a waiting caller because a spare connection has broken since it was opened', async () => {
  const server = new Setup();
  await expect(server.pool.connect(1)).rejects.toThrow('no connection');
  await elapse(100);
  server.state = 'closing';
  const calls = server.burst(2);
  await elapse(10);
  server.state = 'healthy';

  expect(await calls).toEqual(['the connection was reset', 'ok']);
});

it(
  'keeps the process alive for a waiting caller, because no socket does so during a backoff',
  inRealTime(async () => {
    const { pool } = new Setup(1);
    const timers = () => process.getActiveResourcesInfo().filter((type) => type === 'Timeout').length;
    const first = await pool.connect(20_000);
    const before = timers();

    const second = pool.connect(20_000);

    expect(timers()).toBe(before + 1);
    first.release();
    (await second).release();
    await pool.close();
  }),
);

it('opens no connection that no caller waits for', async () => {
  const server = new Setup();

  for (let count = 0; count < 5; count += 1) await server.call();

  expect(server.connects).toHaveLength(1);
});

it('works with a pool that closes each connection after one use', async () => {
  expect(await new Setup(2, { maxUses: 1 }).burst(5)).toEqual(Array(5).fill('ok'));
});

it('works with a pool whose idle connections cannot be counted', async () => {
  const server = new Setup(2);
  Object.assign(server.pool, { idleCount: () => 0 });

  for (const size of [1, 1, 5]) expect(await server.burst(size)).toEqual(Array(size).fill('ok'));
});
