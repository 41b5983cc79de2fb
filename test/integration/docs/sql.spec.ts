import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import Database from 'better-sqlite3';
import mysql from 'mysql2/promise';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import pg from 'pg';
import { DataSource } from 'typeorm';
import type { LockStore } from '../../../lib/contract/index.js';
import { fencedCommand, fencingFrom, fencingHeaders, sqlFence } from '../../../lib/fencing/index.js';
import { LockErrorCode } from '../../../lib/index.js';
import { mysqlStore } from '../../../lib/stores/mysql/index.js';
import { postgresStore } from '../../../lib/stores/postgres/index.js';
import { sqliteStore } from '../../../lib/stores/sqlite/index.js';
import { testLocks } from '../../../lib/testing/index.js';
import { examples, pages, runnable, statements, type Example } from '../../support/documentation.js';
import { sharedMysql } from '../../support/mysql-server.js';
import { sharedPostgres } from '../../support/postgres-server.js';
import { TestServices } from '../../support/test-services.js';

type Dialect = 'postgres' | 'mysql' | 'sqlite';
type Run = (sql: string, values?: readonly unknown[]) => Promise<{ readonly rowCount: number | null }>;

/** What the pages take for granted. */
const TABLES = [
  'CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL, fence bigint)',
  'CREATE TABLE item (id int PRIMARY KEY, stock int NOT NULL)',
  'CREATE TABLE orders (id int PRIMARY KEY, paid boolean)',
  'CREATE TABLE report (total int)',
  'CREATE TABLE shipment (order_id int UNIQUE)',
  'CREATE TABLE distributed_lock_once (expires_at timestamp)',
];
const SQL = /^(SELECT|UPDATE|INSERT|DELETE|CREATE|WITH|DROP|MERGE|REPLACE)\b[^…]*[^A-Z…,]$/;
const cleanUps: (() => unknown)[] = [];
const databases = {} as Record<Dialect, Run>;
let dataSource: DataSource;
/** Stores on the tables that the documentation has, by their modes. */
const stores = {} as Record<Dialect, Readonly<Record<string, () => LockStore>>>;

beforeAll(async () => {
  const [postgres, mariadb] = await Promise.all([sharedPostgres(), sharedMysql()]);
  cleanUps.push(() => Promise.all([postgres.stop(), mariadb.stop()]));
  const client = new pg.Client(postgres.url);
  await client.connect();
  const connection = await mysql.createConnection(mariadb.url);
  const folder = mkdtempSync(join(tmpdir(), 'lock-docs-'));
  const filename = join(folder, 'locks.db');
  const file = new Database(filename);
  cleanUps.push(
    () => rmSync(folder, { recursive: true }),
    () => file.close(),
    () => Promise.all([client.end(), connection.end()]),
  );
  await client.query('DROP SCHEMA IF EXISTS docs CASCADE; CREATE SCHEMA docs; SET search_path = docs');
  for (const sql of ['DROP DATABASE IF EXISTS docs', 'CREATE DATABASE docs', 'USE docs']) await connection.query(sql);
  databases.postgres = (sql, values = []) => client.query(sql, [...values]);
  const extra = { options: '-c search_path=docs' };
  dataSource = await new DataSource({ type: 'postgres', url: postgres.url, extra }).initialize();
  cleanUps.push(() => dataSource.destroy());
  databases.mysql = async (sql, values = []) => {
    const [result] = await connection.query<mysql.ResultSetHeader>(sql, [...values]);
    return { rowCount: result.affectedRows };
  };
  databases.sqlite = (sql, values = []) => Promise.resolve({ rowCount: file.prepare(sql).run(...values).changes });
  const inSchema = { connection: postgres.url, schema: 'docs', createTable: false };
  const inDatabase = { connection: { uri: mariadb.url, database: 'docs' }, createTable: false };
  stores.postgres = {
    table: () => postgresStore(inSchema),
    row: () => postgresStore({ ...inSchema, mode: 'row' }),
    advisory: () => postgresStore({ ...inSchema, mode: 'advisory' }),
  };
  stores.mysql = {
    table: () => mysqlStore(inDatabase),
    row: () => mysqlStore({ ...inDatabase, mode: 'row' }),
    named: () => mysqlStore({ ...inDatabase, mode: 'named' }),
  };
  stores.sqlite = { table: () => sqliteStore({ filename, createTable: false }) };
  for (const run of Object.values(databases)) for (const table of TABLES) await run(table);
}, 90_000);
afterAll(async () => {
  for (const cleanUp of cleanUps.reverse()) await cleanUp();
});

const sqlBlocks = examples('sql');

it('says of each block of SQL whose it is', () => {
  const unknown = sqlBlocks.filter(({ info }) => !['postgres', 'mysql', 'sqlite'].includes(info));
  expect(unknown.map(({ file, line }) => `${file}:${line}`)).toEqual([]);
  expect(sqlBlocks.length).toBeGreaterThan(10);
});

describe.each(['postgres', 'mysql', 'sqlite'] as const)('what the documentation runs on %s', (dialect) => {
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

  it.each(all.map(({ sql, place }) => ({ sql, what: `${place}: ${sql.split('\n')[0]}` })))('$what', async ({ sql }) => {
    const places = dialect === 'postgres' ? new Set(sql.match(/\$\d/g)).size : sql.split('?').length - 1;
    await databases[dialect](
      sql,
      Array.from({ length: places }, () => '1'),
    );
  });

  const modes = { postgres: ['table', 'row', 'advisory'], mysql: ['table', 'row', 'named'], sqlite: ['table'] };
  it.each(modes[dialect])('is all that mode %s needs', async (mode) => {
    const store = stores[dialect][mode]!();
    await store.open();
    await store.close();
  });
});

describe('the statement that a fenced row is written by', () => {
  const block = sqlBlocks.find(({ file, code }) => file === 'docs/safety.md' && code.startsWith('UPDATE account'))!;
  const write = (balance: number, token: bigint, id = 1) =>
    databases.postgres(statements(block.code)[0]!, [balance, String(token), id]);

  beforeEach(async () => {
    await databases.postgres('TRUNCATE account');
    await databases.postgres('INSERT INTO account (id, balance) VALUES (1, 0)');
  });

  it('is what sqlFence() writes', () => {
    const fence = sqlFence('postgres', 1n);
    expect(statements(block.code)).toEqual([
      `UPDATE account SET balance = $1, ${fence.set('$2')} WHERE id = $3 AND ${fence.where('$2')}`,
    ]);
  });

  it('writes where the column is NULL, and twice in one hold; a stale holder and a missing row count 0', async () => {
    expect(await write(1, 5n)).toMatchObject({ rowCount: 1 });
    expect(await write(2, 5n)).toMatchObject({ rowCount: 1 });
    expect(await write(3, 6n)).toMatchObject({ rowCount: 1 });
    expect(await write(4, 5n)).toMatchObject({ rowCount: 0 });
    expect(await write(5, 7n, 2)).toMatchObject({ rowCount: 0 });
  });
});

/** The examples that write with a fencing token. examples.spec.ts runs all others. */
const fenced = examples('ts').filter(({ code }) => code.includes('sqlFence('));

describe('an example that writes under a lock', () => {
  const example = (file: string): Example => fenced.find((block) => block.file === file)!;
  const locks = testLocks();
  const services = new TestServices();
  const db = { query: (sql: string, values: readonly unknown[]) => databases.postgres(sql, values) };
  const rows = async (sql: string): Promise<unknown> => ((await databases.postgres(sql)) as pg.QueryResult).rows;
  const fencing = { fencedCommand, fencingFrom, fencingHeaders, sqlFence };

  beforeEach(async () => {
    locks.reset();
    await databases.postgres('TRUNCATE account, job');
  });
  afterAll(() => services.close());

  /** That of a README, with a body of its own for `computeBalance()`. */
  async function readme(file: string, computeBalance: () => unknown): Promise<unknown> {
    const run = runnable(example(file), fencing) as (this: unknown) => Promise<unknown>;
    return run.call({ locks: services.start(locks), dataSource, computeBalance });
  }

  describe.each(['README.md', 'README.zh-CN.md'])('%s', (file) => {
    it('writes', async () => {
      await databases.postgres('INSERT INTO account (id, balance) VALUES (1, 0)');
      await readme(file, () => 7);
      expect(await rows('SELECT balance, fence FROM account')).toEqual([
        { balance: 7, fence: String(locks.taken[0]!.fencingToken) },
      ]);
      expect(locks.held('settlement')).toBe(false);
    });

    it('fails where the row is missing, and where it was written with a larger token', async () => {
      await expect(readme(file, () => 7)).rejects.toMatchObject({ code: LockErrorCode.Fenced });
      await databases.postgres(`INSERT INTO account (id, balance, fence) VALUES (1, 0, ${2n ** 62n})`);
      await expect(readme(file, () => 7)).rejects.toMatchObject({ code: LockErrorCode.Fenced });
      expect(await rows('SELECT balance FROM account')).toEqual([{ balance: 0 }]);
    });
  });

  it('docs/safety.md: writes the row, the key of Redis and the headers', async () => {
    await databases.postgres('INSERT INTO account (id, balance) VALUES (1, 0)');
    const sent: Record<string, string>[] = [];
    const scope = {
      ...fencing,
      lock: { key: 'account:1', fencingToken: 5n },
      redis: { eval: async () => [1, 'OK'] },
      fetch: async (_: string, { headers }: { headers: Record<string, string> }) => sent.push(headers),
      request: { headers: fencingHeaders({ key: 'account:1', fencingToken: 5n }) },
      ...{ db, balance: 9, id: 1, url: 'http://localhost', body: '' },
    };
    await (runnable(example('docs/safety.md'), scope) as () => Promise<unknown>)();
    expect(await rows('SELECT balance, fence FROM account')).toEqual([{ balance: 9, fence: '5' }]);
    expect(sent).toMatchObject([{ 'fencing-token': '5' }]);
  });

  it('docs/scheduling.md: runs each tick once, also the first, and with a column that was NULL', async () => {
    const none = () => () => undefined;
    const Job = runnable(example('docs/scheduling.md'), {
      ...fencing,
      // The real clock may reach the next tick between two calls.
      Date: { now: () => 60_000 },
      Cron: none,
      DistributedLock: none,
    }) as new () => {
      report(): Promise<void>;
    };
    const ticks: number[] = [];
    const report = (fencingToken: bigint): Promise<void> =>
      Object.assign(new Job(), {
        ...{ db, locks: { current: () => ({ fencingToken }) }, work: (tick: number) => ticks.push(tick) },
      }).report();
    const again = () => databases.postgres('UPDATE job SET tick = tick - 1');
    await report(5n);
    expect(ticks).toHaveLength(1);
    await report(6n); // the tick is done
    expect(ticks).toHaveLength(1);
    await again();
    await report(4n); // stale
    expect(ticks).toHaveLength(1);
    await report(6n);
    expect(ticks).toHaveLength(2);
    await again();
    await databases.postgres('UPDATE job SET fence = NULL');
    await report(7n);
    expect(ticks).toHaveLength(3);
  });
});
