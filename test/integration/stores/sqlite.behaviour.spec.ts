import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import Database from 'better-sqlite3';
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { AcquireRequest, LockStore, QueueStatus, StoreHold } from '../../../lib/core/contract/index.js';
import { LockOptionsError } from '../../../lib/core/errors/index.js';
import { sqliteSchema, sqliteStore, type SqliteStoreOptions } from '../../../lib/stores/sql/sqlite/index.js';
import { until } from '../../support/time.js';
import { HOUR, TIMEOUTS, untilQueued } from './sql.fixture.js';

/** A ticket lasts ten poll intervals, so a waiter keeps its place through a stall. */
const LASTING_TICKETS = { pollInterval: 1_000 };

let folder: string;
let filename: string;
let stores: LockStore[];
let connections: Database.Database[];

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'lock-sqlite-'));
  filename = join(folder, 'locks.db');
  stores = [];
  connections = [];
});

afterEach(async () => {
  for (const connection of connections) connection.close();
  await Promise.all(stores.map((store) => store.close()));
  rmSync(folder, { recursive: true, force: true });
});

function make(options: Partial<SqliteStoreOptions> = {}): LockStore {
  const store = sqliteStore({ filename, commandTimeout: TIMEOUTS.commandTimeout, ...options });
  stores.push(store);
  return store;
}

async function opened(options?: Partial<SqliteStoreOptions>): Promise<LockStore> {
  const store = make(options);
  await store.open();
  return store;
}

function request(key: string, more: Partial<AcquireRequest> = {}): AcquireRequest {
  return {
    key,
    owner: randomBytes(16).toString('hex'),
    label: 'spec',
    mode: { kind: 'exclusive', limit: 1 },
    ttl: HOUR,
    wait: false,
    signal: new AbortController().signal,
    onStatus: () => undefined,
    ...more,
  };
}

async function hold(store: LockStore, key: string, more?: Partial<AcquireRequest>): Promise<StoreHold> {
  const result = await store.acquire(request(key, more));
  if (!result.acquired) throw new Error(`"${key}" is held`);
  return result.hold;
}

/** Another program's connection to the file. */
function stranger(): Database.Database {
  const connection = new Database(filename);
  connections.push(connection);
  return connection;
}

const count = (table: string) =>
  (stranger().prepare(`SELECT COUNT(*) AS rows FROM ${table}`).get() as { rows: number }).rows;

/** Makes every lease `ms` older. Fake timers do not affect the host clock that the store reads. */
function ageLeases(ms: number): void {
  stranger().exec(`UPDATE distributed_lock SET acquired_at = acquired_at - ${ms}, expires_at = expires_at - ${ms}`);
}

describe('keys in an SQLite file', () => {
  const keys = [
    'order:7',
    'Order:7',
    'order:7 ',
    ' order:7',
    'order:7\n',
    'order:7\0a',
    'order:7\0b',
    'é',
    'e\u0301',
    'É',
    'ß',
    'ss',
    '😀',
    '7',
    '7.0',
    `'; DROP TABLE distributed_lock; --`,
    '%',
    '_',
    'x'.repeat(10_000),
    `${'x'.repeat(9_999)}y`,
    '😀'.repeat(5_000),
  ];

  it('are distinct if any code unit differs', async () => {
    const store = await opened();
    const holds = await Promise.all(keys.map((key) => hold(store, key)));
    expect(new Set(holds.map(({ fence }) => fence)).size).toBe(keys.length);
    for (const key of keys) {
      expect(await store.acquire(request(key))).toMatchObject({ acquired: false, holder: { label: 'spec' } });
    }
    expect(await Promise.all(holds.map((held) => held.release()))).toEqual(keys.map(() => true));
    expect(count('distributed_lock')).toBe(0);
  });
});

describe('a lease in an SQLite file', () => {
  it('is taken over after it expires, with a larger token, and a late release leaves the successor alone', async () => {
    const store = await opened();
    const late = await hold(store, 'k');
    expect(await store.acquire(request('k'))).toMatchObject({ acquired: false });
    ageLeases(HOUR);
    const next = await hold(store, 'k');
    expect(next.fence!).toBeGreaterThan(late.fence!);
    expect(await late.release()).toBe(false);
    expect(await store.renew!([{ hold: late, ttl: 1_000 }])).toEqual(['lost']);
    expect(await store.inspect('k')).toMatchObject({ owner: next.owner });
    expect(await next.release()).toBe(true);
  });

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

  it('is granted again to its owner, with the same token, after a lost reply', async () => {
    const store = await opened();
    const first = request('k');
    const won = await store.acquire(first);
    const again = await store.acquire(first);
    expect(again).toMatchObject({ acquired: true, hold: { fence: (won as { hold: StoreHold }).hold.fence } });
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

describe('waiting in an SQLite file', () => {
  const waitFor = (store: LockStore, key: string, more: Partial<AcquireRequest> = {}) =>
    hold(store, key, { wait: true, ...more });

  /** Releases a key after the waiter's first poll, and expects the waiter to acquire it. */
  async function expectHandOff(holder: LockStore, waiter: LockStore): Promise<void> {
    const held = await hold(holder, 'k');
    let refusals = 0;
    const waiting = waitFor(waiter, 'k', { onStatus: () => (refusals += 1) });
    await until(() => refusals > 1);
    await held.release();
    expect(await waiting).toMatchObject({ key: 'k' });
  }

  it('notices a release without polling', async () => {
    await expectHandOff(await opened(), await opened({ pollInterval: HOUR }));
  });

  it('notices a release by polling when there is no write-ahead log', async () => {
    await expectHandOff(await opened({ journalMode: 'keep' }), await opened({ journalMode: 'keep' }));
    expect(stranger().pragma('journal_mode', { simple: true })).toBe('delete');
  });

  it('gets the key when the lease of a silent holder expires, without waiting for a poll', async () => {
    const store = await opened({ pollInterval: HOUR });
    const start = performance.now();
    await hold(store, 'k', { ttl: 200 });
    await waitFor(store, 'k');
    expect(performance.now() - start).toBeGreaterThanOrEqual(199);
  });

  it('gets the key after a forced release', async () => {
    const store = await opened();
    await hold(store, 'k');
    const waiting = waitFor(store, 'k');
    await untilQueued(store, 'k');
    expect(await store.forceRelease('k')).toBe(true);
    expect(await waiting).toMatchObject({ key: 'k' });
  });

  it('a newcomer, waiting or not, does not overtake', async () => {
    const store = await opened(LASTING_TICKETS);
    const other = await opened(LASTING_TICKETS);
    const held = await hold(store, 'k');
    const order: number[] = [];
    const turn = (number: number, from: LockStore) =>
      waitFor(from, 'k').then(async (mine) => {
        order.push(number);
        await mine.release();
      });
    const turns = [];
    for (let number = 0; number < 6; number += 1) {
      turns.push(turn(number, number % 2 ? store : other));
      await untilQueued(store, 'k', number + 1);
    }
    // The key is free for an instant, but reserved for the waiters.
    const released = held.release();
    const newcomer = await other.acquire(request('k'));
    await released;
    expect(newcomer.acquired).toBe(false);
    await Promise.all([...turns, turn(6, other)]);
    expect(order).toEqual([0, 1, 2, 3, 4, 5, 6]);
  });

  it('a refused attempt without a wait leaves nothing in the queue', async () => {
    const store = await opened();
    await hold(store, 'k');
    await store.acquire(request('k'));
    expect(count('distributed_lock_waiter')).toBe(0);
  });

  it.each([
    ['front', 0],
    ['middle', 1],
    ['back', 2],
  ])('a waiter that gives up at the %s leaves the queue at once', async (_place, leaver) => {
    const store = await opened(LASTING_TICKETS);
    const held = await hold(store, 'k');
    const controllers = [0, 1, 2].map(() => new AbortController());
    const granted: number[] = [];
    const waits = [];
    for (const [number, { signal }] of controllers.entries()) {
      waits.push(
        waitFor(store, 'k', { signal }).then(async (mine) => {
          granted.push(number);
          await mine.release();
        }),
      );
      await untilQueued(store, 'k', number + 1);
    }
    const reason = new Error('enough');
    controllers[leaver]!.abort(reason);
    await expect(waits[leaver]).rejects.toBe(reason);
    expect(count('distributed_lock_waiter')).toBe(2);
    await held.release();
    await Promise.allSettled(waits);
    expect(granted).toEqual([0, 1, 2].filter((number) => number !== leaver));
  });

  it('waits behind the ticket of a dead process until it expires', async () => {
    const store = await opened();
    stranger().exec(
      `INSERT INTO distributed_lock_waiter (ticket, key, owner, expires_at) VALUES (-1, 'k', 'dead', ${Date.now() + HOUR})`,
    );
    let refusals = 0;
    const waiting = waitFor(store, 'k', { onStatus: () => (refusals += 1) });
    await until(() => refusals > 2);
    stranger().exec(`UPDATE distributed_lock_waiter SET expires_at = expires_at - ${HOUR} WHERE owner = 'dead'`);
    expect(await waiting).toMatchObject({ key: 'k' });
  });

  it('renews its ticket while it waits', async () => {
    const store = await opened();
    const held = await hold(store, 'k');
    const waiting = waitFor(store, 'k');
    await untilQueued(store, 'k');
    const expiry = stranger().prepare<[], number>('SELECT expires_at FROM distributed_lock_waiter').pluck();
    const first = expiry.get()!;
    await until(() => expiry.get()! > first);
    await held.release();
    expect(await waiting).toMatchObject({ key: 'k' });
  });

  it('keeps its position when it retries, and abandon() removes both the ticket and the lock', async () => {
    const store = await opened(LASTING_TICKETS);
    const held = await hold(store, 'k');
    const first = request('k', { wait: true });
    void store.acquire(first).catch(() => undefined);
    await untilQueued(store, 'k');
    const second = waitFor(store, 'k');
    const again = store.acquire(first);
    await untilQueued(store, 'k', 2);
    expect(count('distributed_lock_waiter')).toBe(2);
    await held.release();
    expect(await again).toMatchObject({ acquired: true });
    await store.abandon('k', first.owner);
    await store.abandon('k', first.owner);
    expect(await second).toMatchObject({ key: 'k' });
  });

  it('ends when the store is closed, and does not keep the process alive', async () => {
    const store = await opened();
    await hold(store, 'k');
    const waiting = store.acquire(request('k', { wait: true }));
    await untilQueued(store, 'k');
    await store.close();
    await expect(waiting).rejects.toMatchObject({ code: 'LOCK_STORE', retryable: false });
    await expect(store.acquire(request('k'))).rejects.toThrow(/closed/);
    await store.open();
    expect(await store.inspect('k')).toMatchObject({ label: 'spec' });
  });

  it('reports the holder to the engine', async () => {
    const store = await opened();
    await hold(store, 'k', { label: 'host:7' });
    const controller = new AbortController();
    const heard: QueueStatus[] = [];
    const wait = { wait: true, signal: controller.signal, onStatus: (status: QueueStatus) => heard.push(status) };
    const waiting = store.acquire(request('k', wait)).catch(() => undefined);
    await until(() => heard.length > 1);
    controller.abort();
    await waiting;
    expect(heard.at(-1)).toMatchObject({ kind: 'contended', holder: { label: 'host:7' } });
  });
});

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

describe('rows left by crashed processes', () => {
  const NOW = `CAST(unixepoch('subsec') * 1000 AS INTEGER)`;

  it('are swept when a store opens, and live rows are kept', async () => {
    await (await opened()).close();
    stranger().exec(`
      WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 400)
      INSERT INTO distributed_lock SELECT 'dead' || i, 'o' || i, 'l', i, 0, ${NOW} - 1 FROM n;
      INSERT INTO distributed_lock VALUES ('live', 'o', 'l', 1, 0, ${NOW} + 60000);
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
      INSERT INTO distributed_lock SELECT 'dead' || i, 'o' || i, 'l', i, 0, 1 FROM n;`);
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
