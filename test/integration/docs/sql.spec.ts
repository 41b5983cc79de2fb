import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import * as common from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Redis } from 'ioredis';
import mysql from 'mysql2/promise';
import pg from 'pg';
import { DataSource } from 'typeorm';
import { LockErrorCode, lockKey, LockService } from '../../../lib/index.js';
import { mysqlSchema } from '../../../lib/stores/sql/mysql/index.js';
import { postgresSchema } from '../../../lib/stores/sql/postgres/index.js';
import { testLocks } from '../../../lib/testing/index.js';
import { examples, exampleWith, pages, runnable, statements, type Example } from '../../support/documentation.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { sharedMysql } from '../../../tools/servers/mysql-server.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { http1Platforms } from '../../support/nest/platforms.js';
import { TestServices } from '../../support/test-services.js';
import * as fencing from '../../../lib/fencing/index.js';

type Dialect = 'postgres' | 'mysql';
type Run = (sql: string, values?: readonly unknown[]) => Promise<{ readonly rowCount: number | null }>;

/** What the pages take for granted. */
const TABLES = [
  // The driver returns a bigint as a string, which an example must convert before it adds to it.
  'CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL, fence bigint)',
  'CREATE TABLE item (id int PRIMARY KEY, stock int NOT NULL)',
  'CREATE TABLE orders (id int PRIMARY KEY, paid boolean)',
  'CREATE TABLE report (total int)',
  'CREATE TABLE shipment (order_id int UNIQUE)',
];
const SQL = /^(SELECT|UPDATE|INSERT|DELETE|CREATE|WITH|DROP|MERGE|REPLACE)\b[^…]*[^A-Z…,]$/;
const cleanUps: (() => unknown)[] = [];
const databases = {} as Record<Dialect, Run>;
let dataSource: DataSource;

const setUp: Record<Dialect, () => Promise<void>> = {
  async postgres() {
    const { url, stop } = await sharedPostgres();
    const client = new pg.Client(url);
    cleanUps.push(stop, () => client.end());
    await client.connect();
    await client.query('DROP SCHEMA IF EXISTS docs CASCADE; CREATE SCHEMA docs; SET search_path = docs');
    databases.postgres = (sql, values = []) => client.query(sql, [...values]);
    const extra = { options: '-c search_path=docs' };
    dataSource = await new DataSource({ type: 'postgres', url, extra }).initialize();
    cleanUps.push(() => dataSource.destroy());
    for (const sql of [
      ...postgresSchema(),
      ...postgresSchema({ feature: 'transaction' }),
      ...postgresSchema({ feature: 'once' }),
      ...postgresSchema({ feature: 'records' }),
    ])
      await client.query(sql);
  },

  async mysql() {
    const { url, stop } = await sharedMysql();
    cleanUps.push(stop);
    const connection = await mysql.createConnection(url);
    cleanUps.push(() => connection.end());
    for (const sql of [
      'DROP DATABASE IF EXISTS docs',
      'CREATE DATABASE docs',
      'USE docs',
      // Some administrators and tools set this.
      'SET sql_safe_updates = ON',
      ...mysqlSchema({ feature: 'transaction' }),
      ...mysqlSchema({ feature: 'once' }),
      ...mysqlSchema({ feature: 'records' }),
    ])
      await connection.query(sql);
    databases.mysql = async (sql, values = []) => {
      const [result] = await connection.query<mysql.ResultSetHeader>(sql, [...values]);
      return { rowCount: result.affectedRows };
    };
  },
};
const dialects = (['postgres', 'mysql'] as const).filter((dialect) => hasServer(dialect));

beforeAll(async () => {
  for (const dialect of dialects) await setUp[dialect]();
  for (const run of Object.values(databases)) for (const table of TABLES) await run(table);
}, 90_000);
afterAll(async () => {
  for (const cleanUp of cleanUps.reverse()) await cleanUp();
});

const sqlBlocks = examples('sql');

it('says of each block of SQL whose it is', () => {
  // sqlite.large-tables.spec.ts and stores.spec.ts run those of SQLite.
  const unknown = sqlBlocks.filter(({ info }) => !['postgres', 'mysql', 'sqlite'].includes(info));
  expect(unknown.map(({ file, line }) => `${file}:${line}`)).toEqual([]);
  expect(sqlBlocks.length).toBeGreaterThan(5);
});

for (const dialect of dialects) {
  describe(`what the documentation runs on ${dialect}`, () => {
    const blocks = sqlBlocks.filter(({ info }) => info === dialect);
    const found = blocks.flatMap(({ code, file, line }) =>
      statements(code).map((sql) => ({ sql, place: `${file}:${line}` })),
    );
    const inText = pages().flatMap(({ file, text }) => {
      // PostgreSQL's, unless it is the page of another server.
      if (dialect !== (/stores\/(mysql|sqlite)/.exec(file)?.[1] ?? 'postgres')) return [];
      const spans = [...text.replaceAll(/^ *```[^]*?^ *```$/gm, '').matchAll(/`([^`\n]+)`/g)].map(([, code]) => code!);
      return spans.filter((code) => SQL.test(code)).map((sql) => ({ sql, place: `${file}, in its text` }));
    });
    // Tables first: a page shows what is done with them before it shows how they are made.
    const first = ({ sql }: { sql: string }): number =>
      sql.startsWith('CREATE TABLE') ? 0 : sql.startsWith('CREATE') ? 1 : 2;
    const all = [...found, ...inText].sort((a, b) => first(a) - first(b));

    it.each(all.map(({ sql, place }) => ({ sql, what: `${place}: ${sql.split('\n')[0]}` })))(
      '$what',
      async ({ sql }) => {
        const places = dialect === 'postgres' ? new Set(sql.match(/\$\d/g)).size : sql.split('?').length - 1;
        await databases[dialect](
          sql,
          Array.from({ length: places }, () => '1'),
        );
      },
    );
  });
}

if (hasServer('postgres')) {
  it('the fencing statements of docs/safety.md accept a write only from the last holder to read', async () => {
    const block = sqlBlocks.find(({ file }) => file === 'docs/safety.md')!;
    const [read, write] = statements(block.code) as [string, string];
    await databases.postgres('TRUNCATE account; INSERT INTO account (id, balance) VALUES (1, 100)');
    expect(await databases.postgres(read, [1, 41])).toMatchObject({ rows: [{ balance: '100' }] });
    expect(await databases.postgres(write, [1, 42, 110])).toMatchObject({ rowCount: 0 });
    expect(await databases.postgres(read, [1, 42])).toMatchObject({ rows: [{ balance: '100' }] });
    expect(await databases.postgres(read, [1, 41])).toMatchObject({ rowCount: 0 });
    expect(await databases.postgres(write, [1, 41, 110])).toMatchObject({ rowCount: 0 });
    expect(await databases.postgres(write, [1, 42, 110])).toMatchObject({ rowCount: 1 });
  });

  // examples.spec.ts runs all other examples.
  describe('an example that writes under a lock', () => {
    const locks = testLocks();
    const services = new TestServices();
    const rows = async (sql: string): Promise<unknown> => ((await databases.postgres(sql)) as pg.QueryResult).rows;
    const lock = { key: 'account:1', fencingToken: 5n };
    const run = (block: Example, scope: object): Promise<unknown> =>
      (runnable(block, { ...common, ...fencing, lock, ...scope }) as () => Promise<unknown>)();

    beforeEach(async () => {
      locks.reset();
      await databases.postgres('TRUNCATE account; INSERT INTO account (id, balance) VALUES (1, 100)');
    });
    afterAll(() => services.close());

    describe('docs/guides/recipes.md: a long task', () => {
      type Recipe = new (...dependencies: unknown[]) => { recalculate(id: number): Promise<void> };
      async function recalculate(overrides: { computeBalance?: () => unknown } = {}): Promise<void> {
        const classes = await run(exampleWith('fencedRow', 'docs/guides/recipes.md'), {
          DataSource,
          lockKey,
          LockService,
        });
        const { BalanceService } = classes as { BalanceService: Recipe };
        await Object.assign(new BalanceService(services.start(locks), dataSource), overrides).recalculate(1);
      }

      it('writes', async () => {
        await recalculate();
        expect(await rows('SELECT balance, fence FROM account')).toEqual([
          { balance: '110', fence: String(locks.taken[0]!.fencingToken) },
        ]);
      });

      it('fails when a later holder has read the row but not yet written', async () => {
        const later = fencing.fencedRow(dataSource, 2n ** 62n, { table: 'account', where: { id: 1 } });
        const computeBalance = () => later.read(['balance']).then(() => 7);
        await expect(recalculate({ computeBalance })).rejects.toMatchObject({
          code: LockErrorCode.Fenced,
        });
        expect(await rows('SELECT balance FROM account')).toEqual([{ balance: '100' }]);
      });
    });

    it('docs/safety.md: writes the row', async () => {
      await run(exampleWith('(db, lock', 'docs/safety.md'), { db: dataSource, id: 1 });
      expect(await rows('SELECT balance, fence FROM account')).toEqual([{ balance: '110', fence: '5' }]);
    });

    if (hasServer('redis')) {
      it('docs/safety.md: writes the Redis key', async () => {
        const server = await RedisServer.start();
        const redis = new Redis(server.url);
        cleanUps.push(
          () => server.stop(),
          () => redis.quit(),
        );
        await redis.set('stock:42', 8);
        await run(exampleWith('fencedKey', 'docs/safety.md'), { redis });
        expect(await redis.mget('stock:42', '{stock:42}::fencing-token')).toEqual(['7', '5']);
      });
    }

    it.each(http1Platforms)('fencingFrom(): a service on %s refuses a stale caller', async (_, platform) => {
      const caller = exampleWith('fencingHeaders', 'docs/safety.md');
      const service = exampleWith('fencingFrom', 'docs/safety.md');
      let isInternal = true;
      class InternalServiceGuard {
        canActivate = () => isInternal;
      }
      const classes = await run(service, { DataSource, InternalServiceGuard });
      const module = await Test.createTestingModule({
        controllers: Object.values(classes as Record<string, common.Type>),
        providers: [{ provide: DataSource, useValue: dataSource }],
      }).compile();
      const app = module.createNestApplication(platform.adapter(), { logger: false });
      cleanUps.push(() => app.close());
      await app.listen(0, '127.0.0.1');
      const url = `${await app.getUrl()}/accounts/1`;
      await run(caller, { url });
      await expect(run(caller, { url, lock: { ...lock, fencingToken: 4n } })).rejects.toThrow('status 409');
      isInternal = false;
      await expect(run(caller, { url, lock: { ...lock, fencingToken: 2n ** 62n } })).rejects.toThrow('status 403');
      expect(await rows('SELECT balance, fence FROM account')).toEqual([{ balance: '110', fence: '5' }]);
    });
  });
}
