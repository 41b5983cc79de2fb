// Set-ups of SQL libraries beyond the usual ones in libraries.mjs, as the `pool` of a store.
import KeyvRedis, { createKeyv } from '@keyv/redis';
import { MikroORM as MikroOnMysql } from '@mikro-orm/mysql';
import { MikroORM as MikroOnPostgres } from '@mikro-orm/postgresql';
import { PrismaPg } from '@prisma/adapter-pg';
import { withReplicas } from 'drizzle-orm/pg-core';
import { drizzle as drizzleOnMysql } from 'drizzle-orm/mysql2';
import { drizzle as drizzleOnPostgres } from 'drizzle-orm/node-postgres';
import { drizzle as drizzleOnPostgresJs } from 'drizzle-orm/postgres-js';
import knex from 'knex';
import { Kysely, PostgresDialect } from 'kysely';
import mysql from 'mysql2';
import pg from 'pg';
import { Sequelize } from 'sequelize';
import { DataSource } from 'typeorm';
import { prismaClient } from './prisma-client.mjs';

const NOWHERE = { host: '127.0.0.1', port: 1 };

const owner = (pool, close) => ({ pool, close });
const ofKnex = (db) => owner(db, () => db.destroy());
const ofSequelize = (sequelize) => owner(sequelize, () => sequelize.close());

async function ofTypeorm(options) {
  const source = await new DataSource(options).initialize();
  return owner(source, () => source.destroy());
}

async function ofMikroOrm(MikroORM, options) {
  const orm = await MikroORM.init({ ...options, entities: [], discovery: { warnWhenNoEntities: false } });
  return owner(orm.em.fork(), () => orm.close(true));
}

function withReplication(dialect, url) {
  const { hostname: host, port, username, password, pathname } = new URL(url);
  const replication = { write: { host, port, username, password }, read: [NOWHERE] };
  return ofSequelize(new Sequelize({ dialect, ...NOWHERE, database: pathname.slice(1), replication, logging: false }));
}

export const postgresOwners = {
  'a Drizzle database with replicas': async (url) => {
    const primary = drizzleOnPostgres(url);
    return owner(withReplicas(primary, [drizzleOnPostgres({ connection: NOWHERE })]), () => primary.$client.end());
  },
  'a DataSource with a replica': (url) =>
    ofTypeorm({ type: 'postgres', replication: { master: { url }, slaves: [{ url }] } }),
  'a Knex instance with a URL': async (connection) => ofKnex(knex({ client: 'pg', connection })),
  'a Knex instance on a pool of pg': async (connectionString) => {
    const connectionPool = new pg.Pool({ connectionString });
    return owner(knex({ client: 'pg', connectionPool }), () => connectionPool.end());
  },
  'an EntityManager of MikroORM with a URL': (clientUrl) => ofMikroOrm(MikroOnPostgres, { clientUrl }),
  'a Sequelize with a URL': async (url) => ofSequelize(new Sequelize(url)),
  'a Sequelize with a replica': async (url) => withReplication('postgres', url),
};

export const mysqlOwners = {
  'a Drizzle database that made its pool': async (url) => {
    const db = drizzleOnMysql(url);
    return owner(db, () => db.$client.promise().end());
  },
  'a Knex instance with a URL': async (connection) => ofKnex(knex({ client: 'mysql2', connection })),
  'a Knex instance on a pool of mysql2': async (url) => {
    const connectionPool = mysql.createPool(url);
    return owner(knex({ client: 'mysql2', connectionPool }), () => connectionPool.promise().end());
  },
  'an EntityManager of MikroORM with a URL': (clientUrl) => ofMikroOrm(MikroOnMysql, { clientUrl }),
  'a Sequelize with a URL': async (url) => ofSequelize(new Sequelize(url)),
  'a Sequelize with a replica': async (url) => withReplication('mysql', url),
};

/** An EntityManager of MikroORM that has not connected. */
function unconnected(MikroORM, clientUrl, driverOptions) {
  const options = { clientUrl, driverOptions, entities: [], discovery: { warnWhenNoEntities: false } };
  return new MikroORM(options).em.fork();
}

export const mikroOrmFork = (url, schema) => unconnected(MikroOnPostgres, url, {}).fork({ schema });

export const mikroOrmWithTls = {
  postgres: (url, ssl) => unconnected(MikroOnPostgres, url, { ssl }),
  mysql: (url, ssl) => unconnected(MikroOnMysql, url, { ssl }),
};

/** Libraries that run a statement on each new connection. */
const withHook = (client) => ({
  "Knex's afterCreate": async (connection, sql) =>
    ofKnex(knex({ client, connection, pool: { afterCreate: (opened, done) => opened.query(sql, done) } })),
  "Sequelize's afterConnect": async (url, sql) => {
    const afterConnect = (opened) => (opened.promise?.() ?? opened).query(sql);
    return ofSequelize(new Sequelize(url, { hooks: { afterConnect } }));
  },
});

export const postgresHooks = withHook('pg');
export const mysqlHooks = withHook('mysql2');

/** Objects whose settings a store cannot copy. */
export const postgresOthers = {
  'a PrismaClient': async (url) => {
    const prisma = new (prismaClient('postgresql'))({ adapter: new PrismaPg(url) });
    return owner(prisma, () => prisma.$disconnect());
  },
  'a Kysely instance': async (connectionString) => {
    const pool = new pg.Pool({ connectionString });
    return owner(new Kysely({ dialect: new PostgresDialect({ pool }) }), () => pool.end());
  },
  'a Drizzle database on postgres.js': async (url) => {
    const db = drizzleOnPostgresJs(url);
    return owner(db, () => db.$client.end());
  },
  'a Knex instance whose connection is a function': async (connectionString) =>
    ofKnex(knex({ client: 'pg', connection: async () => ({ connectionString }) })),
  'a MikroORM that computes the settings of each connection': (clientUrl) =>
    ofMikroOrm(MikroOnPostgres, {
      clientUrl,
      onCreateConnection() {},
    }),
  'a Sequelize with a beforeConnect hook': async (url) =>
    ofSequelize(new Sequelize(url, { hooks: { beforeConnect() {} } })),
};

export const mysqlOthers = {
  'a DataSource with a replica': (url) =>
    ofTypeorm({ type: 'mariadb', replication: { master: { url }, slaves: [{ url }] } }),
};

export async function keyvClient(url) {
  const keyv = new KeyvRedis(url);
  return { client: await keyv.getClient(), keyv, close: () => keyv.disconnect() };
}

export const keyvCache = (url) => createKeyv(url);
