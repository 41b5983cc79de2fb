// Usage: node mikro-orm.mjs <config file> <database URL> [schema]
// Creates the tables of every feature, locks with them, and prints what MikroORM would drop with that configuration.
import assert from 'node:assert/strict';
import { mkdtempSync } from 'node:fs';
import { EntitySchema } from '@mikro-orm/core';
import { Migrator } from '@mikro-orm/migrations';
import { Logger } from '@nestjs/common';
import { createLockService } from 'nestjs-distributed-lock';
import { mysqlSchema, mysqlStore } from 'nestjs-distributed-lock/mysql';
import { postgresSchema, postgresStore } from 'nestjs-distributed-lock/postgres';
import { lockInTransaction } from 'nestjs-distributed-lock/transaction';

const [file, clientUrl, schema] = process.argv.slice(2);
const isPostgres = clientUrl.startsWith('postgres');
const { MikroORM } = await import(isPostgres ? '@mikro-orm/postgresql' : '@mikro-orm/mysql');
const { default: config } = await import(file);
const folder = mkdtempSync('migrations-');

const orm = await MikroORM.init({
  clientUrl,
  entities: [new EntitySchema({ name: 'Item', properties: { id: { type: 'number', primary: true } } })],
  extensions: [Migrator],
  migrations: { path: folder, pathTs: folder, silent: true },
  ...config,
});
const connection = orm.em.getConnection();
if (isPostgres) await connection.execute('DROP SCHEMA IF EXISTS locks, public CASCADE; CREATE SCHEMA public');
for (const feature of ['locks', 'records', 'transaction', 'once']) {
  for (const statement of isPostgres ? postgresSchema({ feature, schema }) : mysqlSchema({ feature })) {
    await connection.execute(statement);
  }
}

Logger.overrideLogger(false);
const store = isPostgres ? postgresStore({ pool: orm, schema }) : mysqlStore({ pool: orm });
const locks = await createLockService({ store });
assert.equal(await locks.withLock('order', (lock) => lock.held), true);
await locks.close();

const inTransaction = (work) => orm.em.fork().transactional(work, { isolationLevel: 'read committed' });
const lockOrder = (em) => lockInTransaction(em, 'order', { wait: 0, ...(schema && { schema }) });
await inTransaction(async (em) => {
  await lockOrder(em);
  await assert.rejects(inTransaction(lockOrder), { code: 'LOCK_CONTENDED' });
});

const update = await orm.schema.getUpdateSchemaSQL();
// Version 7 has renamed the method.
const { diff } = await (orm.migrator.create?.() ?? orm.migrator.createMigration());
await orm.close();

const drops = [update, diff.up.join('\n')].map((sql) => {
  assert.match(sql, /create table .item./);
  return sql.match(/^drop .*/gm) ?? [];
});
console.log(JSON.stringify(drops));
