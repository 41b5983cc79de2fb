import { describe, expect, it } from '@jest/globals';
import Database from 'better-sqlite3';
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockOptionsError } from '../../../../lib/core/errors/index.js';
import { sqliteSchema, type SqliteStoreOptions } from '../../../../lib/stores/sql/sqlite/index.js';
import { count, filename, folder, hold, make, opened, request, stranger, useSqliteFile } from './sqlite-fixture.js';

useSqliteFile();

describe('an SQLite file that another connection keeps locked', () => {
  it('is unavailable after the command timeout, and never contended', async () => {
    const store = await opened({ commandTimeout: '300ms' });
    const held = await hold(store, 'k');
    const other = stranger();
    other.exec('BEGIN IMMEDIATE');
    const start = performance.now();
    const operations = [
      store.acquire(request('free')),
      store.acquire(request('k', { wait: true })),
      store.renew!([{ hold: held, ttl: 1_000 }]),
      store.abandon('k', 'nobody'),
      store.forceRelease('k'),
      held.release(),
    ];
    const results = await Promise.allSettled(operations);
    const took = performance.now() - start;
    for (const result of results) {
      expect(result).toMatchObject({
        reason: { code: 'LOCK_STORE', retryable: true, cause: { code: 'SQLITE_BUSY' } },
      });
    }
    expect(took).toBeGreaterThanOrEqual(300);
    // Readers are not disturbed, and it recovers by itself.
    expect(await store.inspect('k')).toMatchObject({ owner: held.owner });
    other.exec('COMMIT');
    expect(await held.release()).toBe(true);
  });

  it('delays a call without blocking the event loop', async () => {
    const busyTimeouts: (() => unknown)[] = [];
    class Observed extends Database {
      constructor(file: string, options?: Database.Options) {
        super(file, options);
        busyTimeouts.push(() => Number(this.pragma('busy_timeout', { simple: true })));
      }
    }
    const store = await opened({ driver: Observed });
    // SQLite's own busy handler would sleep on the main thread.
    expect(busyTimeouts.map((read) => read())).toEqual([0]);
    const other = stranger();
    other.exec('BEGIN IMMEDIATE');
    const acquiring = hold(store, 'k');
    expect(await Promise.race([acquiring, sleep(20, 'pending')])).toBe('pending');
    other.exec('COMMIT');
    expect(await (await acquiring).release()).toBe(true);
  });

  it('fails to open, and opens once it is unlocked', async () => {
    await opened();
    const other = stranger();
    other.exec('BEGIN EXCLUSIVE');
    const store = make({ commandTimeout: '100ms' });
    await expect(store.open()).rejects.toMatchObject({ code: 'LOCK_STORE', retryable: true });
    other.exec('COMMIT');
    await store.open();
    expect(await hold(store, 'k')).toMatchObject({ key: 'k' });
  });
});

describe('opening the store reports a problem with the file', () => {
  const failing = (options?: Partial<SqliteStoreOptions>) =>
    make(options)
      .open()
      .then(
        () => Promise.reject(new Error('it opened')),
        (error: unknown) => error,
      );

  it('a folder that does not exist', async () => {
    expect(await failing({ filename: join(folder, 'none/locks.db') })).toMatchObject({
      code: 'LOCK_STORE',
      retryable: false,
      message: expect.stringContaining(`does not exist: ${folder}/none`),
    });
    expect(existsSync(join(folder, 'none'))).toBe(false);
  });

  it('a folder in place of the file', async () => {
    mkdirSync(filename);
    expect(await failing()).toMatchObject({ retryable: false, message: expect.stringContaining('is a folder') });
  });

  it('a file that is not a database', async () => {
    writeFileSync(filename, 'name;price\n'.repeat(1_000));
    expect(await failing()).toMatchObject({
      code: 'LOCK_STORE',
      retryable: false,
      message: expect.stringContaining('is not an SQLite database'),
      cause: expect.objectContaining({ code: 'SQLITE_NOTADB' }),
    });
  });

  it('a corrupt file', async () => {
    await (await opened({ journalMode: 'keep' })).close();
    const store = new Database(filename);
    const size = (store.pragma('page_size', { simple: true }) as number) * 2;
    store.close();
    writeFileSync(filename, Buffer.alloc(size, 0xee), { flag: 'r+' });
    expect(await failing()).toMatchObject({ code: 'LOCK_STORE', retryable: false, cause: expect.anything() });
  });

  it('missing tables with createTable: false, until the schema is run', async () => {
    const error = await failing({ createTable: false, table: 'app_locks' });
    expect(error).toBeInstanceOf(LockOptionsError);
    expect(error).toMatchObject({
      message: expect.stringMatching(/"app_locks".*sqliteSchema/s),
      cause: expect.anything(),
    });
    stranger().exec(sqliteSchema({ table: 'app_locks' }).join(';'));
    const store = await opened({ createTable: false, table: 'app_locks' });
    await hold(store, 'k');
    expect(count('app_locks')).toBe(1);
  });

  it('an unrelated table of the same name, which is left unchanged', async () => {
    stranger().exec(`CREATE TABLE users (key TEXT, expires_at INTEGER); INSERT INTO users VALUES ('a', 0)`);
    expect(await failing({ table: 'users' })).toBeInstanceOf(LockOptionsError);
    expect(count('users')).toBe(1);
    expect(stranger().prepare('SELECT name FROM sqlite_schema').pluck().all()).toEqual(['users']);
  });

  it('no error when several stores open a new file concurrently', async () => {
    const all = await Promise.all(Array.from({ length: 8 }, () => opened()));
    const results = await Promise.all(all.map((store) => store.acquire(request('k'))));
    expect(results.filter(({ acquired }) => acquired)).toHaveLength(1);
  });
});

describe('an SQLite file that changes under the store', () => {
  it('is recreated after it was deleted, and the locks of the old file are lost', async () => {
    const store = await opened();
    const old = await hold(store, 'k');
    for (const name of readdirSync(folder)) rmSync(join(folder, name));
    const other = await opened();
    const next = await hold(other, 'k');
    expect(await store.acquire(request('k'))).toMatchObject({ acquired: false });
    expect(await store.renew!([{ hold: old, ttl: 1_000 }])).toEqual(['lost']);
    expect(await old.release()).toBe(false);
    expect(next.fence!).toBeGreaterThan(old.fence!);
  });

  it('has its dropped table recreated by the next call', async () => {
    const store = await opened();
    stranger().exec('DROP TABLE distributed_lock');
    expect(await hold(store, 'k')).toMatchObject({ key: 'k' });
  });
});

describe("the store's own connection", () => {
  it('can be opened with a driver class that the user loaded', async () => {
    let made = 0;
    class Mine extends Database {
      constructor(file: string, options?: Database.Options) {
        super(file, options);
        made += 1;
      }
    }
    const store = await opened({ driver: Mine });
    await hold(store, 'k');
    expect(made).toBe(1);
  });

  it('is closed with the store, so that the file can be moved or removed', async () => {
    const store = await opened();
    await hold(store, 'k');
    await store.close();
    // The last connection to close removes the log.
    expect(readdirSync(folder)).toEqual(['locks.db']);
  });
});
