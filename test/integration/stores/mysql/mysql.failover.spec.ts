import { afterAll, describe, expect, it } from '@jest/globals';
import mysql, { type Pool } from 'mysql2/promise';
import { SHARED, type LockStore, type RecordStore, type StoreHold } from '../../../../lib/core/contract/index.js';
import {
  mysqlRecords,
  mysqlSchema,
  mysqlStore,
  type MysqlStoreOptions,
} from '../../../../lib/stores/sql/mysql/index.js';
import { EngineProcess } from '../../../../lib/testing/conformance/engine-process.js';
import { lockInTransaction } from '../../../../lib/transaction/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { untilBlocked } from '../../../support/stores/mysql-waits.js';
import { newOwner, request, take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { ReplicatedMysql } from '../../../../tools/servers/replicated-mysql.js';
import { until } from '../../../support/time.js';
import { HOUR, untilQueued } from '../sql/sql-fixture.js';

/** `read_only` does not stop root, so the store has to check it. */
const USERS = ['app', 'root'] as const;
const POOL_SIZE = 10;

const servers = await ReplicatedMysql.start();
let keys = 0;

afterAll(() => servers.stop());
const cleanups = useCleanUps();

const newKey = (): string => `key-${(keys += 1)}`;
const urlOf = (user: string): string => servers.url.replace('app@', `${user}@`);

async function open(options: MysqlStoreOptions, user = 'app'): Promise<LockStore> {
  const store = mysqlStore({ ...TIMEOUTS, ...(options.pool ? {} : { connection: urlOf(user) }), ...options });
  cleanups.push(() => store.close());
  await store.open();
  return store;
}

function userPool(user: string): Pool {
  const pool = mysql.createPool({ uri: urlOf(user) });
  cleanups.push(() => pool.end());
  return pool;
}

async function openWithIdleConnections(source: string, user = 'app'): Promise<LockStore> {
  const store = await open(source === 'own' ? {} : { pool: userPool(user), maxConnections: POOL_SIZE }, user);
  await Promise.all(Array.from({ length: 2 * POOL_SIZE }, () => store.inspect('any')));
  return store;
}

async function renew(store: LockStore, hold: StoreHold): Promise<string | undefined> {
  return (await store.renew!([{ hold, ttl: HOUR }]).catch(() => ['unknown']))[0];
}

async function connectToPrimary(): Promise<mysql.Connection> {
  const connection = await mysql.createConnection(servers.primary.url);
  cleanups.push(() => connection.destroy());
  return connection;
}

async function lockRowOf(key: string): Promise<mysql.Connection> {
  const connection = await connectToPrimary();
  await connection.query('START TRANSACTION');
  await connection.query('SELECT 1 FROM distributed_lock WHERE id = UNHEX(SHA2(?, 256)) FOR UPDATE', [key]);
  return connection;
}

async function serverClock(): Promise<bigint> {
  const sql = 'SELECT CAST(CAST(UNIX_TIMESTAMP(NOW(6)) * 1000000 AS UNSIGNED) AS CHAR) AS clock';
  const [[row]] = await (await connectToPrimary()).query<mysql.RowDataPacket[]>(sql);
  return BigInt(String(row!['clock']));
}

describe.each(['own', 'supplied'])('a store with ten idle connections in its %s pool', (source) => {
  it.each(USERS)('renews on the new primary at the first attempt after a switchover, as %s', async (user) => {
    const store = await openWithIdleConnections(source, user);
    const hold = await take(store, newKey(), { ttl: HOUR / 2 });
    await servers.switchover();

    expect(await renew(store, hold)).toBe('renewed');
    expect((await (await open({})).inspect(hold.key))?.remaining).toBeGreaterThan(HOUR / 2);
  });

  it('loses only one renewal when the connections are half-open', async () => {
    const store = await openWithIdleConnections(source);
    const hold = await take(store, newKey(), { ttl: HOUR });
    servers.proxy.halfOpen();

    await renew(store, hold);
    expect(await renew(store, hold)).toBe('renewed');
  });
});

describe.each(USERS)('after a switchover, as %s', (user) => {
  it('reports the loss of a lease that the new primary lacks', async () => {
    const store = await open({}, user);
    await servers.stopReplication();
    const hold = await take(store, newKey(), { ttl: HOUR });
    await servers.switchover();

    expect(await renew(store, hold)).toBe('lost');
  });

  it('acquires on the new primary over idle connections to the old one', async () => {
    const store = await open({ pool: userPool(user) });
    await Promise.all(Array.from({ length: POOL_SIZE }, () => store.inspect('any')));
    await (await take(store, newKey(), { ttl: HOUR })).release();
    await servers.switchover();

    const { key } = await take(store, newKey(), { ttl: HOUR });
    expect(await (await open({})).acquire(request(key))).toMatchObject({ acquired: false });
  });

  it('writes idempotency records to the new primary', async () => {
    const records = mysqlRecords({ ...TIMEOUTS, pool: userPool(user) });
    const others = mysqlRecords({ ...TIMEOUTS, connection: servers.url });
    cleanups.push(() => Promise.all([records.close?.(), others.close?.()]));
    await Promise.all([records.open(), others.open()]);
    await Promise.all(Array.from({ length: POOL_SIZE }, () => records.extend('any', newOwner(), HOUR)));
    const [key, owner] = [newKey(), newOwner()];
    await records.acquire(key, owner, 'request', HOUR);
    await servers.switchover();

    expect(await records.complete(key, owner, 'response', HOUR)).toBe(true);
    expect(await others.acquire(key, newOwner(), 'request', HOUR)).toMatchObject({ response: 'response' });
  });
});

describe('a privileged user, whom the demoted primary would still let write,', () => {
  /** A stall of the switchover must not end a connection to the old primary. */
  const PATIENT = { connection: urlOf('root'), commandTimeout: HOUR };

  async function openRecords(): Promise<RecordStore> {
    const records = mysqlRecords({ ...TIMEOUTS, ...PATIENT });
    cleanups.push(() => records.close());
    await records.open();
    return records;
  }

  /** Holds back all traffic from the next reply that has a column, until the proxy is healed. */
  function pauseAtReply(column: string): Promise<void> {
    cleanups.push(() => servers.proxy.heal());
    return new Promise((resolve) => {
      void servers.proxy.dropNextReply((reply) => {
        if (reply.includes(column)) {
          servers.proxy.blackHole();
          resolve();
        }
        return false;
      });
    });
  }

  it('transfers and removes locks on the new primary', async () => {
    const changes: Record<string, (store: LockStore, hold: StoreHold) => Promise<unknown>> = {
      transfer: (store, { key, owner }) => store.transfer!({ ...request(key), from: owner }),
      release: (_, hold) => hold.release(),
      forceRelease: (store, { key }) => store.forceRelease(key),
      abandon: (store, { key, owner }) => store.abandon(key, owner),
    };
    // A store for each change, because the first one makes a store drop all of its connections to the old primary.
    const cases = [];
    for (const [name, change] of Object.entries(changes)) {
      const store = await open(PATIENT);
      cases.push({ name, change, store, hold: await take(store, newKey(), { ttl: HOUR }) });
    }
    await servers.switchover();

    const observer = await open({});
    const missed = [];
    for (const { name, change, store, hold } of cases) {
      await change(store, hold);
      if ((await observer.inspect(hold.key))?.owner === hold.owner) missed.push(name);
    }
    expect(missed).toEqual([]);
  });

  it('reads locks and records from the new primary', async () => {
    const [inspector, reader, records, key] = [await open(PATIENT), await open(PATIENT), await openRecords(), newKey()];
    await servers.stopReplication();
    await take(reader, key, { ttl: HOUR });
    await records.acquire(key, newOwner(), 'request', HOUR);
    await servers.switchover();

    expect(await inspector.inspect(key)).toBeUndefined();
    expect(await reader.acquire(request(key, { mode: SHARED }))).toMatchObject({ acquired: true });
    expect(await records.acquire(key, newOwner(), 'request', HOUR)).toEqual({ state: 'acquired' });
  });

  it('takes a record on the new primary if the switchover comes between its statements', async () => {
    const [records, key] = [await openRecords(), newKey()];
    const [paused, acquired] = [pauseAtReply('fingerprint'), records.acquire(key, newOwner(), 'request', HOUR)];
    await paused;
    await servers.switchover();
    servers.proxy.heal();

    expect(await acquired).toEqual({ state: 'acquired' });
    expect(await (await openRecords()).acquire(key, newOwner(), 'request', HOUR)).toMatchObject({ state: 'in-flight' });
  });

  it('renews a row that was locked on the new primary if the switchover comes between its statements', async () => {
    const store = await open(PATIENT);
    const hold = await take(store, newKey(), { ttl: HOUR / 2 });
    const foreign = await lockRowOf(hold.key);
    const [paused, outcome] = [pauseAtReply('renewed'), renew(store, hold)];
    await paused;
    await foreign.query('ROLLBACK');
    await servers.switchover();
    servers.proxy.heal();

    expect(await outcome).toBe('renewed');
    expect((await (await open({})).inspect(hold.key))?.remaining).toBeGreaterThan(HOUR / 2);
  });
});

describe('a lease that only the old primary has', () => {
  async function unreplicatedKey(store: LockStore): Promise<string> {
    await servers.stopReplication();
    return (await take(store, newKey(), { ttl: HOUR })).key;
  }

  it('does not make its key contended', async () => {
    const store = await open({});
    const key = await unreplicatedKey(store);
    await servers.switchover();

    expect(await store.acquire(request(key))).toMatchObject({ acquired: true });
  });

  it('does not keep a queued waiter from moving to the new primary', async () => {
    const holder = await open({});
    const key = await unreplicatedKey(holder);
    const waiter = new EngineProcess(await open({}), 1);
    cleanups.push(() => waiter.engine.close(0));
    const acquired = waiter.acquire(key);
    await untilQueued(holder, key);
    await servers.switchover();

    await expect(acquired).resolves.toBeDefined();
  });
});

describe('a waiter', () => {
  // Both statements wait for running writes, and block all other writes of the server meanwhile.
  it.each([
    ['SET GLOBAL read_only = ON', 'SET GLOBAL read_only = OFF'],
    ['FLUSH TABLES WITH READ LOCK', 'UNLOCK TABLES'],
  ])('does not block %s until its turn comes', async (freeze, thaw) => {
    const holder = await open({});
    const hold = await take(holder, newKey(), { ttl: HOUR });
    const waiter = new EngineProcess(await open({}), 1);
    cleanups.push(() => waiter.engine.close(0));
    const acquired = waiter.acquire(hold.key);
    acquired.catch(() => undefined);
    const admin = await connectToPrimary();
    await untilQueued(holder, hold.key);

    await admin.query('SET SESSION lock_wait_timeout = 20');
    await admin.query(freeze);
    await admin.query(thaw);
    await hold.release();
    await expect(acquired).resolves.toBeDefined();
  });
});

const PERMITS = { mode: { kind: 'permits', limit: 2 }, ttl: HOUR } as const;

describe('fencing tokens', () => {
  async function nextToken(store: LockStore, key: string): Promise<bigint> {
    const hold = await take(store, key, { ttl: HOUR });
    await hold.release();
    return hold.fence!;
  }

  it('grow after a failover that loses writes', async () => {
    const [store, key] = [await open({}), newKey()];
    await servers.stopReplication();
    let last = 0n;
    for (let count = 0; count < 100; count += 1) last = await nextToken(store, key);
    await servers.failover();

    expect(await nextToken(await open({}), key)).toBeGreaterThan(last);
  });

  // A pooler keeps the connections open during a failover, and Redis issues tokens on the same scale.
  it('follow the clock on connections that stay open', async () => {
    const [store, key] = [await open({ maxConnections: 1 }), newKey()];
    await nextToken(store, key);
    const clock = await serverClock();

    expect(await nextToken(store, key)).toBeGreaterThan(clock);
  });

  it('grow while the clock is behind the last token', async () => {
    const [store, key] = [await open({ table: 'ahead' }), newKey()];
    const last = (await serverClock()) + BigInt(HOUR) * 1_000n;
    await (await connectToPrimary()).query(`ALTER TABLE ahead AUTO_INCREMENT = ${last + 1n}`);

    const first = await nextToken(store, key);
    expect(first).toBeGreaterThan(last);
    expect(await nextToken(store, key)).toBeGreaterThan(first);
  });
});

describe('the store', () => {
  it('follows the clock when it takes over an expired row or adds a holder', async () => {
    const [store, expired, shared] = [await open({ maxConnections: 1 }), newKey(), newKey()];
    await take(store, expired, { ttl: 1 });
    await take(store, shared, PERMITS);
    await until(async () => (await store.inspect(expired)) === undefined);

    for (const [key, options] of [
      [expired, {}],
      [shared, PERMITS],
    ] as const) {
      const clock = await serverClock();
      expect((await take(store, key, options)).fence).toBeGreaterThan(clock);
    }
  });

  it('grants an owner its own row again while another caller queues', async () => {
    const [store, key, owner] = [await open({}), newKey(), newOwner()];
    const { fence } = await take(await open({}), key, { owner, ttl: HOUR });
    const waiter = new EngineProcess(await open({}), 1);
    cleanups.push(() => waiter.engine.close(0));
    waiter.acquire(key).catch(() => undefined);
    await untilQueued(store, key);

    expect(await store.acquire(request(key, { owner }))).toMatchObject({ acquired: true, hold: { fence } });
  });
});

describe('while a foreign transaction has locked the row of one key', () => {
  it('renews the other keys of a batch', async () => {
    const store = await open({});
    const holds = await Promise.all([1, 2, 3, 4].map(() => take(store, newKey(), { ttl: HOUR })));
    await lockRowOf(holds[1]!.key);
    await store.forceRelease(holds[2]!.key);

    const outcomes = await store.renew!(holds.map((hold) => ({ hold, ttl: HOUR })));
    expect(outcomes).toEqual(['renewed', 'unknown', 'lost', 'renewed']);
  });

  it('renews that key too if the transaction ends in time', async () => {
    const store = await open({ commandTimeout: HOUR });
    const holds = await Promise.all([1, 2].map(() => take(store, newKey(), { ttl: HOUR })));
    const foreign = await lockRowOf(holds[0]!.key);
    const outcomes = store.renew!(holds.map((hold) => ({ hold, ttl: HOUR })));
    await untilBlocked(foreign);
    await foreign.query('ROLLBACK');

    expect(await outcomes).toEqual(['renewed', 'renewed']);
  });

  describe.each([
    ['gives the key to another owner', "owner = 'other'"],
    ['ends the lease', "expires_at = '2000-01-01'"],
  ])('and %s', (_, change) => {
    it.each([
      ['a renewal', renew, 'lost'],
      [
        'a transfer',
        (store: LockStore, { key, owner }: StoreHold) => store.transfer!({ ...request(key), from: owner }),
        undefined,
      ],
    ])('refuses %s that has waited for that row', async (_, call, refusal) => {
      const pool = userPool('app');
      // At this level, a statement does not lock the rows that it only reads.
      pool.pool.on('connection', (client) => client.query('SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED'));
      const store = await open({ pool, commandTimeout: HOUR });
      const hold = await take(store, newKey(), { ttl: HOUR });
      const foreign = await lockRowOf(hold.key);
      const outcome = call(store, hold);
      await untilBlocked(foreign);
      await foreign.query(`UPDATE distributed_lock SET ${change} WHERE id = UNHEX(SHA2(?, 256))`, [hold.key]);
      await foreign.query('COMMIT');

      expect(await outcome).toBe(refusal);
    });
  });

  it('grants, queues for and sweeps other keys while an acquisition waits for that row', async () => {
    const store = await open({ commandTimeout: HOUR });
    const { key: blocked } = await take(store, newKey(), { ttl: HOUR });
    const { key: expired } = await take(store, newKey(), { ttl: 1 });
    const foreign = await lockRowOf(blocked);
    const acquiring = store.acquire(request(blocked));
    await untilBlocked(foreign);

    const other = await open({});
    const hold = await take(other, newKey(), { ttl: HOUR });
    const queued = take(other, hold.key, { wait: true });
    await untilQueued(other, hold.key);
    await hold.release();
    await queued;
    const observer = await connectToPrimary();
    const rowsOf = 'SELECT 1 FROM distributed_lock WHERE lock_key = ?';
    await until(async () => (await observer.query<mysql.RowDataPacket[]>(rowsOf, [expired]))[0].length === 0);

    await foreign.query('ROLLBACK');
    expect(await acquiring).toMatchObject({ acquired: false });
  });
});

describe('lockInTransaction()', () => {
  async function begin(url = servers.url, ...settings: string[]): Promise<mysql.Connection> {
    const connection = await mysql.createConnection(url);
    connection.on('error', () => undefined);
    cleanups.push(() => connection.destroy());
    for (const sql of [...mysqlSchema({ feature: 'transaction' }), ...settings, 'START TRANSACTION'])
      await connection.query(sql);
    return connection;
  }

  it('issues larger tokens after a failover that loses writes', async () => {
    const [old, key] = [await begin(), newKey()];
    await servers.stopReplication();
    const { fencingToken } = await lockInTransaction(old, key, { fencing: true });
    await servers.failover();

    expect((await lockInTransaction(await begin(), key, { fencing: true })).fencingToken).toBeGreaterThan(
      fencingToken!,
    );
  });

  it.each(USERS)('refuses a demoted primary, as %s', async (user) => {
    const old = await begin(urlOf(user));
    await servers.switchover();

    await expect(lockInTransaction(old, newKey())).rejects.toHaveProperty(
      'detail',
      expect.stringContaining('connect to the primary'),
    );
  });

  it('frees the key of a vanished host after wait_timeout', async () => {
    const [next, key] = [await begin(servers.primary.url), newKey()];
    const vanished = await begin();
    await lockInTransaction(vanished, key);
    // Set last, so that a stalled test does not lose the connection before it has the lock.
    await vanished.query('SET SESSION wait_timeout = 1');
    servers.proxy.blackHole();
    cleanups.push(() => servers.proxy.heal());

    await expect(lockInTransaction(next, key, { wait: '40s' })).resolves.toBeDefined();
  });
});
