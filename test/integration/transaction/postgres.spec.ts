import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { createHash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { Readable } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import pg from 'pg';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import { postgresSchema } from '../../../lib/stores/sql/postgres/index.js';
import {
  lockInTransaction,
  LockTransactionError,
  onceInTransaction,
  type SqlClient,
} from '../../../lib/transaction/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { PgBouncer } from '../../../tools/servers/pgbouncer.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import { Gate, until } from '../../support/time.js';
import { abandonedWork, concurrentWork, interruptedWork, type Connection } from './concurrent-work.js';
import { keyLists } from './key-lists.js';
import { acrossProcesses } from './processes.js';
import { onceRecords } from './records.js';

let server: Awaited<ReturnType<typeof sharedPostgres>>;
const clients: pg.Client[] = [];

async function connect(url = server.url): Promise<pg.Client> {
  const client = new pg.Client(url);
  client.on('error', () => undefined);
  await client.connect();
  clients.push(client);
  return client;
}

async function begin(client?: pg.Client, how = 'BEGIN'): Promise<pg.Client> {
  const tx = client ?? (await connect());
  await tx.query(how);
  return tx;
}

const setting = async (client: pg.Client, name: string): Promise<string> =>
  (await client.query(`SHOW ${name}`)).rows[0][name];

/** Resolves when a session waits for a lock. */
async function waits(client: pg.Client): Promise<void> {
  const watcher = await connect();
  const pid = (client as unknown as { processID: number }).processID;
  const waiting = 'SELECT 1 FROM pg_locks WHERE pid = $1 AND NOT granted';
  await until(async () => (await watcher.query(waiting, [pid])).rows.length > 0);
}

async function untilBlocked(count: number): Promise<void> {
  const watcher = await connect();
  await until(async () => (await watcher.query('SELECT FROM pg_locks WHERE NOT granted')).rowCount === count);
}

beforeAll(async () => {
  server = await sharedPostgres();
  const client = await connect();
  for (const feature of ['transaction', 'once'] as const) {
    for (const statement of postgresSchema({ feature })) await client.query(statement);
  }
  await client.query('CREATE TABLE IF NOT EXISTS counter (id text PRIMARY KEY, value int NOT NULL)');
});
afterAll(async () => {
  await Promise.all(clients.map((client) => client.end().catch(() => undefined)));
  await server?.stop();
});

it('sends the statements of concurrent calls one at a time, because pg deprecates a query on a busy client', async () => {
  const tx = await begin();
  const query = tx.query.bind(tx) as (config: unknown) => Promise<unknown>;
  const overlapping: unknown[] = [];
  let inFlight = 0;
  tx.query = ((config: unknown) => {
    if (inFlight > 0) overlapping.push(config);
    inFlight += 1;
    return query(config).finally(() => (inFlight -= 1));
  }) as never;

  await Promise.all([1, 2, 3].map(() => lockInTransaction(tx, randomUUID())));
  await Promise.all([1, 2, 3].map((result) => onceInTransaction(tx, randomUUID(), () => result)));
  await tx.query('COMMIT');
  expect(overlapping).toEqual([]);
});

async function connection(wrap = (client: pg.Client): SqlClient => client): Promise<Connection> {
  const client = await connect();
  return { tx: () => wrap(client), sql: async (text) => (await client.query(text)).rows };
}

const adapterOf = (client: pg.Client): SqlClient => ({
  dialect: 'postgres',
  query: async (text: string) => (await client.query(text)).rows,
  execute: async (text: string) => (await client.query(text)).rowCount ?? 0,
});

const modes = ['advisory', 'row'] as const;
concurrentWork('through one client', { connect: connection, modes, runs: 100 });
concurrentWork('through an adapter for each call', { connect: () => connection(adapterOf), modes, runs: 100 });
abandonedWork(connection);
interruptedWork('postgres', { connect: connection, modes });
onceRecords('postgres', connection);
keyLists({ connect: connection, modes, untilBlocked });

it.each([false, true])(
  'refuses a free key if a rollback is queued behind its statement, with pipeline: %s',
  async (pipeline) => {
    const client = new pg.Client({ connectionString: server.url, pipeline } as pg.ClientConfig);
    clients.push(client);
    await client.connect();
    const query = client.query.bind(client) as (config: unknown) => Promise<unknown>;
    await begin(client);
    client.query = ((config: unknown) => {
      client.query = query as never;
      return Promise.race([query(config), query('ROLLBACK'), query('BEGIN')]);
    }) as never;
    await expect(lockInTransaction(client, randomUUID())).rejects.toThrow('is not in a transaction');
    await client.query('ROLLBACK');
  },
);

it("passes on the driver's error for the row of a record, on which an application retries", async () => {
  const [tx, other, key] = [await begin(), await begin(), randomUUID()];
  await onceInTransaction(other, key, () => 'first');
  await other.query('COMMIT');
  await other.query(`BEGIN; SELECT FROM distributed_lock_once WHERE key = '${key}' FOR UPDATE`);
  await tx.query('SET LOCAL lock_timeout = 50');
  await expect(onceInTransaction(tx, key, () => 'second')).rejects.toMatchObject({ code: '55P03' });
  await other.query('ROLLBACK');
});

it('takes no key of onceInTransaction() before its turn, which would change the order of the locks', async () => {
  const [tx, other, callback, key] = [await begin(), await begin(), new Gate(), randomUUID()];
  const first = onceInTransaction(tx, randomUUID(), () => callback.pass());
  await callback.reached;
  await setImmediate();
  const second = onceInTransaction(tx, key, () => 'second');
  await setImmediate();
  await tx.query('SELECT 1');
  await onceInTransaction(other, key, { wait: 0 }, () => 'other');
  await other.query('COMMIT');
  callback.open();
  expect((await Promise.all([first, second]))[1]).toEqual({ first: false, result: 'other' });
  await tx.query('COMMIT');
});

it('reserves no record outside a transaction', async () => {
  const [client, key] = [await connect(), randomUUID()];
  await expect(onceInTransaction(client, key, () => 1)).rejects.toThrow('is not in a transaction');
  expect((await client.query('SELECT FROM distributed_lock_once WHERE key = $1', [key])).rowCount).toBe(0);
});

describe.each(modes)('lockInTransaction on PostgreSQL, %s', (mode) => {
  it.each([
    ['binary results', { binary: true }],
    ['parsers that give objects', { types: { getTypeParser: () => (value: unknown) => ({ value }) } }],
  ])('works with a client with %s', async (_, form) => {
    const key = randomUUID();
    const holder = await begin();
    await lockInTransaction(holder, key, { mode });
    const client = new pg.Client({ connectionString: server.url, ...form } as pg.ClientConfig);
    clients.push(client);
    await client.connect();
    const tx = await begin(client);
    const lock = await lockInTransaction(tx, randomUUID(), { mode, wait: 0, fencing: true });
    const next = await lockInTransaction(tx, randomUUID(), { mode, fencing: true });
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken ?? 0n);
    await expect(lockInTransaction(tx, key, { mode, wait: 0 })).rejects.toMatchObject({
      code: LockErrorCode.Contended,
    });
    await tx.query('COMMIT');
    await holder.query('COMMIT');
  });

  it('restores lock_timeout, whether or not it acquires the lock', async () => {
    const key = randomUUID();
    const holder = await begin();
    await lockInTransaction(holder, key, { mode });
    const tx = await begin();
    expect(await setting(tx, 'lock_timeout')).toBe('0');
    await lockInTransaction(tx, `${key}:free`, { mode });
    expect(await setting(tx, 'lock_timeout')).toBe('0');
    await tx.query("SET LOCAL lock_timeout = '1234ms'");
    await lockInTransaction(tx, `${key}:free too`, { mode });
    await lockInTransaction(tx, `${key}:free as well`, { mode, wait: 0 });
    expect(await setting(tx, 'lock_timeout')).toBe('1234ms');
    await expect(lockInTransaction(tx, key, { mode, wait: 50 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    await expect(lockInTransaction(tx, key, { mode, wait: 0 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    expect(await setting(tx, 'lock_timeout')).toBe('1234ms');
    await tx.query('COMMIT');
    expect(await setting(tx, 'lock_timeout')).toBe('0');
    await holder.query('ROLLBACK');
  });

  it("keeps the caller's savepoints, whatever their names", async () => {
    const key = randomUUID();
    const [holder, tx] = [await begin(), await begin()];
    await lockInTransaction(holder, key, { mode });
    await tx.query('SAVEPOINT nestjs_distributed_lock');
    await lockInTransaction(tx, `${key}:free`, { mode });
    await expect(lockInTransaction(tx, key, { mode, wait: 0 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    await tx.query('ROLLBACK TO SAVEPOINT nestjs_distributed_lock');
    await tx.query('COMMIT');
    await holder.query('COMMIT');
  });

  it("waits without limit for wait: Infinity, despite the session's lock_timeout", async () => {
    const key = randomUUID();
    const holder = await begin();
    await lockInTransaction(holder, key, { mode });
    const tx = await begin();
    await tx.query("SET LOCAL lock_timeout = '20ms'");
    const lock = lockInTransaction(tx, key, { mode, wait: Infinity });
    await waits(tx);
    await new Promise((resolve) => setTimeout(resolve, 100));
    await holder.query('COMMIT');
    await expect(lock).resolves.toMatchObject({ key });
    await tx.query('ROLLBACK');
  });

  it('reports contention when a statement_timeout ends the wait', async () => {
    const key = randomUUID();
    const holder = await begin();
    await lockInTransaction(holder, key, { mode });
    const tx = await begin();
    await tx.query("SET LOCAL statement_timeout = '1500ms'");
    await expect(lockInTransaction(tx, key, { mode, wait: '1h' })).rejects.toMatchObject({
      code: LockErrorCode.Contended,
    });
    await tx.query('COMMIT');
    await holder.query('COMMIT');
  });

  it('distinguishes a cancelled wait from contention', async () => {
    const key = randomUUID();
    const holder = await begin();
    await lockInTransaction(holder, key, { mode });
    const tx = await begin();
    const lock = lockInTransaction(tx, key, { mode });
    lock.catch(() => undefined);
    await waits(tx);
    await holder.query('SELECT pg_cancel_backend($1)', [(tx as unknown as { processID: number }).processID]);
    await expect(lock).rejects.toMatchObject({ code: LockErrorCode.Unavailable });
    await tx.query('SELECT 1');
    await tx.query('COMMIT');
    await holder.query('COMMIT');
  });

  it('turns a deadlock into a typed error, and the others continue once the victim rolls back', async () => {
    const [a, b] = [randomUUID(), randomUUID()];
    const [first, second] = [await begin(), await begin()];
    await lockInTransaction(first, a, { mode });
    await lockInTransaction(second, b, { mode });
    const attempt = (tx: pg.Client, key: string) =>
      lockInTransaction(tx, key, { mode, wait: '10s' }).then(
        () => undefined,
        async (error: unknown) => {
          // The transaction still accepts statements.
          await tx.query('SELECT 1');
          await tx.query('ROLLBACK');
          return error;
        },
      );
    const outcomes = await Promise.all([attempt(first, b), attempt(second, a)]);
    const errors = outcomes.filter((outcome) => outcome !== undefined);
    expect(errors).toHaveLength(1);
    expect(errors[0]).toBeInstanceOf(LockTransactionError);
    expect(errors[0]).toMatchObject({ reason: 'deadlock', transaction: 'usable', code: LockErrorCode.Unavailable });
    await Promise.all([first.query('ROLLBACK'), second.query('ROLLBACK')]);
  });

  it('is released by a rollback to an earlier savepoint, and kept when that savepoint is released', async () => {
    const key = randomUUID();
    const [tx, other] = [await begin(), await begin()];
    await tx.query('SAVEPOINT mine');
    await lockInTransaction(tx, key, { mode });
    await tx.query('RELEASE SAVEPOINT mine');
    await expect(lockInTransaction(other, key, { mode, wait: 0 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    await tx.query('ROLLBACK');

    await begin(tx);
    await tx.query('SAVEPOINT mine');
    await lockInTransaction(tx, key, { mode });
    await tx.query('ROLLBACK TO SAVEPOINT mine');
    await lockInTransaction(other, key, { mode, wait: 0 });
    await Promise.all([tx.query('COMMIT'), other.query('COMMIT')]);
  });

  it('rejects an aborted transaction, and leaves nothing held outside a transaction', async () => {
    const tx = await begin();
    await tx.query('SELECT 1 / 0').catch(() => undefined);
    await expect(lockInTransaction(tx, 'k', { mode })).rejects.toMatchObject({
      reason: 'aborted',
      transaction: 'aborted',
    });
    await tx.query('ROLLBACK');
    const key = randomUUID();
    await expect(lockInTransaction(tx, key, { mode })).rejects.toMatchObject({ code: LockErrorCode.Options });
    await begin(tx);
    await lockInTransaction(tx, key, { mode, wait: 0 });
    await tx.query('COMMIT');
  });

  it('reports a connection that is terminated during the wait as an outage, and leaves nothing held', async () => {
    const key = randomUUID();
    const [holder, tx, third] = [await begin(), await begin(), await begin()];
    await lockInTransaction(holder, key, { mode });
    const lock = lockInTransaction(tx, key, { mode });
    lock.catch(() => undefined);
    await waits(tx);
    await third.query('SELECT pg_terminate_backend($1)', [(tx as unknown as { processID: number }).processID]);
    await expect(lock).rejects.toMatchObject({ code: LockErrorCode.Unavailable, key });
    await holder.query('COMMIT');
    await lockInTransaction(third, key, { mode, wait: 0 });
    await third.query('COMMIT');
  });

  it('times out when the server does not reply', async () => {
    const { hostname, port } = new URL(server.url);
    const proxy = await TcpProxy.start(Number(port), hostname);
    const url = new URL(server.url);
    url.host = `127.0.0.1:${proxy.port}`;
    const tx = await begin(await connect(url.href));
    proxy.blackHole();
    const lock = lockInTransaction(tx, 'k', { mode, wait: 100, commandTimeout: 200 });
    await expect(lock).rejects.toMatchObject({ code: LockErrorCode.Unavailable });
    await proxy.stop();
  });

  it('serializes two calls on one connection, so that a timeout of one does not undo the other', async () => {
    const [a, b, c] = [randomUUID(), randomUUID(), randomUUID()];
    const [holder, tx] = [await begin(), await begin()];
    await lockInTransaction(holder, b, { mode });
    const all = await Promise.allSettled([a, b, c].map((key) => lockInTransaction(tx, key, { mode, wait: 100 })));
    expect(all.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
    for (const key of [a, c]) {
      await expect(lockInTransaction(holder, key, { mode, wait: 0 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    }
    await Promise.all([tx.query('COMMIT'), holder.query('COMMIT')]);
  });

  it('takes one UUID in upper and lower case for one key', async () => {
    const key = randomUUID();
    expect(await lockInTransaction(await begin(), key.toUpperCase(), { mode, wait: 0 })).toMatchObject({ key });
    await expect(lockInTransaction(await begin(), key, { mode, wait: 0 })).rejects.toMatchObject({
      code: 'LOCK_CONTENDED',
    });
  });

  it('compares other text byte by byte', async () => {
    const base = `key:${randomUUID()}`;
    const long = base.padEnd(2_047, 'x');
    const keys = [
      base,
      base.toUpperCase(),
      `${base} `,
      `${base}\0`,
      `${base}'";--`,
      `${base}ß`,
      `${base}😀`,
      long,
      `${long}y`,
    ];
    const held = await begin();
    for (const key of keys) {
      const tx = await begin();
      await lockInTransaction(tx, key, { mode, wait: 0 });
      await tx.query('ROLLBACK');
      await lockInTransaction(held, key, { mode, wait: 0 });
    }
    await held.query('ROLLBACK');
  });

  it('does not keep the key when the fencing token cannot be issued', async () => {
    const client = await connect();
    const table = `t${randomUUID().replaceAll('-', '')}`;
    for (const statement of postgresSchema({ feature: 'transaction', table })) await client.query(statement);
    await client.query(`DROP SEQUENCE "${table}_fence"`);
    const tx = await begin();
    await expect(lockInTransaction(tx, 'k', { mode, table, fencing: true })).rejects.toMatchObject({
      code: LockErrorCode.Options,
      message: expect.stringContaining(`${table}_fence`),
    });
    await begin(client);
    await lockInTransaction(client, 'k', { mode, table, wait: 0 });
    await Promise.all([client.query('COMMIT'), tx.query('COMMIT')]);
    await client.query(`DROP TABLE "${table}"`);
  });

  if (hasServer('pgbouncer')) {
    it('works behind transaction pooling, where session locks do not', async () => {
      const bouncer = await PgBouncer.start({ target: server.url, mode: 'transaction', poolSize: 2 });
      const [holder, tx] = [await connect(bouncer.url), await connect(bouncer.url)];
      try {
        const key = randomUUID();
        for (let round = 0; round < 3; round += 1) {
          await Promise.all([begin(holder), begin(tx)]);
          await lockInTransaction(holder, key, { mode });
          await expect(lockInTransaction(tx, key, { mode, wait: 50 })).rejects.toMatchObject({
            code: 'LOCK_CONTENDED',
          });
          const lock = lockInTransaction(tx, key, { mode });
          await holder.query('COMMIT');
          await lock;
          await tx.query('COMMIT');
        }
      } finally {
        await Promise.all([holder.end(), tx.end()]);
        await bouncer.stop();
      }
    });
  }

  it('issues a larger token after a holder that was killed', async () => {
    const key = randomUUID();
    const [tx, next] = [await begin(), await begin()];
    const { fencingToken } = await lockInTransaction(tx, key, { mode, fencing: true });
    const pid = (tx as unknown as { processID: number }).processID;
    await next.query('SELECT pg_terminate_backend($1)', [pid]);
    const later = await lockInTransaction(next, key, { mode, fencing: true });
    expect(later.fencingToken).toBeGreaterThan(fencingToken!);
    await next.query('COMMIT');
  });

  acrossProcesses(mode, { url: () => server.url, untilBlocked });
});

describe.each([
  ['lockInTransaction()', (tx: pg.Client) => lockInTransaction(tx, 'k')],
  ['onceInTransaction()', (tx: pg.Client) => onceInTransaction(tx, 'k', () => 1)],
])('%s', (_, call) => {
  it.each([
    ['REVOKE USAGE ON LANGUAGE plpgsql FROM PUBLIC', 'GRANT USAGE ON LANGUAGE plpgsql TO'],
    ['DROP EXTENSION plpgsql CASCADE', 'CREATE EXTENSION plpgsql'],
  ])('names the fix after %s', async (change, fix) => {
    const tx = await begin();
    const role = `r${randomUUID().replaceAll('-', '')}`;
    await tx.query(`${change}; CREATE ROLE ${role}; SET LOCAL ROLE ${role}`);
    const error = await call(tx).catch((error: unknown) => error);
    await tx.query('ROLLBACK');
    expect(error).toMatchObject({ code: LockErrorCode.Options, message: expect.stringContaining(fix) });
    expect(error).toMatchObject({ message: expect.not.stringContaining('migration') });
  });

  it('reports an earlier statement that has aborted the transaction', async () => {
    const tx = await begin();
    await tx.query('SELECT 1 / 0').catch(() => undefined);
    await expect(call(tx)).rejects.toMatchObject({ reason: 'aborted', transaction: 'aborted' });
    await tx.query('ROLLBACK');
  });
});

it('passes on the error that a returned stream emits while onceInTransaction() writes its record', async () => {
  const tx = await begin();
  const { result } = await onceInTransaction(tx, randomUUID(), () => ({
    stream: new Readable().destroy(new Error('gone')),
  }));
  expect(await once(result!.stream, 'error')).toMatchObject([{ message: 'gone' }]);
  await tx.query('ROLLBACK');
});

describe('the advisory lock', () => {
  it('appears under the documented numbers, and does not conflict with a single-key lock on the same 64 bits', async () => {
    const key = `order:${randomUUID()}`;
    const [tx, other] = [await begin(), await connect()];
    await lockInTransaction(tx, key);
    const hash = createHash('sha256').update(key).digest();
    const { rows } = await other.query(
      `SELECT classid, objid, objsubid FROM pg_locks WHERE locktype = 'advisory' AND pid = $1`,
      [(tx as unknown as { processID: number }).processID],
    );
    expect(rows).toEqual([{ classid: hash.readUInt32BE(0), objid: hash.readUInt32BE(4), objsubid: 2 }]);
    const single = await other.query('SELECT pg_try_advisory_lock($1::bigint) AS free', [hash.readBigInt64BE(0)]);
    expect(single.rows[0].free).toBe(true);
    const documented = `
      WITH k AS (SELECT ('x' || encode(substr(sha256(convert_to($1, 'UTF8')), 1, 8), 'hex'))::bit(64)::bigint AS bits)
      SELECT pg_try_advisory_lock((bits >> 32)::int, ((bits << 32) >> 32)::int) AS free FROM k`;
    expect((await other.query(documented, [key])).rows[0].free).toBe(false);
    await tx.query('COMMIT');
    expect((await other.query(documented, [key])).rows[0].free).toBe(true);
  });

  it('needs no table, and works in a read-only transaction', async () => {
    const tx = await begin(undefined, 'BEGIN READ ONLY');
    await lockInTransaction(tx, randomUUID(), { table: 'there_is_none' });
    await tx.query('COMMIT');
  });
});

describe('the row', () => {
  it('is inserted and locked again when it is deleted during the wait', async () => {
    const key = randomUUID();
    const first = await begin();
    await lockInTransaction(first, key, { mode: 'row' });
    await first.query('COMMIT');
    const sweeper = await begin();
    await sweeper.query('DELETE FROM distributed_lock_tx WHERE lock_key = $1', [key]);
    const [tx, other] = [await begin(), await begin()];
    const lock = lockInTransaction(tx, key, { mode: 'row' });
    await waits(tx);
    await sweeper.query('COMMIT');
    await lock;
    await expect(lockInTransaction(other, key, { mode: 'row', wait: 0 })).rejects.toMatchObject({ key });
    await Promise.all([tx.query('COMMIT'), other.query('COMMIT')]);
  });

  it('passes to a waiter when the transaction that inserted it rolls back', async () => {
    const key = randomUUID();
    const first = await begin();
    await lockInTransaction(first, key, { mode: 'row' });
    let inside = 0;
    const waiters = await Promise.all(Array.from({ length: 5 }, () => begin()));
    const others = waiters.map(async (tx) => {
      await lockInTransaction(tx, key, { mode: 'row' });
      expect((inside += 1)).toBe(1);
      await tx.query('SELECT pg_sleep(0.01)');
      inside -= 1;
      await tx.query('ROLLBACK');
    });
    await Promise.all(waiters.map(waits));
    await first.query('ROLLBACK');
    await Promise.all(others);
  });

  it('is reported when its table is missing, and the transaction remains usable', async () => {
    const tx = await begin();
    await expect(lockInTransaction(tx, 'k', { mode: 'row', table: 'there_is_none' })).rejects.toMatchObject({
      code: LockErrorCode.Options,
      message: expect.stringContaining("postgresSchema({ feature: 'transaction', table: 'there_is_none' })"),
    });
    await tx.query('SELECT 1');
    await tx.query('COMMIT');
  });

  it("is a typed conflict when it is newer than a REPEATABLE READ transaction's snapshot", async () => {
    const key = randomUUID();
    const tx = await begin(undefined, 'BEGIN ISOLATION LEVEL REPEATABLE READ');
    await tx.query('SELECT 1 FROM distributed_lock_tx LIMIT 1');
    const other = await begin();
    await lockInTransaction(other, key, { mode: 'row' });
    await other.query('COMMIT');
    await expect(lockInTransaction(tx, key, { mode: 'row', ignoreSnapshot: true })).rejects.toMatchObject({
      reason: 'conflict',
      transaction: 'usable',
    });
    await tx.query('SELECT 1');
    await tx.query('ROLLBACK');
  });

  describe.each(['REPEATABLE READ', 'SERIALIZABLE'])('under %s, whose snapshot precedes the wait,', (level) => {
    it.each(modes)('is not locked in mode %s without ignoreSnapshot', async (mode) => {
      const key = randomUUID();
      const tx = await begin(undefined, `BEGIN ISOLATION LEVEL ${level}`);
      await expect(lockInTransaction(tx, key, { mode })).rejects.toThrow(new RegExp(`${level}.*READ COMMITTED`));
      const other = await begin(undefined, `BEGIN ISOLATION LEVEL ${level}`);
      const options = { mode, wait: 0, ignoreSnapshot: true };
      await expect(lockInTransaction(other, key, options)).resolves.toMatchObject({ key });
      await Promise.all([tx.query('ROLLBACK'), other.query('ROLLBACK')]);
    });
  });
});
