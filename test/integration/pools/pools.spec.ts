import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import Database from 'better-sqlite3';
import knex from 'knex';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { DataSource } from 'typeorm';
import { LockErrorCode } from '../../../lib/index.js';
import { mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import {
  mysqlHooks,
  mysqlOthers,
  mysqlOwners,
  postgresHooks,
  postgresOthers,
  postgresOwners,
} from '../../support/orms/owners.mjs';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { sharedMysql } from '../../../tools/servers/mysql-server.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { take } from '../../support/stores/requests.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { excludes, openStores } from './excludes.js';

const { ends, endAll, opened } = openStores();

// test/integration/libraries has the usual set-up of each library.
const servers = [
  {
    name: 'postgresStore',
    available: hasServer('postgres'),
    start: sharedPostgres,
    store: (options: object) => postgresStore({ ...TIMEOUTS, ...options }),
    owners: postgresOwners,
    hooks: postgresHooks,
    others: postgresOthers,
    otherClient: 'mysql2',
  },
  {
    name: 'mysqlStore',
    available: hasServer('mysql'),
    start: sharedMysql,
    store: (options: object) => mysqlStore({ ...TIMEOUTS, ...options }),
    owners: mysqlOwners,
    hooks: mysqlHooks,
    others: mysqlOthers,
    otherClient: 'pg',
  },
];

for (const { name, start, store, owners, hooks, others, otherClient } of servers.filter(({ available }) => available)) {
  describe(name, () => {
    let server: Awaited<ReturnType<typeof start>>;
    beforeAll(async () => void (server = await start()), 90_000);
    afterEach(endAll);
    afterAll(() => server?.stop());

    it.each(Object.entries(owners))('takes %s', async (_, open) => {
      const { pool, close } = await open(server.url);
      ends.push(close);
      await excludes(await opened(store({ pool })), await opened(store({ connection: server.url })));
    });

    it.each(Object.entries(hooks))('runs and awaits %s on its connections', async (_, open) => {
      const [good, bad] = [await open(server.url, 'SELECT 1'), await open(server.url, 'SELECT from_the_hook')];
      ends.push(good.close, bad.close);
      await opened(store({ pool: good.pool }));
      await expect(opened(store({ pool: bad.pool }))).rejects.toThrow('from_the_hook');
    });

    it.each(Object.entries(others))('rejects %s, and names what to pass instead', async (_, open) => {
      const { pool, close } = await open(server.url);
      ends.push(close);
      const message = expect.stringMatching(/Pass .*connection with the same address/);
      expect(() => store({ pool })).toThrow(expect.objectContaining({ code: LockErrorCode.Options, message }));
    });

    it('rejects a library on another database', () => {
      expect(() => store({ pool: knex({ client: otherClient }) })).toThrow(/a Knex instance on '.*Use the store for/);
    });
  });
}

describe('sqliteStore', () => {
  const folder = mkdtempSync(join(tmpdir(), 'lock-pools-'));
  const filename = join(folder, 'app.db');
  afterEach(endAll);
  afterAll(() => rmSync(folder, { recursive: true }));

  it('takes the file of a database that returns bigints', async () => {
    const database = new Database(filename).defaultSafeIntegers();
    ends.push(() => database.close());
    await excludes(await opened(sqliteStore({ database: database as never })), await opened(sqliteStore({ filename })));
  });

  it("is unavailable during the application's write transaction, unless it has a file of its own", async () => {
    const database = new Database(filename);
    ends.push(() => database.close());
    const shared = await opened(sqliteStore({ database, commandTimeout: '50ms' }));
    const separate = await opened(sqliteStore({ filename: join(folder, 'locks.db') }));
    database.exec('BEGIN IMMEDIATE');
    await expect(take(shared, 'key')).rejects.toMatchObject({ code: LockErrorCode.Store });
    expect(await (await take(separate, 'key')).release()).toBe(true);
    database.exec('ROLLBACK');
  });

  it.each([
    ['a file besides', () => ({ database: new Database(filename), filename }), /both database and filename are given/],
    [
      'a driver besides',
      () => ({ database: new Database(filename), driver: Database }),
      /driver is for filename\. A database has its own/,
    ],
    ['a database in memory', () => ({ database: new Database(':memory:') }), /database is in memory.*memoryStore/],
    [
      'a database that is closed',
      () => ({ database: new Database(filename).close() }),
      /file name of database could not be read/,
    ],
    [
      'a pool',
      () => ({ database: new pg.Pool() }),
      /database is not a database of better-sqlite3 or node:sqlite.*Pass filename/,
    ],
    [
      'a Knex instance in memory',
      () => ({
        database: knex({ client: 'better-sqlite3', connection: { filename: ':memory:' }, useNullAsDefault: true }),
      }),
      /database is in memory/,
    ],
  ])('refuses %s', (_, options, says) => {
    expect(() => sqliteStore(options() as never)).toThrow(says);
  });
});

it('reports a DataSource that is not initialized', () => {
  const says = /is a DataSource of TypeORM that is not initialized\. Await its initialize\(\) first; in Nest/;
  expect(() => postgresStore({ pool: new DataSource({ type: 'postgres' }) })).toThrow(says);
  expect(() => mysqlStore({ pool: new DataSource({ type: 'mysql' }) })).toThrow(says);
  expect(() => sqliteStore({ database: new DataSource({ type: 'better-sqlite3', database: 'x.db' }) })).toThrow(says);
});
