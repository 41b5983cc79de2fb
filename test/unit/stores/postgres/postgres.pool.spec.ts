import { EventEmitter } from 'node:events';
import { beforeEach, expect, test } from '@jest/globals';
import pg from 'pg';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { PostgresClientPool } from '../../../../lib/stores/sql/postgres/postgres-pool.js';
import { elapse, nextTurn as turn } from '../../../support/time.js';
import { useVirtualTime } from '../../../support/virtual-time.js';

useVirtualTime();

const FATAL = Object.assign(new Error('terminating connection due to administrator command'), { code: '57P01' });

/** Errors that would have crashed the process. */
let unheard: unknown[];
let made: Client[];
/** The number of initial clients that the server terminates in the same packet as their ReadyForQuery. */
let doomed: number;
/** Whether the server never replies to clients. */
let silent: boolean;

beforeEach(() => {
  [unheard, made, doomed, silent] = [[], [], 0, false];
});

class Client extends EventEmitter {
  readonly _queryable = true;
  readonly number = made.push(this);
  isEnded = false;

  connect(done: () => void): void {
    if (silent) return;
    setImmediate(() => {
      done();
      if (this.number <= doomed) this.fail();
    });
  }

  isConnected(): boolean {
    return true;
  }

  async query(): Promise<pg.QueryResult> {
    return { rows: [{ client: this.number }], rowCount: 1 } as unknown as pg.QueryResult;
  }

  /** pg does this when the server terminates an idle connection. */
  fail(): void {
    try {
      this.emit('error', FATAL);
    } catch (error) {
      unheard.push(error);
    }
  }

  end(done?: () => void): void {
    this.isEnded = true;
    done?.();
  }
}

function poolOf(max: number, idleTimeoutMillis = 0): PostgresClientPool {
  const template = new pg.Pool({ idleTimeoutMillis, Client: Client as unknown as new () => pg.Client });
  const source = { config: { max, min: 1 }, template };
  return new PostgresClientPool({
    source,
    address: 'db:5432',
    poolSize: max,
    connectTimeout: 20_000,
    commandTimeout: 20_000,
  });
}

test('a connection that the server ends as soon as it is ready raises no uncaught error, and is replaced', async () => {
  doomed = 2;
  const connection = await poolOf(5).connect(20_000);
  await turn();
  expect(unheard).toEqual([]);
  expect((await connection.query('SELECT 1', [], 20_000)).rows).toEqual([{ client: 3 }]);
});

test('a connection that ends while it is handed to the next caller is replaced', async () => {
  const pool = poolOf(1);
  const first = await pool.connect(20_000);
  const connecting = pool.connect(20_000);
  await turn();
  first.release();
  made[0]!.fail();
  const connection = await connecting;
  expect(unheard).toEqual([]);
  expect((await connection.query('SELECT 1', [], 20_000)).rows).toEqual([{ client: 2 }]);
});

test('connect() times out if the server ends every connection', async () => {
  doomed = Infinity;
  const error: unknown = await poolOf(2)
    .connect(20_000)
    .catch((reason: unknown) => reason);
  expect(error).toMatchObject({ code: LockErrorCode.Store, message: expect.stringContaining('within 20000 ms') });
  expect(unheard).toEqual([]);
});

test('a client that arrives after its caller has timed out returns to the pool', async () => {
  const pool = poolOf(1);
  const first = await pool.connect(20_000);
  await expect(pool.connect(10)).rejects.toMatchObject({ code: LockErrorCode.Store });
  first.release();
  expect((await pool.connect(20_000)).client).toBe(first.client);
});

test.each([0, 10_000, 600_000])(
  'the pool closes its connections after two idle minutes, with an idle timeout of %d ms',
  async (idleTimeout) => {
    const pool = poolOf(3, idleTimeout);
    const use = async (count: number) => {
      const connections = await Promise.all(Array.from({ length: count }, () => pool.connect(20_000)));
      for (const connection of connections) connection.release();
    };
    const open = () => made.filter(({ isEnded }) => !isEnded).length;
    await use(3);
    await elapse(110_000);
    await use(1);
    await elapse(110_000);
    expect([made.length, open() > 0]).toEqual([3, true]);
    await elapse(20_000);
    expect(open()).toBe(0);
    await use(3);
    expect([open(), unheard]).toEqual([3, []]);
  },
);

test('an exhausted pool is distinguished from an unresponsive server', async () => {
  const pool = poolOf(2);
  await Promise.all([pool.connect(20_000), pool.connect(20_000)]);
  await expect(pool.connect(20)).rejects.toMatchObject({
    code: LockErrorCode.Store,
    retryable: true,
    message: expect.stringMatching(/all 2 connections of the store .*in use.* within 20 ms/),
  });
  silent = true;
  await expect(poolOf(1).connect(20)).rejects.toThrow('no connection to PostgreSQL at db:5432 within 20 ms');
});

test('a client without a readable socket or key data is replaced after a timeout, and does not delay close()', async () => {
  const pool = poolOf(1);
  const first = await pool.connect(20_000);
  made[0]!.query = () => new Promise(() => undefined);

  await expect(first.query('SELECT 1', [], 10)).rejects.toThrow('did not reply within 10 ms');

  const second = await pool.connect(20_000);
  expect(second.client).toBe(made[1]);
  second.release();
  await pool.close();
});
