import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import mysql, { type Pool } from 'mysql2/promise';
import type { LockStore, StoreHold } from '../../../lib/core/contract/index.js';
import { mysqlRecords, mysqlStore, type MysqlStoreOptions } from '../../../lib/stores/mysql/index.js';
import { EngineProcess } from '../../../lib/testing/conformance/engine-process.js';
import { untilBlocked } from '../../support/servers/mysql-waits.js';
import { newOwner, request, take } from '../../support/servers/redis/redis-requests.js';
import { ReplicatedMysql } from '../../support/servers/replicated-mysql.js';
import { until } from '../../support/time.js';
import { HOUR, TIMEOUTS } from './sql.fixture.js';

const MODES = ['table', 'row', 'named'] as const;
const SESSION_MODES = ['row', 'named'] as const;
/** `read_only` does not stop root, so the store has to look at it. */
const USERS = ['app', 'root'] as const;
const POOL_SIZE = 10;

const servers = await ReplicatedMysql.start();
const cleanups: (() => unknown)[] = [];
let keys = 0;

afterAll(() => servers.stop());
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

const newKey = (): string => `key-${(keys += 1)}`;
const urlOf = (user: string): string => servers.url.replace('app@', `${user}@`);

async function open(options: MysqlStoreOptions, user = 'app'): Promise<LockStore> {
  const store = mysqlStore({ ...TIMEOUTS, ...(options.pool ? {} : { connection: urlOf(user) }), ...options });
  cleanups.push(() => store.close());
  await store.open();
  return store;
}

/** A pool of the application whose connections are all open and idle. */
async function fullPool(user = 'app'): Promise<Pool> {
  const pool = mysql.createPool({ uri: urlOf(user), connectionLimit: POOL_SIZE });
  // Not awaited: mysql2 waits for ever for a half-open connection to end.
  cleanups.push(() => void pool.end().catch(() => undefined));
  const connections = await Promise.all(Array.from({ length: POOL_SIZE }, () => pool.getConnection()));
  for (const connection of connections) connection.release();
  return pool;
}

async function openWithIdleConnections(source: string, user = 'app'): Promise<LockStore> {
  const store = await open(source === 'own' ? {} : { pool: await fullPool(user) }, user);
  await Promise.all(Array.from({ length: 2 * POOL_SIZE }, () => store.inspect('any')));
  return store;
}

async function renew(store: LockStore, hold: StoreHold): Promise<string | undefined> {
  return (await store.renew!([{ hold, ttl: HOUR }]).catch(() => ['unknown']))[0];
}

function lossOf(hold: StoreHold): () => unknown {
  let cause: unknown;
  hold.onLost = (reason) => (cause = reason);
  return () => cause;
}

async function connectToPrimary(): Promise<mysql.Connection> {
  const connection = await mysql.createConnection(servers.primary.url);
  cleanups.push(() => connection.destroy());
  return connection;
}

describe.each(['own', 'supplied'])('mode table with ten idle connections in its %s pool', (source) => {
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

  it.each(SESSION_MODES)('notifies a holder in mode %s', async (mode) => {
    const loss = lossOf(await take(await open({ mode, keepAlive: 200 }, user), newKey()));
    await servers.switchover();

    await until(() => loss() !== undefined);
    expect(String(loss())).toMatch(/read-only/);
  });

  it.each(MODES)('acquires on the new primary over idle connections to the old one in mode %s', async (mode) => {
    const store = await open({ mode, pool: await fullPool(user) });
    await (await take(store, newKey(), { ttl: HOUR })).release();
    await servers.switchover();

    const { key } = await take(store, newKey(), { ttl: HOUR });
    expect(await (await open({ mode })).acquire(request(key))).toMatchObject({ acquired: false });
  });

  it('writes idempotency records to the new primary', async () => {
    const records = mysqlRecords({ ...TIMEOUTS, pool: await fullPool(user) });
    const others = mysqlRecords({ ...TIMEOUTS, connection: servers.url });
    cleanups.push(() => Promise.all([records.close?.(), others.close?.()]));
    await records.open?.();
    const [key, owner] = [newKey(), newOwner()];
    await records.acquire(key, owner, 'request', HOUR);
    await servers.switchover();

    expect(await records.complete(key, owner, 'response', HOUR)).toBe(true);
    expect(await others.acquire(key, newOwner(), 'request', HOUR)).toMatchObject({ response: 'response' });
  });
});

describe('mode named, while a holder stays on the old primary', () => {
  let key: string;

  async function holdForEver(): Promise<void> {
    key = newKey();
    await take(await open({ mode: 'named', keepAlive: HOUR }), key);
  }

  it('does not report the key as contended', async () => {
    await holdForEver();
    const store = await open({ mode: 'named', keepAlive: HOUR });
    await take(store, newKey());
    await servers.switchover();

    expect(await store.acquire(request(key))).toMatchObject({ acquired: true });
  });

  it('moves a queued waiter to the new primary', async () => {
    await holdForEver();
    const waiter = new EngineProcess(await open({ mode: 'named', keepAlive: 200 }), 1);
    cleanups.push(() => waiter.engine.close(0));
    const acquired = waiter.acquire(key);
    await untilBlocked(await connectToPrimary());
    await servers.switchover();

    await expect(acquired).resolves.toBeDefined();
  });
});
