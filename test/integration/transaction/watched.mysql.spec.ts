// What lockInTransaction() and onceInTransaction() take from the watch of mysql2, instead of asking the server.
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import mysql from 'mysql2/promise';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import { Installation } from '../../../lib/instrumentation/index.js';
import { mysqlSchema } from '../../../lib/stores/sql/mysql/index.js';
import { lockInTransaction, onceInTransaction, type SqlAdapter } from '../../../lib/transaction/index.js';
import { MysqlServer, onMysql } from '../../../tools/servers/mysql-server.js';
import { untilBlocked } from '../../support/stores/mysql-waits.js';
import { Gate } from '../../support/time.js';
import { abandonedWork, concurrentWork, interruptedWork, type Connection } from './concurrent-work.js';
import { keyLists } from './key-lists.js';
import { onceRecords } from './records.js';

const COMMITTED = 'SET TRANSACTION ISOLATION LEVEL READ COMMITTED';

let server: MysqlServer;
let admin: mysql.Connection;
const connections: mysql.Connection[] = [];

async function run(tx: mysql.Connection, ...statements: string[]): Promise<mysql.Connection> {
  for (const text of statements) await tx.query(text);
  return tx;
}

/** Returns a connection whose first call has found the watch. */
async function connect(...statements: string[]): Promise<mysql.Connection> {
  const tx = await mysql.createConnection({ uri: server.url, multipleStatements: true });
  connections.push(tx);
  await lockInTransaction(await run(tx, 'BEGIN'), randomUUID());
  return run(tx, 'COMMIT', ...statements);
}

async function connection(): Promise<Connection> {
  const tx = await connect();
  return { tx: () => tx, sql: async (text) => (await tx.query(text))[0] as Record<string, unknown>[] };
}

beforeAll(async () => {
  new Installation().watchDrivers();
  server = await MysqlServer.start();
  connections.push((admin = await mysql.createConnection(server.url)));
  await run(
    admin,
    ...mysqlSchema({ feature: 'transaction' }),
    ...mysqlSchema({ feature: 'once' }),
    'CREATE TABLE counter (id VARCHAR(64) PRIMARY KEY, value INT NOT NULL)',
    'CREATE PROCEDURE restart_transaction() BEGIN COMMIT; START TRANSACTION; END',
  );
}, 90_000);
afterAll(async () => {
  for (const each of connections) each.destroy();
  await server?.stop();
});

concurrentWork('with the watch', { connect: connection, modes: ['row'], runs: onMysql ? 10 : 50 });
abandonedWork(connection);
interruptedWork('mysql', { connect: connection, modes: ['row'] });
onceRecords('mysql', connection);
keyLists({ connect: connection, modes: ['row'], untilBlocked: (count) => untilBlocked(admin, count) });

describe('the check of the snapshot', () => {
  async function lockAfterAnotherHolder(tx: mysql.Connection, held = randomUUID(), keys = [randomUUID(), held]) {
    await tx.query('SELECT COUNT(*) FROM counter');
    const holder = await connect(COMMITTED, 'BEGIN');
    await lockInTransaction(holder, held);
    await holder.query('COMMIT');
    return lockInTransaction(tx, keys).finally(() => tx.query('ROLLBACK'));
  }

  it('is not needed at READ COMMITTED', async () => {
    await expect(lockAfterAnotherHolder(await connect(COMMITTED, 'BEGIN'))).resolves.toBeDefined();
  });

  it('notices a holder at READ COMMITTED of one known key in a list', async () => {
    const [tx, keys] = [await connect('BEGIN'), [randomUUID(), randomUUID()]];
    await lockInTransaction(tx, keys);
    await run(tx, 'COMMIT', 'BEGIN');
    await expect(lockAfterAnotherHolder(tx, keys[1], keys)).rejects.toMatchObject({ reason: 'conflict' });
  });

  it.each([
    [['BEGIN']],
    [['SET TRANSACTION ISOLATION LEVEL REPEATABLE READ', 'BEGIN']],
    [[COMMITTED, 'BEGIN', 'COMMIT', 'BEGIN']],
    // MySQL keeps the level for a second BEGIN.
    ...(onMysql ? [] : [[[COMMITTED, 'BEGIN', 'BEGIN']] as [string[]]]),
    [[COMMITTED, 'SELECT COUNT(*) FROM counter', 'BEGIN']],
    [[COMMITTED, 'SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ', 'BEGIN']],
    [[COMMITTED, 'BEGIN', 'CALL restart_transaction()']],
    [[COMMITTED, 'BEGIN', 'DO 1; COMMIT; BEGIN']],
    [[COMMITTED, 'BEGIN', '-- end\nCOMMIT', '-- again\nBEGIN']],
    [['SET autocommit = 0', COMMITTED, 'ROLLBACK']],
  ])('remains after %j', async (statements) => {
    await expect(lockAfterAnotherHolder(await connect(...statements))).rejects.toMatchObject({ reason: 'conflict' });
  });

  it.each(['-- note\n%s', '# note\n%s', '/* one */ /* two */ %s', '/*! %s */'])(
    'remains after a commit and a begin that are sent together, as in %j',
    async (form) => {
      const tx = await connect(COMMITTED, 'BEGIN');
      await Promise.all(['COMMIT', 'START TRANSACTION'].map((text) => tx.query(form.replace('%s', text))));
      await expect(lockAfterAnotherHolder(tx)).rejects.toMatchObject({ reason: 'conflict' });
    },
  );

  it('remains after a level that the server has refused', async () => {
    const tx = await connect('BEGIN');
    await expect(tx.query(COMMITTED)).rejects.toMatchObject({ errno: 1568 });
    await expect(lockAfterAnotherHolder(await run(tx, 'BEGIN'))).rejects.toMatchObject({ reason: 'conflict' });
  });

  it('remains after a reset of the connection', async () => {
    const tx = await connect(COMMITTED);
    await tx.reset();
    await expect(lockAfterAnotherHolder(await run(tx, 'BEGIN'))).rejects.toMatchObject({ reason: 'conflict' });
  });
});

describe('a later call on a connection', () => {
  it.each([[[]], [['BEGIN', 'DROP TABLE IF EXISTS absent']]])('is refused after %j', async (statements) => {
    await expect(lockInTransaction(await connect(...statements), 'k')).rejects.toThrow('is not in a transaction');
  });

  it.each([
    ['BEGIN', 'DROP TABLE IF EXISTS absent'],
    ['BEGIN', 'BEGIN'],
    ['BEGIN', 'ROLLBACK TO SAVEPOINT mine'],
    ['SET autocommit = 0', 'DROP TABLE IF EXISTS absent; SELECT COUNT(*) FROM counter'],
  ])('after %s fails if %s follows its wait', async (beginning, interruption) => {
    const [key, holder] = [randomUUID(), await connect('BEGIN')];
    const tx = await connect(COMMITTED, beginning, 'SELECT COUNT(*) FROM counter', 'SAVEPOINT mine');
    await lockInTransaction(holder, key);
    // The token takes further statements, which the interruption precedes.
    const failure = lockInTransaction(tx, key, { fencing: true }).catch(String);
    await untilBlocked(admin);
    await Promise.all([tx.query(interruption), holder.query('COMMIT')]);
    expect(await failure).toContain('is not in a transaction');
    await tx.query('ROLLBACK');
  });

  it('is refused once the server has been demoted', async () => {
    const tx = await connect();
    await admin.query('SET GLOBAL read_only = ON');
    try {
      await expect(lockInTransaction(await run(tx, COMMITTED, 'BEGIN'), 'k')).rejects.toMatchObject({
        detail: expect.stringContaining('connect to the primary'),
      });
    } finally {
      await Promise.all([tx.query('ROLLBACK'), admin.query('SET GLOBAL read_only = OFF')]);
    }
  });

  it('restores the timeout that the session has now, and stays usable after contention', async () => {
    const [key, holder] = [randomUUID(), await connect('BEGIN')];
    const tx = await connect('SET SESSION innodb_lock_wait_timeout = 17', COMMITTED, 'BEGIN');
    await lockInTransaction(holder, key);
    await expect(lockInTransaction(tx, key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
    await holder.query('COMMIT');
    await lockInTransaction(tx, key);
    expect((await tx.query('SELECT @@innodb_lock_wait_timeout AS seconds'))[0]).toEqual([{ seconds: 17 }]);
    await tx.query('COMMIT');
  });
});

describe('onceInTransaction()', () => {
  it('runs the callback once for concurrent calls through several objects of one transaction', async () => {
    const tx = await connect('SET autocommit = 0');
    const adapters = [1, 2, 3].map((): SqlAdapter => ({
      dialect: 'mysql',
      query: async (text) => (await tx.query<mysql.RowDataPacket[]>(text))[0],
      execute: async (text) => (await tx.query<mysql.ResultSetHeader>(text))[0].affectedRows,
    }));
    // The last has not found the watch yet.
    for (const each of adapters.slice(0, 2)) await lockInTransaction(each, randomUUID());
    const key = randomUUID();
    let runs = 0;
    const outcomes = adapters.map((each) => onceInTransaction(each, key, () => sleep(20, (runs += 1))));
    expect((await Promise.all(outcomes)).map(({ result }) => result)).toEqual([1, 1, 1]);
    await tx.query('COMMIT');
  });

  it.each([
    ['a rollback without autocommit', 'SET autocommit = 0', (tx: mysql.Connection) => tx.query('ROLLBACK')],
    ['a reset without autocommit', 'SET autocommit = 0', (tx: mysql.Connection) => tx.reset()],
    ['an implicit commit', 'BEGIN', (tx: mysql.Connection) => tx.query('DROP TABLE IF EXISTS absent')],
  ])(
    'recognizes the next transaction after %s',
    async (_, beginning, end) => {
      const [tx, callback] = [await connect(beginning), new Gate()];
      const abandoned = onceInTransaction(tx, randomUUID(), () => callback.pass());
      await callback.reached;
      await end(tx);
      await onceInTransaction(await run(tx, beginning), randomUUID(), () => callback.open());
      await expect(abandoned).resolves.toMatchObject({ first: true });
      await tx.query('ROLLBACK');
    },
    20_000,
  );

  it('recognizes its own transaction after a rollback to a savepoint', async () => {
    const [tx, key] = [await connect('BEGIN'), randomUUID()];
    const nested = async () =>
      onceInTransaction(await run(tx, 'SAVEPOINT mine', 'ROLLBACK TO SAVEPOINT mine'), key, () => 'again');
    await expect(onceInTransaction(tx, key, nested)).rejects.toThrow('uses the same key again');
    await tx.query('ROLLBACK');
  });

  it('replays a record in a table whose trigger changes each updated row', async () => {
    const tx = await connect(
      ...mysqlSchema({ feature: 'once', table: 'audited' }),
      'ALTER TABLE audited ADD updated_at DATETIME(6)',
      'CREATE TRIGGER audit BEFORE UPDATE ON audited FOR EACH ROW SET NEW.updated_at = NOW(6)',
      'BEGIN',
    );
    const once = () => onceInTransaction(tx, 'k', { table: 'audited' }, () => 'paid');
    expect([(await once()).first, (await once()).first]).toEqual([true, false]);
    await tx.query('ROLLBACK');
  });
});
