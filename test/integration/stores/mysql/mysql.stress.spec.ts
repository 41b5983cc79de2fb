import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import callbackMysql from 'mysql2';
import mysql, { type RowDataPacket } from 'mysql2/promise';
import { modeOf } from '../../../../lib/core/contract/index.js';
import { ownerToken } from '../../../../lib/core/engine/backend/owner-token.js';
import { keyHash } from '../../../../lib/sql-access/key-hash.js';
import { mysqlRecords, mysqlStore } from '../../../../lib/stores/sql/mysql/index.js';
import { MysqlServer } from '../../../../tools/servers/mysql-server.js';
import { blockedSessions } from '../../../support/stores/mysql-waits.js';
import { request, take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { elapse } from '../../../support/time.js';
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

const server = await MysqlServer.start();
const admin = await mysql.createConnection(server.url);
const urlOf = (port: number): string => `mysql://locker:secret@127.0.0.1:${port}/test?allowPublicKeyRetrieval=true`;
const connection = urlOf(server.port);
const newTable = (): string => `t_${ownerToken()}`;

beforeAll(async () => {
  await admin.query("CREATE USER locker@'127.0.0.1' IDENTIFIED BY 'secret'");
  await admin.query("GRANT CREATE, SELECT, INSERT, UPDATE, DELETE ON test.* TO locker@'127.0.0.1'");
});
afterAll(async () => {
  await admin.end();
  await server.stop();
});

async function sessions(): Promise<{ all: number; waiting: number }> {
  const [rows] = await admin.query<RowDataPacket[]>(
    "SELECT COMMAND AS command FROM information_schema.PROCESSLIST WHERE USER = 'locker'",
  );
  return { all: rows.length, waiting: rows.filter(({ command }) => command !== 'Sleep').length };
}

/** Returns the number of statements that the server has received. */
async function questions(): Promise<number> {
  const [rows] = await admin.query<RowDataPacket[]>("SHOW GLOBAL STATUS LIKE 'Questions'");
  return Number(rows[0]?.['Value']);
}

/** Runs a statement in a transaction. Returns the function that ends its session. */
async function block(
  text: string,
  values: unknown[] = [],
  isolation = 'REPEATABLE READ',
): Promise<() => Promise<void>> {
  const client = await mysql.createConnection(server.url);
  await client.query(`SET TRANSACTION ISOLATION LEVEL ${isolation}`);
  await client.query('BEGIN');
  await client.query(text, values);
  ends.push(() => client.destroy());
  return () => client.end();
}

async function slowProxy(): Promise<TcpProxy> {
  const proxy = await TcpProxy.start(server.port);
  ends.push(() => proxy.stop());
  proxy.roundTrip = 20;
  return proxy;
}

describe('the sessions on the server stay within the limit', () => {
  const limit = STRESSED.maxConnections + 1;

  it('while the lock table is locked', async () => {
    const table = newTable();
    const call = await lockCalls(mysqlStore({ ...STRESSED, connection, table }));
    await expectNoHarm({ call, sessions, limit, unblock: await block(`LOCK TABLES ${table} WRITE`) });
  });

  it('while the rows of the records are locked', async () => {
    const table = newTable();
    const call = await recordCalls(mysqlRecords({ ...STRESSED, connectTimeout: 500, connection, table }));
    await expectNoHarm({ call, sessions, limit, unblock: await block(`SELECT * FROM ${table} FOR UPDATE`) });
  });

  it('while one row is blocked', async () => {
    const table = newTable();
    const call = await lockCalls(mysqlStore({ ...STRESSED, connection, table }));
    const insert = `INSERT INTO ${table} VALUES (?, NULL, '', '', '', NULL, '2000-01-01', '2000-01-01')`;
    const unblock = await block(insert, [keyHash('blocked')]);
    await expectNoHarm({ call, key: () => 'blocked', sessions, limit, unblock });
  });
});

it('cleans up without waiting for a row that belongs to another owner', async () => {
  const table = newTable();
  const store = mysqlStore({ ...TIMEOUTS, connection, table });
  await engineOn(store);
  await take(store, 'k');
  await block(`SELECT * FROM ${table} FOR UPDATE`);

  await expect(store.abandon('k', ownerToken())).resolves.toBeUndefined();
});

describe('behind a backlog of calls', () => {
  const BACKLOG = 200;

  /** Returns how many calls of a backlog were served before `work` had ended. */
  async function servedBefore(store: Parameters<typeof take>[0], work: () => Promise<unknown>): Promise<number> {
    let served = 0;
    const backlog = Array.from({ length: BACKLOG }, () => take(store, ownerToken()).then(() => (served += 1)));
    await work();
    const before = served;
    await Promise.all(backlog);
    return before;
  }

  async function open(): Promise<Parameters<typeof take>[0]> {
    const { port } = await slowProxy();
    const store = mysqlStore({ ...TIMEOUTS, connection: urlOf(port), table: newTable(), maxConnections: 2 });
    await engineOn(store);
    return store;
  }

  it('renews an exclusive lock and a permit first, also while another caller joins that key', async () => {
    const store = await open();
    const permit = { mode: modeOf(5), ttl: HOUR };
    const holds = [await take(store, 'exclusive', { ttl: HOUR }), await take(store, 'permits', permit)];

    const served = await servedBefore(store, async () => {
      const joined = take(store, 'permits', permit);
      await elapse(0);
      expect(await store.renew!(holds.map((hold) => ({ hold, ttl: HOUR })))).toEqual(['renewed', 'renewed']);
      await joined;
    });

    expect(served).toBeLessThan(BACKLOG / 2);
  });

  it('sends nothing for the permits whose callers have gone', async () => {
    const store = await open();
    const callers = new AbortController();
    const options = { mode: modeOf(5), signal: callers.signal };
    const gone = Promise.allSettled(Array.from({ length: BACKLOG }, () => take(store, ownerToken(), options)));
    await elapse(0);
    const before = await questions();

    callers.abort();
    await gone;

    expect((await questions()) - before).toBeLessThan(BACKLOG / 2);
  });

  it('releases a key first', async () => {
    const store = await open();
    const hold = await take(store, 'k', { ttl: HOUR });

    expect(await servedBefore(store, () => hold.release())).toBeLessThan(BACKLOG / 2);
  });
});

it('grants a free key after a refused attempt, although the clock has stepped back', async () => {
  const table = newTable();
  const ahead = callbackMysql.createPool(connection);
  ahead.on('connection', (client) => client.query(`SET timestamp = ${Date.now() / 1_000 + 3_600}`));
  const before = mysqlStore({ ...TIMEOUTS, pool: ahead, table });
  const after = mysqlStore({ ...TIMEOUTS, connection, table });
  await engineOn(before);
  await engineOn(after);
  // A ticket makes the store refuse the free key.
  await admin.query(`INSERT INTO ${table}_queued VALUES (1, '2999-01-01')`);
  await admin.query(`INSERT INTO ${table}_waiter (id, owner, expires_at) VALUES (?, 'other', '2999-01-01')`, [
    keyHash('k'),
  ]);
  expect(await before.acquire(request('k'))).toMatchObject({ acquired: false });
  await admin.query(`DELETE FROM ${table}_waiter`);

  expect(await after.acquire(request('k'))).toMatchObject({ acquired: true });
});

it('polls rarely in a long wait, keeps its position, and gets the key when it is released', async () => {
  const table = newTable();
  const holder = mysqlStore({ ...TIMEOUTS, connection, table });
  await engineOn(holder);
  const candidate = await engineOn(mysqlStore({ ...TIMEOUTS, connection, table }));
  const hold = await take(holder, 'leader', { ttl: HOUR });

  const elected = candidate.acquire('leader', { wait: Infinity });
  await elapse(10_000);
  const [start, before] = [performance.now(), await questions()];
  await elapse(3_000);
  const perMinute = (((await questions()) - before) * 60_000) / (performance.now() - start);

  expect(perMinute).toBeLessThan(400);
  expect(await holder.inspect('leader')).toMatchObject({ waiters: 1 });
  await hold.release();
  await elected;
});

it('keeps connections for other keys while many rows are locked', async () => {
  const table = newTable();
  const store = mysqlStore({ connection, table, maxConnections: 5 });
  await expectBlockedRowsApart(
    store,
    () => block(`SELECT * FROM ${table} FOR UPDATE`, [], 'READ COMMITTED'),
    // Not sessions(): the process list may still show a statement after its reply has arrived.
    () => blockedSessions(admin),
  );
});

it("does not fail a renewal because mysql2's connectTimeout has ended an attempt", async () => {
  const proxy = await slowProxy();
  const options = { uri: urlOf(proxy.port), connectTimeout: 1_000 };

  await expectRenewalAfterDriverTimeout(mysqlStore({ ...TIMEOUTS, connection: options, table: newTable() }), proxy);
});

it('shuts down while the server does not reply', async () => {
  const proxy = await slowProxy();
  const store = mysqlStore({ connection: urlOf(proxy.port), table: newTable() });
  await expectShutdownDuringStall(store, proxy);
});

it('lets the process exit while the server is paused', async () => {
  await expectExitDuringStall(server, connection, newTable());
});

it('leaves no session behind at a shutdown while the table is locked', async () => {
  const table = newTable();
  await expectCleanShutdown(
    mysqlStore({ connection, table, maxConnections: 5 }),
    () => block(`LOCK TABLES ${table} WRITE`),
    async () => (await sessions()).waiting,
  );
});
