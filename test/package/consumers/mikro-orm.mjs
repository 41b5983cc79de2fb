// Usage: node mikro-orm.mjs <config file> <database URL> [schema]
// Creates the tables of every feature, and prints what MikroORM would drop with the given configuration.
import assert from 'node:assert/strict';
import { mkdtempSync } from 'node:fs';
import { EntitySchema } from '@mikro-orm/core';
import { Migrator } from '@mikro-orm/migrations';
import { mysqlSchema } from 'nestjs-distributed-lock/mysql';
import { postgresSchema } from 'nestjs-distributed-lock/postgres';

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

const update = await orm.schema.getUpdateSchemaSQL();
// Version 7 has renamed the method.
const { diff } = await (orm.migrator.create?.() ?? orm.migrator.createMigration());
await orm.close();

const drops = [update, diff.up.join('\n')].map((sql) => {
  assert.match(sql, /create table .item./);
  return sql.match(/^drop .*/gm) ?? [];
});
console.log(JSON.stringify(drops));
