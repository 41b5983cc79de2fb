import { describe, expect, it, jest } from '@jest/globals';
import { drizzle } from 'drizzle-orm/node-postgres';
import knex from 'knex';
import { DummyDriver, Kysely, PostgresAdapter, PostgresIntrospector, PostgresQueryCompiler } from 'kysely';
import mysql from 'mysql2';
import pg from 'pg';
import { Sequelize, Transaction } from 'sequelize';
import { DataSource } from 'typeorm';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import { fencedRow } from '../../../lib/fencing/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { lockInTransaction, onceInTransaction, type SqlClient } from '../../../lib/transaction/index.js';

/** Returns the error message for a value that is not an open transaction. */
async function refusal(tx: unknown): Promise<string> {
  const error = await lockInTransaction(tx as SqlClient, 'k').then(
    () => undefined,
    (reason: unknown) => reason as Error,
  );
  expect(error).toMatchObject({ code: LockErrorCode.Options });
  return error!.message;
}

const kysely = (): Kysely<unknown> =>
  new Kysely<unknown>({
    dialect: {
      createAdapter: () => new PostgresAdapter(),
      createDriver: () => new DummyDriver(),
      createIntrospector: (db) => new PostgresIntrospector(db),
      createQueryCompiler: () => new PostgresQueryCompiler(),
    },
  });

describe('lockInTransaction rejects values that are not an open transaction', () => {
  it.each(['pg', 'mysql2'])('a Knex instance on %s', async (client) => {
    expect(await refusal(knex({ client }))).toMatch(/tx is a Knex instance.*Pass the trx that knex\.transaction/);
  });

  it('a Kysely instance', async () => {
    expect(await refusal(kysely())).toMatch(/tx is a Kysely instance.*Pass the trx that db\.transaction/);
  });

  it.each(['commit', 'rollback'] as const)('a ControlledTransaction of Kysely after %s', async (end) => {
    const trx = await kysely().startTransaction().execute();
    await trx[end]().execute();
    expect(await refusal(trx)).toMatch(/tx is a Kysely transaction that has ended already/);
  });

  it('a Transaction of Kysely after its callback', async () => {
    const trx = await kysely()
      .transaction()
      .execute(async (given) => given);
    expect(await refusal(trx)).toMatch(/tx is a transaction that has ended already/);
    const query = (sql: string) => trx.executeQuery({ sql } as never);
    const adapter = { dialect: 'mysql', query, execute: query };
    expect(await refusal(adapter)).toMatch(/tx is a transaction that has ended already/);
  });

  it('a DataSource of TypeORM, its manager and its query runners', async () => {
    const source = new DataSource({ type: 'postgres' });
    expect(await refusal(source)).toMatch(/tx is a DataSource of TypeORM.*Pass the manager that/);
    expect(await refusal(source.manager)).toMatch(
      /tx is an EntityManager of TypeORM, which runs each statement on any connection.*Pass the manager that/,
    );
    const runner = source.createQueryRunner();
    const manager = source.createEntityManager(runner);
    expect(await refusal(runner)).toMatch(
      /tx is a QueryRunner .* no transaction open.*a QueryRunner after startTransaction/,
    );
    expect(await refusal(manager)).toMatch(/tx is an EntityManager .* no transaction open.*Pass the manager that/);
    await runner.release();
    expect(await refusal(runner)).toMatch(/tx is a QueryRunner .* ended already.*a QueryRunner after startTransaction/);
    expect(await refusal(manager)).toMatch(/tx is an EntityManager .* ended already.*Pass the manager that/);
  });

  it('a pool', async () => {
    expect(await refusal(new pg.Pool())).toMatch(/tx is a Pool of pg.*Pass a client from pool\.connect\(\)/);
    const pool = mysql.createPool({});
    for (const given of [pool, pool.promise()]) {
      expect(await refusal(given)).toMatch(/tx is a Pool of mysql2.*Pass a connection from pool\.getConnection\(\)/);
    }
    await pool.promise().end();
  });
});

describe('a mocked client', () => {
  /** Creates each member when it is read, like `mockDeep()` of jest-mock-extended. */
  const deepMock = (target: object = {}): object =>
    new Proxy(target, {
      get: (_, name): unknown => (name in target ? Reflect.get(target, name) : deepMock(jest.fn())),
    });

  it.each([
    ['an automatic mock', deepMock()],
    ['a mock of the raw methods of Prisma', { $queryRawUnsafe: jest.fn(), $executeRawUnsafe: jest.fn() }],
    ['a mock of a Prisma model', { account: { update: jest.fn() } }],
    ['a mock of an EntityManager', { query: jest.fn(), save: jest.fn() }],
  ])('is referred to the testing guide: %s', async (_title, mock) => {
    const advice = 'If this is a mock, see "Database clients" in docs/guides/testing.md';
    const db = mock as SqlClient;
    expect(await refusal(db)).toContain(advice);
    await expect(onceInTransaction(db, 'k', () => undefined)).rejects.toThrow(advice);
    expect(() => fencedRow(db, 1n, { table: 'account', where: { id: 1 } })).toThrow(advice);
  });

  it('is referred to the testing guide if it looks like a pool', async () => {
    const queryRunner = { connect: jest.fn(), startTransaction: jest.fn(), query: jest.fn() };
    expect(await refusal(queryRunner)).toContain('docs/guides/testing.md');
  });
});

describe('an object that lacks a private member', () => {
  const without = <T extends object>(object: T, member: string): T =>
    Object.defineProperty(object, member, { value: undefined });
  const sequelize = () => new Sequelize({ dialect: 'postgres' });

  it.each<[string, string, () => object]>([
    ['Prisma 7', '_activeProvider', () => ({ $queryRawUnsafe: () => [], $executeRawUnsafe: () => 0 })],
    ['Drizzle 0.45', 'dialect', () => drizzle(new pg.Pool())],
    ['Knex 3', 'client', () => knex({ client: 'pg' })],
    ['Sequelize 6', 'options', sequelize],
    ['Sequelize 6', 'sequelize', () => new Transaction(sequelize(), {})],
  ])('is refused with the advice to use %s: %s', async (tested, member, create) => {
    const object = without(create(), member);
    expect(await refusal(object)).toContain(`Use ${tested}, with which it is tested`);
    expect(() => postgresStore({ pool: object as never })).toThrow(`Use ${tested}, with which it is tested`);
  });

  it('is refused by a store if it is a DataSource whose driver has no pool', () => {
    const source = Object.assign(new DataSource({ type: 'postgres' }), { isInitialized: true });
    expect(() => postgresStore({ pool: source })).toThrow(/a DataSource of TypeORM without a single pool/);
  });

  it('is taken for a pool if it is a Client of pg', async () => {
    const client = new pg.Client();
    Reflect.deleteProperty(client, 'connectionParameters');
    expect(await refusal(client)).toMatch(/tx is a Pool of pg/);
  });
});

describe('a supported library on an unsupported database or driver', () => {
  // `driver` takes the place of a package that is not installed.
  const typeorm = (type: string) => new DataSource({ type, driver: {} } as never);

  it.each([
    ['sqljs', () => typeorm('sqljs')],
    ['mongodb', () => typeorm('mongodb')],
    ['mssql', () => typeorm('mssql')],
    ['redshift', () => knex({ client: 'redshift' })],
    ['mssql', () => new Sequelize({ dialect: 'mssql', dialectModule: {} })],
  ])('is told that %s is the cause', async (database, create) => {
    const cause = `on '${database}', which is not supported. Use PostgreSQL, MySQL, MariaDB, or SQLite through better-sqlite3`;
    expect(await refusal(create())).toContain(cause);
    expect(() => postgresStore({ pool: create() })).toThrow(cause);
    expect(() => sqliteStore({ database: create() })).toThrow(cause);
  });

  it.each([
    ['sql.js', 'getRowsModified'],
    ['sqlite3', 'parallelize'],
  ])('a database of %s is not mistaken for one of better-sqlite3', async (_driver, method) => {
    const database = { prepare: () => ({}), exec: () => undefined, [method]: () => undefined } as never;
    expect(await refusal(database)).toContain('Pass an object of pg, mysql2, better-sqlite3');
    expect(() => sqliteStore({ database })).toThrow('is not a database of better-sqlite3');
  });
});
