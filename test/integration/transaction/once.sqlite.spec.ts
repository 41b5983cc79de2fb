import { afterAll, afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import Database from 'better-sqlite3';
import { drizzle } from 'drizzle-orm/better-sqlite3';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LockContendedError } from '../../../lib/index.js';
import { sqliteSchema } from '../../../lib/stores/sql/sqlite/index.js';
import { fakeLockService } from '../../../lib/testing/index.js';
import { onceInTransaction } from '../../../lib/transaction/index.js';
import { nextTurn } from '../../support/time.js';
import { onceRepeats } from './repeats.js';

const folder = mkdtempSync(join(tmpdir(), 'once-'));
const file = join(folder, 'shop.db');
const connections = [new Database(file), new Database(file, { timeout: 50 })] as const;
const [first, second] = connections;
first.exec('PRAGMA journal_mode = WAL; CREATE TABLE effect (id TEXT)');
for (const statement of sqliteSchema({ feature: 'once' })) first.exec(statement);
afterAll(() => {
  for (const connection of connections) connection.close();
  rmSync(folder, { recursive: true });
});

async function pay(connection: Database.Database, fail = false, begin = 'BEGIN IMMEDIATE') {
  connection.exec(begin);
  try {
    const result = await onceInTransaction(connection, 'callback', async () => {
      connection.prepare('INSERT INTO effect VALUES (?)').run('paid');
      await new Promise(setImmediate);
      if (fail) throw new Error('after its effect');
      return { at: new Date(7) };
    });
    connection.exec('COMMIT');
    return result;
  } catch (error) {
    connection.exec('ROLLBACK');
    throw error;
  }
}

it('runs the callback once per key in an SQLite transaction, and again after a rollback', async () => {
  await expect(pay(first, true)).rejects.toThrow('after its effect');
  const paying = pay(first);
  await expect(pay(second, false, 'BEGIN')).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
  expect(await paying).toEqual({ first: true, result: { at: new Date(7) } });
  expect(await pay(second)).toEqual({ first: false, result: { at: new Date(7) } });
  expect(first.prepare('SELECT count(*) AS count FROM effect').get()).toEqual({ count: 1 });
  await expect(onceInTransaction(first, 'k', () => 1)).rejects.toThrow(
    /no transaction open. Run BEGIN IMMEDIATE first/,
  );
});

onceRepeats(() => ({
  tx: () => first,
  async sql(text) {
    const statement = first.prepare<[], Record<string, unknown>>(text);
    return statement.reader ? statement.all() : [{ ...statement.run() }];
  },
}));

describe('the advice to run BEGIN IMMEDIATE', () => {
  const refusal = (tx: object) => onceInTransaction(tx as never, 'k', () => 1);

  it.each([
    ['a connection', () => refusal(first)],
    ['a connection that does not report its state', () => refusal({ prepare: first.prepare.bind(first), exec() {} })],
    ['a transaction of Drizzle', () => drizzle(first).transaction((tx) => [refusal(tx)])[0]],
  ])('includes a lock for %s', async (_, refuse) => {
    await expect(refuse()).rejects.toThrow(
      /BEGIN IMMEDIATE.* one lock, with one key, around all such transactions and other writes/,
    );
  });

  it('lets concurrent requests commit, each on a connection of its own', async () => {
    const locks = fakeLockService();
    async function handle(event: string) {
      const connection = new Database(file, { timeout: 50 });
      try {
        return await locks.withLock('sqlite', async () => {
          connection.exec('BEGIN IMMEDIATE');
          const { result } = await onceInTransaction(connection, event, () => nextTurn().then(() => event));
          connection.exec('COMMIT');
          return result;
        });
      } finally {
        connection.close();
      }
    }
    const events = ['event:1', 'event:2', 'event:3', 'event:4'];
    expect(await Promise.all(events.map(handle))).toEqual(events);
  });
});

it('refuses a synchronous transaction, which commits before the callback could run', async () => {
  const callback = jest.fn();
  const [call] = first.transaction(() => [onceInTransaction(first, 'synchronous', callback)])();
  await expect(call).rejects.toThrow('no transaction open');
  expect(callback).not.toHaveBeenCalled();
});

describe('within one transaction', () => {
  beforeEach(() => void first.exec('BEGIN IMMEDIATE'));
  afterEach(() => void first.exec('ROLLBACK'));

  class User {
    constructor(readonly hash: string) {}
  }

  it('runs the callback once for concurrent calls', async () => {
    const calls = ['a', 'b'].map((result) => onceInTransaction(first, 'k', async () => result));
    expect(await Promise.all(calls)).toEqual([
      { first: true, result: 'a' },
      { first: false, result: 'a' },
    ]);
  });

  it('rejects the calls that are queued behind a failure', async () => {
    const calls = [
      onceInTransaction(first, 'a', () => Promise.reject(new Error('down'))),
      onceInTransaction(first, 'b', () => 1),
    ];
    expect(await Promise.allSettled(calls)).toMatchObject([{ status: 'rejected' }, { status: 'rejected' }]);
  });

  it('rejects the calls that are queued behind contention, because they would not notice a rollback', async () => {
    const calls = [
      onceInTransaction(first, 'a', () => Promise.reject(new LockContendedError({ key: 'stock', waited: 0 }))),
      onceInTransaction(first, 'b', () => 1),
    ];
    expect(await Promise.allSettled(calls)).toMatchObject([{ status: 'rejected' }, { status: 'rejected' }]);
  });

  it('replays a result until retain has passed', async () => {
    using now = jest.spyOn(Date, 'now');
    const results = [];
    for (const minutes of [0, 59, 61]) {
      now.mockReturnValue(minutes * 60_000);
      results.push((await onceInTransaction(first, 'k', { retain: '1h' }, () => minutes)).result);
    }
    expect(results).toEqual([0, 0, 61]);
  });

  it('keeps one key in two tables apart', async () => {
    for (const statement of sqliteSchema({ feature: 'once', table: 'refunds' })) first.exec(statement);
    await onceInTransaction(first, 'k', () => 'paid');
    expect((await onceInTransaction(first, 'k', { table: 'refunds' }, () => 'refunded')).result).toBe('refunded');
  });

  it('runs a nested call with another key', async () => {
    const { result } = await onceInTransaction(first, 'a', () => onceInTransaction(first, 'b', () => 1));
    expect(result).toEqual({ first: true, result: 1 });
  });

  it('refuses a nested call with the same key', async () => {
    await expect(onceInTransaction(first, 'k', () => onceInTransaction(first, 'k', () => 1))).rejects.toThrow(
      'uses the same key again',
    );
  });

  it('returns an entity to the first call only, and does not store it', async () => {
    const call = () => onceInTransaction(first, 'k', () => new User('secret'));
    expect(await call()).toStrictEqual({ first: true, result: new User('secret') });
    expect(await call()).toStrictEqual({ first: false, result: undefined });
  });

  it('escapes control characters of the key in its warning', async () => {
    using warn = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
    // The warning is logged once for each class.
    class Invoice extends User {}
    await onceInTransaction(first, 'k\nforged', () => new Invoice('secret'));
    expect(warn).toHaveBeenCalledWith(expect.stringContaining('"k\\u000aforged"'));
  });

  it('refuses what serialize returns unless it is plain data, and does not run again unless the caller rolls back', async () => {
    const codec = { serialize: (user: User) => user, deserialize: (user: User) => user };
    const call = () => onceInTransaction(first, 'k', codec, () => new User('secret'));
    await expect(call()).rejects.toThrow('serialize(result) is an instance of User');
    await expect(call()).rejects.toMatchObject({ code: 'IDEMPOTENCY_NOT_REPLAYABLE' });
  });

  it('rebuilds an entity with serialize and deserialize', async () => {
    const codec = { serialize: (user: User) => user.hash, deserialize: (hash: string) => new User(hash) };
    await onceInTransaction(first, 'k', codec, () => new User('a'));
    expect((await onceInTransaction(first, 'k', codec, () => new User('b'))).result).toStrictEqual(new User('a'));
  });
});
