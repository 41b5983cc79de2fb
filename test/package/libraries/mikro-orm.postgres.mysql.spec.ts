// Runs the schema generator and the migrator of MikroORM with the settings in "SQL libraries".
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { examples } from '../../support/documentation.js';
import { pinned, pinnedVersion, run, TIMEOUT_MS, useSandbox } from '../project.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useSandbox();
const [postgres, mysql] = await Promise.all([PostgresServer.start(), MysqlServer.start()]);
afterAll(() => Promise.all([postgres.stop(), mysql.stop()]));

const { code: ignoreRoutines } = examples('js').find(({ code }) => code.includes('schemaGenerator'))!;
const skipTables = ignoreRoutines.replace(/^ *ignoreRoutines.*$/m, '');
const [setting] = /ignoreSchema: \[.*?\]/.exec(readFileSync('docs/guides/sql-libraries.md', 'utf8'))!;
const ignoreSchema = `export default { schemaGenerator: { ${setting} } };`;

describe.each([
  ['6.6.17', skipTables],
  [pinnedVersion('@mikro-orm/core'), ignoreRoutines],
])('MikroORM %s', (version, onPostgres) => {
  beforeAll(async () => {
    const orm = ['core', 'migrations', 'mysql', 'postgresql'].map((name) => `@mikro-orm/${name}@${version}`);
    const peers = ['@nestjs/common', '@nestjs/core', 'reflect-metadata', 'rxjs'].map(pinned);
    await sandbox.install(version, [sandbox.tarball, ...orm, ...peers]);
    cpSync('test/package/consumers/mikro-orm.mjs', sandbox.path(version, 'mikro-orm.mjs'));
  });

  /** Returns the DROP statements of `schema:update` and of `migration:create`. */
  async function drops(config: string, args: readonly string[]): Promise<unknown> {
    writeFileSync(sandbox.path(version, 'config.mjs'), config);
    return JSON.parse(await run(process.execPath, ['mikro-orm.mjs', './config.mjs', ...args], sandbox.path(version)));
  }

  test.each([
    ['MySQL', skipTables, [mysql.url]],
    ['PostgreSQL', onPostgres, [postgres.url]],
    ['PostgreSQL with a separate schema', ignoreSchema, [postgres.url, 'locks']],
  ])('on %s drops the tables by default, and nothing with the documented settings', async (_, config, args) => {
    const lockTable = expect.arrayContaining([expect.stringMatching(/^drop table .*distributed_lock\b/)]);
    expect(await drops('export default {};', args)).toEqual([lockTable, lockTable]);
    expect(await drops(config, args)).toEqual([[], []]);
  });
});
