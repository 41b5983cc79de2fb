import { afterAll, afterEach, expect, it, jest } from '@jest/globals';
import mysql from 'mysql2/promise';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { keyHash } from '../../../../lib/sql-access/key-hash.js';
import { mysqlStore, type MysqlStoreOptions } from '../../../../lib/stores/sql/mysql/index.js';
import { MysqlConnection } from '../../../../lib/stores/sql/mysql/mysql-connection.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { MysqlBackend } from '../../../support/stores/mysql-backend.js';
import { untilBlocked } from '../../../support/stores/mysql-waits.js';
import { newOwner, request, take } from '../../../support/stores/requests.js';
import { batchCases, lockedRowCases, newKeys, releaseAll, takeAll } from '../batch-cases.js';
import { HOUR } from '../sql/sql-fixture.js';

const backend = await MysqlBackend.start();
const admin = await mysql.createConnection(backend.directUrl);
const ends = useCleanUps();

afterEach(() => void jest.restoreAllMocks());
afterAll(async () => {
  await admin.end();
  await backend.stop();
});

async function open(options: Partial<MysqlStoreOptions> = {}): Promise<LockStore> {
  const store = mysqlStore({ connection: backend.url, commandTimeout: '60s', connectTimeout: '60s', ...options });
  ends.push(() => store.close());
  await store.open();
  return store;
}

async function block(text: string, key: string): Promise<() => Promise<unknown>> {
  const connection = await mysql.createConnection(backend.directUrl);
  ends.push(() => connection.end());
  await connection.query('BEGIN');
  await connection.query(text, [keyHash(key)]);
  return () => connection.query('ROLLBACK');
}

const expire = (key: string) =>
  admin.query("UPDATE distributed_lock SET expires_at = '2000-01-01' WHERE id = ?", [keyHash(key)]);
const lockRow = (key: string) => block('SELECT 1 FROM distributed_lock WHERE id = ? FOR UPDATE', key);
const insertRow = (key: string) =>
  block("INSERT INTO distributed_lock VALUES (?, NULL, '', '', '', NULL, NOW(), '2000-01-01')", key);
const isBatchInsert = (text: string): boolean => text.includes('owner = VALUES(owner))');

/** Calls `intercept` in place of each batch of inserts, with a function that sends it. */
function aroundInserts(intercept: (send: () => Promise<unknown>) => Promise<unknown>): void {
  const { query } = Object.getPrototypeOf(MysqlConnection.prototype) as Pick<MysqlConnection, 'query'>;
  jest.spyOn(MysqlConnection.prototype, 'query').mockImplementation(function (this: MysqlConnection, ...args) {
    const send = () => query.apply(this, args);
    return isBatchInsert(args[0]) ? (intercept(send) as ReturnType<typeof send>) : send();
  });
}

batchCases({
  open,
  expire,
  enqueue: async (key) => {
    await admin.query("REPLACE INTO distributed_lock_queued VALUES (1, '2100-01-01')");
    await admin.query("INSERT INTO distributed_lock_waiter (id, owner, expires_at) VALUES (?, ?, '2100-01-01')", [
      keyHash(key),
      newOwner(),
    ]);
  },
});
lockedRowCases({ open, expire, lockRow, insertRow });

it.each([
  // The first call of each kind goes ahead alone.
  [64, 1 + 3, 1 + 1],
  [8, 8, 1 + 1],
])('acquires %d keys with %d statements, and releases them with %d', async (keys, acquiring, releasing) => {
  const store = await open({ table: 'counted' });
  const query = jest.spyOn(MysqlConnection.prototype, 'query');
  // Apart from those of new connections and of the sweep.
  const statements = (): number => query.mock.calls.filter(([text]) => /`counted`.*owner/s.test(text)).length;

  const holds = await takeAll(store, newKeys(keys));
  expect(statements()).toBe(acquiring);
  expect(await releaseAll(holds)).not.toContain(false);
  expect(statements()).toBe(acquiring + releasing);
});

it('refuses a key that another process takes between the statements of a batch', async () => {
  const [store, other] = [await open(), await open()];
  const keys = newKeys(20);
  let rival: string | undefined;
  aroundInserts(async (send) => {
    rival = (await take(other, keys[10]!, { ttl: HOUR })).owner;
    return send();
  });

  const results = await Promise.all(keys.map((key) => store.acquire(request(key))));

  expect(results.map(({ acquired }) => acquired)).toEqual(keys.map((_, index) => index !== 10));
  expect(await store.inspect(keys[10]!)).toMatchObject({ owner: rival });
});

it('locks rows in the order of their ids, and issues tokens only when it has them all', async () => {
  const [store, other] = [await open({ table: 'ordered' }), await open({ table: 'ordered' })];
  const [alone, ...keys] = newKeys(20) as [string, ...string[]];
  const [beforeLast, last] = [...keys].sort((a, b) => keyHash(a).compare(keyHash(b))).slice(-2) as [string, string];
  let earlier: bigint | undefined;
  aroundInserts(async (send) => {
    const rollBack = await block(
      "INSERT INTO ordered VALUES (?, NULL, '', '', '', NULL, NOW(), '2000-01-01')",
      beforeLast,
    );
    const sent = send();
    await untilBlocked(admin);
    const hold = await take(other, last);
    earlier = hold.fence;
    await hold.release();
    await rollBack();
    return sent;
  });

  const holds = await takeAll(store, [alone, last, ...keys.filter((key) => key !== last)]);

  expect(holds[1]!.fence).toBeGreaterThan(earlier!);
});

it('finds the grants of a batch whose reply was lost, or abandons them', async () => {
  const store = await open();
  const requests = newKeys(20).map((key) => request(key, { ttl: HOUR }));
  const [retried, abandoned] = requests.slice(-2) as [(typeof requests)[0], (typeof requests)[0]];
  aroundInserts((send) => send().then(() => Promise.reject(new Error('the reply was lost'))));

  const results = await Promise.allSettled(requests.map((each) => store.acquire(each)));

  expect(results.slice(-2)).toMatchObject([{ reason: { unsent: false } }, { reason: { unsent: false } }]);
  expect(await store.acquire(retried)).toMatchObject({ acquired: true });
  expect(await store.inspect(abandoned.key)).toMatchObject({ owner: abandoned.owner });
  await store.abandon(abandoned.key, abandoned.owner);
  expect(await store.inspect(abandoned.key)).toBeUndefined();
});

it('fails only the key that the server refuses', async () => {
  const store = await open({ table: 'checked' });
  await admin.query("ALTER TABLE checked ADD CHECK (lock_key <> 'bad')");

  const others = takeAll(store, newKeys(30));
  await expect(take(store, 'bad')).rejects.toThrow(/constraint/i);
  expect(await others).toHaveLength(30);
});

it.each(['sql_safe_updates = 1', "sql_mode = 'ANSI'", 'auto_increment_increment = 7'])(
  'works with %s',
  async (setting) => {
    const pool = mysql.createPool(backend.url);
    ends.push(() => pool.end());
    pool.pool.on('connection', (connection) => connection.query(`SET ${setting}`));
    const store = await open({ pool, connection: undefined });

    const holds = await takeAll(store, newKeys(20));

    expect(new Set(holds.map(({ fence }) => fence)).size).toBe(20);
    expect(await releaseAll(holds)).not.toContain(false);
  },
);

it('reads the list of holders only for a key that has several, and tries a plain statement once', async () => {
  const [store, [alone, crowded]] = [await open(), newKeys(2)];
  const mode = { kind: 'permits', limit: 3 } as const;
  await (await take(store, crowded!, { mode })).release();
  const query = jest.spyOn(MysqlConnection.prototype, 'query');
  const writes = () =>
    query.mock.calls
      .splice(0)
      .filter(([text]) => /\b(INSERT|UPDATE|DELETE)\b/.test(text))
      .map(([text]) => (text.includes('JSON_TABLE') ? 'list' : 'plain'));

  expect(await (await take(store, alone!, { mode })).release()).toBe(true);
  expect(writes()).toEqual(['plain', 'plain']);

  const holds = [];
  for (let count = 0; count < 3; count += 1) holds.push(await take(store, crowded!, { mode }));
  expect(await holds[0]!.release()).toBe(true);
  expect(writes()).toEqual(['plain', 'plain', 'list', 'list', 'list']);
  expect((await store.inspect(crowded!))?.holders).toHaveLength(2);
});
