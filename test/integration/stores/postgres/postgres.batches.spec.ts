import { afterAll, afterEach, describe, expect, it, jest } from '@jest/globals';
import pg from 'pg';
import type { LockStore, StoreHold } from '../../../../lib/core/contract/index.js';
import { keyHash } from '../../../../lib/sql-access/key-hash.js';
import {
  postgresRecords,
  postgresStore,
  type PostgresStoreOptions,
} from '../../../../lib/stores/sql/postgres/index.js';
import { PostgresBackend } from '../../../support/stores/postgres-backend.js';
import { newOwner, request, take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { until } from '../../../support/time.js';
import { batchCases, lockedRowCases, newKeys, releaseAll, takeAll } from '../batch-cases.js';
import { HOUR, untilQueued } from '../sql/sql-fixture.js';

const backend = await PostgresBackend.start();
const ends: (() => unknown)[] = [];
let count = 0;

afterAll(() => backend.stop());
afterEach(async () => {
  jest.restoreAllMocks();
  backend.proxy.roundTrip = 0;
  for (const end of ends.splice(0).reverse()) await end();
});

/** Its statements do not time out, so a call that waits for a blocked key hangs the test. */
async function open(options: Partial<PostgresStoreOptions> = {}): Promise<LockStore> {
  const store = postgresStore({ connection: backend.url, commandTimeout: '60s', connectTimeout: '60s', ...options });
  ends.push(() => store.close());
  await store.open();
  return store;
}

/** Runs a statement about a key in a transaction that stays open. Returns a function that rolls it back. */
async function block(text: string, key: string): Promise<() => Promise<unknown>> {
  const client = new pg.Client({ connectionString: backend.directUrl });
  await client.connect();
  ends.push(() => client.end());
  await client.query('BEGIN');
  await client.query(text, [keyHash(key)]);
  return () => client.query('ROLLBACK');
}

const LOCK_ROW = 'SELECT FROM distributed_lock WHERE id = $1 FOR UPDATE';
const INSERT_ROW = "INSERT INTO distributed_lock VALUES ($1, '', '', '', NULL, now(), now())";

const expire = (key: string) => backend.query('UPDATE distributed_lock SET expires_at = now() WHERE key = $1', [key]);

batchCases({
  open,
  expire,
  enqueue: (key) =>
    backend.query("INSERT INTO distributed_lock_waiter (id, owner, expires_at) VALUES ($1, $2, 'infinity')", [
      keyHash(key),
      newOwner(),
    ]),
});
lockedRowCases({ open, expire, lockRow: (key) => block(LOCK_ROW, key), insertRow: (key) => block(INSERT_ROW, key) });

it('batches the acquisitions of one event loop turn, and also the releases', async () => {
  const store = await open();
  const query = jest.spyOn(pg.Client.prototype, 'query');
  const statements = (): number =>
    query.mock.calls.filter(([config]) => /pg_notify|next_token/.test(textOf(config))).length;
  const textOf = (config: unknown): string => (config as { text?: string }).text ?? '';

  const holds = await takeAll(store, newKeys(64));
  expect(await releaseAll(holds)).toEqual(holds.map(() => true));

  // The first call of each kind may go ahead alone.
  expect(statements()).toBeLessThanOrEqual(4);
  expect(await store.inspect(holds[63]!.key)).toBeUndefined();
});

it('decides each release of a batch as if it came alone, and wakes the waiters', async () => {
  const store = await open();
  const other = await open({ pollInterval: '10s' });
  const holds = await takeAll(store, newKeys(4));
  const [, expired, stolen, awaited] = holds.map(({ key }) => key) as [string, string, string, string];
  await expire(expired);
  await store.forceRelease(stolen);
  const successor = await take(other, stolen, { ttl: HOUR });
  const listener = new pg.Client({ connectionString: backend.directUrl });
  await listener.connect();
  ends.push(() => listener.end());
  await listener.query('LISTEN distributed_lock');
  // The channel also carries the test notification that a store sends when it starts to listen.
  const payloads: unknown[] = [];
  listener.on('notification', ({ payload }) => payloads.push(payload));
  const waiter = request(awaited, { wait: true });
  const waiting = other.acquire(waiter);
  await untilQueued(store, awaited);

  expect(await releaseAll(holds)).toEqual([true, false, false, true]);

  await until(() => payloads.includes(waiter.owner));
  expect(await waiting).toMatchObject({ acquired: true });
  expect(await store.inspect(stolen)).toMatchObject({ owner: successor.owner });
});

it('cleans up after failed calls without waiting for the blocked row of their key', async () => {
  const store = await open();
  const [blocked] = newKeys(1) as [string];
  const rollBack = await block(INSERT_ROW, blocked);
  // The server refuses a lease that long, so this fails without waiting for the row.
  const failed = request(blocked, { ttl: 1e30 });
  await expect(store.acquire(failed)).rejects.toThrow(/out of range/);

  await expect(store.abandon(failed.key, failed.owner)).resolves.toBeUndefined();
  await rollBack();
});

describe('a row that changes hands after a statement has read it', () => {
  /** Returns the options of a new table, and of a role that does not bypass row-level security. */
  async function restricted() {
    const table = `gated_${(count += 1)}`;
    await backend.query(`CREATE ROLE ${table}; GRANT CREATE ON SCHEMA public TO ${table}`);
    return { table, connection: { connectionString: backend.url, options: `-c role=${table}` } };
  }

  /** Pauses `statement` when it reads the row of the key 'taken', which is before it locks that row. */
  async function interrupted<T>(table: string, statement: () => Promise<T>, takeOver: () => Promise<unknown>) {
    await backend.query(`
      ALTER TABLE ${table} ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
      CREATE POLICY pause ON ${table} USING (pg_advisory_xact_lock_shared(hashtext(id::text)) IS NOT NULL)`);
    const resume = await block('SELECT pg_advisory_xact_lock(hashtext($1::bytea::text))', 'taken');
    const result = statement();
    await until(async () => (await backend.query('SELECT FROM pg_locks WHERE NOT granted')).length > 0);
    await takeOver();
    await resume();
    return result;
  }

  it.each([
    ['release', (_: LockStore, holds: StoreHold[]) => releaseAll(holds), true],
    [
      'renewal',
      (store: LockStore, holds: StoreHold[]) => store.renew!(holds.map((hold) => ({ hold, ttl: 60_000 }))),
      'renewed',
    ],
  ])('is not changed by the batched %s of its former owner', async (_, change, success) => {
    const options = await restricted();
    const [store, other] = [await open(options), await open({ table: options.table })];
    const holds = await takeAll(store, [...newKeys(2), 'taken']);
    const next = { ...request('taken', { ttl: HOUR }), from: holds[2]!.owner };

    const outcomes = await interrupted<unknown[]>(
      options.table,
      () => change(store, holds),
      () => other.transfer!(next),
    );

    expect(outcomes.map((outcome) => outcome === success)).toEqual([true, true, false]);
    expect((await other.inspect('taken'))?.remaining).toBeGreaterThan(HOUR / 2);
  });

  it('is not swept', async () => {
    const { table, connection } = await restricted();
    const records = postgresRecords({ ...TIMEOUTS, connection, table });
    ends.push(() => records.close());
    await records.open();
    await backend.query(`INSERT INTO ${table} (id, key, fingerprint, expires_at)
      VALUES (sha256('taken'), 'taken', '', '2000-01-01'), (sha256('expired'), 'expired', '', '2000-01-01')`);
    const keys = async () => (await backend.query(`SELECT key FROM ${table}`)).map((row) => String(row['key']));

    await interrupted(
      table,
      // The first call starts a sweep.
      () => records.acquire('other', 'owner', '', HOUR),
      () => backend.query(`UPDATE ${table} SET expires_at = 'infinity' WHERE key = 'taken'`),
    );

    await until(async () => !(await keys()).includes('expired'));
    expect(await keys()).toContain('taken');
  });
});

it('fails only the key that the server refuses', async () => {
  const store = await open({ table: 'checked' });
  await backend.query("ALTER TABLE checked ADD CHECK (key <> 'bad')");

  const others = takeAll(store, newKeys(30));
  await expect(take(store, 'bad')).rejects.toThrow(/violates check constraint/);
  expect(await others).toHaveLength(30);
});

it('takes rows in one order, whatever the order of the calls', async () => {
  const store = await open({ table: 'ordered' });
  await backend.query('ALTER TABLE ordered ADD position serial');
  const keys = newKeys(30);
  await takeAll(store, keys);

  // The first call may go alone.
  const ids = (order: string) => backend.query(`SELECT id FROM ordered WHERE key <> $1 ORDER BY ${order}`, [keys[0]]);
  expect(await ids('position')).toEqual(await ids('id'));
});

it('finds the grants of a batch whose reply was lost, or abandons them', async () => {
  const store = await open();
  const requests = newKeys(10).map((key) => request(key, { ttl: HOUR }));
  const [retried, abandoned] = requests.slice(-2) as [(typeof requests)[0], (typeof requests)[0]];
  const dropped = backend.proxy.dropNextReply((reply) => reply.includes(keyHash(retried.key).toString('hex')));
  const results = Promise.allSettled(requests.map((each) => store.acquire(each)));
  await dropped;
  backend.proxy.cut({ refuse: false });
  expect((await results).slice(-2)).toMatchObject([{ reason: { unsent: false } }, { reason: { unsent: false } }]);

  // Connections that the cut has closed may fail a call each.
  await until(() => store.inspect(retried.key).then(Boolean, () => false));
  expect(await store.acquire(retried)).toMatchObject({ acquired: true });
  await store.abandon(abandoned.key, abandoned.owner);
  expect(await store.inspect(abandoned.key)).toBeUndefined();
});

it('serves 2,000 keys at once over one connection with a round trip of 20 ms', async () => {
  const store = await open({ connection: { connectionString: backend.url, max: 1 }, connectTimeout: '10s' });
  backend.proxy.roundTrip = 20;

  expect(await releaseAll(await takeAll(store, newKeys(2_000)))).not.toContain(false);
});

it('does not let a backlog of transfers delay a renewal', async () => {
  const store = await open({ connection: { connectionString: backend.url, max: 1 } });
  const [held, ...holds] = await takeAll(store, newKeys(51));
  let transferred = 0;

  const transfers = holds.map(async ({ key, owner: from }) => {
    await store.transfer!({ key, from, owner: newOwner(), label: 'next', ttl: HOUR });
    transferred += 1;
  });
  expect(await store.renew!([{ hold: held!, ttl: HOUR }])).toEqual(['renewed']);
  const ahead = transferred;
  await Promise.all(transfers);

  expect(ahead).toBeLessThan(holds.length / 2);
});
