import { expect } from '@jest/globals';
import type { LockStore, RecordStore } from '../../../../lib/core/contract/index.js';
import { fencedRow } from '../../../../lib/fencing/index.js';
import { onceInTransaction, type SqlClient } from '../../../../lib/transaction/index.js';
import { examples, statements } from '../../../support/documentation.js';
import { newOwner, take } from '../../../support/stores/requests.js';
import { until } from '../../../support/time.js';
import type { Feature } from './sql-features.js';
import { HOUR, untilQueued } from './sql-fixture.js';

export const ROWS = 200_000;
/** The most rows that a whole workload may read. One scan exceeds it. */
export const MAX_ROWS_READ = ROWS / 2;

/** Starts a store, uses every operation but `list()`, and closes it. */
export async function useLocks(store: LockStore): Promise<void> {
  try {
    await store.open();
    for (const mode of [
      { kind: 'exclusive', limit: 1 },
      { kind: 'shared', limit: Infinity },
    ] as const) {
      const first = await take(store, 'key', { ttl: HOUR });
      const waiting = take(store, 'key', { mode, wait: true });
      await untilQueued(store, 'key');
      await first.release();
      const hold = await waiting;
      await store.renew!([{ hold, ttl: HOUR }]);
      await hold.release();
    }
    const holds = await Promise.all(Array.from({ length: 500 }, (_, index) => take(store, `batch:${index}`)));
    await store.renew!(holds.map((hold) => ({ hold, ttl: HOUR })));
    await Promise.all(holds.map((hold) => hold.release()));

    const { owner: from } = await take(store, 'key');
    await store.transfer!({ key: 'key', from, owner: newOwner(), label: '', ttl: HOUR });
    await store.abandon('key', from);
    expect(await store.forceRelease('key')).toBe(true);
  } finally {
    await store.close();
  }
}

/** Starts a store, uses every operation, and closes it. */
export async function useRecords(store: RecordStore): Promise<void> {
  const key = newOwner();
  try {
    await store.open();
    for (const owner of ['first', 'second']) await store.acquire(key, owner, '', HOUR);
    await store.release(key, 'first');
    await store.acquire(key, 'second', '', HOUR);
    await store.extend(key, 'second', HOUR);
    expect(await store.complete(key, 'second', 1, HOUR)).toBe(true);
  } finally {
    await store.close();
  }
}

/** Runs and replays a call that updates a row of the table `account`. */
export async function useOnceAndFence(tx: SqlClient): Promise<void> {
  const key = newOwner();
  const account = fencedRow(tx, 1n, { table: 'account', where: { id: ROWS } });
  await onceInTransaction(tx, key, async () => {
    await account.read(['balance']);
    await account.update({ balance: 1 });
  });
  expect(await onceInTransaction(tx, key, () => 1)).toMatchObject({ first: false });
}

/** Returns the statements with which the guides delete old rows. */
export function documentedCleanUps(dialect: string): string[] {
  const found = examples('sql')
    .filter(({ info }) => info === dialect)
    .flatMap(({ code }) => statements(code))
    .filter((text) => /^DELETE/m.test(text));
  expect(found).not.toEqual([]);
  return found;
}

/** Makes calls until their sweeps have deleted every expired row, and closes the store. */
export async function sweepAll(feature: Feature, countExpired: () => number | Promise<number>): Promise<void> {
  try {
    await feature.start();
    await until(async () => {
      await feature.use();
      return (await countExpired()) === 0;
    });
  } finally {
    await feature.close();
  }
}
