import { fork } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import callbackMysql from 'mysql2';
import mysql, { type Connection, type Pool } from 'mysql2/promise';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { LockEngine } from '../../../../lib/core/engine/lock-engine.js';
import {
  mysqlRecords,
  mysqlSchema,
  mysqlStore,
  type MysqlStoreOptions,
} from '../../../../lib/stores/sql/mysql/index.js';
import { readMysqlOptions } from '../../../../lib/stores/sql/mysql/mysql-options.js';
import { MysqlClientPool } from '../../../../lib/stores/sql/mysql/mysql-pool.js';
import { EngineProcess } from '../../../../lib/testing/conformance/engine-process.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { compiled } from '../../../support/compiled.js';
import { MysqlBackend } from '../../../support/stores/mysql-backend.js';
import { MysqlServer, onMysql } from '../../../../tools/servers/mysql-server.js';
import { untilBlocked } from '../../../support/stores/mysql-waits.js';
import { newOwner, request, take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { until } from '../../../support/time.js';
import { HOUR, untilQueued } from '../sql/sql-fixture.js';

const OPTIONS = { maxHold: Infinity, minHold: 0, maxWaiters: Infinity, handOff: false, renew: true, ttl: 5_000 };

const backend = await MysqlBackend.start();
let admin: Connection;
let count = 0;
let key: string;

beforeAll(async () => {
  admin = await mysql.createConnection(backend.directUrl);
});
afterAll(async () => {
  await admin.end();
  await backend.stop();
});
const ends = useCleanUps();

async function open(options: Partial<MysqlStoreOptions> = {}): Promise<LockStore> {
  key = `key-${(count += 1)}`;
  const source = options.pool ? {} : { connection: backend.url };
  const store = mysqlStore({ ...TIMEOUTS, ...source, ...options });
  ends.push(() => store.close());
  await store.open();
  return store;
}

async function openAll(count: number, options: Partial<MysqlStoreOptions>): Promise<LockStore[]> {
  return Promise.all(Array.from({ length: count }, () => open(options)));
}

function newPool(settings: object = {}): Pool {
  const pool = mysql.createPool({ uri: backend.url, connectionLimit: 5, ...settings });
  ends.push(() => pool.end());
  return pool;
}

function engineOver(store: LockStore): EngineProcess {
  const process = new EngineProcess(store, 1);
  ends.push(() => process.engine.close(0));
  return process;
}

async function rows(text: string, values: unknown[] = []): Promise<Record<string, unknown>[]> {
  return (await admin.query(text, values))[0] as Record<string, unknown>[];
}

/** All sessions except the one that runs the query. */
async function sessions(): Promise<number[]> {
  const all = await rows('SELECT ID FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() AND USER = "root"');
  return all.map(({ ID }) => Number(ID));
}

async function killAll(): Promise<void> {
  const killed = await sessions();
  for (const id of killed) await admin.query(`KILL ${id}`).catch(() => undefined);
  await until(async () => !(await sessions()).some((id) => killed.includes(id)));
}

/** A session in a large transaction, so that the server chooses the other one as the deadlock victim. */
async function outsider(): Promise<Connection> {
  const other = await mysql.createConnection(backend.directUrl);
  ends.push(() => other.end());
  await other.query('CREATE TABLE IF NOT EXISTS heavy (id INT AUTO_INCREMENT PRIMARY KEY, text VARCHAR(10))');
  await other.query('SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ');
  await other.query('START TRANSACTION');
  await other.query(`INSERT INTO heavy (text) VALUES ${Array.from({ length: 100 }, () => "('x')").join(', ')}`);
  return other;
}

/** The number of deadlocks that the server has resolved. */
async function deadlocks(): Promise<number> {
  const counter = `SELECT COUNT AS ended FROM information_schema.INNODB_METRICS WHERE NAME = 'lock_deadlocks'`;
  return Number((await rows(counter))[0]?.['ended']);
}

async function isFree(store: LockStore): Promise<boolean> {
  const result = await store.acquire(request(key));
  if (result.acquired) await result.hold.release();
  return result.acquired;
}

it("locks independently of the caller's open transaction and its rollback", async () => {
  const pool = newPool();
  const store = await open({ pool });
  const other = await open();
  key = 'in-transaction';
  await admin.query('CREATE TABLE IF NOT EXISTS data (id INT PRIMARY KEY)');
  const connection = await pool.getConnection();
  await connection.beginTransaction();
  await connection.query('INSERT INTO data VALUES (1)');
  const hold = await take(store, key);
  expect((await other.acquire(request(key))).acquired).toBe(false);
  await connection.query('ROLLBACK');
  connection.release();
  expect((await other.acquire(request(key))).acquired).toBe(false);
  expect(await hold.release()).toBe(true);
  await (await take(other, key)).release();
});

it("leaves the caller's pool open and its session settings unchanged", async () => {
  const pool = newPool();
  const ask =
    'SHOW SESSION VARIABLES WHERE Variable_name IN ' +
    "('autocommit', 'wait_timeout', 'innodb_lock_wait_timeout', 'tx_isolation', 'transaction_isolation')";
  const [before] = await pool.query(ask);
  const store = await open({ pool });
  await (await take(store, key)).release();
  await store.close();
  const connections = await Promise.all(Array.from({ length: 5 }, () => pool.getConnection()));
  for (const connection of connections) {
    expect((await connection.query(ask))[0]).toEqual(before);
    connection.release();
  }
});

it('accepts a callback pool with any options', async () => {
  const odd = {
    rowsAsArray: true,
    namedPlaceholders: true,
    bigNumberStrings: true,
    dateStrings: true,
    flags: ['-FOUND_ROWS'],
  };
  const pool = callbackMysql.createPool({ uri: backend.url, connectionLimit: 5, ...odd });
  ends.push(() => new Promise((resolve) => pool.end(resolve)));
  const store = await open({ pool });
  const hold = await take(store, key, { label: `o'brien\\ "x" ü` });
  expect(await store.inspect(key)).toMatchObject({ owner: hold.owner, label: `o'brien\\ "x" ü` });
  expect((await store.acquire(request(key))).acquired).toBe(false);
  expect(await store.renew!([{ hold, ttl: 5_000 }])).toEqual(['renewed']);
  expect(await hold.release()).toBe(true);
  expect(await hold.release()).toBe(false);
});

it('works in every SQL mode that changes how statements are parsed', async () => {
  const pool = newPool();
  pool.pool.on('connection', (connection) =>
    connection.query(
      `SET SESSION sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES,STRICT_ALL_TABLES,NO_ZERO_DATE${onMysql ? '' : ',SIMULTANEOUS_ASSIGNMENT'}'`,
    ),
  );
  const store = await open({ pool });
  key = `it's \\' a "key"; -- \\`;
  const label = `' OR 1 = 1 -- \\'`;
  const first = await take(store, key, { label });
  expect((await store.inspect(key))?.label).toBe(label);
  await store.renew!([{ hold: first, ttl: 1 }]);
  await until(async () => (await store.inspect(key)) === undefined);
  const second = await take(store, key);
  expect((await store.acquire(request(key))).acquired).toBe(false);
  expect((await store.inspect(key))?.owner).toBe(second.owner);
  expect(await first.release()).toBe(false);
  expect(await second.release()).toBe(true);
});

it('leaves nothing held after cancelled waits, and returns their connections', async () => {
  const pool = newPool({ connectionLimit: 10 });
  const holder = engineOver(await open());
  const waiting = (await openAll(4, { pool })).map(engineOver);
  key = 'waited-for';
  const hold = await holder.acquire(key);
  // More waits in total than the pool has connections.
  for (let round = 0; round < 3; round += 1) {
    const controller = new AbortController();
    const options = { ttl: HOUR, wait: Infinity, signal: controller.signal };
    const outcomes = Promise.allSettled(waiting.map((process) => process.acquire(key, options)));
    await untilQueued(holder.store, key, waiting.length);
    const reason = new Error('cancelled');
    controller.abort(reason);
    expect(await outcomes).toEqual(waiting.map(() => ({ status: 'rejected', reason })));
    await untilQueued(holder.store, key, 0);
  }
  expect(await hold.release()).toBe(true);
  for (const process of waiting) await (await process.acquire(key)).release();
  await Promise.all(waiting.map(({ engine }) => engine.close(1_000)));
}, 60_000);

it('issues larger tokens after a holder or the server was killed', async () => {
  const store = await open();
  const first = await take(store, key, { ttl: 500 });
  await killAll();
  await until(() => isFree(store).catch(() => false), 10_000);
  const second = await take(store, key);
  expect(second.fence! > first.fence!).toBe(true);
  if (backend.server === undefined) return;
  await backend.server.restart();
  admin = await mysql.createConnection(backend.directUrl);
  let third = await store.acquire(request(`${key}-2`)).catch(() => undefined);
  await until(
    async () => (third ??= await store.acquire(request(`${key}-2`)).catch(() => undefined)) !== undefined,
    10_000,
  );
  expect(third!.acquired && third!.hold.fence! > second.fence!).toBe(true);
});

it('leaks no connection when more attempts fail than the pool has connections', async () => {
  const holder = await open();
  const store = await open({ maxConnections: 2 });
  await take(holder, key);
  for (let round = 0; round < 10; round += 1) expect((await store.acquire(request(key))).acquired).toBe(false);
  const free = await take(store, `${key}-free`);
  expect(await free.release()).toBe(true);
});

it('is exclusive between two engines over one store', async () => {
  const store = await open();
  const engines = [1, 2].map(
    () => new LockEngine({ stores: new Map([['default', store]]), label: 'x', handOff: { max: 1, time: 1 } }),
  );
  ends.push(() => Promise.all(engines.map((engine) => engine.close(0))));
  let inside = 0;
  await Promise.all(
    engines.flatMap((engine) =>
      Array.from({ length: 5 }, async () => {
        for (let round = 0; round < 5; round += 1) {
          const hold = await engine.acquire(engine.backend('default', 'test'), { ...OPTIONS, key, wait: 20_000 });
          expect((inside += 1)).toBe(1);
          await sleep(1);
          inside -= 1;
          expect(await hold.release()).toBe(true);
        }
      }),
    ),
  );
});

it('frees the key of a process that was killed', async () => {
  const store = await open();
  const ttl = 2_000;
  const options = { ...TIMEOUTS, connection: backend.directUrl };
  const worker = fork(
    compiled('test/integration/stores/mysql/mysql.worker.ts'),
    [JSON.stringify([options, key, ttl])],
    {
      execArgv: ['--disable-warning=ExperimentalWarning'],
      env: { ...process.env, NODE_OPTIONS: '' },
    },
  );
  ends.push(() => worker.kill('SIGKILL'));
  const [fence] = (await once(worker, 'message')) as [string];
  expect(await isFree(store)).toBe(false);
  worker.kill('SIGKILL');
  const result = await store.acquire(request(key, { wait: true }));
  expect(result.acquired && result.hold.fence! > BigInt(fence)).toBe(true);
});

it('reports a failed login without revealing the password', async () => {
  const url = new URL(backend.url);
  url.username = 'nobody';
  url.password = 'hunter2';
  url.search = 'allowPublicKeyRetrieval=true';
  for (const connection of [
    url,
    {
      host: '127.0.0.1',
      port: Number(url.port),
      user: 'nobody',
      password: 'hunter2',
      database: 'test',
      allowPublicKeyRetrieval: true,
    },
  ]) {
    const store = mysqlStore({ ...TIMEOUTS, connection });
    ends.push(() => store.close());
    const error = (await store.open().catch((reason: unknown) => reason)) as Error;
    expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: false });
    const prefix = `mysql at 127.0.0.1:${url.port}/test: `;
    const reasons = [`${prefix}Access denied`];
    // MySQL 8.4 returns either error for an unknown user.
    if (onMysql) reasons.push(`${prefix}Plugin 'mysql_native_password' is not loaded. Check the user name first`);
    expect(reasons.filter((reason) => error.message.includes(reason))).toHaveLength(1);
    expect(JSON.stringify([error.message, error.stack, error.cause, String(error.cause)])).not.toContain('hunter2');
  }
});

it('works with tables from a migration, and names missing ones', async () => {
  const table = 'migrated';
  await expect(open({ table, createTable: false })).rejects.toMatchObject({
    code: 'LOCK_OPTIONS',
    message: expect.stringMatching(new RegExp(`cannot find .*${table}_queued. at .*mysqlSchema\\({ table: '${table}'`)),
  });
  for (const statement of mysqlSchema({ table })) await admin.query(statement);
  const store = await open({ table, createTable: false });
  expect(await (await take(store, key)).release()).toBe(true);
});

it('keeps a lock when all connections are killed, and recovers', async () => {
  const process = engineOver(await open());
  const hold = await process.acquire(key);
  // The sweep that began when the store opened can connect again after a kill.
  await until(() => killAll().then(() => backend.proxy.connections === 0));
  // A release that is sent on a dead connection returns false.
  await until(() => process.store.inspect(key).then(Boolean, () => false));
  expect(hold.checkHeld()).toBe(true);
  expect(hold.signal.aborted).toBe(false);
  expect(await hold.release()).toBe(true);
  await (await process.acquire(key)).release();
});

it('does not reuse a connection to a read-only server', async () => {
  const pool = newPool();
  const connections: callbackMysql.PoolConnection[] = [];
  pool.pool.on('connection', (connection) => connections.push(connection));
  const store = await open({ pool, maxConnections: 1 });
  await connections[0]!.promise().query('SET SESSION TRANSACTION READ ONLY');
  // Either this call or the sweeper is the first to use the connection.
  await isFree(store).catch((error: unknown) => expect(error).toMatchObject({ retryable: true }));
  expect(await isFree(store)).toBe(true);
});

it('does not kill the connection that has the id of a timed-out one in a later run of the server', async () => {
  const connections = new MysqlClientPool(readMysqlOptions({ ...TIMEOUTS, connection: backend.url }));
  const other = (await mysql.createConnection(backend.directUrl)).on('error', () => undefined);
  ends.push(
    () => connections.close(),
    () => other.destroy(),
  );
  const connection = await connections.connect(TIMEOUTS.connectTimeout);
  connection.session = { id: other.threadId, epoch: 'an earlier run' };
  await expect(connection.query('SELECT SLEEP(3)', [], 20)).rejects.toThrow('did not reply');
  await connections.terminated();
  expect(await sessions()).toContain(other.threadId);
});

it('sweeps the rows of crashed holders, and keeps live rows', async () => {
  const table = 'swept';
  const first = await open({ table });
  await take(first, 'left', { ttl: 10 });
  const live = await take(first, 'live', { ttl: 60_000 });
  await until(async () => (await first.inspect('left')) === undefined);
  const second = await open({ table });
  await (await take(second, 'other')).release();
  await until(async () => (await rows('SELECT lock_key FROM swept')).length === 1);
  expect(await rows('SELECT lock_key, owner FROM swept')).toEqual([{ lock_key: 'live', owner: live.owner }]);
});

it('leaves no row behind, however many keys there were', async () => {
  const store = await open({ table: 'many_keys' });
  for (let each = 0; each < 20; each += 1) await (await take(store, `many-${each}`)).release();
  expect(await rows('SELECT COUNT(*) AS count FROM many_keys')).toEqual([{ count: 0 }]);
});

it('issues larger tokens after the counter was lost while its connections stayed open', async () => {
  const table = 'catching_up';
  const store = await open({ table });
  const { fence: last } = await take(store, key);
  await admin.query(`DROP TABLE ${table}`);
  const [create] = mysqlSchema({ table });
  await admin.query(create!);
  expect((await take(store, key)).fence).toBeGreaterThan(last!);
  expect(await rows(`SELECT COUNT(*) AS count FROM ${table} WHERE lock_key = ''`)).toEqual([{ count: 0 }]);
});

it('issues the token after it has locked the row of the key', async () => {
  const server = await MysqlServer.start({ args: ['--innodb-autoinc-lock-mode=2'] });
  ends.push(() => server.stop());
  const stores = await openAll(3, { connection: server.url });
  const other = await mysql.createConnection(server.url);
  ends.push(() => other.end());
  const hash = (text: string): Buffer => createHash('sha256').update(text).digest();
  // Avoids the gap before the other row, which a waiter for that row also locks.
  const [low, high] = ['one', 'two'].sort((a, b) => Buffer.compare(hash(a), hash(b))) as [string, string];
  await take(stores[0]!, low);
  await other.query('START TRANSACTION');
  await other.query('DELETE FROM distributed_lock WHERE id = ?', [hash(low)]);
  const late = take(stores[1]!, low);
  await untilBlocked(other);
  const { fence: meanwhile } = await take(stores[2]!, high);
  await other.query('COMMIT');
  expect((await late).fence).toBeGreaterThan(meanwhile!);
});

it('serves waiters after the table that announces them has been emptied', async () => {
  const table = 'emptied';
  const [store, other] = [await open({ table }), await open({ table })];
  const held = await take(store, key, { ttl: HOUR });
  await admin.query(`TRUNCATE ${table}_queued`);
  expect(await other.acquire(request(key))).toMatchObject({ acquired: false });
  const waiting = other.acquire(request(key, { wait: true }));
  await until(async () => (await rows(`SELECT id FROM ${table}_queued`)).length === 1);
  await held.release();
  expect(await waiting).toMatchObject({ acquired: true });
});

it('works when the server rejects prepared statements', async () => {
  const [{ before }] = (await rows('SELECT @@max_prepared_stmt_count AS `before`')) as [{ before: number }];
  await admin.query('SET GLOBAL max_prepared_stmt_count = 0');
  ends.push(() => admin.query(`SET GLOBAL max_prepared_stmt_count = ${before}`));
  const store = await open({ pool: newPool() });
  for (let round = 0; round < 2; round += 1) expect(await (await take(store, key)).release()).toBe(true);
});

it('retries a statement that was rolled back in a deadlock', async () => {
  const store = await open({ table: 'deadlocked' });
  await admin.query('INSERT INTO deadlocked_queued (id) VALUES (1)');
  const other = await outsider();
  const before = await deadlocks();
  // An acquisition locks the row of its key first and this one second.
  await other.query('SELECT 1 FROM deadlocked_queued FOR UPDATE');
  const acquiring = store.acquire(request(key));
  await untilBlocked(admin);
  await other.query('SELECT 1 FROM deadlocked WHERE id = UNHEX(SHA2(?, 256)) FOR UPDATE', [key]);
  expect((await deadlocks()) - before).toBeGreaterThan(0);
  await other.query('COMMIT');
  expect(await acquiring).toMatchObject({ acquired: true });
});

it('reads the same expiry in every session time zone', async () => {
  const pool = newPool();
  pool.pool.on('connection', (connection) => connection.query("SET time_zone = '-11:00'"));
  const [here, there] = [await open(), await open({ pool })];
  key = 'time-zone';
  await take(here, key, { ttl: HOUR });
  expect((await there.acquire(request(key))).acquired).toBe(false);
  expect((await there.inspect(key))!.remaining! / HOUR).toBeCloseTo(1, 1);
});

it('serves a backlog that takes longer than connectTimeout', async () => {
  const store = await open({ maxConnections: 1, connectTimeout: 5_000 });
  backend.proxy.roundTrip = 20;
  ends.push(() => (backend.proxy.roundTrip = 0));

  const keys = Array.from({ length: 260 }, (_, index) => `${key}-${index}`);
  const results = await Promise.all(keys.map((each) => store.acquire(request(each))));

  expect(results.filter(({ acquired }) => !acquired)).toEqual([]);
});

it('retains a record for longer than a 32-bit number of milliseconds', async () => {
  const records = mysqlRecords({ ...TIMEOUTS, connection: backend.url });
  ends.push(() => records.close());
  await records.open();
  const key = newOwner();
  await records.acquire(key, 'owner', '', HOUR);
  await records.complete(key, 'owner', 1, 366 * 24 * HOUR);
  const lasting = 'lock_key = ? AND expires_at > UTC_TIMESTAMP() + INTERVAL 365 DAY';
  const [rows] = await admin.query(`SELECT 1 FROM idempotency_record WHERE ${lasting}`, [key]);
  expect(rows).toHaveLength(1);
});
