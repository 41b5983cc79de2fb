import { expect } from '@jest/globals';
import { modeOf, type LockStore, type RecordStore } from '../../../../lib/core/contract/index.js';
import { detailOf, LockErrorCode } from '../../../../lib/core/errors/index.js';
import { fencedRow } from '../../../../lib/fencing/index.js';
import { fakeLockService } from '../../../../lib/testing/index.js';
import { lockInTransaction, onceInTransaction, type SqlClient } from '../../../../lib/transaction/index.js';
import { storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { failureOf } from '../../../support/failure.js';
import { request, take } from '../../../support/stores/requests.js';
import { until } from '../../../support/time.js';
import { useLocks, useRecords } from './large-tables.js';
import { HOUR } from './sql-fixture.js';

export const cleanUps = useCleanUps();
const open = storeOpener(cleanUps);

/** The features on one database, which has the tables of the transaction features and a table `account`. */
export interface Database {
  store(): LockStore;
  records(): RecordStore;
  /** Opens a connection of the application, which the clean-ups close. */
  connect(): Promise<SqlClient & { query(text: string): Promise<unknown> }>;
  /** Counts the rows of a table, as the administrator. */
  count(table: string): Promise<number>;
}

/** What a server setting does to the features. Those without an error must do their work. */
export interface Outcome {
  /** The error of each store's start-up. */
  readonly refused?: RegExp;
  /** The error of the features that run in the application's transaction. */
  readonly inTransaction?: RegExp;
  /** The setting that the only warning of each store names, and the start of its remedy. */
  readonly warnsOf?: { readonly setting: string; readonly fix: string };
}

export async function expectOutcome(database: Database, outcome: Outcome): Promise<void> {
  await expectStores(database, outcome);
  const used = expectTransactionFeatures(database);
  if (outcome.inTransaction) expect(detailOf(await failureOf(used))).toMatch(outcome.inTransaction);
  else await used;
}

async function expectStores(database: Database, { refused, warnsOf }: Outcome): Promise<void> {
  if (refused) {
    expect((await failureOf(open(database.store()))).message).toMatch(refused);
    expect((await failureOf(open(database.records()))).message).toMatch(refused);
    return;
  }
  await expectWarnings(database, warnsOf);
  await expectSweeps(database);
  await useLocks(database.store());
  await useRecords(database.records());
  await expectRenewals(database);
  await expectOneJob(database);
}

async function expectWarnings(database: Database, warning: Outcome['warnsOf']): Promise<void> {
  const [store, records] = [database.store(), database.records()];
  const warnings: string[] = [];
  records.onWarning = (warning) => warnings.push(warning);
  await open(store);
  await open(records);

  expect([...(store.warnings ?? []), ...warnings]).toEqual(
    (warning ? ['a held lock can be granted again', 'a completed call can run again'] : []).map((consequence) =>
      expect.stringMatching(new RegExp(`has ${warning?.setting}, so a crash .* ${consequence}\\. ${warning?.fix}`)),
    ),
  );
}

/** Leaves an expired row in each table, for the first sweep of a new store, and a lease that it must spare. */
async function expectSweeps(database: Database): Promise<void> {
  const [crashed, records] = [await open(database.store()), await open(database.records())];
  await take(crashed, 'expired', { ttl: 1 });
  await records.acquire('expired', 'owner', '', HOUR);
  await records.acquire('crashed', 'owner', '', 1);
  await records.complete('expired', 'owner', null, 1);

  await until(async () => {
    const [store, next] = [await open(database.store()), await open(database.records())];
    await next.acquire('trigger', 'owner', '', HOUR);
    await next.release('trigger', 'owner');
    await Promise.all([store.close(), next.close()]);
    return (await database.count('distributed_lock')) === 0 && (await database.count('idempotency_record')) <= 1;
  }, 10_000);
  expect(await records.acquire('crashed', 'next', '', HOUR)).toEqual({ state: 'acquired', isTakeover: true });
  await records.release('crashed', 'next');
}

/** Renews several locks and permits together, and expects that they keep another process out. */
async function expectRenewals(database: Database): Promise<void> {
  const [store, other] = [await open(database.store()), await open(database.store())];
  const permit = { mode: modeOf(2), ttl: HOUR };
  const keys = ['a', 'b', "it's \\ ü"];
  const holds = await Promise.all([
    ...keys.map((key) => take(store, key, { ttl: HOUR })),
    take(store, 'permits', permit),
    take(store, 'permits', permit),
  ]);

  expect(await store.renew!(holds.map((hold) => ({ hold, ttl: 3 * HOUR })))).toEqual(holds.map(() => 'renewed'));

  for (const key of [...keys, 'permits']) {
    expect((await other.inspect(key))?.remaining).toBeGreaterThan(2 * HOUR);
    expect(await other.acquire(request(key, key === 'permits' ? permit : {}))).toMatchObject({ acquired: false });
  }
  for (const hold of holds) expect(await hold.release()).toBe(true);
}

async function expectOneJob(database: Database): Promise<void> {
  const instances = [0, 1].map(() => fakeLockService({ store: database.store() }));
  cleanUps.push(
    ...instances.map(
      ({ runtime }) =>
        () =>
          runtime.engine.close(0),
    ),
  );
  const tick = new Date();

  const results = await Promise.all(instances.map((locks) => locks.runJob('report', { tick }, () => 'ran')));

  expect(results.filter(Boolean)).toEqual(['ran']);
}

async function expectTransactionFeatures(database: Database): Promise<void> {
  const [first, second] = [await database.connect(), await database.connect()];
  const deposit = async (tx: SqlClient) => {
    const { fencingToken } = await lockInTransaction(tx, 'account', { fencing: true });
    const account = fencedRow(tx, fencingToken!, { table: 'account', where: { id: 1 } });
    return onceInTransaction(tx, 'deposit', async () => {
      await account.read(['balance']);
      await account.update({ balance: 10 });
      return 'deposited';
    });
  };

  for (const tx of [first, second]) await tx.query('START TRANSACTION');
  expect(await deposit(first)).toEqual({ first: true, result: 'deposited' });
  await expect(lockInTransaction(second, 'account', { wait: 0 })).rejects.toMatchObject({
    code: LockErrorCode.Contended,
  });
  await second.query('ROLLBACK');
  await first.query('COMMIT');
  await second.query('START TRANSACTION');
  expect(await deposit(second)).toEqual({ first: false, result: 'deposited' });
  await second.query('COMMIT');
}
