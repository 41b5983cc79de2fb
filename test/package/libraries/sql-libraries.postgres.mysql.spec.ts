// Compiles the module and the transaction in each library's section of "SQL libraries", and runs them.
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { createConnection } from 'mysql2/promise';
import { createLockService, type LockStore } from 'nestjs-distributed-lock';
import { mysqlSchema, mysqlStore } from 'nestjs-distributed-lock/mysql';
import { postgresSchema, postgresStore } from 'nestjs-distributed-lock/postgres';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { blocksOf } from '../../support/documentation.js';
import { pinned, pinnedVersion, run, TIMEOUT_MS, useSandbox } from '../project.js';
import { PRISMA_SCHEMA, SQL_APPLICATIONS } from './sql-applications.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useSandbox();
const [postgres, mysqlServer] = await Promise.all([PostgresServer.start(), MysqlServer.start()]);
const mysql = await createConnection(mysqlServer.url);
afterAll(async () => {
  await mysql.end();
  await Promise.all([postgres.stop(), mysqlServer.stop()]);
});

const PAGE = 'docs/guides/sql-libraries.md';
const PACKAGES = [
  ...['@nestjs/common', '@nestjs/core', 'reflect-metadata', 'rxjs', '@types/node', '@types/pg'].map(pinned),
  ...['pg', 'mysql2', 'knex', 'kysely', 'drizzle-orm', 'typeorm', '@nestjs/typeorm'].map(pinned),
  ...['sequelize', 'sequelize-typescript', '@prisma/client', '@prisma/adapter-pg'].map(pinned),
  `prisma@${pinnedVersion('@prisma/client')}`,
  ...['core', 'decorators', 'postgresql'].map((name) => `@mikro-orm/${name}@${pinnedVersion('@mikro-orm/core')}`),
  ...['@mikro-orm/nestjs@latest', '@nestjs/sequelize@12', '@nestjs/config'].map(pinned),
];
const COMPILER_OPTIONS = {
  module: 'nodenext',
  target: 'es2025',
  strict: true,
  skipLibCheck: true,
  isolatedModules: true,
  experimentalDecorators: true,
  emitDecoratorMetadata: true,
  types: ['node'],
};

const sections = readFileSync(PAGE, 'utf8')
  .split(/^## /m)
  .map((text) => ({
    library: text.split('\n')[0]!,
    code: blocksOf({ file: PAGE, text })
      // prisma8.postgres.spec.ts runs the adapter in the section for Prisma.
      .filter(({ language, code }) => language === 'ts' && !code.includes('SqlAdapter'))
      .map(({ code }) => code),
  }))
  .filter(({ code }) => code[0]?.includes('class AppModule'))
  .map(({ library, code }) => ({ library, module: code[0]!, transaction: code[1]! }));

/** Runs Node.js in the project. `assignment` sets an environment variable, as `NAME=value`. */
const runNode = (assignment: string, ...args: string[]) =>
  run('env', [assignment, process.execPath, ...args], sandbox.path());

beforeAll(async () => {
  await sandbox.install('.', [sandbox.tarball, ...PACKAGES]);
  writeFileSync(sandbox.path('package.json'), '{ "type": "module" }');
  writeFileSync(sandbox.path('tsconfig.json'), JSON.stringify({ compilerOptions: COMPILER_OPTIONS }));
  cpSync('test/package/consumers/sql-library.mjs', sandbox.path('sql-library.mjs'));

  writeFileSync(sandbox.path('schema.prisma'), PRISMA_SCHEMA);
  // Prisma would download its schema engine, which `generate` does not use.
  await runNode('PRISMA_SCHEMA_ENGINE_BINARY=/usr/bin/true', 'node_modules/prisma/build/index.js', 'generate');

  for (const { library, module, transaction } of sections) {
    mkdirSync(sandbox.path(library));
    writeFileSync(sandbox.path(library, 'app.module.ts'), module);
    writeFileSync(sandbox.path(library, 'database.module.ts'), applicationAround(library, transaction));
  }
  await run(process.execPath, [resolve('node_modules/typescript7/bin/tsc')], sandbox.path());

  for (const statement of postgresSchema({ schema: 'locks' })) await postgres.query(statement);
  for (const statement of mysqlSchema({ feature: 'transaction' })) await mysql.query(statement);
});

/** Returns a library's application, with the example of a transaction as the body of `withdraw()`. */
function applicationAround(library: string, transaction: string): string {
  const { database, given } = SQL_APPLICATIONS[library]!;
  const [imports, statements] = transaction.split('\n\n');
  return `
    import { ConflictException, Module, type INestApplicationContext } from '@nestjs/common';
    ${imports}
    const url = process.env.DATABASE_URL!;
    ${database}
    export async function withdraw(app: INestApplicationContext, id: number, amount: number) {
      ${given}
      ${statements}
    }`;
}

test('the page has a section for each library', () => {
  expect(sections.map(({ library }) => library)).toEqual(Object.keys(SQL_APPLICATIONS));
});

interface Database {
  readonly url: string;
  /** A second store on the tables that the section's module uses. */
  readonly store: LockStore;
  readonly query: (sql: string) => Promise<unknown>;
}

function databaseOf(module: string): Database {
  if (module.includes('mysqlStore')) {
    const { url } = mysqlServer;
    return { url, store: mysqlStore({ connection: url }), query: async (sql) => (await mysql.query(sql))[0] };
  }
  const { url } = postgres;
  const schema = /schema: '(\w+)'/.exec(module)?.[1] ?? 'public';
  return { url, store: postgresStore({ connection: url, schema }), query: (sql) => postgres.query(sql) };
}

test.each(sections)('$library: sees the lock of another process, and loses no update', async ({ library, module }) => {
  const { url, store, query } = databaseOf(module);
  await query('DROP TABLE IF EXISTS account');
  await query('CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL)');
  await query('INSERT INTO account VALUES (1, 30)');

  const locks = await createLockService({ store, logger: false });
  const output = await locks
    .withLock('import', () => runNode(`DATABASE_URL=${url}`, 'sql-library.mjs', library))
    .finally(() => locks.close());

  const { lock, withdrawals } = JSON.parse(output) as { lock: string; withdrawals: string[] };
  expect(lock).toBe('LockContendedError');
  expect(withdrawals.sort()).toEqual(['ConflictException', 'ConflictException', 'done', 'done', 'done']);
  expect(await query('SELECT balance FROM account')).toEqual([{ balance: 0 }]);
});
