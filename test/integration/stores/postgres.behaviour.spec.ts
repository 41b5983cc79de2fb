import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, describe, expect, test } from '@jest/globals';
import pg from 'pg';
import { modeOf } from '../../../lib/core/contract/index.js';
import { LockErrorCode, type LockError } from '../../../lib/core/errors/index.js';
import { postgresSchema, postgresStore, type PostgresStoreOptions } from '../../../lib/stores/postgres/index.js';
import { advisoryKey } from '../../../lib/stores/postgres/advisory.dialect.js';
import { setLimits, terminateSession } from '../../../lib/stores/postgres/session-settings.js';
import { PostgresBackend } from '../../support/servers/postgres-backend.js';
import { PgBouncer, type PgBouncerOptions } from '../../support/servers/pgbouncer.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { take } from '../../support/servers/redis/redis-requests.js';
import { TestEngine } from '../../support/test-engine.js';
import { chosenVariants } from '../../support/variants.js';
import { Fleet, type Turn } from './postgres.fleet.js';

const MODES = { table: 'table', row: 'row', advisory: 'advisory' } as const;
type Mode = keyof typeof MODES;
const SESSION_MODES = ['row', 'advisory'] as const;

const backend = await PostgresBackend.start();
afterAll(() => backend.stop());

const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
});

const url = backend.directUrl;

async function engine(options: Partial<PostgresStoreOptions>): Promise<TestEngine> {
  const source = options.pool ? {} : { connection: url };
  const made = new TestEngine(postgresStore({ ...source, ...options }));
  cleanUps.push(() => made.close());
  await made.engine.open();
  return made;
}

function pool(config: pg.PoolConfig = {}): pg.Pool {
  const made = new pg.Pool({ connectionString: url, max: 6, ...config });
  cleanUps.push(() => made.end());
  return made;
}

let keys = 0;
const newKey = (): string => `behaviour:${(keys += 1)}`;

async function eventually(condition: () => boolean | Promise<boolean>, ms = 3_000): Promise<void> {
  const end = performance.now() + ms;
  while (!(await condition())) {
    if (performance.now() > end) throw new Error(`still not so after ${ms} ms: ${String(condition)}`);
    await sleep(5);
  }
}

/** Ends every session but the one that asks. */
const killSessions = () =>
  backend.query(
    `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`,
  );

/** Locks that anybody holds or waits for, and tickets. */
async function leftovers(): Promise<number> {
  const [row] = await backend.query(`
    SELECT (SELECT count(*) FROM pg_locks WHERE locktype IN ('advisory', 'tuple')
      OR (locktype = 'transactionid' AND pid <> pg_backend_pid())) AS locks`);
  return Number(row!['locks']);
}

describe.each(chosenVariants<Mode>(MODES))('%s', (_, mode) => {
  test('a lock taken while the caller has a transaction open on the same pool is no part of it', async () => {
    const shared = pool();
    const locks = await engine({ mode, pool: shared });
    const key = newKey();
    let inside = 0;
    const work = Array.from({ length: 2 }, async () => {
      const client = await shared.connect();
      try {
        await client.query('BEGIN ISOLATION LEVEL REPEATABLE READ');
        await client.query('SELECT now()');
        await sleep(20);
        const hold = await locks.acquire(key);
        expect((inside += 1)).toBe(1);
        await client.query('SELECT pg_sleep(0.05)');
        inside -= 1;
        await client.query('ROLLBACK');
        expect(hold.held).toBe(true);
        expect(await hold.release()).toBe(true);
      } finally {
        client.release();
      }
    });
    await Promise.all(work);
  });

  test('the lock is released although the transaction of the body was aborted', async () => {
    const shared = pool();
    const locks = await engine({ mode, pool: shared });
    const key = newKey();
    const client = await shared.connect();
    const hold = await locks.acquire(key);
    await client.query('BEGIN');
    await expect(client.query('SELECT 1 / 0')).rejects.toThrow('division by zero');
    expect(await hold.release()).toBe(true);
    await client.query('ROLLBACK');
    client.release();
    await (await locks.acquire(key, { wait: 0 })).release();
  });

  test('the end of all sessions by an administrator is survived, and reported where it costs a lock', async () => {
    const shared = pool();
    const locks = await engine({ mode, pool: shared });
    const key = newKey();
    const hold = await locks.acquire(key);
    const { signal } = hold;
    const aborted = once(signal, 'abort');
    const token = hold.fencingToken;
    await killSessions();
    if (mode === 'table') {
      await sleep(100);
      expect(hold.held).toBe(true);
      expect(await hold.release()).toBe(true);
    } else {
      const start = performance.now();
      await aborted;
      expect(performance.now() - start).toBeLessThan(1_000);
      expect(signal.reason).toMatchObject({ code: LockErrorCode.Lost });
      expect(await hold.release()).toBe(false);
    }
    const next = await locks.acquire(key);
    expect(next.fencingToken).toBeGreaterThan(token);
    expect(await next.release()).toBe(true);
    await eventually(() => shared.waitingCount === 0 && shared.idleCount === shared.totalCount);
  });

  test('limits that the pool sets on its sessions cut off neither a hold nor a wait, and are set again afterwards', async () => {
    const limits = { statement_timeout: 200, lock_timeout: 200, idle_in_transaction_session_timeout: 200 };
    const shared = pool(limits);
    const [a, b] = [await engine({ mode, pool: shared }), await engine({ mode, pool: shared })];
    const key = newKey();
    const hold = await a.acquire(key);
    const waiting = b.acquire(key);
    await sleep(700);
    expect(hold.held).toBe(true);
    expect(await hold.release()).toBe(true);
    const next = await waiting;
    expect(await next.release()).toBe(true);
    await eventually(() => shared.totalCount - shared.idleCount <= (mode === 'table' ? 2 : 0));
    const clients = await Promise.all(Array.from({ length: shared.idleCount }, () => shared.connect()));
    for (const client of clients) {
      for (const name of Object.keys(limits)) {
        expect((await client.query(`SHOW ${name}`)).rows).toEqual([{ [name]: '200ms' }]);
      }
      expect((await client.query('SHOW client_connection_check_interval')).rows[0]).toMatchObject({
        client_connection_check_interval: '0',
      });
      client.release();
    }
  });

  test('a wait that is given up just as the lock is granted leaves nothing held', async () => {
    const shared = pool({ max: 8 });
    const [a, b] = [await engine({ mode, pool: shared }), await engine({ mode, pool: shared })];
    const key = newKey();
    for (let round = 0; round < 30; round += 1) {
      const hold = await a.acquire(key);
      const released = sleep(150).then(() => hold.release());
      await b
        .acquire(key, { wait: 148 + (round % 7) })
        .then((late) => late.release())
        // A busy machine may take longer than that to answer at all.
        .catch((error: unknown) =>
          expect([LockErrorCode.Contended, LockErrorCode.Unavailable]).toContain((error as { code?: unknown }).code),
        );
      expect(await released).toBe(true);
    }
    await (await a.acquire(key)).release();
    await eventually(async () => (await leftovers()) === 0);
  });

  test('two engines on one store exclude one another, and so do the tries of one key at once', async () => {
    const store = postgresStore({ connection: url, mode, ...(mode === 'table' ? {} : { maxConnections: 4 }) });
    await store.open();
    const engines = [new TestEngine(store), new TestEngine(store)];
    cleanUps.push(() => Promise.all(engines.map((each) => each.close())));
    const key = newKey();
    let inside = 0;
    let tokens: bigint[] = [];
    await Promise.all(
      engines.flatMap((each) =>
        Array.from({ length: 10 }, async () => {
          const hold = await each.acquire(key);
          tokens = [...tokens, hold.fencingToken];
          expect((inside += 1)).toBe(1);
          await sleep(1);
          inside -= 1;
          expect(await hold.release()).toBe(true);
        }),
      ),
    );
    expect(tokens).toEqual([...new Set(tokens)].sort((x, y) => (x < y ? -1 : 1)));
    const tries = await Promise.all(
      Array.from({ length: 20 }, (_unused, index) =>
        engines[index % 2]!.acquire(key, { wait: 0 }).catch((error: unknown) => {
          expect(error).toMatchObject({ code: LockErrorCode.Contended });
        }),
      ),
    );
    expect(tries.filter((hold) => hold).length).toBeLessThanOrEqual(1);
  });

  test('a killed process keeps nobody waiting for longer than it may, and its token never comes back', async () => {
    const fleet = new Fleet();
    cleanUps.push(() => fleet.end());
    const ttl = 1_500;
    const locks = await engine({ mode });
    const member = await fleet.start({ url, mode });
    const key = newKey();
    const token = BigInt(await member.hold(key, ttl));
    const waiting = locks.acquire(key, { wait: 10_000 });
    await sleep(200);
    const start = performance.now();
    await member.kill();
    const next = await waiting;
    expect(performance.now() - start).toBeLessThan(mode === 'table' ? ttl + 1_000 : 1_000);
    expect(next.fencingToken).toBeGreaterThan(token);
    expect(await next.release()).toBe(true);
  });

  test('what is created by postgresSchema() is all that a store needs', async () => {
    await backend.query('CREATE SCHEMA IF NOT EXISTS locks_of_ours');
    const names = { mode, table: `migrated_${mode}`, schema: 'locks_of_ours' };
    await expect(engine({ ...names, createTable: false })).rejects.toMatchObject({
      code: LockErrorCode.Options,
      message: expect.stringMatching(`"locks_of_ours"."migrated_${mode}_.*postgresSchema\\(\\{ mode: '${mode}'`),
    });
    await backend.query(postgresSchema(names));
    await backend.query(postgresSchema(names));
    const locks = await engine({ ...names, createTable: false });
    await (await locks.acquire(newKey())).release();
  });

  test('processes that start at once make the tables together', async () => {
    const stores = Array.from({ length: 8 }, () => postgresStore({ connection: url, mode, table: `at_once_${mode}` }));
    cleanUps.push(() => Promise.all(stores.map((store) => store.close())));
    await Promise.all(stores.map((store) => store.open()));
  });
});

test('waits of 500 ms on a held key return in time, leave nothing held and the pool at its size', async () => {
  const loops = chosenVariants<Mode>(MODES).map(async ([, mode]) => {
    const shared = pool();
    const holder = await engine({ mode });
    const locks = await engine({ mode, pool: shared });
    const keys = Array.from({ length: 5 }, newKey);
    const holds = await Promise.all(keys.map((key) => holder.acquire(key, { ttl: 60_000 })));
    // The connections are made before anything is measured.
    await Promise.all(keys.map((key) => locks.acquire(key, { wait: 2_000 }).catch(() => undefined)));
    const waits: number[] = [];
    const codes: string[] = [];
    const wait = async (key: string): Promise<void> => {
      for (let round = 0; round < 10; round += 1) {
        const start = performance.now();
        const error = await locks.acquire(key, { wait: 500 }).catch((thrown: unknown) => thrown);
        codes.push((error as LockError).code);
        const waited = performance.now() - start;
        expect(waited).toBeGreaterThan(450);
        waits.push(waited);
      }
    };
    await Promise.all(keys.map(wait));
    // A busy machine holds one up now and then: most are in time, and none takes a multiple.
    waits.sort((a, b) => a - b);
    console.log(
      `${mode}: waits of 500 ms took ${waits[0]?.toFixed()} to ${waits.at(-1)?.toFixed()} ms, p90 ${waits[44]?.toFixed()} ms`,
    );
    // One whose server did not answer in all that time cannot know that the key is taken.
    const others = codes.filter((code) => code !== LockErrorCode.Contended);
    expect(others.filter((code) => code !== LockErrorCode.Unavailable)).toEqual([]);
    expect(others.length).toBeLessThan(5);
    expect(waits[44]).toBeLessThan(700);
    expect(waits.at(-1)).toBeLessThan(2_000);
    expect(shared.totalCount).toBeLessThanOrEqual(6);
    for (const hold of holds) expect(await hold.release()).toBe(true);
    // The server may still be about to find that the last of them has gone.
    for (const key of keys) await (await locks.acquire(key, { wait: 1_000 })).release();
    await eventually(
      () => shared.waitingCount === 0 && shared.totalCount - shared.idleCount <= (mode === 'table' ? 1 : 0),
    );
  });
  await Promise.all(loops);
  await eventually(async () => (await leftovers()) === 0);
}, 90_000);

describe.each(SESSION_MODES)('%s sessions', (mode) => {
  test('past maxConnections there is an error that says so, and never a deadlock', async () => {
    const locks = await engine({ mode, maxConnections: 2 });
    const other = await engine({ mode });
    const held = newKey();
    const theirs = await other.acquire(held);
    const waits = [locks.acquire(held), locks.acquire(newKey()).then((hold) => sleep(300).then(() => hold.release()))];
    await sleep(100);
    const contended = newKey();
    const more = await other.acquire(contended);
    const error: unknown = await locks.acquire(contended, { wait: 200 }).catch((reason: unknown) => reason);
    expect(error).toMatchObject({ code: LockErrorCode.Unavailable });
    expect((error as Error).message).toContain('maxConnections');
    await Promise.all([theirs.release(), more.release()]);
    await waits[1];
    await ((await waits[0]) as { release(): Promise<boolean> }).release();
  });

  test('a session that is silent is given up, and its holder notified', async () => {
    const locks = await engine({ mode, connection: backend.url, keepAlive: '300ms' });
    const { signal } = await locks.acquire(newKey());
    backend.proxy.blackHole();
    cleanUps.push(() => backend.proxy.heal());
    const start = performance.now();
    await once(signal, 'abort');
    expect(performance.now() - start).toBeLessThan(1_600);
    expect(signal.reason).toMatchObject({ code: LockErrorCode.Lost });
  });

  test('a blocked event loop is no loss', async () => {
    const locks = await engine({ mode, keepAlive: '100ms' });
    const hold = await locks.acquire(newKey());
    for (let round = 0; round < 5; round += 1) {
      await sleep(95);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 400);
    }
    await sleep(50);
    expect(hold.held).toBe(true);
    expect(await hold.release()).toBe(true);
  });
});

test('a session that is ended on the server has given up its locks by the time that is known', async () => {
  const other = new pg.Client({ connectionString: url });
  await other.connect();
  cleanUps.push(() => other.end());
  const ask = async (text: string, values: readonly unknown[] = []) => {
    const { rows, rowCount } = await other.query(text, [...values]);
    return { rows, changes: rowCount ?? 0 };
  };
  for (let round = 0; round < 30; round += 1) {
    const holder = new pg.Client({ connectionString: url });
    holder.on('error', () => undefined);
    await holder.connect();
    const id = await setLimits(async (text, values = []) => {
      const { rows, rowCount } = await holder.query(text, [...values]);
      return { rows, changes: rowCount ?? 0 };
    }, 60_000);
    await holder.query('SELECT pg_advisory_lock(4711)');
    await terminateSession(ask, id, 2_000);
    const { rows } = await other.query('SELECT pg_try_advisory_xact_lock(4711) AS free');
    expect(rows).toEqual([{ free: true }]);
  }
});

describe.each(SESSION_MODES)('%s labels', (mode) => {
  test('a refused caller and an operator learn who holds the key', async () => {
    const shared = pool({ application_name: 'shop' });
    const [a, b] = [await engine({ mode, pool: shared }), await engine({ mode })];
    const key = newKey();
    const hold = await a.acquire(key);
    await expect(b.acquire(key, { wait: 0 })).rejects.toMatchObject({ holder: a.engine.label });
    await expect(b.acquire(key, { wait: 500 })).rejects.toMatchObject({ holder: a.engine.label });
    await hold.release();
    await a.close();
    const names = await shared.query('SHOW application_name');
    expect(names.rows).toEqual([{ application_name: 'shop' }]);
  });

  test('a label of any form is reported, as far as 63 bytes reach', async () => {
    const store = postgresStore({ connection: url, mode });
    cleanUps.push(() => store.close());
    await store.open();
    for (const [label, told] of [
      ['pod-7:12', 'pod-7:12'],
      ['100 % gültig 🔑', '100 % gültig 🔑'],
      ['x'.repeat(100), 'x'.repeat(63)],
      [`${'x'.repeat(60)}🔑`, 'x'.repeat(60)],
    ] as const) {
      const key = newKey();
      const hold = await take(store, key, { label });
      expect(await store.inspect(key)).toEqual({ label: told, waiters: 0 });
      expect(await hold.release()).toBe(true);
    }
  });
});

test('a session whose server takes no writes any more is not used again', async () => {
  const shared = pool({ max: 1 });
  const locks = await engine({ mode: 'table', pool: shared });
  const client = await shared.connect();
  await client.query('SET default_transaction_read_only = on');
  client.release();
  const key = newKey();
  // Whoever is the first to use it: this, or what clears away old rows.
  await take(locks.store, key).then(
    (hold) => hold.release(),
    (error: unknown) => expect(String(error)).toMatch(/read-only, connect to the primary/),
  );
  expect(await (await take(locks.store, key)).release()).toBe(true);
});

test.each([modeOf(1), modeOf(Infinity)])(
  'a commit that comes after its call was given up holds no key: %j',
  async (mode) => {
    const server = await PostgresServer.start({ synchronous_commit: 'on' });
    cleanUps.push(() => server.stop());
    const locks = await engine({ mode: 'table', connection: server.url, commandTimeout: 200 });
    const admin = pool({ connectionString: server.url });
    const setStandby = async (name: string) => {
      await admin.query(`ALTER SYSTEM SET synchronous_standby_names = '${name}'`);
      await admin.query('SELECT pg_reload_conf()');
      await sleep(100);
    };
    const key = newKey();
    await (await locks.acquire(key, { mode })).release();
    // Commits wait for a standby that is not there.
    await setStandby('away');
    await expect(locks.acquire(key, { mode, wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Unavailable });
    await sleep(500);
    await setStandby('');
    await (await locks.acquire(key, { wait: 5_000, ttl: 500 })).release();
  },
);

test('an advisory lock that was taken by other means shows its session', async () => {
  const store = postgresStore({ connection: url, mode: 'advisory' });
  cleanUps.push(() => store.close());
  await store.open();
  const key = newKey();
  const other = new pg.Client({ connectionString: url });
  await other.connect();
  cleanUps.push(() => other.end());
  const { rows } = await other.query('SELECT pg_advisory_lock($1), pg_backend_pid() AS pid', [advisoryKey(key)]);
  const label = `session ${(rows[0] as { pid: number }).pid}`;
  expect(await store.inspect(key)).toEqual({ label, waiters: 0 });
  await other.query(`SET application_name = '50%off'`);
  expect(await store.inspect(key)).toEqual({ label: '50%off', waiters: 0 });
});

test('a statement that the server has undone to end a deadlock is sent again', async () => {
  const table = 'deadlocked';
  const store = postgresStore({ connection: url, table, commandTimeout: '5s' });
  cleanUps.push(() => store.close());
  await store.open();
  const holds = [await take(store, 'one'), await take(store, 'two')];
  const deadlocks = async (): Promise<number> => {
    await sleep(50);
    const [row] = await backend.query('SELECT deadlocks FROM pg_stat_database WHERE datname = current_database()');
    return Number(row!['deadlocks']);
  };
  const before = await deadlocks();
  // Which of the two the renewal updates first is the planner's affair.
  for (const order of [holds, [...holds].reverse()]) {
    const other = new pg.Client({ connectionString: url });
    await other.connect();
    cleanUps.push(() => other.end());
    const lock = (index: number) =>
      other.query(`SELECT FROM ${table} WHERE owner = $1 FOR UPDATE`, [order[index]!.owner]);
    // It must not be the one that finds the deadlock.
    await other.query(`BEGIN; SET LOCAL deadlock_timeout = '20s'`);
    await lock(0);
    const renewed = store.renew!(holds.map((hold) => ({ hold, ttl: 60_000 })));
    await sleep(100);
    await lock(1);
    await other.query('COMMIT');
    expect(await renewed).toEqual(['renewed', 'renewed']);
  }
  await eventually(async () => (await deadlocks()) > before);
});

test('many advisory locks share one session', async () => {
  const shared = pool();
  const locks = await engine({ mode: 'advisory', pool: shared });
  const holds = [];
  for (let index = 0; index < 40; index += 1) holds.push(await locks.acquire(newKey()));
  expect(shared.totalCount - shared.idleCount).toBe(1);
  for (const hold of holds) expect(await hold.release()).toBe(true);
});

test('row locks leave no row behind, also not those of a crash', async () => {
  const table = 'no_rows_left';
  const locks = await engine({ mode: 'row', table });
  const other = await engine({ mode: 'row', table });
  for (let index = 0; index < 20; index += 1) await (await locks.acquire(newKey())).release();
  const key = newKey();
  const crashed = await locks.acquire(key);
  const waiting = other.acquire(key);
  await sleep(50);
  await crashed.release();
  await (await waiting).release();
  const count = async () => Number((await backend.query(`SELECT count(*) FROM ${table}_row`))[0]!['count']);
  expect(await count()).toBe(0);
  await backend.query(`INSERT INTO ${table}_row VALUES ('\\x01', 'left by a crash')`);
  await engine({ mode: 'row', table });
  await eventually(async () => (await count()) === 0);
});

test('waiters of several processes are woken by the release, not by a poll, and served in turn', async () => {
  const fleet = new Fleet();
  cleanUps.push(() => fleet.end());
  const members = await Promise.all(Array.from({ length: 4 }, () => fleet.start({ url, mode: 'table' })));
  const key = newKey();
  const all = (await Promise.all(members.map((member) => member.crowd(key, 50, 2)))).flat();
  const turns: Turn[] = all.sort((a, b) => a.acquired - b.acquired);
  expect(turns).toHaveLength(200);
  const gaps: number[] = [];
  const across: number[] = [];
  for (const [index, turn] of turns.entries()) {
    const before = turns[index - 1];
    if (!before) continue;
    expect(turn.acquired).toBeGreaterThanOrEqual(before.released);
    expect(BigInt(turn.token)).toBeGreaterThan(BigInt(before.token));
    const gap = turn.acquired - before.released;
    gaps.push(gap);
    if (turn.process !== before.process) across.push(gap);
  }
  const median = (values: number[]): number => values.sort((a, b) => a - b)[Math.floor(values.length / 2)]!;
  if (process.env['SHOW_FIGURES']) {
    console.log(
      `hand-off p50 ${median(gaps).toFixed(2)} ms, between processes ${median(across).toFixed(2)} ms (${across.length})`,
    );
  }
  expect(median(gaps)).toBeLessThan(5);
  // The poll of the first in the queue is 500 ms away.
  expect(median(across)).toBeLessThan(50);
  const waits = turns.map(({ asked, acquired }) => acquired - asked);
  expect(Math.max(...waits)).toBeLessThan(20_000);
});

describe('behind pgbouncer', () => {
  async function bouncer(mode: PgBouncerOptions['mode'], poolSize?: number): Promise<string> {
    const started = await PgBouncer.start({ target: url, mode, ...(poolSize === undefined ? {} : { poolSize }) });
    cleanUps.push(() => started.stop());
    return started.url;
  }

  for (const poolSize of [20, 1]) {
    test.each(SESSION_MODES)(`mode %s is refused where transactions are pooled (${poolSize})`, async (mode) => {
      const store = postgresStore({ connection: await bouncer('transaction', poolSize), mode });
      cleanUps.push(() => store.close());
      const error: unknown = await store.open().catch((reason: unknown) => reason);
      expect(error).toMatchObject({ code: LockErrorCode.Options, retryable: false });
      for (const word of ['pgbouncer', `mode '${mode}'`, `mode 'table'`, 'lockInTransaction']) {
        expect((error as Error).message).toContain(word);
      }
    });
  }

  test.each(SESSION_MODES)('mode %s is refused where statements are pooled', async (mode) => {
    const store = postgresStore({ connection: await bouncer('statement'), mode });
    cleanUps.push(() => store.close());
    await expect(store.open()).rejects.toMatchObject({
      code: LockErrorCode.Options,
      retryable: false,
      message: expect.stringMatching(/pool_mode = statement.*Use mode 'table'/),
    });
  });

  test.each(SESSION_MODES)('mode %s works where sessions are pooled', async (mode) => {
    const connection = await bouncer('session');
    const [a, b] = [await engine({ mode, connection }), await engine({ mode, connection })];
    const key = newKey();
    const hold = await a.acquire(key);
    const waiting = b.acquire(key);
    await sleep(100);
    await expect(b.acquire(key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
    expect(await hold.release()).toBe(true);
    expect(await (await waiting).release()).toBe(true);
  });

  test('mode table works where transactions are pooled, and then polls', async () => {
    const connection = await bouncer('transaction');
    const [a, b] = [
      await engine({ mode: 'table', connection, commandTimeout: '300ms' }),
      await engine({ mode: 'table', connection, commandTimeout: '300ms' }),
    ];
    const key = newKey();
    for (let round = 0; round < 10; round += 1) {
      const hold = await a.acquire(key);
      const waiting = b.acquire(key);
      await sleep(100);
      const start = performance.now();
      expect(await hold.release()).toBe(true);
      const next = await waiting;
      expect(performance.now() - start).toBeLessThan(250);
      expect(await next.release()).toBe(true);
    }
  });
});
