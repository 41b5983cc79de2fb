import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import mysql, { type Connection, type Pool, type PoolConnection } from 'mysql2/promise';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { mysqlSchema, mysqlStore, type MysqlStoreOptions } from '../../../../lib/stores/sql/mysql/index.js';
import { EngineProcess } from '../../../../lib/testing/conformance/engine-process.js';
import { onMysql } from '../../../../tools/servers/mysql-server.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { MysqlBackend } from '../../../support/stores/mysql-backend.js';
import { request, take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { until } from '../../../support/time.js';

const SUFFIXES = ['', '_waiter', '_queued'];
const RIGHTS = ['SELECT', 'INSERT', 'UPDATE', 'DELETE'];

const backend = await MysqlBackend.start();
let admin: Connection;

beforeAll(async () => {
  admin = await mysql.createConnection(backend.directUrl);
  await admin.query('CREATE DATABASE IF NOT EXISTS other');
  await admin.query('CREATE TABLE IF NOT EXISTS data (id INT PRIMARY KEY) ENGINE = InnoDB');
});
afterAll(async () => {
  await admin.query('DROP DATABASE other');
  await admin.end();
  await backend.stop();
});
const ends = useCleanUps();

async function open(options: Partial<MysqlStoreOptions> = {}): Promise<LockStore> {
  const source = options.pool ? {} : { connection: backend.url };
  const store = mysqlStore({ ...TIMEOUTS, ...source, ...options });
  ends.push(() => store.close());
  await store.open();
  return store;
}

async function refusal(options: Partial<MysqlStoreOptions>): Promise<{ code?: string; message: string }> {
  const error: unknown = await open(options).then(
    () => undefined,
    (reason: unknown) => reason,
  );
  expect(error).toBeInstanceOf(Error);
  return error as Error;
}

/** @param sets the statements that each new session runs first */
function newPool(settings: object = {}, sets: readonly string[] = []): Pool {
  const pool = mysql.createPool({ uri: backend.url, connectionLimit: 4, ...settings });
  pool.pool.on('connection', (connection) => sets.forEach((text) => connection.query(text)));
  ends.push(() => pool.end());
  return pool;
}

/** Runs statements on every connection of a pool, then releases them without a reset. */
async function onEach(pool: Pool, count: number, ...texts: string[]): Promise<void> {
  const taken: PoolConnection[] = [];
  for (let each = 0; each < count; each += 1) taken.push(await pool.getConnection());
  for (const connection of taken) {
    for (const text of texts) await connection.query(text);
    connection.release();
  }
}

function url(change: (url: URL) => void): string {
  const changed = new URL(backend.url);
  change(changed);
  return changed.href;
}

async function numberOf(text: string): Promise<number> {
  const [rows] = await admin.query(text);
  return Number(Object.values((rows as object[])[0]!)[0]);
}

async function migrate(table: string): Promise<void> {
  for (const statement of mysqlSchema({ table })) await admin.query(statement);
}

describe('the database of the tables', () => {
  it('stays the same when sessions of the pool have selected another database', async () => {
    await open({ connection: url((to) => (to.pathname = '/other')) });
    const pool = newPool();
    const [inPool, beside] = [await open({ pool }), await open()];
    await onEach(pool, 4, 'USE other');
    const hold = await take(inPool, 'same');
    expect((await beside.acquire(request('same'))).acquired).toBe(false);
    expect((await beside.inspect('same'))?.owner).toBe(hold.owner);
    expect((await inPool.inspect('same'))?.owner).toBe(hold.owner);
    expect(await hold.release()).toBe(true);
  });

  it('is the one that the first session selects if the pool configures none', async () => {
    const pool = newPool({ uri: url((to) => (to.pathname = '')) }, ['USE test']);
    const [inPool, beside] = [await open({ pool }), await open()];
    await onEach(pool, 4, 'USE other');
    await take(inPool, 'selected');
    expect((await beside.acquire(request('selected'))).acquired).toBe(false);
  });

  it('is required', async () => {
    const connection = url((to) => (to.pathname = ''));
    expect(await refusal({ connection })).toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringContaining('Add /database to the connection URL'),
    });
  });

  it('may have a name that has to be quoted', async () => {
    await admin.query("CREATE DATABASE `it's ``odd``-ü`");
    ends.push(() => admin.query("DROP DATABASE `it's ``odd``-ü`"));
    const connection = url((to) => (to.pathname = `/${encodeURIComponent("it's `odd`-ü")}`));
    const [one, two] = [await open({ connection }), await open({ connection })];
    const hold = await take(one, 'odd');
    expect((await two.acquire(request('odd'))).acquired).toBe(false);
    expect(await hold.release()).toBe(true);
    expect((await two.acquire(request('odd'))).acquired).toBe(true);
  });
});

describe('the tables', () => {
  it.each(SUFFIXES)('must be InnoDB: "%s"', async (suffix) => {
    const table = `isam${suffix}_lock`;
    await migrate(table);
    await admin.query(`ALTER TABLE ${table}${suffix} ENGINE = MyISAM`);
    for (const createTable of [true, false]) {
      expect(await refusal({ table, createTable })).toMatchObject({
        code: 'LOCK_OPTIONS',
        message: expect.stringMatching(
          new RegExp(`"${table}${suffix}" is MyISAM.*ALTER TABLE \`${table}${suffix}\` ENGINE=InnoDB`),
        ),
      });
    }
    await admin.query(`ALTER TABLE ${table}${suffix} ENGINE = InnoDB`);
    await take(await open({ table }), 'innodb');
  });

  it.each(SUFFIXES)('are checked at start-up: "%s"', async (suffix) => {
    const table = `absent${suffix}_lock`;
    await migrate(table);
    await admin.query(`DROP TABLE ${table}${suffix}`);
    expect(await refusal({ table, createTable: false })).toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringMatching(new RegExp(`cannot find .test.\\..${table}${suffix}. at .* mysqlSchema\\(`)),
    });
    await take(await open({ table }), 'made');
  });

  it('are rejected if they belong to another application', async () => {
    await admin.query(`CREATE TABLE foreign_app (id INT PRIMARY KEY) ENGINE = InnoDB`);
    expect(await refusal({ table: 'foreign_app' })).toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringMatching(/`foreign_.*Unknown column .* match mysqlSchema\(/),
    });
  });
});

describe('a user whose password the server has not cached', () => {
  async function opened(options: (connection: string) => MysqlStoreOptions): Promise<void> {
    await admin.query('DROP USER IF EXISTS app');
    await admin.query(`CREATE USER app IDENTIFIED BY 'secret'`);
    await admin.query('GRANT ALL ON other.* TO app');
    const store = mysqlStore({
      ...TIMEOUTS,
      ...options(backend.url.replace(/\/\/.*@(.*)\/.*/, '//app:secret@$1/other')),
    });
    ends.push(() => store.close());
    await store.open();
  }

  it('logs in with the query of the documented URL', async () => {
    const [query] = /(?<='mysql:\/\/app:secret@localhost:3306\/shop)[^']*/.exec(
      readFileSync('docs/stores/mysql.md', 'utf8'),
    )!;
    await opened((uri) => ({ connection: uri + query }));
  });

  it('needs one of two options on MySQL, which the error names', async () => {
    const plain = opened((connection) => ({ connection }));
    if (!onMysql) return plain;
    const message = expect.stringMatching(/`ssl`.*`allowPublicKeyRetrieval`/);
    await expect(plain).rejects.toMatchObject({ retryable: false, message });
    await opened((uri) => ({ connection: { uri, ssl: { rejectUnauthorized: false } } }));
  });
});

describe('a user with limited privileges', () => {
  const table = 'rights';
  // Every user has all privileges in a database named test.
  const limited = url((to) => {
    to.pathname = '/other';
    to.username = 'limited';
    to.password = 'secret';
    to.search = 'allowPublicKeyRetrieval=true';
  });

  async function grant(rights: readonly string[]): Promise<void> {
    await admin.query('USE other');
    ends.push(() => admin.query('USE test'));
    await migrate(table);
    await admin.query('DROP USER IF EXISTS limited');
    await admin.query(`CREATE USER limited IDENTIFIED BY 'secret'`);
    for (const suffix of SUFFIXES) await admin.query(`GRANT ${rights.join(', ')} ON ${table}${suffix} TO limited`);
  }

  it.each([true, false])('can do everything with the documented privileges (createTable: %s)', async (createTable) => {
    await grant(RIGHTS);
    const [one, two] = [
      await open({ table, connection: limited, createTable }),
      await open({ table, connection: limited, createTable }),
    ];
    const first = await take(one, 'key');
    const waiting = two.acquire(request('key', { wait: true }));
    await until(async () => (await two.inspect('key'))?.owner === first.owner);
    expect(await one.renew!([{ hold: first, ttl: 5_000 }])).toEqual(['renewed']);
    expect(await two.forceRelease('key')).toBe(true);
    const second = await waiting;
    expect(second.acquired && (await second.hold.release())).toBe(true);
  });

  it.each(RIGHTS)('is told at start-up that %s is missing', async (right) => {
    await grant(RIGHTS.filter((other) => other !== right));
    for (const createTable of [true, false]) {
      const { message } = await refusal({ table, connection: limited, createTable });
      expect(message).toMatch(new RegExp(`${right}.* command denied.* grantTo: 'limited@%'`));
    }
  });

  it('is told what to do without the CREATE privilege', async () => {
    await grant(RIGHTS);
    expect(await refusal({ table: `${table}_none`, connection: limited })).toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringMatching(/CREATE command denied.* mysqlSchema\(/),
    });
  });

  it('is told that the server is read-only', async () => {
    await grant(RIGHTS);
    await admin.query('SET GLOBAL read_only = 1');
    ends.push(() => admin.query('SET GLOBAL read_only = 0'));
    for (const createTable of [true, false]) {
      expect(await refusal({ table, connection: limited, createTable })).toMatchObject({
        code: 'LOCK_STORE',
        message: expect.stringContaining('This server is read-only: connect to the primary'),
      });
    }
  });
});

describe('a misconfigured application pool', () => {
  const WITHIN = { code: 'LOCK_STORE', retryable: false, message: expect.stringContaining('within a transaction') };

  it.each(['SET autocommit = 0', 'START TRANSACTION'])('is rejected at start-up: %s', async (set) => {
    expect(await refusal({ pool: newPool({}, [set]) })).toMatchObject(WITHIN);
  });

  it.each(['START TRANSACTION', 'SET autocommit = 0'])(
    'never has its open transactions used or committed: %s',
    async (begin) => {
      const pool = newPool({ connectionLimit: 6 });
      const [store, other] = [await open({ pool }), await open()];
      await onEach(pool, 6, begin, 'INSERT INTO data VALUES (CONNECTION_ID())');
      const hold = await take(store, `free: ${begin}`);
      expect(await numberOf('SELECT COUNT(*) FROM data')).toBe(0);
      await onEach(pool, 6, 'ROLLBACK');
      expect((await other.acquire(request(`free: ${begin}`))).acquired).toBe(false);
      expect(await hold.release()).toBe(true);
    },
  );

  it('is left with no open transaction, whatever its completion_type', async () => {
    const pool = newPool({}, ['SET completion_type = 1']);
    const store = await open({ pool });
    const hold = await take(store, 'chained');
    expect((await store.inspect('chained'))?.owner).toBe(hold.owner);
    expect((await store.acquire(request('chained'))).acquired).toBe(false);
    expect(await hold.release()).toBe(true);
    await store.close();
    await until(async () => {
      // The server refreshes this table only after 100 ms without a read.
      await sleep(110);
      return (await numberOf('SELECT COUNT(*) FROM information_schema.innodb_trx')) === 0;
    });
  });

  it('reports contention even at the minimum pool size', async () => {
    await take(await open(), 'small');
    const waiting = new EngineProcess(await open({ pool: newPool(), maxConnections: 1 }), 1);
    ends.push(() => waiting.engine.close(0));
    await expect(waiting.acquire('small', { wait: 1_500 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
  });
});

it('reuses the session that ran a sweep', async () => {
  const table = 'swept';
  const crashed = await open({ table });
  await take(crashed, 'old');
  await crashed.close();
  await admin.query(`UPDATE ${table} SET expires_at = UTC_TIMESTAMP() - INTERVAL 1 DAY`);
  const pool = newPool();
  let destroyed = 0;
  pool.pool.on('connection', (connection) => {
    const destroy = connection.destroy.bind(connection);
    connection.destroy = () => {
      destroyed += 1;
      destroy();
    };
  });
  const store = await open({ table, pool });
  await until(async () => (await numberOf(`SELECT COUNT(*) FROM ${table}`)) === 0);
  await store.inspect('old');
  expect(destroyed).toBe(0);
});
