import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import mysql, { type Connection, type Pool, type PoolConnection } from 'mysql2/promise';
import type { LockStore } from '../../../lib/core/contract/index.js';
import {
  mysqlSchema,
  mysqlStore,
  type MysqlMode,
  type MysqlStoreOptions,
} from '../../../lib/stores/sql/mysql/index.js';
import { EngineProcess } from '../../../lib/testing/conformance/engine-process.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { MysqlBackend } from '../../support/servers/mysql-backend.js';
import { request, take } from '../../support/servers/redis/redis-requests.js';
import { until } from '../../support/time.js';
import { TIMEOUTS } from './sql-fixture.js';

const MODES: readonly MysqlMode[] = ['table', 'row', 'named'];
const TABLES = { table: ['', '_waiter', '_fence'], row: ['_hold', '_row'], named: ['_named'] } as const;
const RIGHTS = {
  table: 'SELECT, INSERT, UPDATE, DELETE',
  row: 'SELECT, INSERT, DELETE',
  named: 'SELECT, INSERT, DELETE',
};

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

async function open(options: Partial<MysqlStoreOptions>): Promise<LockStore> {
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

async function migrate(mode: MysqlMode, table: string): Promise<void> {
  for (const statement of mysqlSchema({ mode, table })) await admin.query(statement);
}

describe.each(MODES)('the database of the tables in mode %s', (mode) => {
  it('stays the same when sessions of the pool have selected another database', async () => {
    await open({ mode, connection: url((to) => (to.pathname = '/other')) });
    const pool = newPool();
    const [inPool, beside] = [await open({ mode, pool }), await open({ mode })];
    await onEach(pool, 4, 'USE other');
    const hold = await take(inPool, 'same');
    expect((await beside.acquire(request('same'))).acquired).toBe(false);
    expect((await beside.inspect('same'))?.owner).toBe(hold.owner);
    expect((await inPool.inspect('same'))?.owner).toBe(hold.owner);
    expect(await hold.release()).toBe(true);
  });

  it('is the one that the first session selects if the pool configures none', async () => {
    const pool = newPool({ uri: url((to) => (to.pathname = '')) }, ['USE test']);
    const [inPool, beside] = [await open({ mode, pool }), await open({ mode })];
    await onEach(pool, 4, 'USE other');
    await take(inPool, 'selected');
    expect((await beside.acquire(request('selected'))).acquired).toBe(false);
  });

  it('is required', async () => {
    const connection = url((to) => (to.pathname = ''));
    expect(await refusal({ mode, connection })).toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringContaining('Add /database to the connection URL'),
    });
  });

  it('may have a name that has to be quoted', async () => {
    await admin.query("CREATE DATABASE `it's ``odd``-ü`");
    ends.push(() => admin.query("DROP DATABASE `it's ``odd``-ü`"));
    const connection = url((to) => (to.pathname = `/${encodeURIComponent("it's `odd`-ü")}`));
    const [one, two] = [await open({ mode, connection }), await open({ mode, connection })];
    const hold = await take(one, 'odd');
    expect((await two.acquire(request('odd'))).acquired).toBe(false);
    expect(await hold.release()).toBe(true);
    expect((await two.acquire(request('odd'))).acquired).toBe(true);
  });
});

it('derives the name of a named lock from the database, the table and the key', async () => {
  await take(await open({ mode: 'named' }), 'name');
  const hash = createHash('sha256').update('name').digest('hex').toUpperCase();
  const name = createHash('sha256').update(`test.distributed_lock.${hash}`).digest('hex');
  expect(await numberOf(`SELECT IS_USED_LOCK('${name}')`)).toBeGreaterThan(0);
});

describe.each(MODES)('the tables of mode %s', (mode) => {
  it.each(TABLES[mode])('must be InnoDB: "%s"', async (suffix) => {
    const table = `isam${suffix}_${mode}`;
    await migrate(mode, table);
    await admin.query(`ALTER TABLE ${table}${suffix} ENGINE = MyISAM`);
    for (const createTable of [true, false]) {
      expect(await refusal({ mode, table, createTable })).toMatchObject({
        code: 'LOCK_OPTIONS',
        message: expect.stringMatching(
          new RegExp(`"${table}${suffix}" is MyISAM.*ALTER TABLE \`${table}${suffix}\` ENGINE=InnoDB`),
        ),
      });
    }
    await admin.query(`ALTER TABLE ${table}${suffix} ENGINE = InnoDB`);
    await take(await open({ mode, table }), 'innodb');
  });

  it.each(TABLES[mode])('are checked at start-up: "%s"', async (suffix) => {
    const table = `absent${suffix}_${mode}`;
    await migrate(mode, table);
    await admin.query(`DROP TABLE ${table}${suffix}`);
    expect(await refusal({ mode, table, createTable: false })).toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringMatching(new RegExp(`cannot find .test.\\..${table}${suffix}. at .* mysqlSchema\\(`)),
    });
    await take(await open({ mode, table }), 'made');
  });

  it('are rejected if they belong to another application', async () => {
    const [suffix] = TABLES[mode];
    await admin.query(`CREATE TABLE foreign_${mode}${suffix} (id INT PRIMARY KEY) ENGINE = InnoDB`);
    expect(await refusal({ mode, table: `foreign_${mode}` })).toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringMatching(/`foreign_.*Unknown column .* match mysqlSchema\(/),
    });
  });
});

describe.each(MODES)('a user with limited privileges, in mode %s', (mode) => {
  const table = `rights_${mode}`;
  // Every user has all privileges in a database named test.
  const limited = url((to) => {
    to.pathname = '/other';
    to.username = `limited_${mode}`;
    to.password = 'secret';
  });

  async function grant(rights: string): Promise<void> {
    await admin.query('USE other');
    ends.push(() => admin.query('USE test'));
    await migrate(mode, table);
    await admin.query(`DROP USER IF EXISTS limited_${mode}`);
    await admin.query(`CREATE USER limited_${mode} IDENTIFIED BY 'secret'`);
    for (const suffix of TABLES[mode]) await admin.query(`GRANT ${rights} ON ${table}${suffix} TO limited_${mode}`);
  }

  it.each([true, false])('can do everything with the documented privileges (createTable: %s)', async (createTable) => {
    await grant(RIGHTS[mode]);
    const [one, two] = [
      await open({ mode, table, connection: limited, createTable }),
      await open({ mode, table, connection: limited, createTable }),
    ];
    const first = await take(one, 'key');
    const waiting = two.acquire(request('key', { wait: true }));
    await until(async () => (await two.inspect('key'))?.owner === first.owner);
    if (one.renew) expect(await one.renew([{ hold: first, ttl: 5_000 }])).toEqual(['renewed']);
    expect(await two.forceRelease('key')).toBe(true);
    const second = await waiting;
    expect(second.acquired && (await second.hold.release())).toBe(true);
  });

  it.each(RIGHTS[mode].split(', '))('is told at start-up that %s is missing', async (right) => {
    await grant(
      RIGHTS[mode]
        .split(', ')
        .filter((other) => other !== right)
        .join(', '),
    );
    for (const createTable of [true, false]) {
      const { message } = await refusal({ mode, table, connection: limited, createTable });
      expect(message).toMatch(new RegExp(`${right}.* command denied.* grantTo: 'limited_${mode}@%'`));
    }
  });

  it('is told what to do without the CREATE privilege', async () => {
    await grant(RIGHTS[mode]);
    expect(await refusal({ mode, table: `${table}_none`, connection: limited })).toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringMatching(/CREATE command denied.* mysqlSchema\(/),
    });
  });

  it('is told that the server is read-only', async () => {
    await grant(RIGHTS[mode]);
    await admin.query('SET GLOBAL read_only = 1');
    ends.push(() => admin.query('SET GLOBAL read_only = 0'));
    for (const createTable of [true, false]) {
      expect(await refusal({ mode, table, connection: limited, createTable })).toMatchObject({
        code: 'LOCK_STORE',
        message: expect.stringContaining('This server is read-only: connect to the primary'),
      });
    }
  });
});

describe.each(MODES)('a misconfigured application pool, in mode %s', (mode) => {
  const WITHIN = { code: 'LOCK_STORE', message: expect.stringContaining('within a transaction') };

  it.each(['SET autocommit = 0', 'START TRANSACTION'])('is rejected at start-up: %s', async (set) => {
    expect(await refusal({ mode, pool: newPool({}, [set]) })).toMatchObject(WITHIN);
  });

  it.each(['START TRANSACTION', 'SET autocommit = 0'])(
    'never has its open transactions used or committed: %s',
    async (begin) => {
      const pool = newPool({ connectionLimit: 6 });
      const [store, other] = [await open({ mode, pool }), await open({ mode })];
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
    const store = await open({ mode, pool });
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
    await take(await open({ mode }), 'small');
    const waiting = new EngineProcess(await open({ mode, pool: newPool(), maxConnections: 1 }), 1);
    ends.push(() => waiting.engine.close(0));
    await expect(waiting.acquire('small', { wait: 1_500 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
  });
});

it('reuses the session that ran a sweep', async () => {
  const table = 'swept';
  await (await take(await open({ mode: 'row', table }), 'old')).release();
  await admin.query(`UPDATE ${table}_row SET created_at = NOW() - INTERVAL 1 DAY`);
  const pool = newPool();
  let destroyed = 0;
  pool.pool.on('connection', (connection) => {
    const destroy = connection.destroy.bind(connection);
    connection.destroy = () => {
      destroyed += 1;
      destroy();
    };
  });
  const store = await open({ mode: 'row', table, pool });
  await until(async () => (await numberOf(`SELECT COUNT(*) FROM ${table}_row`)) === 0);
  await store.inspect('old');
  expect(destroyed).toBe(0);
});
