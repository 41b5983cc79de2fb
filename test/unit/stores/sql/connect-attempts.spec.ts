import { EventEmitter } from 'node:events';
import { describe, expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import pg from 'pg';
import { detailOf } from '../../../../lib/core/errors/index.js';
import { MysqlClientPool } from '../../../../lib/stores/sql/mysql/mysql-pool.js';
import { readMysqlOptions } from '../../../../lib/stores/sql/mysql/mysql-options.js';
import type { Priority } from '../../../../lib/stores/sql/pool/connection-slots.js';
import { readPostgresOptions } from '../../../../lib/stores/sql/postgres/postgres-options.js';
import { PostgresClientPool } from '../../../../lib/stores/sql/postgres/postgres-pool.js';
import { elapse } from '../../../support/time.js';
import { inRealTime, useVirtualTime } from '../../../support/virtual-time.js';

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

type Failure = 'timeout' | 'read-only' | 'no server' | 'reset';
type Done = (error: unknown, reply?: unknown) => void;

interface Options {
  /** The store's option. */
  readonly connectTimeout?: number;
  /** The driver's own timeout for a login, if the application has set it. */
  readonly driverTimeout?: number;
  /** Options of the application's pg pool. */
  readonly pg?: pg.PoolConfig;
}

interface Driver {
  /** The errors with which the driver reports a failure. */
  readonly errors: Readonly<Record<Failure, Error>>;
  createPool(server: Server, maxConnections: number, options: Options): PostgresClientPool | MysqlClientPool;
}

/** A model of a server, and the store's pool. */
class Server {
  state: State = 'healthy';
  loginTime = 20;
  maxConnections = Infinity;
  /** How long the server takes to refuse a connection above its limit. */
  refusalTime = ROUND_TRIP;
  /** The times at which the server has received a connection. */
  readonly connects: number[] = [];
  /** The connections that the client has not closed. */
  open = 0;
  readonly pool: PostgresClientPool | MysqlClientPool;
  private readonly connectTimeout: number;

  constructor(
    readonly driver: Driver,
    poolSize = 10,
    options: Options = {},
  ) {
    this.connectTimeout = options.connectTimeout ?? CONNECT_TIMEOUT;
    this.pool = driver.createPool(this, poolSize, { ...options, connectTimeout: this.connectTimeout });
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

/** A connection to the model. */
class Connection extends EventEmitter {
  #isOpen = true;

  constructor(private readonly server: Server) {
    super();
  }

  logIn(timeout: number, done: (error?: Error) => void): void {
    const { server } = this;
    server.connects.push(performance.now());
    server.open += 1;
    const fail = (error: Error) => () => this.end(() => done(error));
    if (server.state === 'silent') setTimeout(fail(server.driver.errors.timeout), timeout);
    else if (server.state === 'refusing') setTimeout(fail(new Error('the password is wrong')), ROUND_TRIP);
    else if (server.open > server.maxConnections) setTimeout(fail(new Error('too many clients')), server.refusalTime);
    else setTimeout(done, server.loginTime);
  }

  /** @param reply converts rows to the driver's reply */
  run(text: string, reply: (rows: object[]) => unknown, done: Done): void {
    const { state, driver } = this.server;
    const isWrite = text === 'INSERT';
    if (state === 'silent' || state === 'queueing' || (state === 'blocked' && isWrite)) return;
    // The session ID is not that of the handshake, as behind a pooler.
    const rows = [{ pid: '1', id: 1, read_only: String(state === 'read-only') }];
    setTimeout(() => {
      if (state === 'orphaned') done(driver.errors['no server']);
      else if (state === 'closing' && isWrite) done(driver.errors.reset);
      else if (state === 'read-only' && isWrite) done(driver.errors['read-only']);
      else done(undefined, reply(rows));
    }, ROUND_TRIP);
  }

  end(done?: () => void): void {
    if (this.#isOpen) this.server.open -= 1;
    this.#isOpen = false;
    done?.();
  }
}

const errorOf = (message: string, fields: object = {}): Error => Object.assign(new Error(message), fields);

/** Uses pg's own pool class. */
const PG: Driver = {
  errors: {
    timeout: errorOf('timeout expired'),
    'read-only': errorOf('read-only transaction', { severity: 'ERROR', code: '25006' }),
    'no server': errorOf('no server', { severity: 'FATAL' }),
    reset: errorOf('the connection was reset'),
  },
  createPool(server, maxConnections, { connectTimeout, driverTimeout, pg: options }) {
    class Client extends Connection {
      readonly _queryable = true;

      constructor(private readonly options: { connectionTimeoutMillis: number }) {
        super(server);
      }

      connect(done: (error?: Error) => void): void {
        this.logIn(driverTimeout ?? this.options.connectionTimeoutMillis, done);
      }

      query({ text }: { text: string }, done: Done): void {
        this.run(text, (rows) => ({ rows, rowCount: 1 }), done);
      }
    }
    const pool = new pg.Pool({ idleTimeoutMillis: 0, ...options, Client: Client as never });
    return new PostgresClientPool(
      readPostgresOptions({ pool, maxConnections, connectTimeout, commandTimeout: COMMAND_TIMEOUT }),
    );
  },
};

/** Models the pool too, because that of mysql2 takes no class for its connections, and uses real timers. */
const MYSQL2: Driver = {
  errors: {
    timeout: errorOf('connect ETIMEDOUT', { code: 'ETIMEDOUT', fatal: true }),
    'read-only': errorOf('read-only transaction', { errno: 1792 }),
    'no server': errorOf('no server', { errno: 9001 }),
    reset: errorOf('the connection was reset', { fatal: true }),
  },
  createPool(server, maxConnections, { connectTimeout, driverTimeout }) {
    class Client extends Connection {
      constructor(private readonly idle: Client[]) {
        super(server);
      }

      query({ sql }: { sql: string }, done: Done): void {
        this.run(sql, (rows) => (sql === 'INSERT' ? { affectedRows: 1, insertId: 0 } : rows), done);
      }

      release(): void {
        this.idle.push(this);
      }

      destroy(): void {
        this.end();
      }
    }
    class Pool extends EventEmitter {
      readonly _freeConnections: Client[] = [];
      readonly config;

      constructor({ config }: { config: { connectionConfig: { connectTimeout: number } } }) {
        super();
        this.config = config;
      }

      getConnection(done: Done): void {
        const idle = this._freeConnections.pop();
        if (idle) {
          process.nextTick(done, null, idle);
          return;
        }
        const client = new Client(this._freeConnections);
        const timeout = driverTimeout ?? this.config.connectionConfig.connectTimeout;
        client.logIn(timeout, (error) => (error ? done(error) : done(null, client)));
      }

      query(): void {}

      execute(): void {}

      end(done: () => void): void {
        for (const client of this._freeConnections) client.end();
        done();
      }
    }
    const pool = new Pool({ config: { connectionConfig: { connectTimeout: 10_000 } } });
    return new MysqlClientPool(
      readMysqlOptions({ pool, maxConnections, connectTimeout, commandTimeout: COMMAND_TIMEOUT }),
    );
  },
};

describe.each([
  ['pg', PG],
  ['mysql2', MYSQL2],
])('with %s, the pool', (_, driver) => {
  it('opens one connection for each timeout while the server is silent, and recovers within that timeout', async () => {
    const scenarios = fc.record({
      state: fc.constantFrom<State>('silent', 'queueing'),
      poolSize: fc.integer({ min: 5, max: 20 }),
      warmUp: fc.nat(40),
      interval: fc.integer({ min: 40, max: 2_000 }),
      duration: fc.integer({ min: 100, max: 15_000 }),
    });
    const property = fc.property(scenarios, async ({ state, poolSize, warmUp, interval, duration }) => {
      const server = new Server(driver, poolSize);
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
    const server = new Server(driver, 10);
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
    const server = new Server(driver, 1);
    server.state = 'queueing';
    await server.call();
    server.state = 'healthy';
    await elapse(100);
    expect(await server.call()).toBe('ok');
    (await server.pool.connect(CONNECT_TIMEOUT)).destroy();
    await elapse(100);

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
    const server = new Server(driver);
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
    const server = new Server(driver);
    server.state = 'blocked';
    const start = performance.now();

    await server.burst(500);

    expect(performance.now() - start).toBeLessThan(CONNECT_TIMEOUT + COMMAND_TIMEOUT + 100);
  });

  it('does not fail a caller because the statement of another has timed out', async () => {
    const server = new Server(driver, 1);
    server.state = 'blocked';
    const calls = server.burst(2);
    await elapse(500);
    server.state = 'healthy';

    expect(await calls).toEqual([expect.stringContaining('did not reply'), 'ok']);
  });

  it('does not fail a renewal, which is retried only seconds later, for an attempt that predates the recovery', async () => {
    const server = new Server(driver);
    server.state = 'silent';
    const call = server.call();
    await elapse(3_000);
    server.state = 'healthy';

    expect(await server.call('renewal')).toBe('ok');
    expect(await call).toMatch('no connection');
  });

  it('does not fail a renewal for a shorter timeout that the application has given to the driver', async () => {
    const server = new Server(driver, 10, { driverTimeout: 1_000 });
    server.state = 'silent';
    const renewal = server.call('renewal');
    await elapse(2_500);
    server.state = 'healthy';

    expect(await renewal).toBe('ok');
  });

  it('lets a renewal skip the backoff, once a second', async () => {
    const server = new Server(driver);
    server.state = 'refusing';
    await server.loadUntilSettled(3_000);
    const [start, before] = [performance.now(), server.connects.length];

    expect(await server.call('renewal')).toBe('the password is wrong');
    expect(performance.now() - start).toBe(ROUND_TRIP);

    while (performance.now() - start < 10_000) await server.call('renewal');
    expect(server.connects.length - before).toBeLessThan(40);
  });

  it('makes one attempt at a time with a long connect timeout too, and recovers within that timeout', async () => {
    const server = new Server(driver, 5, { connectTimeout: 30_000 });
    server.state = 'silent';
    await server.load(40_000, 1_000);
    expect(server.connects).toHaveLength(2);

    server.state = 'healthy';
    await server.load(30_000, 1_000);
    expect(await server.burst(30)).toEqual(Array(30).fill('ok'));
  });

  it('opens connections side by side again after a login that no caller has waited for', async () => {
    const server = new Server(driver);
    server.state = 'refusing';
    await server.call();
    server.state = 'healthy';
    server.loginTime = 500;
    await expect(server.pool.connect(1)).rejects.toThrow('no connection');
    await elapse(1_000);

    await Promise.all([server.burst(1_000), elapse(100).then(() => expect(server.open).toBe(10))]);
  });

  it('does not take statements that fail at once for the queue of a pooler', async () => {
    const server = new Server(driver);
    server.state = 'orphaned';
    await server.loadUntilSettled(10_000);
    server.state = 'queueing';
    await server.call();
    server.state = 'healthy';
    await elapse(COMMAND_TIMEOUT);

    expect(await server.call()).toBe('ok');
  });

  it('serves all callers with the connections that it has, while the server refuses more', async () => {
    const server = new Server(driver);
    server.maxConnections = 2;

    const outcomes = await server.burst(2_000);

    expect(new Set(outcomes)).toEqual(new Set(['ok']));
    expect(server.connects.length).toBeLessThan(25);
  });

  it('gives a new connection to a renewal, although calls have waited longer', async () => {
    const server = new Server(driver);
    const served: string[] = [];
    const calls = Array.from({ length: 20 }, () => server.call().then(() => served.push('call')));
    await elapse(10);

    await Promise.all([server.call('renewal').then(() => served.push('renewal')), ...calls]);

    expect(served[0]).toBe('renewal');
  });

  it('does not make the first callers of a slow server wait for a second login', async () => {
    const server = new Server(driver);
    server.loginTime = 3_000;
    const start = performance.now();

    expect(await server.burst(10)).toEqual(Array(10).fill('ok'));

    expect(performance.now() - start).toBeLessThan(3_100);
  });

  it.each(['healthy', 'refusing'] as const)(
    'opens connections side by side once a %s server replies',
    async (state) => {
      const server = new Server(driver);
      server.state = state;
      await server.call();
      server.state = 'healthy';
      server.loginTime = 500;

      await Promise.all([server.burst(1_000), elapse(600).then(() => expect(server.open).toBe(10))]);
    },
  );

  it('opens one connection at a time after a login has timed out, although the others work', async () => {
    const server = new Server(driver);
    await server.call();
    server.maxConnections = 1;
    server.refusalTime = CONNECT_TIMEOUT;

    const outcomes = await server.burst(4_000);

    expect(new Set(outcomes)).toEqual(new Set(['ok']));
    // The pool, and then one for each timeout in 20 s.
    expect(server.connects.length).toBeLessThanOrEqual(10 + 5);
  });

  it('does not fail a waiting caller because a spare connection has broken since it was opened', async () => {
    const server = new Server(driver);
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
      const { pool } = new Server(driver, 1);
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
    const server = new Server(driver);

    for (let count = 0; count < 5; count += 1) await server.call();

    expect(server.connects).toHaveLength(1);
  });

  it('works with a pool whose idle connections cannot be counted', async () => {
    const server = new Server(driver, 2);
    Object.assign(server.pool, { idleCount: () => 0 });

    for (const size of [1, 1, 5]) expect(await server.burst(size)).toEqual(Array(size).fill('ok'));
  });
});

it('works with a pg pool that closes each connection after one use', async () => {
  expect(await new Server(PG, 2, { pg: { maxUses: 1 } }).burst(5)).toEqual(Array(5).fill('ok'));
});
