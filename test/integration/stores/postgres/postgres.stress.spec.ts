import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { ownerToken } from '../../../../lib/core/engine/backend/owner-token.js';
import { keyHash } from '../../../../lib/sql-access/key-hash.js';
import { postgresRecords, postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { readPostgresOptions } from '../../../../lib/stores/sql/postgres/postgres-options.js';
import { PostgresClientPool } from '../../../../lib/stores/sql/postgres/postgres-pool.js';
import { succeeds } from '../../../../lib/testing/conformance/assertions.js';
import { hasServer } from '../../../../tools/servers/binaries.mjs';
import { PgBouncer } from '../../../../tools/servers/pgbouncer.js';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { failureOf } from '../../../support/failure.js';
import { request, take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { elapse, until } from '../../../support/time.js';
import { HOUR } from '../sql/sql-fixture.js';
import {
  ends,
  engineOn,
  expectBlockedRowsApart,
  expectCleanShutdown,
  expectExitDuringStall,
  expectNoHarm,
  expectRenewalAfterDriverTimeout,
  expectShutdownDuringStall,
  lockCalls,
  recordCalls,
  STRESSED,
} from '../sql/sql-stress.js';

// Only the sessions of the role `replicated` wait for the standby, which does not exist.
const server = await PostgresServer.start({ synchronous_standby_names: 'absent', synchronous_commit: 'local' });
const admin = new pg.Client({ connectionString: server.url });
const urlOf = (port: number, role = 'locker'): string => `postgres://${role}@127.0.0.1:${port}/postgres`;
const connection = urlOf(server.port);
const newTable = (): string => `t_${ownerToken()}`;

beforeAll(async () => {
  await admin.connect();
  await admin.query(`
    CREATE ROLE tenant; CREATE ROLE locker LOGIN IN ROLE tenant; CREATE ROLE replicated LOGIN IN ROLE locker;
    GRANT CREATE ON SCHEMA public TO tenant;
    ALTER ROLE replicated SET synchronous_commit = on`);
});
afterAll(async () => {
  await admin.end();
  await server.stop();
});

async function backends(): Promise<{ pid: number; waits: boolean }[]> {
  const { rows } = await admin.query<{ pid: number; waits: boolean }>(`
    SELECT pid, (wait_event_type = 'Lock' OR wait_event = 'SyncRep') IS TRUE AS waits
    FROM pg_stat_activity WHERE usename IN ('locker', 'replicated')`);
  return rows;
}

async function sessions(): Promise<{ all: number; waiting: number }> {
  const all = await backends();
  return { all: all.length, waiting: all.filter(({ waits }) => waits).length };
}

/** Runs a statement in a transaction. Returns the function that ends it. */
async function block(text: string, values: unknown[] = []): Promise<() => Promise<void>> {
  const client = new pg.Client({ connectionString: server.url });
  await client.connect();
  await client.query('BEGIN');
  await client.query(text, values);
  ends.push(() => client.end());
  return async () => void (await client.query('ROLLBACK'));
}

async function startProxy(): Promise<TcpProxy> {
  const proxy = await TcpProxy.start(server.port);
  ends.push(() => proxy.stop());
  return proxy;
}

describe('the sessions on the server stay within the limit', () => {
  const limit = STRESSED.maxConnections + 1;

  it('while the lock table is locked', async () => {
    const table = newTable();
    const call = await lockCalls(postgresStore({ ...STRESSED, connection, table }));
    await expectNoHarm({ call, sessions, limit, unblock: await block(`LOCK TABLE ${table}`) });
  });

  it('while the table of the records is locked', async () => {
    const table = newTable();
    const call = await recordCalls(postgresRecords({ ...STRESSED, connectTimeout: 500, connection, table }));
    await expectNoHarm({ call, sessions, limit, unblock: await block(`LOCK TABLE ${table}`) });
  });

  it('while the sequence of the tokens is locked', async () => {
    const table = newTable();
    const call = await lockCalls(postgresStore({ ...STRESSED, connection, table }));
    await expectNoHarm({ call, sessions, limit, unblock: await block(`ALTER SEQUENCE ${table}_fence CACHE 1`) });
  });

  it('while one row is blocked', async () => {
    const table = newTable();
    const call = await lockCalls(postgresStore({ ...STRESSED, connection, table }));
    const unblock = await block(`INSERT INTO ${table} VALUES ($1, '', '', '', NULL, now(), now())`, [
      keyHash('blocked'),
    ]);
    await expectNoHarm({ call, key: () => 'blocked', sessions, limit, unblock });
  });

  it('while the synchronous standby is absent', async () => {
    const table = newTable();
    const creator = postgresStore({ ...TIMEOUTS, connection, table });
    await creator.open();
    await creator.close();
    const call = await lockCalls(postgresStore({ ...STRESSED, connection: urlOf(server.port, 'replicated'), table }));
    const unblock = async (): Promise<void> => {
      await admin.query('ALTER ROLE replicated SET synchronous_commit = local');
      await admin.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'replicated'");
    };
    await expectNoHarm({ call, sessions, limit, unblock });
  });

  it('when a connect listener sets a role that cannot terminate the sessions', async () => {
    const table = newTable();
    const pool = new pg.Pool({ connectionString: connection }).on(
      'connect',
      (client) => void client.query('SET ROLE tenant'),
    );
    const call = await lockCalls(postgresStore({ ...STRESSED, pool, table }));
    await expectNoHarm({ call, sessions, limit, unblock: await block(`LOCK TABLE ${table}`) });
  });

  it('when the network breaks the connections of blocked statements', async () => {
    const [table, proxy] = [newTable(), await startProxy()];
    const options = { ...STRESSED, ...TIMEOUTS, connection: urlOf(proxy.port), table };
    const call = await lockCalls(postgresStore(options));
    const unblock = await block(`LOCK TABLE ${table}`);
    const cuts = setInterval(() => proxy.cut({ refuse: false }), 200);
    ends.push(() => clearInterval(cuts));
    // The session that terminates the others can be cut too, and is briefly counted beside its successor.
    await expectNoHarm({ call, sessions, limit: limit + 1, unblock });
  });

  if (hasServer('pgbouncer')) {
    it('behind PgBouncer in transaction mode', async () => {
      const table = newTable();
      const bouncer = await PgBouncer.start({ target: connection, mode: 'transaction', poolSize: limit });
      ends.push(() => bouncer.stop());
      const call = await lockCalls(postgresStore({ ...STRESSED, connection: bouncer.url, table }));
      await expectNoHarm({ call, sessions, limit, unblock: await block(`LOCK TABLE ${table}`) });
    });
  }
});

it('opens no connection in place of a session that cannot be terminated, as during a disk stall', async () => {
  await until(async () => (await sessions()).all === 0);
  const store = postgresStore({ connection, table: newTable(), maxConnections: 1, connectTimeout: 1_000 });
  await engineOn(store);
  await take(store, 'before');
  const [{ pid }] = (await backends()) as [{ pid: number; waits: boolean }];
  process.kill(pid, 'SIGSTOP');
  try {
    // Either this statement or the first sweep times out.
    await expect(take(store, 'stalled')).rejects.toThrow();
    await expect(take(store, 'queued')).rejects.toMatchObject({ unsent: true });
  } finally {
    process.kill(pid, 'SIGCONT');
  }
  await take(store, 'after');
});

it('does not execute a statement that has timed out when its table is unlocked', async () => {
  const table = newTable();
  const store = postgresStore({ connection, table });
  await engineOn(store);
  // A prepared statement is in flight as a whole.
  await take(store, 'prepared');
  const unblock = await block(`LOCK TABLE ${table}`);

  await expect(take(store, 'late')).rejects.toThrow(/did not reply/);
  await until(async () => (await sessions()).waiting === 0);
  await unblock();

  expect(await store.inspect('late')).toBeUndefined();
});

describe('a clean-up takes effect after the statement of a broken connection', () => {
  const owner = ownerToken();

  /** @param row the values of an expired row, after its id */
  async function expectCleanedUp(
    proxy: TcpProxy,
    table: string,
    row: string,
    acquire: () => Promise<unknown>,
    cleanUp: () => Promise<unknown>,
  ) {
    const rows = async () => (await admin.query(`SELECT FROM ${table}`)).rowCount;
    const unblock = await block(`INSERT INTO ${table} VALUES ($1, ${row})`, [keyHash('late')]);
    const failed = failureOf(acquire());
    await until(async () => (await sessions()).waiting === 1);
    const isNotTerminated = proxy.delayNextRequest((bytes) => bytes.includes('pg_terminate_backend'));
    proxy.cut({ refuse: false });
    expect(await failed).toMatchObject({ unsent: false });
    await isNotTerminated;

    const cleanedUp = until(() => succeeds(cleanUp()));
    // Leaves a clean-up that does not wait the time to overtake the statement.
    await elapse(300);
    await unblock();
    await until(async () => (await rows()) === 1);
    // The termination is retried on a new connection.
    proxy.cut({ refuse: false });

    await cleanedUp;
    expect(await rows()).toBe(0);
  }

  it('for a lock', async () => {
    const [table, proxy] = [newTable(), await startProxy()];
    const store = postgresStore({ commandTimeout: HOUR, connection: urlOf(proxy.port), table });
    await engineOn(store);
    const acquire = () => take(store, 'late', { owner });
    await expectCleanedUp(proxy, table, "'', '', '', NULL, now(), now()", acquire, () => store.abandon('late', owner));
  });

  it('for a record', async () => {
    const [table, proxy] = [newTable(), await startProxy()];
    const records = postgresRecords({ commandTimeout: HOUR, connection: urlOf(proxy.port), table });
    await recordCalls(records);
    const acquire = () => records.acquire('late', owner, '', HOUR);
    await expectCleanedUp(proxy, table, "'', '', '', NULL, false, now()", acquire, () =>
      records.release('late', owner),
    );
  });
});

it('serves a call before the clean-up that was requested earlier', async () => {
  const proxy = await startProxy();
  const store = postgresStore({ ...TIMEOUTS, connection: urlOf(proxy.port), table: newTable(), maxConnections: 2 });
  await engineOn(store);
  proxy.roundTrip = 20;
  let cleaned = 0;

  const cleanups = Array.from({ length: 100 }, () => store.abandon('k', ownerToken()).then(() => (cleaned += 1)));
  await elapse(0);
  await take(store, 'live');

  expect(cleaned).toBeLessThan(50);
  await Promise.all(cleanups);
});

it('neither sends nor cleans up the calls that gave up while the server was silent', async () => {
  const [table, proxy] = [newTable(), await startProxy()];
  const store = postgresStore({ ...TIMEOUTS, connection: urlOf(proxy.port), table, maxConnections: 1 });
  const engine = await engineOn(store);
  const abandoned: string[] = [];
  const abandon = store.abandon.bind(store);
  store.abandon = (key, owner) => (abandoned.push(key), abandon(key, owner));
  await admin.query(`CREATE TABLE ${table}_log (key text);
    GRANT INSERT ON ${table}_log TO locker;
    CREATE FUNCTION ${table}_log() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO ${table}_log VALUES (NEW.key); RETURN NEW; END';
    CREATE TRIGGER log BEFORE INSERT ON ${table} FOR EACH ROW EXECUTE FUNCTION ${table}_log()`);
  await (await engine.acquire('before')).release();
  proxy.blackHole();
  const inFlight = store.acquire(request('in flight'));

  await Promise.allSettled(Array.from({ length: 500 }, (_, index) => engine.acquire(`gone:${index}`, { wait: 50 })));
  proxy.heal();
  await inFlight;
  await engine.acquire('after');

  const { rows } = await admin.query(`SELECT key FROM ${table}_log`);
  expect(rows).toEqual([{ key: 'before' }, { key: 'in flight' }, { key: 'after' }]);
  expect(abandoned).toEqual([]);
});

const waiting = async (): Promise<number> => (await sessions()).waiting;

it('keeps connections for other keys while many rows are locked', async () => {
  const table = newTable();
  const store = postgresStore({ connection, table, maxConnections: 5 });
  await expectBlockedRowsApart(store, () => block(`SELECT * FROM ${table} FOR UPDATE`), waiting);
});

it("does not fail a renewal because pg's connectionTimeoutMillis has ended an attempt", async () => {
  const proxy = await startProxy();
  const options = { connectionString: urlOf(proxy.port), connectionTimeoutMillis: 1_000 };

  await expectRenewalAfterDriverTimeout(postgresStore({ ...TIMEOUTS, connection: options, table: newTable() }), proxy);
});

it("does not fail a caller because pg's query_timeout has ended the statement of another", async () => {
  const options = { connectionString: connection, query_timeout: 1_000, max: 1 };
  const pool = new PostgresClientPool(readPostgresOptions({ ...TIMEOUTS, connection: options }));
  ends.push(() => pool.close());
  const call = async (text: string): Promise<unknown> => {
    const lent = await pool.connect(20_000, { priority: 'call' });
    return lent.query(text, [], 20_000).finally(() => lent.release());
  };

  const outcomes = await Promise.allSettled([call('SELECT pg_sleep(60)'), call('SELECT 1')]);

  expect(outcomes).toMatchObject([{ reason: { message: 'Query read timeout' } }, { status: 'fulfilled' }]);
});

it('shuts down while the server does not reply', async () => {
  const proxy = await startProxy();
  const store = postgresStore({ connection: urlOf(proxy.port), table: newTable(), keepAlive: HOUR });
  await expectShutdownDuringStall(store, proxy);
});

it('lets the process exit while the server is paused', async () => {
  await expectExitDuringStall(server, connection, newTable());
});

it('leaves no session behind at a shutdown while the table is locked', async () => {
  const table = newTable();
  await expectCleanShutdown(
    postgresStore({ connection, table, maxConnections: 5 }),
    () => block(`LOCK TABLE ${table}`),
    waiting,
  );
});
