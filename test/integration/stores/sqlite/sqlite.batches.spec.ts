import { expect, it } from '@jest/globals';
import Database from 'better-sqlite3';
import { mkdirSync, rmSync } from 'node:fs';
import { newOwner, take } from '../../../support/stores/requests.js';
import { batchCases, newKeys, releaseAll, takeAll } from '../batch-cases.js';
import { count, folder, opened, stranger, useSqliteFile } from './sqlite-fixture.js';

useSqliteFile();

batchCases({
  open: opened,
  expire: (key) => stranger().prepare('UPDATE distributed_lock SET expires_at = 0 WHERE key = ?').run(key),
  enqueue: (key) =>
    stranger()
      .prepare('INSERT INTO distributed_lock_waiter (key, owner, expires_at) VALUES (?, ?, 9e15)')
      .run(key, newOwner()),
});

it('commits concurrent acquisitions together, and also the releases, at most 128 at a time', async () => {
  let commits = 0;
  class Driver extends Database {
    constructor(file: string, options?: Database.Options) {
      super(file, { ...options, verbose: (text) => (commits += Number(text === 'COMMIT')) });
    }
  }
  const store = await opened({ driver: Driver });
  commits = 0;

  const holds = await takeAll(store, newKeys(200));
  expect(commits).toBe(2);
  expect(await releaseAll(holds)).not.toContain(false);
  expect(commits).toBe(4);
});

it('grants nothing of a batch that is rolled back', async () => {
  const store = await opened();
  stranger().exec(`CREATE TRIGGER refuse BEFORE INSERT ON distributed_lock WHEN new.key = 'bad'
    BEGIN SELECT RAISE(ABORT, 'refused'); END`);

  const results = await Promise.allSettled(['first', 'bad', 'last'].map((key) => take(store, key)));

  expect(results.filter(({ status }) => status === 'fulfilled')).toHaveLength(count('distributed_lock'));
  expect(await takeAll(store, newKeys(2))).toHaveLength(2);
});

it('repeats a whole batch while another connection is writing', async () => {
  const store = await opened();
  const other = stranger().exec('BEGIN IMMEDIATE');

  const holds = takeAll(store, newKeys(10));
  await new Promise(setImmediate);
  other.exec('COMMIT');

  expect(await holds).toHaveLength(10);
  expect(count('distributed_lock')).toBe(10);
});

it('does not add calls to a batch that has failed to connect', async () => {
  const store = await opened({ allowDataLoss: true });
  rmSync(folder, { recursive: true });
  await expect(takeAll(store, newKeys(2))).rejects.toThrow(/does not exist/);

  mkdirSync(folder);
  expect(await takeAll(store, newKeys(2))).toHaveLength(2);
});
