import { randomBytes } from 'node:crypto';
import { afterAll, afterEach, describe, expect, test } from '@jest/globals';
import pg from 'pg';
import {
  EXCLUSIVE,
  SHARED,
  type AcquireRequest,
  type LockStore,
  type StoreHold,
} from '../../../../lib/core/contract/index.js';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import {
  postgresRecords,
  postgresSchema,
  postgresStore,
  type PostgresStoreOptions,
} from '../../../../lib/stores/sql/postgres/index.js';
import { lockInTransaction, onceInTransaction } from '../../../../lib/transaction/index.js';
import { hasServer } from '../../../../tools/servers/binaries.mjs';
import { PgBouncer } from '../../../../tools/servers/pgbouncer.js';
import { ReplicatedPostgres } from '../../../../tools/servers/replicated-postgres.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { TestEngine } from '../../../support/test-engine.js';
import { until } from '../../../support/time.js';
import { HOUR, untilPollsStop, untilQueued } from '../sql/sql-fixture.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';

const cluster = await ReplicatedPostgres.start();
afterAll(() => cluster.stop());

const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  cluster.proxy.heal();
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
});

const newName = (): string => `t_${randomBytes(4).toString('hex')}`;

async function open(options: PostgresStoreOptions): Promise<LockStore> {
  const store = postgresStore({ ...TIMEOUTS, ...(options.pool ? {} : { connection: cluster.url }), ...options });
  cleanUps.push(() => store.close());
  await store.open();
  return store;
}

function engineOf(store: LockStore): TestEngine {
  const engine = new TestEngine(store);
  cleanUps.push(() => engine.close());
  return engine;
}

function request(key: string, options: Partial<AcquireRequest> = {}): AcquireRequest {
  const owner = randomBytes(16).toString('hex');
  const { signal } = new AbortController();
  return { key, owner, label: 'spec', mode: EXCLUSIVE, ttl: HOUR, wait: false, signal, onStatus() {}, ...options };
}

async function take(store: LockStore, key: string, options?: Partial<AcquireRequest>): Promise<StoreHold> {
  const result = await store.acquire(request(key, options));
  if (!result.acquired) throw new Error(`"${key}" is held`);
  return result.hold;
}

async function nextToken(store: LockStore, key = 'key'): Promise<bigint> {
  const hold = await take(store, key);
  await hold.release();
  return hold.fence!;
}

/** A pool of the application, with pg's defaults. */
function userPool(config: pg.PoolConfig = {}): pg.Pool {
  const pool = new pg.Pool({ connectionString: cluster.url, ...config });
  cleanUps.push(() => pool.end());
  return pool;
}

/** Leaves up to ten idle connections in a store's pool, by making that many calls at once. */
async function fill(call: (key: string) => unknown): Promise<void> {
  await Promise.all(Array.from({ length: 10 }, (_, index) => call(`fill:${index}`)));
}

async function begin(config: pg.ClientConfig = {}): Promise<pg.Client> {
  const client = new pg.Client({ connectionString: cluster.url, ...config });
  client.on('error', () => undefined);
  await client.connect();
  cleanUps.push(() => client.end());
  await client.query('BEGIN');
  return client;
}

describe('fencing tokens', () => {
  test('increase after the promotion of a replica that missed 100 locks', async () => {
    const table = newName();
    const store = await open({ table });
    await cluster.stopReplication();
    let last = 0n;
    for (let count = 0; count < 100; count += 1) last = await nextToken(store);
    await cluster.failover();
    expect(await nextToken(await open({ table }))).toBeGreaterThan(last);
  });

  test('increase after a crash while the 34th is held', async () => {
    const table = newName();
    const store = await open({ table });
    // One WAL record of a sequence covers 33 values.
    for (let count = 0; count < 33; count += 1) await nextToken(store);
    const { fence } = await take(store, 'held');
    await cluster.primary.restart();
    expect(await nextToken(await open({ table }))).toBeGreaterThan(fence!);
  });

  test('keep counting while the clock is behind the last token', async () => {
    const table = newName();
    const store = await open({ table });
    const ahead = (await nextToken(store)) + BigInt(HOUR) * 1_000n;
    await cluster.primary.query(`SELECT setval('${table}_fence', ${ahead})`);
    expect([await nextToken(store), await nextToken(store)]).toEqual([ahead + 1n, ahead + 2n]);
  });

  test('are not below the server clock in microseconds, as those of Redis', async () => {
    const store = await open({ table: newName() });
    const [now] = await cluster.primary.query('SELECT (extract(epoch FROM now()) * 1e6)::bigint::text AS us');
    expect(await nextToken(store)).toBeGreaterThanOrEqual(BigInt(String(now?.['us'])));
  });

  test('are unique, and never set the sequence back, when sessions issue them concurrently', async () => {
    const table = newName();
    await open({ table });
    const sql = `SELECT ${table}_next_token('${table}_fence')::text AS token,
      pg_sequence_last_value('${table}_fence')::text AS last FROM generate_series(1, 10000)`;
    const rows = (await Promise.all([1, 2, 3, 4].map(() => cluster.primary.query(sql)))).flat();
    expect(new Set(rows.map(({ token }) => token)).size).toBe(rows.length);
    expect(rows.filter(({ token, last }) => BigInt(String(last)) < BigInt(String(token)))).toEqual([]);
  });

  test('are not issued in a transaction that began before its server was demoted', async () => {
    const table = newName();
    await open({ table });
    const tx = await begin();
    await tx.query('SET default_transaction_read_only = on');
    await expect(tx.query(`SELECT ${table}_next_token('${table}_fence')`)).rejects.toThrow('read-only server');
  });

  if (hasServer('pgbouncer')) {
    test('increase after a failover behind PgBouncer, which keeps the connections of its clients', async () => {
      const bouncer = await PgBouncer.start({ target: cluster.url, mode: 'transaction' });
      cleanUps.push(() => bouncer.stop());
      const store = await open({ table: newName(), connection: bouncer.url });
      await cluster.stopReplication();
      let last = 0n;
      for (let count = 0; count < 100; count += 1) last = await nextToken(store);
      await cluster.failover();
      expect(await nextToken(store)).toBeGreaterThan(last);
    });
  }
});

describe('the store', () => {
  test('grants a key again to the owner whose winning reply was lost, although another queues', async () => {
    const table = newName();
    const [a, b] = [await open({ table }), await open({ table, connection: cluster.primary.url })];
    const attempt = request('key');
    await a.acquire(attempt);
    const waiting = take(b, 'key', { wait: true });
    await untilQueued(b, 'key');
    // A caller that got no reply repeats its request.
    await (await take(a, 'key', attempt)).release();
    await (await waiting).release();
  });

  test.each([EXCLUSIVE, SHARED])('renews other $kind locks while a transaction has locked one row', async (mode) => {
    const table = newName();
    const store = await open({ table });
    const holds = [await take(store, 'blocked', { mode }), await take(store, 'other', { mode })];
    const renew = (): unknown => store.renew?.(holds.map((hold) => ({ hold, ttl: HOUR })));
    const tx = await begin();
    await tx.query(`SELECT FROM ${table} WHERE key = 'blocked' FOR UPDATE`);
    const { validUntil } = holds[0]!;
    expect(await renew()).toEqual(['unknown', 'renewed']);
    expect(holds[0]!.validUntil).toBe(validUntil);
    await tx.query('COMMIT');
    expect(await renew()).toEqual(['renewed', 'renewed']);
  });

  test('does not lock the row of a held key to refuse it, which would make its renewal skip it', async () => {
    const table = newName();
    const store = await open({ table });
    await take(store, 'key');
    expect(await store.acquire(request('key'))).toMatchObject({ acquired: false });
    expect(await cluster.primary.query(`SELECT xmax::text FROM ${table}`)).toEqual([{ xmax: '0' }]);
  });
});

describe('a switchover that keeps connections on the demoted server', () => {
  test.each(['own', 'supplied'])(
    'notifies the holder of a lost lease, and recovers, with its %s pool',
    async (source) => {
      const pool = source === 'supplied' ? userPool() : undefined;
      const table = newName();
      const locks = engineOf(await open({ table, pool }));
      await fill((key) => locks.store.inspect(key));
      await cluster.stopReplication();
      const hold = await locks.acquire('key', { ttl: 5_000 });
      await cluster.switchover();
      await until(() => hold.signal.aborted);
      const next = await locks.acquire('key', { wait: 30_000 });
      expect(next.fencingToken).toBeGreaterThan(hold.fencingToken);
      const other = await open({ table });
      expect(await other.acquire(request('key'))).toMatchObject({ acquired: false });
    },
  );

  test('inspects and releases on the new primary', async () => {
    const table = newName();
    const [inspector, releaser] = [await open({ table }), await open({ table })];
    await cluster.switchover();
    await take(await open({ table }), 'key');
    expect(await inspector.inspect('key')).toMatchObject({ label: 'spec' });
    expect(await releaser.forceRelease('key')).toBe(true);
  });

  test.each([EXCLUSIVE, SHARED])('keeps a $kind lease despite ten stale pooled connections', async (mode) => {
    const pool = userPool({ idleTimeoutMillis: 0 });
    const store = await open({ table: newName(), pool, maxConnections: 10 });
    const hold = await take(store, 'key', { mode });
    await fill((key) => store.inspect(key));
    await cluster.switchover();
    expect(await store.renew?.([{ hold, ttl: HOUR }])).toEqual(['renewed']);
    expect(await hold.release()).toBe(true);
  });

  test('reports a lease as lost that the new primary does not have', async () => {
    const store = await open({ table: newName() });
    await cluster.stopReplication();
    const hold = await take(store, 'key');
    await cluster.switchover();
    expect(await store.renew?.([{ hold, ttl: HOUR }])).toEqual(['lost']);
  });

  test('does not read the state of a key from that server', async () => {
    const table = newName();
    const [renewer, inspector] = [await open({ table }), await open({ table })];
    await cluster.switchover();
    const hold = await take(await open({ table }), 'key', { mode: SHARED });
    expect(await renewer.renew?.([{ hold, ttl: HOUR }])).toEqual(['renewed']);
    expect(await inspector.inspect('key')).toMatchObject({ owner: hold.owner });
  });

  test('moves the LISTEN connection to the new primary', async () => {
    const table = newName();
    const options = { table, pollInterval: HOUR, keepAlive: 500 };
    const [holder, waiter] = [await open(options), await open(options)];
    const hold = await take(holder, 'key');
    let polls = 0;
    const acquire = waiter.acquire.bind(waiter);
    waiter.acquire = (asked) => acquire({ ...asked, onStatus: () => (polls += 1) });
    let isGranted = false;
    const waiting = engineOf(waiter)
      .acquire('key', { wait: HOUR })
      .then(() => (isGranted = true));
    await untilPollsStop(() => polls);
    await cluster.switchover();
    expect(await hold.release()).toBe(true);
    // The notification of the release may have come before the listener moved.
    await until(async () => {
      await cluster.primary.query(`SELECT pg_notify('${table}', owner) FROM ${table}_waiter`);
      return isGranted;
    });
    await waiting;
  });

  test('keeps an idempotency record in flight, and completes it on the new primary', async () => {
    const pool = userPool({ idleTimeoutMillis: 0 });
    const records = postgresRecords({ ...TIMEOUTS, pool, table: newName(), maxConnections: 10 });
    cleanUps.push(() => records.close());
    await records.open();
    expect(await records.acquire('key', 'a', 'print', HOUR)).toEqual({ state: 'acquired' });
    await fill((key) => records.extend(key, 'a', HOUR));
    await cluster.switchover();
    expect(await records.extend('key', 'a', HOUR)).toBe(true);
    expect(await records.complete('key', 'a', 42, HOUR)).toBe(true);
    expect(await records.acquire('key', 'b', 'print', HOUR)).toMatchObject({ response: 42 });
  });
});

describe('half-open pooled connections', () => {
  test('do not cost a lease that the server still has', async () => {
    const pool = userPool({ idleTimeoutMillis: 0 });
    const store = await open({ table: newName(), pool, maxConnections: 10 });
    const hold = await take(store, 'key');
    await fill((key) => store.inspect(key));
    cluster.proxy.halfOpen();
    const renew = (): unknown => store.renew?.([{ hold, ttl: HOUR }]).catch(() => ['unknown']);
    // The engine tries four times before a lease expires.
    expect([await renew(), await renew(), await renew()]).toContainEqual(['renewed']);
  });

  test.each(['own', 'supplied'])('do not use up its %s pool if they never finish connecting', async (source) => {
    const config = { connectionString: cluster.url, max: 1 };
    const options = source === 'own' ? { connection: config } : { pool: userPool(config), maxConnections: 1 };
    const store = await open({ ...options, table: newName(), connectTimeout: 4_000 });
    const replies = (): Promise<boolean> =>
      store.inspect('key').then(
        () => true,
        () => false,
      );
    const { accepted } = cluster.proxy;
    cluster.proxy.cut({ refuse: false });
    cluster.proxy.blackHole();
    const recovered = Promise.all([until(replies, 30_000), until(replies, 30_000)]);
    await until(() => cluster.proxy.accepted > accepted);
    cluster.proxy.halfOpen();
    cluster.proxy.heal();
    await recovered;
  });
});

describe.each(['advisory', 'row'] as const)('lockInTransaction() in mode %s', (mode) => {
  async function createTable(): Promise<string> {
    const table = newName();
    for (const statement of postgresSchema({ feature: 'transaction', table })) await cluster.primary.query(statement);
    return table;
  }

  test('gives a larger token after the promotion of a replica that missed some', async () => {
    const options = { mode, table: await createTable(), fencing: true };
    await cluster.stopReplication();
    const before = await lockInTransaction(await begin(), 'key', options);
    await cluster.failover();
    const after = await lockInTransaction(await begin(), 'key', options);
    expect(after.fencingToken).toBeGreaterThan(before.fencingToken!);
  });

  test('does not make the token of another key wait for its transaction', async () => {
    const options = { mode, table: await createTable(), fencing: true };
    const first = await lockInTransaction(await begin(), 'one', options);
    const second = await lockInTransaction(await begin(), 'other', options);
    expect(second.fencingToken).toBeGreaterThan(first.fencingToken!);
  });

  test('refuses to lock on a demoted server', async () => {
    const table = await createTable();
    const tx = await begin();
    await cluster.switchover();
    for (const wait of [0, 5_000]) {
      await expect(lockInTransaction(tx, 'key', { mode, table, wait })).rejects.toMatchObject({
        code: LockErrorCode.Unavailable,
        detail: expect.stringContaining('connect to the primary'),
      });
    }
  });

  test('frees the key of a vanished host after idle_in_transaction_session_timeout', async () => {
    const table = await createTable();
    const tx = await begin({ idle_in_transaction_session_timeout: 60_000 });
    await lockInTransaction(tx, 'key', { mode, table });
    expect((await tx.query('SHOW idle_in_transaction_session_timeout')).rows[0]).toEqual({
      idle_in_transaction_session_timeout: '1min',
    });
    // Shortened only now, so that a stall cannot end the transaction before it has the lock.
    await tx.query('SET idle_in_transaction_session_timeout = 500');
    cluster.proxy.blackHole();
    const next = await begin({ connectionString: cluster.primary.url });
    await expect(lockInTransaction(next, 'key', { mode, table, wait: 30_000 })).resolves.toMatchObject({ key: 'key' });
  });
});

test('onceInTransaction() on a standby advises connecting to the primary', async () => {
  const standby = await cluster.primary.startReplica();
  cleanUps.push(() => standby.stop());
  const tx = await begin({ connectionString: standby.url });
  await expect(onceInTransaction(tx, 'key', () => 1)).rejects.toMatchObject({
    code: LockErrorCode.Unavailable,
    detail: expect.stringContaining('connect to the primary'),
  });
});

test.each([
  ['locks', postgresStore],
  ['records', postgresRecords],
])('a start-up of the %s that has reached a standby follows the address to the primary', async (_, create) => {
  const standby = await cluster.primary.startReplica();
  const address = await TcpProxy.start(standby.port);
  const store = create({ ...TIMEOUTS, connection: `postgres://postgres@127.0.0.1:${address.port}`, table: newName() });
  cleanUps.push(
    () => standby.stop(),
    () => address.stop(),
    () => store.close(),
  );
  await expect(store.open()).rejects.toThrow('connect to the primary');

  address.pointAt(cluster.primary.port);

  await expect(store.open()).resolves.toBeUndefined();
});

describe('a server older than PostgreSQL 12', () => {
  /** Connects to a session whose `current_setting()` reports version 11. */
  async function oldServer(): Promise<Record<string, string>> {
    const schema = newName();
    await cluster.primary.query(`CREATE SCHEMA ${schema}`);
    await cluster.primary.query(`CREATE FUNCTION ${schema}.current_setting(text) RETURNS text LANGUAGE sql AS $$
      SELECT CASE $1 WHEN 'server_version_num' THEN '110022' WHEN 'server_version' THEN '11.22'
        ELSE pg_catalog.current_setting($1) END $$`);
    return { connectionString: cluster.url, options: `-c search_path=${schema},pg_catalog` };
  }
  const refusal = { code: LockErrorCode.Options, message: expect.stringMatching(/11\.22.*Upgrade.* 12 or later/) };

  test('is refused at start-up', async () => {
    await expect(open({ connection: await oldServer() })).rejects.toMatchObject(refusal);
  });

  test('is refused at start-up by the idempotency records', async () => {
    const records = postgresRecords({ ...TIMEOUTS, connection: await oldServer() });
    cleanUps.push(() => records.close());
    await expect(records.open()).rejects.toMatchObject(refusal);
  });
});
