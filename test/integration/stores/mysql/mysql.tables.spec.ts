import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { afterAll, beforeEach, describe, expect, it } from '@jest/globals';
import { createPool } from 'mysql2';
import mysql, { type RowDataPacket } from 'mysql2/promise';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { mysqlRecords, mysqlSchema, mysqlStore, type SchemaOptions } from '../../../../lib/stores/sql/mysql/index.js';
import { lockInTransaction, onceInTransaction } from '../../../../lib/transaction/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { failureOf } from '../../../support/failure.js';
import { until } from '../../../support/time.js';
import { findBinary } from '../../../../tools/servers/binaries.mjs';
import { hostedMysql, printedSchema } from '../../../support/stores/hosted-sql.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import {
  advisedArguments,
  inTransaction,
  locks,
  records,
  recreated,
  startAndUse,
  type Feature,
} from '../sql/sql-features.js';

const { backend, urlOf, migrate, stop } = await hostedMysql();
const admin = await mysql.createConnection(backend.directUrl);
// A user without any privilege in a database cannot connect to it.
await migrate('CREATE TABLE item (id int PRIMARY KEY); GRANT SELECT ON item TO app');
afterAll(async () => {
  await admin.end();
  await stop();
});

let table: string;
beforeEach(() => void (table = `t${randomBytes(4).toString('hex')}`));
const cleanUps = useCleanUps();

const STORES = [{ feature: 'locks' }, { feature: 'records' }] as const;
const FEATURES = [...STORES, { feature: 'transaction' }, { feature: 'once' }] as const;

function featureOf(variant: (typeof FEATURES)[number], connection: string, createTable = true): Feature {
  const options = { ...TIMEOUTS, connection, table, createTable };
  const create = (): Feature => {
    if (variant.feature === 'locks') return locks(mysqlStore(options));
    if (variant.feature === 'records') return records(mysqlRecords(options));
    return inTransaction(
      () => mysql.createConnection(connection),
      (tx, key) =>
        variant.feature === 'once'
          ? onceInTransaction(tx, key, { table }, () => 1)
          : lockInTransaction(tx, key, { table, fencing: true }),
    );
  };
  const feature = create();
  cleanUps.push(() => feature.close());
  return feature;
}

const started = (...args: Parameters<typeof featureOf>) => startAndUse(featureOf(...args));

const runSchema = (options: SchemaOptions) => migrate(mysqlSchema({ table, ...options }).join(';'));

async function tables(): Promise<string[]> {
  const [rows] = await admin.query<RowDataPacket[]>(`SHOW TABLES LIKE '${table}%'`);
  return rows.map((row) => String(Object.values(row)[0])).sort();
}

describe.each(FEATURES)('%j', (variant) => {
  it('works for a user without CREATE after the command that its error advises', async () => {
    const error = await failureOf(featureOf(variant, urlOf('app')).start());
    expect(error).toMatchObject({ code: LockErrorCode.Options, message: expect.stringContaining('mysqlSchema({') });
    const sql = await printedSchema(...advisedArguments(error));
    await migrate(sql + sql);
    await started(variant, urlOf('app'));
  });

  it('refuses a table that is not InnoDB', async () => {
    await runSchema(variant);
    const [name] = await tables();
    await migrate(`ALTER TABLE ${name} ENGINE = MyISAM`);
    await expect(featureOf(variant, backend.url).start()).rejects.toMatchObject({
      code: LockErrorCode.Options,
      message: expect.stringContaining(`ALTER TABLE \`${name}\` ENGINE=InnoDB`),
    });
  });
});

describe.each(STORES)('the store for %j', (variant) => {
  it('restores its tables after a drop, with one warning', async () => {
    const feature = await started(variant, backend.url);
    const created = await tables();
    await migrate(`DROP TABLE ${created.join()}`);
    await Promise.all([feature.use(), feature.use(), feature.use()]);
    expect(await tables()).toEqual(created);
    expect(feature.warnings).toEqual([recreated(table)]);
  });

  it('reports a drop as an outage with createTable: false, until the advised command is run', async () => {
    await runSchema({ ...variant, grantTo: 'app' });
    const feature = await started(variant, urlOf('app'), false);
    await migrate(`DROP TABLE ${(await tables()).join()}`);
    const error = await failureOf(feature.use());
    expect(error).toMatchObject({ code: LockErrorCode.Store, retryable: false });
    await migrate(await printedSchema(...advisedArguments(error)));
    await feature.use();
  });

  it('starts in several processes at once, with sql_safe_updates', async () => {
    await admin.query('SET GLOBAL sql_safe_updates = ON');
    cleanUps.push(() => admin.query('SET GLOBAL sql_safe_updates = OFF'));
    await Promise.all([1, 2, 3].map(() => started(variant, backend.url)));
  });
});

it('new connections use the current password of the pool', async () => {
  await migrate(`CREATE USER ${table} IDENTIFIED BY 'secret' REQUIRE SSL`);
  await runSchema({ grantTo: `${table}@%` });
  const pool = createPool(urlOf(table));
  const feature = locks(mysqlStore({ ...TIMEOUTS, pool, table }));
  cleanUps.push(
    () => pool.promise().end(),
    () => feature.close(),
  );
  await feature.start();
  await migrate(`ALTER USER ${table} IDENTIFIED BY 'second'`);
  (pool.config as { connectionConfig: { password: string } }).connectionConfig.password = 'second';
  // The store has one connection so far.
  await Promise.all([1, 2, 3].map(() => feature.use()));
  // The calls can finish on that connection while the next one is still logging in.
  await until(async () => {
    const [sessions] = await admin.query<RowDataPacket[]>(
      'SELECT id FROM information_schema.processlist WHERE user = ?',
      [table],
    );
    return sessions.length > 1;
  });
});

const client = findBinary('mariadb') ?? findBinary('mysql');
if (client) {
  it('the command-line client runs the printed SQL', async () => {
    const input = await printedSchema('mariadb', '--table', table, '--grant', 'app');
    const { port } = new URL(backend.directUrl);
    execFileSync(client, ['--no-defaults', '--host=127.0.0.1', `--port=${port}`, '--user=root', 'shop'], { input });
    await started({ feature: 'locks' }, urlOf('app'), false);
  });
}
