// Compiles the adapter and the transaction in the section "Prisma 8" of "SQL libraries", and runs them.
import { afterAll, beforeAll, jest, test } from '@jest/globals';
import { cpSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { postgresSchema } from 'nestjs-distributed-lock/postgres';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { exampleWith } from '../../support/documentation.js';
import { pinned, pinnedVersion, run, TIMEOUT_MS, useSandbox } from '../project.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useSandbox();
const postgres = await PostgresServer.start();
afterAll(() => postgres.stop());

const PRISMA = ['postgres', 'framework', 'family-sql', 'target-postgres', 'toolchain'];
const PACKAGES = [
  ...['@nestjs/common', '@nestjs/core', 'reflect-metadata', 'rxjs', 'pg', '@types/pg', '@types/node'].map(pinned),
  ...PRISMA.map((name) => `@prisma/orm-${name}@${pinnedVersion('@prisma/orm-postgres@latest')}`),
  'temporal-polyfill@1',
];
const COMPILER_OPTIONS = { module: 'nodenext', target: 'es2025', strict: true, skipLibCheck: true, types: ['node'] };

// A contract in TypeScript needs no code generation, and so no command line of Prisma.
const DB = `
  import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';
  import postgres from '@prisma/orm-postgres/runtime';
  import pg from 'pg';

  const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }, ({ field, model, type }) => ({
    models: { Account: model('Account', { fields: { id: field.column(type.Int()).id(), balance: field.column(type.Int()) } }) },
  }));
  export const pool = new pg.Pool({ connectionString: ${JSON.stringify(postgres.url)} });
  export const db = postgres({ contract, pg: pool });`;

beforeAll(async () => {
  await sandbox.install('.', [sandbox.tarball, ...PACKAGES]);
  const { code } = exampleWith("'./prisma/db.js'");
  const [imports, adapter, transaction] = code.split('\n\n');
  const accounts = `
    import { ConflictException } from '@nestjs/common';
    ${imports!.replace('./prisma/', './')}
    ${adapter}
    export async function withdraw(id: number, amount: number) { ${transaction} }`;
  writeFileSync(sandbox.path('package.json'), '{ "type": "module" }');
  writeFileSync(sandbox.path('tsconfig.json'), JSON.stringify({ compilerOptions: COMPILER_OPTIONS }));
  writeFileSync(sandbox.path('db.ts'), DB);
  writeFileSync(sandbox.path('accounts.ts'), accounts);
  cpSync('test/package/consumers/prisma8.mjs', sandbox.path('prisma8.mjs'));
  await run(process.execPath, [resolve('node_modules/typescript7/bin/tsc')], sandbox.path());

  await postgres.query('CREATE TABLE "Account" (id int PRIMARY KEY, balance int NOT NULL, fence bigint)');
  for (const feature of ['transaction', 'once'] as const)
    for (const statement of postgresSchema({ schema: 'locks', feature })) await postgres.query(statement);
});

test("the page's adapter and a pool serve Prisma 8, whose own objects are refused", async () => {
  await run(process.execPath, ['prisma8.mjs'], sandbox.path());
});
