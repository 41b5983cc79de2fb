import { MikroORM as MikroOnMariadb } from '@mikro-orm/mariadb';
import { MikroORM as MikroOnMysql } from '@mikro-orm/mysql';
import { MikroORM as MikroOnPostgres } from '@mikro-orm/postgresql';
import { PrismaMariaDb } from '@prisma/adapter-mariadb';
import { PrismaPg } from '@prisma/adapter-pg';
import { sql as drizzleSql } from 'drizzle-orm';
import { drizzle as drizzleOnMysql } from 'drizzle-orm/mysql2';
import { drizzle as drizzleOnPostgres } from 'drizzle-orm/node-postgres';
import mysql from 'mysql2/promise';
import pg from 'pg';
import { prismaClient } from './prisma-client.mjs';

const CONNECTIONS = 12;

function newPgPool(url) {
  const pool = new pg.Pool({ connectionString: url, max: CONNECTIONS });
  pool.on('error', () => undefined);
  return pool;
}

function withPrisma(dialect, provider, adapterOf) {
  return async (url) => {
    const Client = prismaClient(provider);
    const transactionOptions = { maxWait: 20_000, timeout: 20_000 };
    const prisma = new Client({ adapter: adapterOf(url), transactionOptions });
    const run = (client) => (text) => client.$queryRawUnsafe(text);
    return {
      transaction: (body) => prisma.$transaction((tx) => body({ dialect, query: run(tx) }, run(tx))),
      notTransactions: async () => ({ 'an adapter on the client itself': { dialect, query: run(prisma) } }),
      close: () => prisma.$disconnect(),
    };
  };
}

function withDrizzle(dialect, make, rowsOf) {
  return async (url) => {
    const { db, end } = make(url);
    const run = (client) => (text) => client.execute(drizzleSql.raw(text));
    return {
      transaction: (body) =>
        db.transaction((tx) => body({ dialect, query: run(tx) }, async (text) => rowsOf(await run(tx)(text)))),
      notTransactions: async () => ({ 'an adapter on the database': { dialect, query: run(db) } }),
      close: end,
    };
  };
}

function withMikro(dialect, MikroORM) {
  return async (url) => {
    const orm = await MikroORM.init({
      clientUrl: url,
      entities: [],
      discovery: { warnWhenNoEntities: false },
      pool: { max: CONNECTIONS },
    });
    const run = (em) => (text) => em.getConnection().execute(text, [], 'all', em.getTransactionContext());
    return {
      transaction: (body) => orm.em.fork().transactional((em) => body({ dialect, query: run(em) }, run(em))),
      notTransactions: async () => ({ 'an adapter on a fork': { dialect, query: run(orm.em.fork()) } }),
      close: () => orm.close(true),
    };
  };
}

function drizzlePg(url) {
  const pool = newPgPool(url);
  return { db: drizzleOnPostgres({ client: pool }), end: () => pool.end() };
}

function drizzleMysql(url) {
  const pool = mysql.createPool({ uri: url, connectionLimit: CONNECTIONS });
  return { db: drizzleOnMysql({ client: pool }), end: () => pool.end() };
}

const mariadbAdapter = (useTextProtocol) => (url) => {
  const { hostname: host, port, username, password, pathname } = new URL(url);
  const config = {
    host,
    port: Number(port),
    user: decodeURIComponent(username),
    password: decodeURIComponent(password),
    database: pathname.slice(1),
  };
  return new PrismaMariaDb({ ...config, connectionLimit: CONNECTIONS }, { useTextProtocol });
};

export const postgresOrms = {
  'prisma with adapter-pg': withPrisma(
    'postgres',
    'postgresql',
    (connectionString) => new PrismaPg({ connectionString, max: CONNECTIONS }),
  ),
  drizzle: withDrizzle('postgres', drizzlePg, ({ rows }) => rows),
  'mikro-orm': withMikro('postgres', MikroOnPostgres),
};

export const mysqlOrms = {
  'prisma with adapter-mariadb': withPrisma('mysql', 'mysql', mariadbAdapter(false)),
  'prisma with adapter-mariadb, by text': withPrisma('mysql', 'mysql', mariadbAdapter(true)),
  drizzle: withDrizzle('mysql', drizzleMysql, ([rows]) => rows),
  'mikro-orm on mysql2': withMikro('mysql', MikroOnMysql),
  'mikro-orm on mariadb': withMikro('mysql', MikroOnMariadb),
};
