import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, describe, expect, test } from '@jest/globals';
import pg from 'pg';
import { modeOf } from '../../../../lib/core/contract/index.js';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { deleteUnlocked } from '../../../../lib/sql-access/postgres-fragments.js';
import {
  postgresRecords,
  postgresSchema,
  postgresStore,
  type PostgresStoreOptions,
} from '../../../../lib/stores/sql/postgres/index.js';
import { readPostgresOptions } from '../../../../lib/stores/sql/postgres/postgres-options.js';
import { PostgresClientPool } from '../../../../lib/stores/sql/postgres/postgres-pool.js';
import { storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { PostgresBackend } from '../../../support/stores/postgres-backend.js';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { TestEngine } from '../../../support/test-engine.js';
import { block, until } from '../../../support/time.js';
import { Fleet } from './postgres-fleet.js';
import { HOUR, untilQueued } from '../sql/sql-fixture.js';

const backend = await PostgresBackend.start();
afterAll(() => backend.stop());

const cleanUps = useCleanUps();
const opened = storeOpener(cleanUps);

const url = backend.directUrl;

async function engine(options: Partial<PostgresStoreOptions> = {}): Promise<TestEngine> {
  const source = options.pool ? {} : { connection: url };
  const made = new TestEngine(postgresStore({ ...TIMEOUTS, ...source, ...options }));
  cleanUps.push(() => made.close());
  await made.engine.open();
  return made;
}

function pool(config: pg.PoolConfig = {}): pg.Pool {
  const made = new pg.Pool({ connectionString: url, max: 6, ...config });
  cleanUps.push(() => made.end());
  return made;
}

/** Returns the connections that a store opens with the settings of `template`, as they are made. */
function clientsOf(template: pg.Pool): pg.PoolClient[] {
  const clients: pg.PoolClient[] = [];
  template.on('connect', (client) => clients.push(client));
  return clients;
}

let keys = 0;
const newKey = (): string => `key:${(keys += 1)}`;

/** Terminates all sessions except the one that runs the query. */
const killSessions = () =>
  backend.query(
    `SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`,
  );

const blockedSessions = async () => (await backend.query('SELECT pid FROM pg_locks WHERE NOT granted')).length;

/** Counts the locks that any session holds or waits for. */
async function leftovers(): Promise<number> {
  const [row] = await backend.query(`
    SELECT (SELECT count(*) FROM pg_locks WHERE locktype IN ('advisory', 'tuple')
      OR (locktype = 'transactionid' AND pid <> pg_backend_pid())) AS locks`);
  return Number(row!['locks']);
}

test('a lock is independent of an open transaction on the same pool', async () => {
  const shared = pool();
  const locks = await engine({ pool: shared });
  const key = newKey();
  let inside = 0;
  const work = Array.from({ length: 2 }, async () => {
    const client = await shared.connect();
    try {
      await client.query('BEGIN ISOLATION LEVEL REPEATABLE READ');
      await client.query('SELECT now()');
      const hold = await locks.acquire(key);
      expect((inside += 1)).toBe(1);
      await client.query('SELECT pg_sleep(0.05)');
      inside -= 1;
      await client.query('ROLLBACK');
      expect(hold.checkHeld()).toBe(true);
      expect(await hold.release()).toBe(true);
    } finally {
      client.release();
    }
  });
  await Promise.all(work);
});

test('a lock is independent of a transaction that the application left open in its pool', async () => {
  const shared = pool({ max: 1 });
  await shared.query('BEGIN');
  const [locks, others, key] = [await engine({ pool: shared }), await engine(), newKey()];
  const hold = await locks.acquire(key);
  await shared.query('ROLLBACK');
  await expect(others.acquire(key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
  expect(await hold.release()).toBe(true);
});

test('the lock is released even if the callback aborts its transaction', async () => {
  const shared = pool();
  const locks = await engine({ pool: shared });
  const key = newKey();
  const client = await shared.connect();
  const hold = await locks.acquire(key);
  await client.query('BEGIN');
  await expect(client.query('SELECT 1 / 0')).rejects.toThrow('division by zero');
  expect(await hold.release()).toBe(true);
  await client.query('ROLLBACK');
  client.release();
  await (await locks.acquire(key, { wait: 0 })).release();
});

test('keeps a lock when an administrator terminates all sessions, and recovers', async () => {
  const shared = pool();
  const locks = await engine({ pool: shared, keepAlive: HOUR });
  const key = newKey();
  const hold = await locks.acquire(key);
  const { signal } = hold;
  const token = hold.fencingToken;
  await killSessions();
  // A release that is sent on a dead connection returns false.
  await until(() => locks.store.inspect(key).then(Boolean, () => false));
  expect(hold.checkHeld()).toBe(true);
  expect(await hold.release()).toBe(true);
  expect(signal.aborted).toBe(false);
  const next = await locks.acquire(key);
  expect(next.fencingToken).toBeGreaterThan(token);
  expect(await next.release()).toBe(true);
});

test('session timeouts of the pool interrupt neither a holder nor a waiter', async () => {
  const limits = { statement_timeout: 1_500, lock_timeout: 1_500, idle_in_transaction_session_timeout: 1_500 };
  const shared = pool(limits);
  const [a, b] = [await engine({ pool: shared }), await engine({ pool: shared })];
  const key = newKey();
  const hold = await a.acquire(key);
  const waiting = b.acquire(key, { wait: Infinity });
  await untilQueued(a.store, key);
  await sleep(limits.lock_timeout + 100);
  expect(hold.checkHeld()).toBe(true);
  expect(await hold.release()).toBe(true);
  const next = await waiting;
  expect(await next.release()).toBe(true);
});

test('a wait that is aborted just as the lock is granted leaves nothing held', async () => {
  const shared = pool({ max: 8 });
  const [a, b] = [await engine({ pool: shared }), await engine({ pool: shared })];
  const key = newKey();
  const reason = new Error('given up');
  for (let round = 0; round < 12; round += 1) {
    const hold = await a.acquire(key);
    const controller = new AbortController();
    const waiting = b.acquire(key, { ttl: HOUR, signal: controller.signal }).then(
      (late) => late.release(),
      (error: unknown) => expect(error).toBe(reason),
    );
    await untilQueued(a.store, key);
    const released = hold.release();
    // Varies where the abort falls between the release and the grant.
    if (round % 4 > 0) await sleep(round % 4);
    controller.abort(reason);
    await waiting;
    expect(await released).toBe(true);
  }
  await (await a.acquire(key)).release();
  await until(async () => (await leftovers()) === 0);
});

test('cancelled waits leave nothing held and return their connections', async () => {
  const [holder, locks] = [await engine(), await engine({ maxConnections: 4 })];
  const key = newKey();
  const hold = await holder.acquire(key);
  // One more than the pool has connections.
  for (let round = 0; round < 7; round += 1) {
    const controller = new AbortController();
    const waiting = locks.acquire(key, { ttl: HOUR, signal: controller.signal });
    await untilQueued(holder.store, key);
    controller.abort(new Error('cancelled'));
    await expect(waiting).rejects.toThrow('cancelled');
    await untilQueued(holder.store, key, 0);
  }
  expect(await hold.release()).toBe(true);
  await (await locks.acquire(key)).release();
  await until(async () => (await leftovers()) === 0);
});

test('two engines on one store exclude each other, as do concurrent attempts for one key', async () => {
  const store = postgresStore({ ...TIMEOUTS, connection: url });
  await store.open();
  const engines = [new TestEngine(store), new TestEngine(store)];
  cleanUps.push(() => Promise.all(engines.map((each) => each.close())));
  const key = newKey();
  let inside = 0;
  let tokens: bigint[] = [];
  await Promise.all(
    engines.flatMap((each) =>
      Array.from({ length: 10 }, async () => {
        const hold = await each.acquire(key);
        tokens = [...tokens, hold.fencingToken];
        expect((inside += 1)).toBe(1);
        await sleep(1);
        inside -= 1;
        expect(await hold.release()).toBe(true);
      }),
    ),
  );
  expect(tokens).toEqual([...new Set(tokens)].sort((x, y) => (x < y ? -1 : 1)));
  const tries = await Promise.all(
    Array.from({ length: 20 }, (_unused, index) =>
      engines[index % 2]!.acquire(key, { wait: 0 }).catch((error: unknown) => {
        expect(error).toMatchObject({ code: LockErrorCode.Contended });
      }),
    ),
  );
  expect(tries.filter((hold) => hold).length).toBeLessThanOrEqual(1);
});

test('a killed process loses its lock, and its token is never reused', async () => {
  const fleet = new Fleet();
  cleanUps.push(() => fleet.end());
  const ttl = 2_000;
  const locks = await engine();
  const member = await fleet.start(url);
  const key = newKey();
  const token = BigInt(await member.hold(key, ttl));
  const waiting = locks.acquire(key, { wait: Infinity });
  await untilQueued(locks.store, key);
  await member.kill();
  const next = await waiting;
  expect(next.fencingToken).toBeGreaterThan(token);
  expect(await next.release()).toBe(true);
});

test('a stopped process loses its lock, and learns of it when it resumes', async () => {
  const fleet = new Fleet();
  cleanUps.push(() => fleet.end());
  const ttl = 3_000;
  const locks = await engine();
  const member = await fleet.start(url);
  const key = newKey();
  const token = BigInt(await member.hold(key, ttl));
  // Renewals carry the lease past its ttl.
  await sleep(ttl + 200);
  expect(await member.holds()).toBe(true);
  member.pause();
  const next = await locks.acquire(key, { wait: 30_000 });
  expect(next.fencingToken).toBeGreaterThan(token);
  member.resume();
  expect(await member.holds()).toBe(false);
  expect(await next.release()).toBe(true);
});

test('postgresSchema() creates everything that a store needs', async () => {
  await backend.query('CREATE SCHEMA IF NOT EXISTS locks_of_ours');
  const names = { table: 'migrated', schema: 'locks_of_ours' };
  await expect(engine({ ...names, createTable: false })).rejects.toMatchObject({
    code: LockErrorCode.Options,
    message: expect.stringMatching(`"locks_of_ours"."migrated_.*postgresSchema\\(\\{ table: 'migrated'`),
  });
  await backend.query(postgresSchema(names).join(';'));
  await backend.query(postgresSchema(names).join(';'));
  const locks = await engine({ ...names, createTable: false });
  await (await locks.acquire(newKey())).release();
});

test('processes that start concurrently create the tables without conflict', async () => {
  const stores = Array.from({ length: 8 }, () => postgresStore({ ...TIMEOUTS, connection: url, table: 'at_once' }));
  cleanUps.push(() => Promise.all(stores.map((store) => store.close())));
  await Promise.all(stores.map((store) => store.open()));
});

describe('a pool of one connection', () => {
  function clientPool(): PostgresClientPool {
    const made = new PostgresClientPool(readPostgresOptions({ ...TIMEOUTS, connection: url, maxConnections: 1 }));
    cleanUps.push(() => made.close());
    return made;
  }

  test('does not time out on a reply that arrives while the event loop is blocked', async () => {
    const timeout = 1_500;
    const connection = await clientPool().connect(TIMEOUTS.connectTimeout);
    const reply = connection.query('SELECT 1', [], timeout).finally(() => connection.release());
    block(timeout + 200);
    expect((await reply).rows).toHaveLength(1);
  });

  test('replaces a session that has timed out only when its locks have been released', async () => {
    const connections = clientPool();
    for (let round = 0; round < 10; round += 1) {
      const connection = await connections.connect(TIMEOUTS.connectTimeout);
      const { rows } = await connection.query('SELECT pg_try_advisory_lock(4711)::text AS free', [], HOUR);
      await expect(connection.query('SELECT pg_sleep(60)', [], 20)).rejects.toThrow('did not reply');
      expect(rows).toEqual([{ free: 'true' }]);
    }
  });

  test('does not terminate another session that has received the pid of one that timed out', async () => {
    const [connections, other] = [clientPool(), pool({ max: 1 }).on('error', () => undefined)];
    const pidOfOther = async () => (await other.query<{ id: number }>('SELECT pg_backend_pid() AS id')).rows[0]!.id;
    const [connection, id] = [await connections.connect(TIMEOUTS.connectTimeout), await pidOfOther()];
    connection.session = { ...connection.session!, id };
    await expect(connection.query('SELECT pg_sleep(3)', [], 20)).rejects.toThrow('did not reply');
    await connections.terminated();
    expect(await pidOfOther()).toBe(id);
  });
});

test('a refused caller learns who holds the key', async () => {
  const [a, b] = [await engine(), await engine()];
  const key = newKey();
  const hold = await a.acquire(key);
  await expect(b.acquire(key, { wait: 0 })).rejects.toMatchObject({ holder: a.engine.label });
  await expect(b.acquire(key, { wait: 1_500 })).rejects.toMatchObject({ holder: a.engine.label });
  await hold.release();
});

test('a label with any characters is reported', async () => {
  const store = postgresStore({ ...TIMEOUTS, connection: url });
  cleanUps.push(() => store.close());
  await store.open();
  for (const label of ['pod-7:12', '100 % gültig 🔑', 'x'.repeat(100)]) {
    const key = newKey();
    const hold = await take(store, key, { label });
    expect(await store.inspect(key)).toMatchObject({ label, waiters: 0 });
    expect(await hold.release()).toBe(true);
  }
});

test('a connection to a read-only server is not reused', async () => {
  const shared = pool();
  const clients = clientsOf(shared);
  const locks = await engine({ pool: shared, maxConnections: 1 });
  await clients[0]!.query('SET default_transaction_read_only = on');
  const key = newKey();
  // Either this call or the sweeper is the first to use the connection.
  await take(locks.store, key).then(
    (hold) => hold.release(),
    (error: unknown) => expect(String(error)).toMatch(/read-only, connect to the primary/),
  );
  expect(await (await take(locks.store, key)).release()).toBe(true);
});

test('a commit that completes after its call has timed out holds no key, exclusive or shared', async () => {
  const server = await PostgresServer.start();
  cleanUps.push(() => server.stop());
  const commandTimeout = 1_500;
  const locks = await engine({ connection: server.url, commandTimeout });
  const admin = pool({ connectionString: server.url });
  const setStandby = async (name: string) => {
    await admin.query(`ALTER SYSTEM SET synchronous_standby_names = '${name}'`);
    await admin.query('SELECT pg_reload_conf()');
  };
  const calls = [modeOf(1), modeOf(Infinity)].map((mode) => ({ key: newKey(), mode }));
  for (const { key, mode } of calls) await (await locks.acquire(key, { mode })).release();
  await admin.query('CREATE TABLE probe ()');

  // Once the server has applied this, commits wait for a standby that does not exist.
  await setStandby('away');
  let probe: Promise<unknown> | undefined;
  await until(async () => {
    probe ??= admin.query('INSERT INTO probe DEFAULT VALUES').then(() => (probe = undefined));
    return (await admin.query(`SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'`)).rows.length > 0;
  });
  const outcomes = await Promise.allSettled(
    calls.map(({ key, mode }) => locks.acquire(key, { mode, wait: 0, ttl: HOUR })),
  );
  // The first attempt to clean up ends before the commit, too.
  await sleep(commandTimeout + 200);
  await setStandby('');
  expect(outcomes).toMatchObject(calls.map(() => ({ reason: { code: LockErrorCode.Unavailable } })));
  for (const { key } of calls) await (await locks.acquire(key, { wait: 20_000 })).release();
}, 60_000);

test('a statement that was rolled back in a deadlock is retried', async () => {
  const table = 'deadlocked';
  // A session checks for a deadlock only once, so the cycle must be complete by then.
  const connection = { connectionString: url, options: '-c deadlock_timeout=2s' };
  const store = postgresStore({ ...TIMEOUTS, connection, table });
  cleanUps.push(() => store.close());
  await store.open();
  const hold = await take(store, 'one');
  const deadlocks = async (): Promise<number> => {
    const [row] = await backend.query('SELECT deadlocks FROM pg_stat_database WHERE datname = current_database()');
    return Number(row!['deadlocks']);
  };
  const before = await deadlocks();
  const other = new pg.Client({ connectionString: url });
  await other.connect();
  cleanUps.push(() => other.end());
  // It must not be the one that finds the deadlock.
  await other.query(`BEGIN; SET LOCAL deadlock_timeout = '20s'; SELECT FROM ${table} FOR UPDATE`);
  const released = hold.release();
  await until(async () => (await blockedSessions()) === 1);
  await other.query(`LOCK TABLE ${table} IN SHARE MODE; COMMIT`);
  expect(await released).toBe(true);
  // Sessions flush their statistics when they end.
  await store.close();
  await until(async () => (await deadlocks()) > before);
});

test('a call does not take over a record that another has written while it waited for the row', async () => {
  const records = await opened(postgresRecords({ ...TIMEOUTS, connection: url, table: 'raced' }));
  const other = pool({ max: 1, idleTimeoutMillis: 0 });
  await other.query(`BEGIN; INSERT INTO raced (id, key, owner, fingerprint, expires_at)
    VALUES (sha256('key'), 'key', 'first', 'theirs', 'infinity')`);
  const state = records.acquire('key', 'second', 'mine', HOUR);
  await until(async () => (await blockedSessions()) === 1);
  await other.query('COMMIT');
  expect(await state).toEqual({ state: 'in-flight', fingerprint: 'theirs' });
});

test('a record is retained for longer than a 32-bit number of milliseconds', async () => {
  const records = await opened(postgresRecords({ ...TIMEOUTS, connection: url }));
  await records.acquire('key', 'owner', '', HOUR);
  await records.complete('key', 'owner', 1, 366 * 24 * HOUR);
  expect(await backend.query("SELECT FROM idempotency_record WHERE expires_at > now() + '365 days'")).toHaveLength(1);
});

test('a sweep keeps to its limit when the statistics say that the table is empty', async () => {
  await backend.query('CREATE TABLE backlog (id int PRIMARY KEY) WITH (autovacuum_enabled = off)');
  await backend.query('INSERT INTO backlog VALUES (0)');
  await backend.query('DELETE FROM backlog');
  await backend.query('ANALYZE backlog');
  await backend.query('INSERT INTO backlog SELECT generate_series(1, 1000)');

  expect(await backend.query(`${deleteUnlocked('backlog', 'id', 'true', '10')} RETURNING id`)).toHaveLength(10);
});

test('waiters of several processes never overlap, and receive increasing tokens', async () => {
  const fleet = new Fleet();
  cleanUps.push(() => fleet.end());
  const members = await Promise.all(Array.from({ length: 3 }, () => fleet.start(url)));
  const key = newKey();
  const all = (await Promise.all(members.map((member) => member.crowd(key, 20, 2)))).flat();
  const turns = all.sort((a, b) => a.acquired - b.acquired);
  expect(turns).toHaveLength(60);
  for (const [index, turn] of turns.entries()) {
    const before = turns[index - 1];
    if (!before) continue;
    expect(turn.acquired).toBeGreaterThanOrEqual(before.released);
    expect(BigInt(turn.token)).toBeGreaterThan(BigInt(before.token));
  }
});
