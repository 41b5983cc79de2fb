// Every supported SQL library on every database, set up as its own documentation shows.
import { DatabaseSync } from 'node:sqlite';
import { MikroORM as MikroOnSqlite } from '@mikro-orm/sqlite';
import { MikroORM as MikroOnMariadb } from '@mikro-orm/mariadb';
import { MikroORM as MikroOnMysql } from '@mikro-orm/mysql';
import { MikroORM as MikroOnPostgres } from '@mikro-orm/postgresql';
import { PrismaBetterSqlite3 } from '@prisma/adapter-better-sqlite3';
import { PrismaMariaDb } from '@prisma/adapter-mariadb';
import { PrismaPg } from '@prisma/adapter-pg';
import Database from 'better-sqlite3';
import { drizzle as drizzleOnSqlite } from 'drizzle-orm/better-sqlite3';
import { drizzle as drizzleOnMysql } from 'drizzle-orm/mysql2';
import { drizzle as drizzleOnPg } from 'drizzle-orm/node-postgres';
import { drizzle as drizzleOnPostgresJs } from 'drizzle-orm/postgres-js';
import knex from 'knex';
import { CamelCasePlugin, CompiledQuery, Kysely, MysqlDialect, PostgresDialect, SqliteDialect } from 'kysely';
import mysql from 'mysql2';
import pg from 'pg';
import postgres from 'postgres';
import { Sequelize } from 'sequelize';
import { Sequelize as NestSequelize } from 'sequelize-typescript';
import { DataSource } from 'typeorm';
import { prismaClient } from './prisma-client.mjs';

const poolSize = ({ connections = 12 }) => connections;
/** Adds the connection that stays outside any transaction. */
const withSpare = (address) => ({ ...address, connections: poolSize(address) + 1 });

const isQuery = (text) => /^\s*SELECT/.test(text);
const login = ({ host, port, user, password, database }) => ({ host, port, user, password, database });
const pgSettings = (address) => ({ ...login(address), options: `-c search_path=${address.schema}` });
const pgPool = (address) => new pg.Pool({ ...pgSettings(address), max: poolSize(address) });
const mysqlPool = (address) => mysql.createPool({ ...login(address), connectionLimit: poolSize(address) });

export function urlOf(protocol, { host, port, user, password, database }) {
  return `${protocol}://${user}:${encodeURIComponent(password)}@${host}:${port}/${database}`;
}

/** Runs a callback between explicit statements. */
async function between(begin, sql, tx, body) {
  await sql(begin);
  try {
    const result = await body(tx, sql);
    await sql('COMMIT');
    return result;
  } catch (error) {
    await sql('ROLLBACK');
    throw error;
  }
}

async function onPg(address) {
  const pool = pgPool(withSpare(address));
  const idle = await pool.connect();
  return {
    db: pool,
    storeOptions: { pool },
    async transaction(body) {
      const client = await pool.connect();
      const sql = async (text) => (await client.query(text)).rows;
      return between('BEGIN', sql, client, body).finally(() => client.release());
    },
    notTransactions: [idle],
    close: () => (idle.release(), pool.end()),
  };
}

/** @param api converts a pool or connection of the callback API */
const onMysql2 = (api) => async (address) => {
  const pool = mysqlPool(withSpare(address));
  const idle = await pool.promise().getConnection();
  return {
    db: api(pool),
    storeOptions: { pool: api(pool) },
    async transaction(body) {
      const connection = await pool.promise().getConnection();
      const sql = async (text) => (await connection.query(text))[0];
      return between('BEGIN', sql, api(connection.connection), body).finally(() => connection.release());
    },
    notTransactions: [api(idle.connection)],
    close: () => (idle.release(), pool.promise().end()),
  };
};

function sqliteSql(database) {
  return async (text) => database.prepare(text)[isQuery(text) ? 'all' : 'run']();
}

/** @param wrap returns the library's object for a connection */
const onSqlite =
  (Driver, wrap = (database) => database) =>
  async (address) => {
    const database = new Driver(address.database);
    const db = wrap(database);
    return {
      db,
      storeOptions: { database: 'dialect' in db && !db.$client ? database : db },
      transaction: (body) => between('BEGIN IMMEDIATE', sqliteSql(database), db, body),
      close: async () => database.close(),
    };
  };

const sqliteAdapter = (database) => ({
  dialect: 'sqlite',
  query: (text, values) => database.prepare(text).all(...values),
  execute: (text, values) => database.prepare(text).run(...values).changes,
});

function postgresJs(address) {
  return postgres({ ...login(address), max: poolSize(address), connection: { search_path: address.schema } });
}

async function adapterOnPostgresJs(address) {
  const client = postgresJs(address);
  // As in docs/guides/sql-libraries.md.
  const adapter = (sql) => {
    const unchanged = (value) => (typeof value === 'string' ? sql.typed(value, 705) : value);
    const query = (text, values) => sql.unsafe(text, values.map(unchanged));
    return { dialect: 'postgres', query, execute: async (text, values) => (await query(text, values)).count };
  };
  return {
    db: adapter(client),
    storeOptions: { connection: urlOf('postgres', address), schema: address.schema },
    transaction: async (body) =>
      (await client.begin(async (sql) => ({ result: await body(adapter(sql), sql.unsafe) }))).result,
    close: () => client.end(),
  };
}

async function adapterOnMysql2(address) {
  const opened = await onMysql2((core) => core.promise())(address);
  const adapter = (db) => ({
    dialect: 'mysql',
    query: async (text, values) => (await db.query(text, values))[0],
    execute: async (text, values) => (await db.query(text, values))[0].affectedRows,
  });
  return {
    ...opened,
    db: adapter(opened.db),
    transaction: (body) => opened.transaction((tx, sql) => body(adapter(tx), sql)),
  };
}

const onTypeorm = (type) => async (address) => {
  const { user: username, ...rest } = address;
  const source = await new DataSource({ type, username, ...rest, poolSize: poolSize(address) }).initialize();
  return {
    db: source,
    storeOptions: { [type === 'better-sqlite3' ? 'database' : 'pool']: source },
    transaction: (body) => source.transaction((manager) => body(manager, (text) => manager.query(text))),
    notTransactions: [source.manager, source.createQueryRunner()],
    close: () => source.destroy(),
  };
};

async function onQueryRunner(address) {
  const opened = await onTypeorm('postgres')(address);
  return { ...opened, transaction: (body) => opened.transaction((manager, sql) => body(manager.queryRunner, sql)) };
}

/** @param connect returns Prisma's adapter, and the options of a store */
const onPrisma = (provider, connect) => async (address) => {
  const { adapter, storeOptions } = connect(address);
  const transactionOptions = { maxWait: 20_000, timeout: address.transactionTimeout ?? 20_000 };
  const prisma = new (prismaClient(provider))({ adapter, transactionOptions });
  return {
    db: prisma,
    storeOptions,
    transaction: (body) => prisma.$transaction((tx) => body(tx, (text) => tx.$queryRawUnsafe(text))),
    notTransactions: [prisma.$extends({})],
    close: () => prisma.$disconnect(),
  };
};

function prismaOnPg(address) {
  const { schema } = address;
  const pool = new pg.Pool({ ...login(address), max: poolSize(address) });
  return { adapter: new PrismaPg(pool, { schema, disposeExternalPool: true }), storeOptions: { pool, schema } };
}

const prismaOnMariadb = (useTextProtocol) => (address) => ({
  adapter: new PrismaMariaDb(
    { ...login(address), connectionLimit: poolSize(address), allowPublicKeyRetrieval: true },
    { useTextProtocol },
  ),
  storeOptions: { connection: urlOf('mysql', address) },
});

function prismaOnSqlite({ database }) {
  return { adapter: new PrismaBetterSqlite3({ url: `file:${database}` }), storeOptions: { filename: database } };
}

function drizzleOn(db, rowsOf, close, storeOptions = { pool: db }) {
  return {
    db,
    storeOptions,
    transaction: (body) => db.transaction((tx) => body(tx, async (text) => rowsOf(await tx.execute(text)))),
    close,
  };
}

async function drizzlePg(address) {
  const db = drizzleOnPg({ client: pgPool(address) });
  return drizzleOn(
    db,
    ({ rows }) => rows,
    () => db.$client.end(),
  );
}

async function drizzlePostgresJs(address) {
  const db = drizzleOnPostgresJs({ client: postgresJs(address) });
  const storeOptions = { connection: urlOf('postgres', address), schema: address.schema };
  return drizzleOn(
    db,
    (rows) => rows,
    () => db.$client.end(),
    storeOptions,
  );
}

async function drizzleMysql(address) {
  const db = drizzleOnMysql({ client: mysqlPool(address).promise() });
  return drizzleOn(
    db,
    ([rows]) => rows,
    () => db.$client.end(),
  );
}

/** Converts the names in a result to camel case, as Objection's mappers do. */
function camelCased(result) {
  if (Array.isArray(result)) return result.map(camelCased);
  if (result?.rows) return { ...result, rows: camelCased(result.rows) };
  if (typeof result !== 'object' || result === null) return result;
  const convert = (name) => name.replaceAll(/_+(.)/g, (_, letter) => letter.toUpperCase());
  return Object.fromEntries(Object.entries(result).map(([name, value]) => [convert(name), value]));
}

const onKnex =
  (client, rowsOf, storeOptions = (db) => ({ pool: db })) =>
  async (address) => {
    const db = knex({
      client,
      postProcessResponse: camelCased,
      ...(client === 'better-sqlite3'
        ? { connection: { filename: address.database }, useNullAsDefault: true }
        : { connection: login(address), searchPath: address.schema, pool: { min: 0, max: poolSize(address) } }),
    });
    return {
      db,
      storeOptions: storeOptions(db),
      transaction: (body) => db.transaction((trx) => body(trx, async (text) => rowsOf(await trx.raw(text)))),
      close: () => db.destroy(),
    };
  };

/** @param connect returns the options of the dialect, which are also those of a store */
const onKysely = (Dialect, connect) => async (address) => {
  const options = connect(address);
  const root = new Kysely({ dialect: new Dialect(options), plugins: [new CamelCasePlugin()] });
  const db = options.schema ? root.withSchema(options.schema) : root;
  const sql = (trx) => async (text) => (await trx.executeQuery(CompiledQuery.raw(text))).rows;
  return {
    db,
    storeOptions: options,
    transaction: (body) => db.transaction().execute((trx) => body(trx, sql(trx))),
    close: () => db.destroy(),
  };
};

const onMikroOrm = (MikroORM) => async (address) => {
  const { database: dbName, ...rest } = address;
  const isSqlite = MikroORM === MikroOnSqlite;
  const orm = await MikroORM.init({
    dbName,
    ...(!isSqlite && { ...rest, pool: { min: 0, max: poolSize(address) } }),
    ...(MikroORM === MikroOnMariadb && { driverOptions: { allowPublicKeyRetrieval: true } }),
    entities: [],
    discovery: { warnWhenNoEntities: false },
  });
  return {
    db: orm.em,
    storeOptions: isSqlite ? { filename: dbName } : { pool: orm },
    transaction: (body) => orm.em.fork().transactional((em) => body(em, (text) => em.execute(text))),
    notTransactions: [orm, orm.em.fork()],
    close: () => orm.close(true),
  };
};

const onSequelize =
  (dialect, Class = Sequelize, options = () => ({})) =>
  async (address) => {
    const { user: username, ...rest } = address;
    const sequelize = new Class({
      dialect,
      username,
      ...rest,
      ...(dialect === 'mariadb' && { dialectOptions: { allowPublicKeyRetrieval: true } }),
      pool: { max: poolSize(address) },
      logging: false,
      ...options(address),
    });
    const sql = (transaction) => (text) =>
      sequelize.query(text, { transaction, type: isQuery(text) ? 'SELECT' : 'BULKUPDATE' });
    return {
      db: sequelize,
      storeOptions: { pool: sequelize },
      transaction: (body) => sequelize.transaction((transaction) => body(transaction, sql(transaction))),
      close: () => sequelize.close(),
    };
  };

export const LIBRARIES = {
  postgres: {
    pg: onPg,
    'an adapter on postgres.js': adapterOnPostgresJs,
    TypeORM: onTypeorm('postgres'),
    'a QueryRunner of TypeORM': onQueryRunner,
    Prisma: onPrisma('postgresql', prismaOnPg),
    Drizzle: drizzlePg,
    'Drizzle on postgres.js': drizzlePostgresJs,
    Knex: onKnex('pg', ({ rows }) => rows),
    Kysely: onKysely(PostgresDialect, (address) => ({
      pool: new pg.Pool({ ...login(address), max: poolSize(address) }),
      schema: address.schema,
    })),
    MikroORM: onMikroOrm(MikroOnPostgres),
    'the Sequelize of @nestjs/sequelize': onSequelize('postgres', NestSequelize),
    'Sequelize with a searchPath': onSequelize('postgres', Sequelize, ({ schema }) => ({
      schema: undefined,
      searchPath: schema,
      dialectOptions: { prependSearchPath: true },
    })),
  },
  mysql: {
    'mysql2/promise': onMysql2((core) => core.promise()),
    'mysql2 with callbacks': onMysql2((core) => core),
    'an adapter': adapterOnMysql2,
    TypeORM: onTypeorm('mysql'),
    Prisma: onPrisma('mysql', prismaOnMariadb(true)),
    'Prisma with prepared statements': onPrisma('mysql', prismaOnMariadb(false)),
    Drizzle: drizzleMysql,
    Knex: onKnex('mysql2', ([rows]) => rows),
    Kysely: onKysely(MysqlDialect, (address) => ({ pool: mysqlPool(address) })),
    MikroORM: onMikroOrm(MikroOnMysql),
    'MikroORM on mariadb': onMikroOrm(MikroOnMariadb),
    // A common setting. After a deadlock, it would repeat a statement outside its transaction.
    Sequelize: onSequelize('mysql', Sequelize, () => ({ retry: { max: 3, match: [/Deadlock/] } })),
    'Sequelize on mariadb': onSequelize('mariadb'),
  },
  // Sequelize 6 is missing: it needs the package sqlite3, which would be compiled for these tests alone.
  sqlite: {
    'better-sqlite3': onSqlite(Database),
    'node:sqlite': onSqlite(DatabaseSync),
    'an adapter': onSqlite(Database, sqliteAdapter),
    TypeORM: onTypeorm('better-sqlite3'),
    Prisma: onPrisma('sqlite', prismaOnSqlite),
    Drizzle: onSqlite(Database, (client) => drizzleOnSqlite({ client })),
    Knex: onKnex(
      'better-sqlite3',
      (rows) => rows,
      (database) => ({ database }),
    ),
    Kysely: onKysely(SqliteDialect, ({ database }) => ({ database: new Database(database) })),
    MikroORM: onMikroOrm(MikroOnSqlite),
  },
};
