import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import mysql from 'mysql2/promise';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import { mysqlSchema } from '../../../lib/stores/sql/mysql/index.js';
import {
  lockInTransaction,
  LockTransactionError,
  onceInTransaction,
  type SqlAdapter,
} from '../../../lib/transaction/index.js';
import { MysqlServer, onMysql, SERVER_NAME, sharedMysql } from '../../../tools/servers/mysql-server.js';
import { LIBRARIES } from '../../support/orms/libraries.mjs';
import { untilBlocked } from '../../support/stores/mysql-waits.js';
import { Gate } from '../../support/time.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import { abandonedWork, concurrentWork, interruptedWork, type Connection } from './concurrent-work.js';
import { keyLists } from './key-lists.js';
import { acrossProcesses } from './processes.js';
import { onceRecords } from './records.js';

let server: Awaited<ReturnType<typeof sharedMysql>>;
const connections: mysql.Connection[] = [];

async function connect(url = server.url): Promise<mysql.Connection> {
  const connection = await mysql.createConnection(url);
  connection.on('error', () => undefined);
  connections.push(connection);
  return connection;
}

async function begin(): Promise<mysql.Connection> {
  const tx = await connect();
  await tx.query('START TRANSACTION');
  return tx;
}

async function one(connection: mysql.Connection, text: string): Promise<Record<string, unknown>> {
  const [rows] = await connection.query(text);
  return (rows as Record<string, unknown>[])[0]!;
}

/** The session's statement timeout setting. */
const LIMIT = onMysql ? { name: 'max_execution_time', second: 1_000 } : { name: 'max_statement_time', second: 1 };
const BOUNDS = `SELECT @@innodb_lock_wait_timeout AS rows_, @@${LIMIT.name} AS statements`;

/** Outside a transaction, a savepoint is discarded at once. */
async function inTransaction(tx: mysql.Connection): Promise<boolean> {
  await tx.query('SAVEPOINT asked');
  return tx.query('ROLLBACK TO SAVEPOINT asked').then(
    () => true,
    () => false,
  );
}

/** Makes a connection behave like MySQL 8, which has only a lock wait timeout in whole seconds. */
function asMysql(connection: mysql.Connection, log: string[] = []) {
  return adapterOf(async (text) => {
    log.push(text);
    if (text.includes('VERSION()')) return [[{ ...(await one(connection, text)), server: '8.0.36' }]];
    return connection.query(text);
  });
}

/** @param query returns a result of mysql2 */
function adapterOf(query: (text: string) => Promise<unknown>): SqlAdapter {
  return {
    dialect: 'mysql',
    query: async (text) => ((await query(text)) as [unknown[]])[0],
    execute: async (text) => ((await query(text)) as [{ affectedRows: number }])[0].affectedRows,
  };
}

beforeAll(async () => {
  server = await sharedMysql();
  const connection = await connect();
  for (const feature of ['transaction', 'once'] as const) {
    for (const statement of mysqlSchema({ feature })) await connection.query(statement);
  }
  await connection.query('CREATE TABLE IF NOT EXISTS counter (id VARCHAR(64) PRIMARY KEY, value INT NOT NULL)');
}, 90_000);
// A transaction that a test leaves open can have a gap lock, into which the random key of a later test may fall.
let sharedConnections: number;
beforeEach(() => void (sharedConnections = connections.length));
afterEach(() => connections.splice(sharedConnections).forEach((connection) => connection.destroy()));
afterAll(async () => {
  for (const connection of connections) connection.destroy();
  await server?.stop();
});

describe(`lockInTransaction on ${SERVER_NAME}`, () => {
  it("restores the session's timeouts, whether or not it acquires the lock", async () => {
    const key = randomUUID();
    const [holder, tx] = [await begin(), await begin()];
    await tx.query(`SET SESSION innodb_lock_wait_timeout = 17, ${LIMIT.name} = ${19 * LIMIT.second}`);
    const before = await one(tx, BOUNDS);
    await lockInTransaction(holder, key);
    await lockInTransaction(tx, `${key}:free`);
    await expect(lockInTransaction(tx, key, { wait: 50 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
    await expect(lockInTransaction(tx, key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
    expect(await one(tx, BOUNDS)).toEqual(before);
    await Promise.all([tx.query('COMMIT'), holder.query('COMMIT')]);
  });

  it('waits without limit for wait: Infinity', async () => {
    const key = randomUUID();
    const [holder, tx] = [await begin(), await begin()];
    await tx.query('SET SESSION innodb_lock_wait_timeout = 1');
    await lockInTransaction(holder, key);
    const lock = lockInTransaction(tx, key, { wait: Infinity });
    await untilBlocked(holder);
    await sleep(1_300);
    await holder.query('COMMIT');
    await expect(lock).resolves.toMatchObject({ key });
    await tx.query('COMMIT');
  });

  it('turns a deadlock into a typed error that reports the rollback', async () => {
    const [a, b] = [randomUUID(), randomUUID()];
    const [first, second] = [await begin(), await begin()];
    await lockInTransaction(first, a);
    await lockInTransaction(second, b);
    const attempt = (tx: mysql.Connection, key: string) =>
      lockInTransaction(tx, key, { wait: '10s' }).then(
        async () => ({ inside: await inTransaction(tx) }),
        async (error: unknown) => ({ error, inside: await inTransaction(tx) }),
      );
    const outcomes = await Promise.all([attempt(first, b), attempt(second, a)]);
    const [failed] = outcomes.filter((outcome) => 'error' in outcome);
    expect(outcomes.filter(({ inside }) => inside)).toHaveLength(1);
    expect(failed).toMatchObject({ error: { reason: 'deadlock', transaction: 'rolled-back' }, inside: false });
    expect((failed as { error: unknown }).error).toBeInstanceOf(LockTransactionError);
    await Promise.all([first.query('ROLLBACK'), second.query('ROLLBACK')]);
  });

  it('reports that the server rolled back the whole transaction at a timeout', async () => {
    const strict = await MysqlServer.start({ args: ['--innodb-rollback-on-timeout'] });
    try {
      const [holder, tx] = [await connect(strict.url), await connect(strict.url)];
      for (const statement of mysqlSchema({ feature: 'transaction' })) await tx.query(statement);
      for (const each of [holder, tx]) await each.query('START TRANSACTION');
      await lockInTransaction(holder, 'k');
      await expect(lockInTransaction(tx, 'k', { wait: 0 })).rejects.toMatchObject({
        reason: 'timeout',
        transaction: 'rolled-back',
        detail: expect.stringContaining('innodb_rollback_on_timeout'),
      });
    } finally {
      await strict.stop();
    }
  });

  it("does not blame the server for the application's rollback during a wait", async () => {
    const key = randomUUID();
    const [holder, tx] = [await begin(), await begin()];
    await lockInTransaction(holder, key);
    // Queues the rollback behind the statement that waits.
    const query = (text: string): Promise<unknown> => {
      const reply = tx.query(text);
      if (text.includes('INSERT')) void tx.query('ROLLBACK');
      return reply;
    };
    await expect(lockInTransaction(adapterOf(query), key, { wait: 0 })).rejects.toMatchObject({
      reason: 'timeout',
      transaction: 'rolled-back',
      detail: expect.not.stringContaining('innodb_rollback_on_timeout'),
    });
    await holder.query('COMMIT');
  });

  it('keeps the lock on an existing row, but not on an inserted one, after a rollback to an earlier savepoint', async () => {
    const key = randomUUID();
    const [tx, other] = [await connect(), await begin()];
    // Under REPEATABLE READ, the other holder would be a conflict, and MySQL keeps a gap lock for a rolled-back insert.
    await tx.query('SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED');
    await tx.query('START TRANSACTION');
    // With nothing done before the savepoint, InnoDB would roll back the whole transaction, locks included.
    await lockInTransaction(tx, `${key}:first`);
    await tx.query('SAVEPOINT mine');
    await lockInTransaction(tx, key);
    await tx.query('ROLLBACK TO SAVEPOINT mine');
    await lockInTransaction(other, key, { wait: 0 });
    await other.query('COMMIT');

    await lockInTransaction(tx, key, { wait: 0 });
    await tx.query('COMMIT');
    await tx.query('START TRANSACTION');
    await lockInTransaction(tx, `${key}:first`);
    await tx.query('SAVEPOINT mine');
    await lockInTransaction(tx, key);
    await tx.query('ROLLBACK TO SAVEPOINT mine');
    await other.query('START TRANSACTION');
    await expect(lockInTransaction(other, key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
    await Promise.all([tx.query('COMMIT'), other.query('COMMIT')]);
  });

  it('reports a connection that is killed while it waits as an outage, and leaves nothing held', async () => {
    const key = randomUUID();
    const [holder, tx, third] = [await begin(), await begin(), await begin()];
    await lockInTransaction(holder, key);
    const lock = lockInTransaction(tx, key);
    lock.catch(() => undefined);
    await untilBlocked(holder);
    await third.query(`KILL ${tx.threadId}`);
    await expect(lock).rejects.toMatchObject({ code: LockErrorCode.Unavailable, key });
    await holder.query('COMMIT');
    await lockInTransaction(third, key, { wait: 0 });
    await third.query('COMMIT');
  });

  it('distinguishes a cancelled wait from contention', async () => {
    const key = randomUUID();
    const [holder, tx] = [await begin(), await begin()];
    await lockInTransaction(holder, key);
    const lock = lockInTransaction(tx, key);
    lock.catch(() => undefined);
    await untilBlocked(holder);
    await holder.query(`KILL QUERY ${tx.threadId}`);
    await expect(lock).rejects.toMatchObject({ code: LockErrorCode.Unavailable });
    expect(await inTransaction(tx)).toBe(true);
    await Promise.all([tx.query('COMMIT'), holder.query('COMMIT')]);
  });

  it('times out when the server does not reply', async () => {
    const { hostname, port } = new URL(server.url);
    const proxy = await TcpProxy.start(Number(port), hostname);
    const url = new URL(server.url);
    url.host = `127.0.0.1:${proxy.port}`;
    const tx = await connect(url.href);
    await tx.query('START TRANSACTION');
    proxy.blackHole();
    const lock = lockInTransaction(tx, 'k', { wait: 100, commandTimeout: 200 });
    await expect(lock).rejects.toMatchObject({ code: LockErrorCode.Unavailable });
    await proxy.stop();
  });

  it('serializes two calls on one connection, so that a timeout of one does not undo the other', async () => {
    const [a, b, c] = [randomUUID(), randomUUID(), randomUUID()];
    const [holder, tx] = [await begin(), await begin()];
    await lockInTransaction(holder, b);
    const all = await Promise.allSettled([a, b, c].map((key) => lockInTransaction(tx, key, { wait: 100 })));
    expect(all.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
    for (const key of [a, c]) {
      await expect(lockInTransaction(holder, key, { wait: 0 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    }
    await Promise.all([tx.query('COMMIT'), holder.query('COMMIT')]);
  });

  it('neither undoes nor misreads the inserts that the application sends between its statements', async () => {
    const key = randomUUID();
    const [holder, tx] = [await begin(), await begin()];
    await tx.query('CREATE TEMPORARY TABLE beside (id SERIAL) ENGINE=InnoDB');
    const earlier = await lockInTransaction(holder, key, { fencing: true });
    let inserted = 0;
    const interleaved = adapterOf(async (text) => {
      await tx.query('INSERT INTO beside VALUES ()');
      inserted += 1;
      return tx.query(text);
    });
    await expect(lockInTransaction(interleaved, key, { wait: 50 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    await holder.query('COMMIT');
    const { fencingToken } = await lockInTransaction(interleaved, key, { fencing: true });
    await tx.query('COMMIT');
    expect(await one(tx, 'SELECT COUNT(*) AS count FROM beside')).toMatchObject({ count: inserted });
    expect(fencingToken! > earlier.fencingToken!).toBe(true);
  });

  it('acquires a free key however slow the server is', async () => {
    const [connection, tx, other] = [await connect(), await begin(), await begin()];
    for (const statement of mysqlSchema({ feature: 'transaction', table: 'tx_slow' }))
      await connection.query(statement);
    await connection.query('CREATE TRIGGER slow BEFORE INSERT ON tx_slow FOR EACH ROW SET @slept = SLEEP(0.1)');
    const options = { table: 'tx_slow', wait: 10 };
    await lockInTransaction(tx, 'k', options);
    await expect(lockInTransaction(other, 'k', options)).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    await Promise.all([tx.query('COMMIT'), other.query('COMMIT')]);
    await connection.query('DROP TABLE tx_slow, tx_slow_fence');
  });

  it('takes one UUID in upper and lower case for one key', async () => {
    const key = randomUUID();
    expect(await lockInTransaction(await begin(), key.toUpperCase(), { wait: 0 })).toMatchObject({ key });
    await expect(lockInTransaction(await begin(), key, { wait: 0 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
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
      await lockInTransaction(tx, key, { wait: 0 });
      await tx.query('ROLLBACK');
      await lockInTransaction(held, key, { wait: 0 });
    }
    await held.query('ROLLBACK');
  });

  it('reports a missing table, and leaves the transaction usable', async () => {
    const tx = await begin();
    await expect(lockInTransaction(tx, 'k', { table: 'there_is_none' })).rejects.toMatchObject({
      code: LockErrorCode.Options,
      message: expect.stringContaining("mysqlSchema({ feature: 'transaction', table: 'there_is_none' })"),
    });
    expect(await inTransaction(tx)).toBe(true);
    await tx.query('COMMIT');
  });

  it('refuses tables whose engine locks no rows, and names the table, the engine and the fix', async () => {
    const tx = await connect();
    await tx.query('DROP TABLE IF EXISTS tx_isam, tx_isam_fence, tx_memory, tx_memory_fence');
    for (const statement of mysqlSchema({ feature: 'transaction', table: 'tx_isam' })) {
      await tx.query(statement.replace('InnoDB', 'MyISAM'));
    }
    for (const statement of mysqlSchema({ feature: 'transaction', table: 'tx_memory' })) await tx.query(statement);
    await tx.query('ALTER TABLE tx_memory_fence ENGINE=MEMORY');
    await tx.query('START TRANSACTION');
    const refusal = (table: string, engine: string) => ({
      code: LockErrorCode.Options,
      message: expect.stringMatching(new RegExp(`"${table}" is ${engine}.*ALTER TABLE \`${table}\` ENGINE=InnoDB`)),
    });
    // On every call, because only successful checks are cached.
    for (const key of ['k', 'k', 'another']) {
      await expect(lockInTransaction(tx, key, { table: 'tx_isam' })).rejects.toMatchObject(
        refusal('tx_isam', 'MyISAM'),
      );
    }
    await lockInTransaction(tx, 'k', { table: 'tx_memory' });
    await expect(lockInTransaction(tx, 'k', { table: 'tx_memory', fencing: true })).rejects.toMatchObject(
      refusal('tx_memory_fence', 'MEMORY'),
    );
    expect(await inTransaction(tx)).toBe(true);
    await tx.query('ROLLBACK');
    await tx.query('ALTER TABLE tx_isam ENGINE=InnoDB');
    await tx.query('START TRANSACTION');
    await lockInTransaction(tx, 'k', { table: 'tx_isam' });
    await tx.query('COMMIT');
    await tx.query('DROP TABLE tx_isam, tx_isam_fence, tx_memory, tx_memory_fence');
  });

  it('refuses a reader that only innodb_read_only marks, as on Aurora', async () => {
    const reader = await MysqlServer.start({ args: ['--innodb-read-only'] });
    try {
      const tx = await connect(reader.url);
      await tx.query('START TRANSACTION');
      await expect(lockInTransaction(tx, 'k')).rejects.toMatchObject({
        detail: expect.stringContaining('connect to the primary'),
      });
    } finally {
      await reader.stop();
    }
  });

  it.each(['', 'ANSI', ...(onMysql ? [] : ['ORACLE', 'NO_TABLE_OPTIONS', 'EMPTY_STRING_IS_NULL'])])(
    "checks the engine under the SQL mode '%s', and keeps that mode",
    async (mode) => {
      const [tx, table] = [await connect(), `tx_mode_${mode}`];
      for (const statement of mysqlSchema({ feature: 'transaction', table })) await tx.query(statement);
      await tx.query(`ALTER TABLE ${table}_fence ENGINE=MyISAM`);
      await tx.query(`SET SESSION sql_mode = '${mode}'`);
      const before = await one(tx, 'SELECT @@sql_mode');
      await tx.query('START TRANSACTION');
      await lockInTransaction(tx, 'k', { table });
      await expect(lockInTransaction(tx, 'k', { table, fencing: true })).rejects.toThrow('is MyISAM');
      expect(await one(tx, 'SELECT @@sql_mode')).toEqual(before);
      await tx.query('ROLLBACK');
      await tx.query(`DROP TABLE ${table}, ${table}_fence`);
    },
  );

  it('checks the engine once per table and database', async () => {
    const tx = await connect();
    for (const statement of mysqlSchema({ feature: 'transaction', table: 'tx_once' })) await tx.query(statement);
    await tx.query('CREATE DATABASE tx_other');
    const log: string[] = [];
    const query = (text: string): Promise<unknown> => {
      log.push(text);
      return tx.query(text);
    };
    const adapter = adapterOf(query);
    const asked = (): number => log.filter((text) => text.includes('SHOW CREATE TABLE')).length;
    const { database } = await one(tx, 'SELECT DATABASE() AS `database`');
    await tx.query('START TRANSACTION');
    for (const key of ['a', 'b', 'a']) await lockInTransaction(adapter, key);
    expect(asked()).toBe(1);
    for (const key of ['a', 'b', 'a']) await lockInTransaction(adapter, key, { table: 'tx_once', fencing: true });
    expect(asked()).toBe(3);
    await tx.query('COMMIT');
    await tx.query('USE tx_other');
    for (const statement of mysqlSchema({ feature: 'transaction' })) {
      await tx.query(statement.replace('InnoDB', 'MyISAM'));
    }
    await tx.query('START TRANSACTION');
    await expect(lockInTransaction(adapter, 'a')).rejects.toMatchObject({ code: LockErrorCode.Options });
    await tx.query('ROLLBACK');
    await tx.query(`USE \`${String(database)}\``);
    await tx.query('DROP TABLE tx_once, tx_once_fence');
    await tx.query('DROP DATABASE tx_other');
  });

  // MySQL has no such setting.
  if (!onMysql) {
    it("reports the rollback when the row is newer than the session's snapshot", async () => {
      const [key, id] = [randomUUID(), randomUUID()];
      const [other, tx] = [await begin(), await connect()];
      await tx.query('SET SESSION innodb_snapshot_isolation = ON');
      await tx.query('START TRANSACTION');
      await tx.query(`INSERT INTO counter (id, value) VALUES ('${id}', 1)`);
      await tx.query('SELECT COUNT(*) FROM distributed_lock_tx');
      await lockInTransaction(other, key);
      await other.query('COMMIT');
      await expect(lockInTransaction(tx, key)).rejects.toMatchObject({
        reason: 'conflict',
        transaction: 'rolled-back',
        detail: expect.stringMatching(/whole transaction has been rolled back.*committed immediately/),
      });
      expect(await inTransaction(tx)).toBe(false);
      expect(await one(tx, `SELECT COUNT(*) AS count FROM counter WHERE id = '${id}'`)).toMatchObject({ count: 0 });
    });
  }

  it('reports a usable transaction when the server has not rolled it back', async () => {
    const tx = await begin();
    const query = async (text: string): Promise<unknown> => {
      if (!text.includes('INSERT')) return tx.query(text);
      throw Object.assign(new Error('Record has changed since last read'), { errno: 1020 });
    };
    await expect(lockInTransaction(adapterOf(query), 'k')).rejects.toMatchObject({
      reason: 'conflict',
      transaction: 'usable',
      detail: expect.not.stringContaining('committed immediately'),
    });
    await tx.query('COMMIT');
  });

  it("keeps the caller's savepoints, whatever their names", async () => {
    const [key, id] = [randomUUID(), randomUUID()];
    const [holder, tx] = [await begin(), await begin()];
    await lockInTransaction(holder, key);
    await tx.query(`INSERT INTO counter (id, value) VALUES ('${id}', 1)`);
    await tx.query('SAVEPOINT nestjs_distributed_lock');
    await tx.query(`UPDATE counter SET value = 2 WHERE id = '${id}'`);
    await lockInTransaction(tx, `${key}:free`);
    await expect(lockInTransaction(tx, key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
    await tx.query('ROLLBACK TO SAVEPOINT nestjs_distributed_lock');
    await tx.query('COMMIT');
    expect(await one(tx, `SELECT value FROM counter WHERE id = '${id}'`)).toMatchObject({ value: 1 });
    await holder.query('COMMIT');
  });

  it("waits for the full wait despite the session's statement timeout", async () => {
    const key = randomUUID();
    const [holder, tx] = [await begin(), await begin()];
    await tx.query(`SET SESSION ${LIMIT.name} = ${LIMIT.second}`);
    await lockInTransaction(holder, key);
    const lock = lockInTransaction(tx, key, { wait: '30s' });
    await untilBlocked(holder);
    await sleep(1_300);
    await holder.query('COMMIT');
    await expect(lock).resolves.toMatchObject({ key });
    await tx.query('COMMIT');
  });

  it('works with a connection that has custom row and value formats', async () => {
    const key = randomUUID();
    const forms = [{ rowsAsArray: true }, { nestTables: true }, { nestTables: '_' }, { typeCast: () => 'nonsense' }];
    const holder = await begin();
    await lockInTransaction(holder, key);
    for (const form of forms) {
      const tx = await mysql.createConnection({ uri: server.url, ...(form as object) });
      connections.push(tx);
      // mysql2 caches row parsers, so a query that has run before would be parsed as it was then.
      mysql.clearParserCache();
      await tx.query('SET SESSION innodb_lock_wait_timeout = 17');
      await tx.query('START TRANSACTION');
      await lockInTransaction(tx, randomUUID(), { fencing: true });
      await expect(lockInTransaction(tx, key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
      await tx.query('COMMIT');
    }
    await holder.query('COMMIT');
    mysql.clearParserCache();
  });

  it('treats a session without autocommit as a transaction', async () => {
    const key = randomUUID();
    const [tx, other] = [await connect(), await begin()];
    await tx.query('SET autocommit = 0');
    await lockInTransaction(tx, key);
    await expect(lockInTransaction(other, key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
    await tx.query('COMMIT');
    await lockInTransaction(other, key, { wait: 0 });
    await other.query('COMMIT');
  });

  it.each(['an old row', 'no row'])('refuses a snapshot with %s, each time, unless it is accepted', async (kind) => {
    const key = randomUUID();
    const hold = async (options = {}) => {
      const holder = await begin();
      await lockInTransaction(holder, key, options);
      await holder.query('COMMIT');
    };
    if (kind === 'an old row') await hold();
    const tx = await begin();
    await tx.query('SELECT COUNT(*) FROM counter');
    await hold({ ignoreSnapshot: kind === 'an old row' });
    const conflict = { reason: 'conflict', detail: expect.stringContaining('READ COMMITTED') };
    await expect(lockInTransaction(tx, key)).rejects.toMatchObject({ ...conflict, transaction: 'usable' });
    await expect(lockInTransaction(tx, key)).rejects.toMatchObject(conflict);
    await expect(lockInTransaction(tx, key, { ignoreSnapshot: true })).resolves.toMatchObject({ key });
    await tx.query('ROLLBACK');
  });

  it('accepts an earlier read if the key has had no holder since, and the same key again', async () => {
    const key = randomUUID();
    const [holder, tx] = [await begin(), await begin()];
    await lockInTransaction(holder, key);
    await holder.query('COMMIT');
    await tx.query('SELECT COUNT(*) FROM counter');
    for (const each of [key, key, randomUUID()])
      await expect(lockInTransaction(tx, each)).resolves.toMatchObject({ key: each });
    await tx.query('COMMIT');
  });

  it('opens no snapshot before its wait, so reads after the lock see the commit of the last holder', async () => {
    const [key, id] = [randomUUID(), randomUUID()];
    const [holder, tx] = [await begin(), await begin()];
    await lockInTransaction(holder, key);
    const lock = lockInTransaction(tx, key);
    await untilBlocked(holder);
    await holder.query(`INSERT INTO counter (id, value) VALUES ('${id}', 1)`);
    await holder.query('COMMIT');
    await lock;
    expect(await one(tx, `SELECT value FROM counter WHERE id = '${id}'`)).toMatchObject({ value: 1 });
    await tx.query('COMMIT');
  });

  it('passes to a waiter, or fails with a typed deadlock, when the transaction that inserted the row rolls back', async () => {
    const key = randomUUID();
    const first = await begin();
    await lockInTransaction(first, key);
    let inside = 0;
    const others = Array.from({ length: 5 }, async () => {
      const tx = await begin();
      await lockInTransaction(tx, key);
      expect((inside += 1)).toBe(1);
      await sleep(10);
      inside -= 1;
      await tx.query('ROLLBACK');
    });
    await untilBlocked(first, others.length);
    await first.query('ROLLBACK');
    const outcomes = await Promise.allSettled(others);
    const failed = outcomes.filter((outcome) => outcome.status === 'rejected');
    for (const { reason } of failed) expect(reason).toMatchObject({ reason: 'deadlock', transaction: 'rolled-back' });
    expect(failed.length).toBeLessThan(5);
  });

  it('passes from holder to holder on an existing row, although each rolls back', async () => {
    const key = randomUUID();
    const first = await begin();
    await lockInTransaction(first, key);
    await first.query('COMMIT');
    await first.query('START TRANSACTION');
    await lockInTransaction(first, key);
    const others = Array.from({ length: 5 }, async () => {
      const tx = await begin();
      await lockInTransaction(tx, key);
      await tx.query('ROLLBACK');
    });
    await untilBlocked(first, others.length);
    await first.query('ROLLBACK');
    await Promise.all(others);
  });

  it('issues a larger token after a holder that was killed', async () => {
    const key = randomUUID();
    const [tx, next] = [await begin(), await begin()];
    const { fencingToken } = await lockInTransaction(tx, key, { fencing: true });
    await next.query(`KILL ${tx.threadId}`);
    const later = await lockInTransaction(next, key, { fencing: true });
    expect(later.fencingToken).toBeGreaterThan(fencingToken!);
    await next.query('COMMIT');
    expect(await one(next, 'SELECT COUNT(*) AS count FROM distributed_lock_tx_fence')).toMatchObject({ count: 0 });
  });
});

describe(`onceInTransaction on ${SERVER_NAME}`, () => {
  it('runs the callback once for concurrent calls through several objects of one transaction', async () => {
    const [key, tx] = [randomUUID(), await begin()];
    let runs = 0;
    const call = () =>
      onceInTransaction(
        adapterOf((text) => tx.query(text)),
        key,
        () => sleep(20, (runs += 1)),
      );
    expect((await Promise.all([call(), call(), call()])).map(({ result }) => result)).toEqual([1, 1, 1]);
    await tx.query('COMMIT');
  });

  it('sends no more statements than documented, as does a lock, without the watch', async () => {
    const [tx, log, key] = [await begin(), [] as string[], randomUUID()];
    const adapter = adapterOf((text) => (log.push(text), tx.query(text)));
    const once = () => onceInTransaction(adapter, key, () => 'paid');
    await onceInTransaction(adapter, randomUUID(), () => 'checks the tables');
    const counts: number[] = [];
    for (const call of [() => lockInTransaction(adapter, [key, randomUUID()]), once, once]) {
      await sleep(5);
      log.length = 0;
      await call();
      counts.push(log.length);
    }
    await tx.query('COMMIT');
    expect(counts).toEqual(onMysql ? [12, 13, 13] : [10, 11, 11]);
  });

  it('assigns no user variable with SET, which ties a connection of ProxySQL to one host group', async () => {
    const [tx, log] = [await begin(), [] as string[]];
    await onceInTransaction(asMysql(tx, log), randomUUID(), () => 'paid');
    await tx.query('COMMIT');
    expect(log.filter((text) => /^SET @/i.test(text))).toEqual([]);
  });

  it.each([
    ['a rollback without autocommit', 'SET autocommit = 0', (tx: mysql.Connection) => tx.query('ROLLBACK')],
    ['a commit without autocommit', 'SET autocommit = 0', (tx: mysql.Connection) => tx.query('COMMIT')],
    ['a reset of the connection', 'START TRANSACTION', (tx: mysql.Connection) => tx.reset()],
  ])(
    'recognizes the next transaction after %s',
    async (_, beginning, end) => {
      const [tx, callback] = [await connect(), new Gate()];
      await tx.query(beginning);
      const abandoned = onceInTransaction(tx, randomUUID(), () => callback.pass());
      await callback.reached;
      await end(tx);
      await tx.query(beginning);
      await onceInTransaction(tx, randomUUID(), () => callback.open());
      await abandoned;
      await tx.query('ROLLBACK');
    },
    20_000,
  );
});

describe("Prisma's timeout", () => {
  /** Returns a client with one connection, whose transactions time out after four seconds. */
  function connectPrisma() {
    const { hostname: host, port, username: user, password, pathname } = new URL(server.url);
    const address = { host, port: Number(port), user, password, database: pathname.slice(1) };
    return LIBRARIES.mysql['Prisma']!({ ...address, connections: 1, transactionTimeout: 4_000 });
  }

  it('does not pass the error of a running callback to the next transaction on the connection', async () => {
    const [prisma, callback] = [await connectPrisma(), new Gate()];
    const declined = prisma.transaction((tx) =>
      onceInTransaction(tx, randomUUID(), () => callback.pass().then(() => Promise.reject(new Error('declined')))),
    );
    declined.catch(() => undefined);
    try {
      await callback.reached;
      const paid = prisma.transaction((tx) => onceInTransaction(tx, randomUUID(), () => 'paid'));
      expect(await paid).toEqual({ first: true, result: 'paid' });
    } finally {
      callback.open();
      await expect(declined).rejects.toThrow('declined');
      await prisma.close();
    }
  }, 20_000);

  it('is named when it ends a transaction that waits for a lock', async () => {
    const [prisma, holder, key] = [await connectPrisma(), await begin(), randomUUID()];
    await lockInTransaction(holder, key);
    const error = await prisma.transaction((tx) => lockInTransaction(tx, key)).catch((error: unknown) => error);
    await Promise.all([holder.query('COMMIT'), prisma.close()]);
    expect(error).toMatchObject({ code: LockErrorCode.Unavailable, detail: expect.stringContaining('$transaction()') });
    expect(error).toMatchObject({ detail: expect.not.stringContaining('innodb_rollback_on_timeout') });
  });
});

describe('lockInTransaction with the MySQL 8 protocol', () => {
  it('rounds the wait up to whole seconds, and restores the timeout', async () => {
    const key = randomUUID();
    const [holder, tx] = [await begin(), await begin()];
    await lockInTransaction(holder, key);
    await tx.query('SET SESSION innodb_lock_wait_timeout = 17');
    for (const wait of [0, 300]) {
      const start = performance.now();
      const log: string[] = [];
      await expect(lockInTransaction(asMysql(tx, log), key, { wait })).rejects.toMatchObject({
        code: 'LOCK_CONTENDED',
      });
      expect(performance.now() - start).toBeGreaterThan(900);
      expect(log).toContain('SET SESSION innodb_lock_wait_timeout = 1');
      expect(await one(tx, BOUNDS)).toMatchObject({ rows_: 17 });
    }
    expect(await inTransaction(tx)).toBe(true);
    const lock = lockInTransaction(asMysql(tx), key);
    await holder.query('COMMIT');
    await lock;
    expect(await one(tx, BOUNDS)).toMatchObject({ rows_: 17 });
    await tx.query('COMMIT');
  });

  it('explains that MySQL cannot prepare savepoint statements', async () => {
    const query = async (): Promise<never> => {
      throw Object.assign(new Error('This command is not supported in the prepared statement protocol yet'), {
        errno: 1295,
      });
    };
    await expect(lockInTransaction(adapterOf(query), 'k')).rejects.toMatchObject({
      code: LockErrorCode.Options,
      message: expect.stringContaining('prepares its statements'),
    });
  });
});

async function connection(): Promise<Connection> {
  const tx = await connect();
  return { tx: () => tx, sql: async (text) => (await tx.query(text))[0] as Record<string, unknown>[] };
}

// On MySQL, every contended call takes a second.
concurrentWork(`on ${SERVER_NAME}`, { connect: connection, modes: ['row'], runs: onMysql ? 15 : 100 });
abandonedWork(connection);
interruptedWork('mysql', { connect: connection, modes: ['row'] });
onceRecords('mysql', connection);
keyLists({ connect: connection, modes: ['row'], untilBlocked: async (count) => untilBlocked(await connect(), count) });

acrossProcesses('row', {
  url: () => server.url,
  untilBlocked: async (count) => untilBlocked(await connect(), count),
});
