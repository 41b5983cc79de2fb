import { rmSync } from 'node:fs';
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import Database from 'better-sqlite3';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { sqliteRecords, sqliteStore } from '../../../../lib/stores/sql/sqlite/index.js';
import { onceInTransaction } from '../../../../lib/transaction/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { failureOf } from '../../../support/failure.js';
import { printedSchema } from '../../../support/stores/hosted-sql.js';
import { inProduction } from '../../../support/stores/in-production.js';
import { SqliteBackend } from '../../../support/stores/sqlite-backend.js';
import {
  advisedArguments,
  expectDropRefused,
  locks,
  records,
  recreated,
  startAndUse,
  type Feature,
} from '../sql/sql-features.js';

const table = 'mine';
let backend: SqliteBackend;
let database: Database.Database;
let feature: Feature | undefined;

beforeEach(() => {
  backend = new SqliteBackend();
  database = new Database(backend.filename);
});
afterEach(async () => {
  await feature?.close();
  database.close();
  backend.stop();
});

const cleanUps = useCleanUps();

const runAdvised = async (error: unknown) => database.exec(await printedSchema(...advisedArguments(error)));

describe.each([
  [
    'locks',
    (createTable: boolean, more?: object) =>
      locks(sqliteStore({ filename: backend.filename, table, createTable, ...more })),
  ],
  [
    'records',
    (createTable: boolean, more?: object) =>
      records(sqliteRecords({ filename: backend.filename, table, createTable, ...more })),
  ],
])('%s', (_name, create) => {
  it.each([
    ['a dropped table', () => database.exec(`DROP TABLE ${table}`)],
    ['a deleted file', () => ['', '-wal', '-shm'].forEach((suffix) => rmSync(backend.filename + suffix))],
  ])('restores %s, with one warning', async (_, drop) => {
    feature = create(true);
    await feature.start();
    drop();
    await Promise.all([feature.use(), feature.use(), feature.use()]);
    expect(feature.warnings).toEqual([recreated(table)]);
  });

  it('refuses calls after the drop of its table outside development and tests', async () => {
    inProduction(cleanUps);
    const start = (options?: object): Promise<Feature> => {
      const created = create(true, options);
      cleanUps.push(() => created.close());
      return startAndUse(created);
    };
    await expectDropRefused(start, () => database.exec(`DROP TABLE ${table}`));
  });

  it('advises the command that creates its tables, at start-up and after a drop', async () => {
    feature = create(false);
    const atStart = await failureOf(feature.start());
    expect(atStart).toMatchObject({ code: LockErrorCode.Options });
    await runAdvised(atStart);
    await feature.start();
    database.exec(`DROP TABLE ${table}`);
    for (let call = 0; call < 2; call += 1)
      await expect(feature.use()).rejects.toMatchObject({ code: LockErrorCode.Store, retryable: false });
    await runAdvised(await failureOf(feature.use()));
    await feature.use();
  });
});

it('flushes the completion of a record, which has to outlast a power failure, and no lease', async () => {
  const connections: Database.Database[] = [];
  class Driver extends Database {
    constructor(file: string) {
      super(file);
      connections.push(this);
    }
  }
  feature = records(sqliteRecords({ filename: backend.filename, table, driver: Driver }));
  await feature.start();
  const connection = connections[0]!;
  connection.exec('CREATE TEMP TABLE seen (level)');
  for (const event of ['INSERT', 'UPDATE']) {
    connection.exec(`CREATE TEMP TRIGGER on_${event} AFTER ${event} ON ${table}
      BEGIN INSERT INTO seen SELECT synchronous FROM pragma_synchronous; END`);
  }
  await feature.use();
  await feature.use();
  const [NORMAL, FULL] = [1, 2];
  expect(connection.prepare('SELECT level FROM seen').pluck().all()).toEqual([NORMAL, FULL, NORMAL, FULL]);
});

it('keeps idempotency records across a reboot', async () => {
  const before = sqliteRecords({ filename: backend.filename });
  await before.open();
  await before.acquire('key', 'first', 'fingerprint', 60_000);
  await before.complete('key', 'first', 'paid', 60_000);
  await before.close();
  database.exec(`UPDATE idempotency_record_clock SET boot = 'an earlier boot'`);

  const after = sqliteRecords({ filename: backend.filename });
  await after.open();
  const found = await after.acquire('key', 'second', 'fingerprint', 60_000).finally(() => after.close());
  expect(found).toMatchObject({ state: 'completed', response: 'paid' });
});

it('does not overwrite a record that another process writes just before the transaction begins', async () => {
  let beforeBegin = (): unknown => undefined;
  class Overtaken extends Database {
    constructor(file: string, options?: object) {
      super(file, { ...options, verbose: (text) => String(text).startsWith('BEGIN') && beforeBegin() });
    }
  }
  const store = sqliteRecords({ filename: backend.filename, table, driver: Overtaken });
  feature = records(store);
  await store.open();
  beforeBegin = () => database.exec(`INSERT INTO ${table} VALUES ('key', 'first', 'theirs', NULL, 1e15)`);

  expect(await store.acquire('key', 'second', 'mine', 60_000)).toEqual({ state: 'in-flight', fingerprint: 'theirs' });
});

it('onceInTransaction() advises the command that creates its table', async () => {
  const once = () => onceInTransaction(database, 'key', { table }, () => 1);
  database.exec('BEGIN IMMEDIATE');
  const error = await failureOf(once());
  expect(error).toMatchObject({ code: LockErrorCode.Options });
  await runAdvised(error);
  expect(await once()).toEqual({ first: true, result: 1 });
});
