import KeyvRedis from '@keyv/redis';
import { MikroORM as MikroOnMysql } from '@mikro-orm/mysql';
import { MikroORM as MikroOnPostgres } from '@mikro-orm/postgresql';
import { PrismaPg } from '@prisma/adapter-pg';
import Database from 'better-sqlite3';
import { sql } from 'drizzle-orm';
import { drizzle as drizzleOnSqlite } from 'drizzle-orm/better-sqlite3';
import { drizzle as drizzleOnMysql } from 'drizzle-orm/mysql2';
import { drizzle as drizzleOnPostgres } from 'drizzle-orm/node-postgres';
import mysql from 'mysql2';
import pg from 'pg';
import { prismaClient } from './prisma-client.mjs';

const ONE = sql.raw('SELECT 1');

export const postgresOwners = {
  'a database of Drizzle that made its pool': async (url) => {
    const db = drizzleOnPostgres(url);
    return { pool: db, works: () => db.execute(ONE), close: () => db.$client.end() };
  },
  'a database of Drizzle on a pool': async (url) => {
    const pool = new pg.Pool({ connectionString: url });
    const db = drizzleOnPostgres({ client: pool });
    return { pool: db, works: () => db.execute(ONE), close: () => pool.end() };
  },
  "the pool of Prisma's adapter": async (url) => {
    const pool = new pg.Pool({ connectionString: url });
    const prisma = new (prismaClient('postgresql'))({ adapter: new PrismaPg(pool) });
    const works = () => prisma.$queryRawUnsafe('SELECT 1');
    return { pool, works, close: () => prisma.$disconnect().then(() => pool.end()) };
  },
};

export const mysqlOwners = {
  'a database of Drizzle that made its pool': async (url) => {
    const db = drizzleOnMysql(url);
    return { pool: db, works: () => db.execute(ONE), close: () => db.$client.promise().end() };
  },
  'a database of Drizzle on a pool': async (url) => {
    const pool = mysql.createPool(url).promise();
    const db = drizzleOnMysql({ client: pool });
    return { pool: db, works: () => db.execute(ONE), close: () => pool.end() };
  },
};

export const sqliteOwners = {
  'a database of Drizzle': async (filename) => {
    const db = drizzleOnSqlite({ client: new Database(filename) });
    return { database: db, works: async () => db.all(ONE), close: async () => void db.$client.close() };
  },
};

/** What cannot be shared, and where it says how to reach its server. */
export const postgresOthers = {
  'a PrismaClient': async (url) => {
    const prisma = new (prismaClient('postgresql'))({ adapter: new PrismaPg(url) });
    return { pool: prisma, close: () => prisma.$disconnect() };
  },
  "Prisma's adapter": async (url) => ({ pool: new PrismaPg(url), close: async () => undefined }),
  MikroORM: async (url) => mikro(MikroOnPostgres, url, (orm) => orm),
  'an EntityManager of MikroORM': async (url) => mikro(MikroOnPostgres, url, (orm) => orm.em.fork()),
};

export const mysqlOthers = {
  MikroORM: async (url) => mikro(MikroOnMysql, url, (orm) => orm),
};

async function mikro(MikroORM, clientUrl, pick) {
  const orm = await MikroORM.init({ clientUrl, entities: [], discovery: { warnWhenNoEntities: false } });
  return { pool: pick(orm), connection: orm.config.get('clientUrl'), close: () => orm.close(true) };
}

export async function keyvClient(url) {
  const keyv = new KeyvRedis(url);
  return { client: await keyv.getClient(), keyv, close: () => keyv.disconnect() };
}
