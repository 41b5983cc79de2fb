import { describe, expect, it } from '@jest/globals';
import Database from 'better-sqlite3';
import { setTimeout as sleep } from 'node:timers/promises';
import { leaseDeadline } from '../../../../lib/core/contract/index.js';
import { sqliteRecords, type SqliteDriver, type SqliteStoreOptions } from '../../../../lib/stores/sql/sqlite/index.js';
import { until } from '../../../support/time.js';
import { HOUR, untilQueued } from '../sql/sql-fixture.js';
import { ageLeases, count, hold, opened, request, stranger, useSqliteFile } from './sqlite-fixture.js';

/** A ticket lasts ten poll intervals, so a waiter keeps its position through a stall. */
const LASTING_TICKETS = { pollInterval: 1_000 };

useSqliteFile();

describe('a lease in an SQLite file', () => {
  it('is lost once it expires, even if nobody has acquired the key', async () => {
    const store = await opened();
    const late = await hold(store, 'k');
    ageLeases(HOUR);
    expect(await store.inspect('k')).toBeUndefined();
    expect(await store.forceRelease('k')).toBe(false);
    expect(await store.renew!([{ hold: late, ttl: 1_000 }])).toEqual(['lost']);
    expect(await late.release()).toBe(false);
  });

  it('is valid from the start of the successful attempt, minus drift, and is extended by a renewal', async () => {
    const store = await opened();
    const before = performance.now();
    const held = await hold(store, 'k', { ttl: 10_000 });
    const after = performance.now();
    expect(held.validUntil).toBeGreaterThanOrEqual(before + 9_898);
    expect(held.validUntil).toBeLessThanOrEqual(after + 9_898);
    const renewing = performance.now();
    expect(await store.renew!([{ hold: held, ttl: 60_000 }])).toEqual(['renewed']);
    expect(held.validUntil).toBeGreaterThanOrEqual(renewing + 59_398);
    expect((await store.inspect('k'))!.remaining).toBeGreaterThan(10_000);
  });

  it('counts from before its first statement, however long the file takes', async () => {
    let sentAt: number | undefined;
    class Observed extends Database {
      constructor(filename: string, options?: Database.Options) {
        const verbose = (sql: unknown) => String(sql).includes('observed key') && (sentAt ??= performance.now());
        super(filename, { ...options, verbose });
      }
    }
    const store = await opened({ driver: Observed as unknown as SqliteDriver });
    const { validUntil } = await hold(store, 'observed key', { ttl: HOUR });
    expect(validUntil).toBeLessThanOrEqual(leaseDeadline(sentAt!, HOUR));
  });

  it('starts when the file is no longer busy, not when the call was made', async () => {
    const store = await opened();
    const other = stranger();
    other.exec('BEGIN IMMEDIATE');
    const acquiring = hold(store, 'k', { ttl: 1_000 });
    await sleep(50);
    const freed = performance.now();
    other.exec('ROLLBACK');
    expect((await acquiring).validUntil).toBeGreaterThanOrEqual(freed + 988);
  });

  it('is renewed in batches with one ordered result each, and is never recreated', async () => {
    const store = await opened();
    const holds = await Promise.all(Array.from({ length: 1_201 }, (_, index) => hold(store, `k${index}`)));
    await store.forceRelease('k0');
    await store.forceRelease('k1200');
    const outcomes = await store.renew!(holds.map((held) => ({ hold: held, ttl: 5_000 })));
    expect(outcomes).toEqual(holds.map((_, index) => (index === 0 || index === 1_200 ? 'lost' : 'renewed')));
    expect(count('distributed_lock')).toBe(1_199);
  });

  it('is granted again to its owner although another waits for it', async () => {
    const store = await opened(LASTING_TICKETS);
    const first = request('k');
    await store.acquire(first);
    const waiting = hold(store, 'k', { wait: true });
    await untilQueued(store, 'k');
    await (await hold(store, 'k', first)).release();
    await waiting;
  });

  it('restarts when its owner retries', async () => {
    const store = await opened();
    const { owner } = await hold(store, 'k');
    ageLeases(HOUR / 2);
    await hold(store, 'k', { owner });
    expect((await store.inspect('k'))!.remaining).toBeGreaterThan(HOUR / 2);
  });

  it('gets a larger token than all earlier ones, across keys and after the clock was set back', async () => {
    const store = await opened();
    let last = 0n;
    for (const key of ['a', 'b', 'a', 'c']) {
      const held = await hold(store, key);
      expect(held.fence!).toBeGreaterThan(last);
      expect(held.fence!).toBeLessThan(2n ** 53n);
      last = held.fence!;
      await held.release();
    }
    // As if all of that had happened with a clock that was an hour ahead.
    stranger().exec('UPDATE distributed_lock_fence SET last = last + 3600000000');
    expect((await hold(store, 'a')).fence).toBeGreaterThan(last + 3_600_000_000n);
    expect((await hold(store, 'b')).fence).toBeGreaterThan(last + 3_600_000_000n);
  });

  it('reports its holder, age, remaining time and number of waiters', async () => {
    const store = await opened(LASTING_TICKETS);
    const held = await hold(store, 'k', { ttl: 10_000, label: 'host:1' });
    const controller = new AbortController();
    const waiting = store.acquire(request('k', { wait: true, signal: controller.signal })).catch(() => 'left');
    await untilQueued(store, 'k');
    ageLeases(60);
    const seen = await store.inspect('k');
    expect(seen).toMatchObject({ owner: held.owner, label: 'host:1', waiters: 1, fence: held.fence });
    expect(seen!.age).toBeGreaterThanOrEqual(60);
    expect(seen!.age! + seen!.remaining!).toBe(10_000);
    controller.abort();
    expect(await waiting).toBe('left');
    expect(await store.inspect('k')).toMatchObject({ waiters: 0 });
  });
});

describe('rows left by crashed processes', () => {
  const NOW = `CAST(unixepoch('subsec') * 1000 AS INTEGER)`;

  it('are swept when a store opens, and live rows are kept', async () => {
    await (await opened()).close();
    stranger().exec(`
      WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 400)
      INSERT INTO distributed_lock SELECT 'dead' || i, 'o' || i, 'l', NULL, i, 0, ${NOW} - 1 FROM n;
      INSERT INTO distributed_lock VALUES ('live', 'o', 'l', NULL, 1, 0, ${NOW} + 60000);
      INSERT INTO distributed_lock_waiter (key, owner, expires_at) VALUES ('live', 'gone', ${NOW} - 1);
      INSERT INTO distributed_lock_waiter (key, owner, expires_at) VALUES ('live', 'there', ${NOW} + 60000);`);
    const store = await opened();
    expect(count('distributed_lock')).toBe(1);
    expect(count('distributed_lock_waiter')).toBe(1);
    expect(await store.inspect('live')).toMatchObject({ owner: 'o', waiters: 1 });
  });

  it('are swept in batches when there are many', async () => {
    await (await opened()).close();
    stranger().exec(`
      WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1200)
      INSERT INTO distributed_lock SELECT 'dead' || i, 'o' || i, 'l', NULL, i, 0, 1 FROM n;`);
    const store = await opened();
    const left = stranger().prepare('SELECT COUNT(*) FROM distributed_lock').pluck();
    expect(left.get()).toBe(700);
    await until(async () => {
      await (await hold(store, 'k')).release();
      return left.get() !== 700;
    });
    expect(count('distributed_lock')).toBe(200);
  });

  it('do not accumulate after many keys were locked and released', async () => {
    const store = await opened();
    for (let index = 0; index < 50; index += 1) await (await hold(store, `k${index}`)).release();
    expect(['distributed_lock', 'distributed_lock_waiter'].map(count)).toEqual([0, 0]);
  });
});

/** A driver whose SQLite reads the wall clock `seconds` off. */
const steppedBy = (seconds: number): SqliteStoreOptions['driver'] =>
  class extends Database {
    constructor(...args: ConstructorParameters<typeof Database>) {
      super(...args);
      this.function('unixepoch', { varargs: true }, () => Date.now() / 1_000 + seconds);
    }
  } as unknown as SqliteStoreOptions['driver'];

describe('the host clock', () => {
  it('is the same for processes with different wall clocks, so a step neither frees nor keeps a key', async () => {
    const holder = await opened();
    const held = await hold(holder, 'a');
    for (const step of [3_600, -3_600]) {
      const other = await opened({ driver: steppedBy(step) });
      expect((await other.acquire(request('a'))).acquired).toBe(false);
      // Nobody renews this one.
      await hold(other, `b${step}`, { ttl: 60_000 });
      expect((await holder.acquire(request(`b${step}`))).acquired).toBe(false);
      ageLeases(60_000);
      expect(await (await hold(holder, `b${step}`)).release()).toBe(true);
    }
    expect(await held.release()).toBe(true);
  });

  it('restarts at each boot: earlier locks are free at once, and tokens still increase', async () => {
    const before = await opened();
    const old = await hold(before, 'a');
    stranger().exec(`UPDATE distributed_lock_clock SET boot = 'an earlier one', started_at = started_at + 86400000`);
    const after = await opened();
    const next = await hold(after, 'a');
    expect(next.fence).toBeGreaterThan(old.fence as bigint);
    expect(count('distributed_lock_clock')).toBe(1);
    expect(await old.release()).toBe(false);
    expect(await next.release()).toBe(true);
  });

  it('frees nothing in a file that has wall clock times and no clock row', async () => {
    await hold(await opened(), 'a');
    stranger().exec('DROP TABLE distributed_lock_clock');
    expect((await (await opened()).acquire(request('a'))).acquired).toBe(false);
  });
});

it('a record is retained for longer than a 32-bit number of milliseconds', async () => {
  const database = stranger();
  const records = sqliteRecords({ database });
  try {
    await records.open();
    await records.acquire('key', 'owner', '', HOUR);
    await records.complete('key', 'owner', 1, 366 * 24 * HOUR);
  } finally {
    await records.close();
  }
  const lasting = database.prepare('SELECT 1 FROM idempotency_record WHERE expires_at > ?');
  expect(lasting.all(Date.now() + 365 * 24 * HOUR)).toHaveLength(1);
});
