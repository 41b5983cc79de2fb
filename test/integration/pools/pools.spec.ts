import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import Database from 'better-sqlite3';
import knex from 'knex';
import { Kysely, PostgresDialect } from 'kysely';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { DataSource, type DataSourceOptions } from 'typeorm';
import { LockErrorCode } from '../../../lib/index.js';
import { mysqlStore } from '../../../lib/stores/mysql/index.js';
import { postgresStore } from '../../../lib/stores/postgres/index.js';
import { sqliteStore } from '../../../lib/stores/sqlite/index.js';
import { mysqlOthers, mysqlOwners, postgresOthers, postgresOwners, sqliteOwners } from '../../support/orms/owners.mjs';
import { sharedMysql } from '../../support/servers/mysql-server.js';
import { sharedPostgres } from '../../support/servers/postgres-server.js';
import { take } from '../../support/servers/redis/redis-requests.js';
import { excludes, openStores } from './excludes.js';
import type { OpenOther, OpenOwner } from './owner.js';
import { hasServer } from '../../support/servers/available.js';
import { TIMEOUTS } from '../stores/sql.fixture.js';

const { ends, endAll, opened } = openStores();

const dataSource =
  (options: (url: string) => DataSourceOptions): OpenOwner<'pool'> =>
  async (url) => {
    const source = await new DataSource(options(url)).initialize();
    return { pool: source, works: () => source.query('SELECT 1'), close: () => source.destroy() };
  };

const knexOn =
  (client: string): OpenOther =>
  async (connection) => {
    const db = knex({ client, connection });
    return { pool: db, connection: db.client.config.connection, close: () => db.destroy() };
  };

const servers = [
  {
    name: 'postgresStore',
    available: hasServer('postgres'),
    start: sharedPostgres,
    store: (options: object) => postgresStore({ ...TIMEOUTS, ...options }),
    modes: ['table', 'row', 'advisory'],
    owners: {
      ...postgresOwners,
      'a DataSource of TypeORM': dataSource((url) => ({ type: 'postgres', url })),
      'a DataSource with a replica': dataSource((url) => ({
        type: 'postgres',
        replication: { master: { url }, slaves: [{ url }] },
      })),
    },
    others: {
      ...postgresOthers,
      'a Knex instance': knexOn('pg'),
      'the pool of Knex': async (url: string) => {
        const db = knex({ client: 'pg', connection: url });
        return { pool: db.client.pool, close: () => db.destroy() };
      },
      'a Kysely instance': async (url: string) => {
        const pool = new pg.Pool({ connectionString: url });
        return { pool: new Kysely({ dialect: new PostgresDialect({ pool }) }), close: () => pool.end() };
      },
    },
  },
  {
    name: 'mysqlStore',
    available: hasServer('mysql'),
    start: sharedMysql,
    store: (options: object) => mysqlStore({ ...TIMEOUTS, ...options }),
    modes: ['table', 'row', 'named'],
    owners: { ...mysqlOwners, 'a DataSource of TypeORM': dataSource((url) => ({ type: 'mariadb', url })) },
    others: {
      ...mysqlOthers,
      'a Knex instance': knexOn('mysql2'),
      'a DataSource with a replica': async (url: string) => {
        const { pool, close } = await dataSource(() => ({
          type: 'mariadb',
          replication: { master: { url }, slaves: [{ url }] },
        }))(url);
        return { pool, close };
      },
    },
  },
];

for (const { name, start, store, modes, owners, others } of servers.filter(({ available }) => available)) {
  describe(name, () => {
    let server: Awaited<ReturnType<typeof start>>;
    beforeAll(async () => void (server = await start()), 90_000);
    afterEach(endAll);
    afterAll(() => server?.stop());

    describe.each(Object.entries<OpenOwner<'pool'>>(owners))('takes %s', (_, open) => {
      it.each(modes)('mode %s', async (mode) => {
        const owner = await open(server.url);
        ends.push(() => owner.close());
        const mine = await opened(store({ pool: owner.pool, mode }));
        await excludes(mine, await opened(store({ connection: server.url, mode })));
        await mine.close();
        await owner.works();
      });
    });

    it.each(Object.entries<OpenOther>(others))('rejects %s, and names what to pass instead', async (_, open) => {
      const { pool, connection, close } = await open(server.url);
      ends.push(close);
      const refused = { code: LockErrorCode.Options, message: expect.stringMatching(/cannot be shared|single pool/) };
      expect(() => store({ pool })).toThrow(expect.objectContaining(refused));
      expect(() => store({ pool })).toThrow(/Pass .*connection with the same address/);
      if (connection === undefined) return;
      const [mine, other] = [store({ connection }), store({ connection: server.url })];
      await excludes(await opened(mine), await opened(other));
    });
  });
}

if (hasServer('better-sqlite3')) {
  describe('sqliteStore', () => {
    const folder = mkdtempSync(join(tmpdir(), 'lock-pools-'));
    const filename = join(folder, 'app.db');
    afterEach(endAll);
    afterAll(() => rmSync(folder, { recursive: true }));

    const owners: Readonly<Record<string, OpenOwner<'database'>>> = {
      ...sqliteOwners,
      'a DataSource of TypeORM': async (database) => {
        const source = await new DataSource({ type: 'better-sqlite3', database }).initialize();
        return { database: source, works: () => source.query('SELECT 1'), close: () => source.destroy() };
      },
      'a database of better-sqlite3': async (file) => {
        const database = new Database(file).defaultSafeIntegers();
        return {
          database: database as never,
          works: async () => database.exec('SELECT 1'),
          close: async () => database.close(),
        };
      },
    };
    it.each(Object.entries(owners))('takes the file of %s', async (_, open) => {
      const owner = await open(filename);
      ends.push(() => owner.close());
      const mine = await opened(sqliteStore({ database: owner.database }));
      await excludes(mine, await opened(sqliteStore({ filename })));
      await mine.close();
      await owner.works();
    });

    it("is unavailable during the application's write transaction, unless it has a file of its own", async () => {
      const database = new Database(filename);
      ends.push(() => database.close());
      const shared = await opened(sqliteStore({ database, commandTimeout: 50 }));
      const separate = await opened(sqliteStore({ filename: join(folder, 'locks.db') }));
      database.exec('BEGIN IMMEDIATE');
      await expect(take(shared, 'key')).rejects.toMatchObject({ code: LockErrorCode.Store });
      expect(await (await take(separate, 'key')).release()).toBe(true);
      database.exec('ROLLBACK');
    });

    it.each([
      [
        'a file besides',
        () => ({ database: new Database(filename), filename }),
        /both database and filename are given/,
      ],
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
      ['a Knex instance', () => ({ database: knex({ client: 'pg' }) }), /a Knex instance.*Pass filename/],
    ])('refuses %s', (_, options, says) => {
      expect(() => sqliteStore(options() as never)).toThrow(says);
    });
  });
}

it('reports a DataSource that is not initialized', () => {
  const says = /is a DataSource of TypeORM that is not initialized\. Await its initialize\(\) first; in Nest/;
  expect(() => postgresStore({ pool: new DataSource({ type: 'postgres' }) })).toThrow(says);
  expect(() => mysqlStore({ pool: new DataSource({ type: 'mysql' }) })).toThrow(says);
  expect(() => sqliteStore({ database: new DataSource({ type: 'better-sqlite3', database: 'x.db' }) })).toThrow(says);
});
