// Before SQLite 3.51.3, commits are lost if the write-ahead log restarts during a checkpoint.
import { expect, it } from '@jest/globals';
import Database from 'better-sqlite3';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { filename, folder, hold, opened, stranger, useSqliteFile } from './sqlite-fixture.js';

useSqliteFile();

const MB = 2 ** 20;

/** Returns a driver that reports `version`, and calls `onCheckpoint` before each checkpoint that the store asks for. */
function driverOf(version: string, onCheckpoint: () => void = () => undefined) {
  const connections: Database.Database[] = [];
  class Driver extends Database {
    constructor(file: string, options?: Database.Options) {
      super(file, options);
      connections.push(this.function('sqlite_version', () => version));
    }

    override exec(text: string): this {
      if (text.includes('wal_checkpoint')) onCheckpoint();
      return super.exec(text);
    }
  }
  return { Driver, connections };
}

/** Writes about `size` MB to the log. */
async function write(store: Awaited<ReturnType<typeof opened>>, size: number): Promise<void> {
  for (let left = size; left > 0; left -= 1) await (await hold(store, 'k', { label: 'x'.repeat(MB) })).release();
}

it.each([
  ['3.47.2', false],
  ['3.51.2', false],
  ['3.51.3', true],
  ['3.53.0', true],
])('SQLite %s runs checkpoints by itself: %s', async (version, isAutomatic) => {
  const { Driver, connections } = driverOf(version);
  await opened({ driver: Driver });

  expect(connections[0]!.pragma('wal_autocheckpoint', { simple: true })).toBe(isAutomatic ? 1_000 : 0);
});

it('no other connection can restart the log during a checkpoint of the store', async () => {
  // A restart changes the salt in the log's header.
  const salt = (): string => readFileSync(`${filename}-wal`).toString('hex', 16, 24);
  const restarts: boolean[] = [];
  const { Driver } = driverOf('3.51.2', () => {
    const before = salt();
    other.exec(`PRAGMA wal_checkpoint; PRAGMA user_version = ${restarts.length + 1}`);
    restarts.push(salt() !== before);
  });
  const store = await opened({ driver: Driver });
  const other = stranger();

  await write(store, 6);

  expect(new Set(restarts)).toEqual(new Set([false]));
});

it('the log stays small with few checkpoints, also after one has failed', async () => {
  let checkpoints = 0;
  const { Driver } = driverOf('3.51.2', () => {
    if ((checkpoints += 1) === 1) throw new Error('disk I/O error');
  });
  const store = await opened({ driver: Driver });

  await write(store, 20);

  expect(statSync(`${filename}-wal`).size).toBeLessThan(7 * MB);
  expect(checkpoints).toBeLessThan(15);
  await store.close();
  // The last connection to close removes the log.
  expect(readdirSync(folder)).toEqual(['locks.db']);
});
