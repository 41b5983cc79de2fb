import { afterAll, describe, expect, test } from '@jest/globals';
import { once } from 'node:events';
import pg from 'pg';
import { modeOf, type StoreHold } from '../../../../lib/core/contract/index.js';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import {
  postgresRecords,
  postgresSchema,
  postgresStore,
  type PostgresRecordsOptions,
} from '../../../../lib/stores/sql/postgres/index.js';
import { PgBouncer } from '../../../../tools/servers/pgbouncer.js';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { failureOf } from '../../../support/failure.js';
import { inProduction } from '../../../support/stores/in-production.js';
import { take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { until } from '../../../support/time.js';
import { HOUR } from '../sql/sql-fixture.js';

// Nothing but a durable commit writes the log within a test.
const server = await PostgresServer.start({
  synchronous_commit: 'off',
  wal_writer_delay: '10s',
  bgwriter_lru_maxpages: '0',
  autovacuum: 'off',
});
afterAll(() => server.stop());
const cleanUps = useCleanUps();
const open = storeOpener(cleanUps);

async function pooler(): Promise<string> {
  const started = await PgBouncer.start({ target: server.url, mode: 'transaction', poolSize: 1 });
  cleanUps.push(() => started.stop());
  return started.url;
}

let tables = 0;
const newTable = (): string => `t${(tables += 1)}`;

async function openBoth(options: PostgresRecordsOptions, table: string) {
  return {
    store: await open(postgresStore({ ...TIMEOUTS, ...options, table })),
    records: await open(postgresRecords({ ...TIMEOUTS, ...options, table: `${table}_record` })),
  };
}

type Stores = Awaited<ReturnType<typeof openBoth>>;
type Write = readonly [write: (stores: Stores) => Promise<unknown>, sql: (table: string) => string];

/** Each write, and the rows of which it leaves at least one. A later durable commit would flush it too. */
const WRITES = {
  'a lock': [({ store }) => take(store, 'key', { ttl: HOUR }), (table) => table],
  'a batch of locks': [
    ({ store }) => Promise.all(Array.from({ length: 50 }, (_, key) => take(store, `${key}`, { ttl: HOUR }))),
    (table) => `${table} HAVING count(*) = 50`,
  ],
  'a second permit': [
    async ({ store }) => {
      await take(store, 'key', { mode: modeOf(2), ttl: HOUR });
      await take(store, 'key', { mode: modeOf(2), ttl: 3 * HOUR });
    },
    (table) => `${table} WHERE expires_at > now() + interval '2 hours'`,
  ],
  'a renewal': [
    async ({ store }) => store.renew!([{ hold: await take(store, 'key', { ttl: HOUR }), ttl: 3 * HOUR }]),
    (table) => `${table} WHERE expires_at > now() + interval '2 hours'`,
  ],
  'a renewal of a permit': [
    async ({ store }) => store.renew!([{ hold: await take(store, 'key', { mode: modeOf(2) }), ttl: 3 * HOUR }]),
    (table) => `${table} WHERE expires_at > now() + interval '2 hours'`,
  ],
  'a call in flight': [({ records }) => records.acquire('key', 'owner', '', HOUR), (table) => `${table}_record`],
  'a completed call': [
    async ({ records }) => {
      await records.acquire('key', 'owner', '', HOUR);
      await records.complete('key', 'owner', 'paid', HOUR);
    },
    (table) => `${table}_record WHERE response IS NOT NULL`,
  ],
} satisfies Record<string, Write>;

describe('with synchronous_commit = off', () => {
  async function expectToSurvive([write, rows]: Write, options: PostgresRecordsOptions): Promise<void> {
    inProduction(cleanUps);
    const table = newTable();
    const stores = await openBoth(options, table);
    await server.query('CHECKPOINT');
    await write(stores);
    await server.restart();
    expect(await server.query(`SELECT 1 FROM ${rows(table)}`)).toHaveLength(1);
  }

  test.each(Object.entries(WRITES))('%s survives a crash', (_, write) =>
    expectToSurvive(write, { connection: server.url }),
  );

  test("a lock survives a crash behind a transaction pooler, with the application's pool", async () => {
    await expectToSurvive(WRITES['a lock'], { pool: new pg.Pool({ connectionString: await pooler() }) });
  });

  test("a pooler's other clients keep their setting", async () => {
    const connection = await pooler();
    const stores = await openBoth({ connection }, newTable());
    await WRITES['a renewal'][0](stores);
    await WRITES['a completed call'][0](stores);
    const other = new pg.Client(connection);
    cleanUps.push(() => other.end());
    await other.connect();
    expect((await other.query('SHOW synchronous_commit')).rows).toEqual([{ synchronous_commit: 'off' }]);
  });
});

test.each([
  ['off', 'on'],
  ['local', 'local'],
  ['remote_apply', 'remote_apply'],
])('a session with synchronous_commit = %s commits a lock with %s', async (setting, expected) => {
  const table = newTable();
  const { store } = await openBoth({ connection: `${server.url}?options=-csynchronous_commit%3D${setting}` }, table);
  await server.query(`ALTER TABLE ${table} ADD committed_with text DEFAULT current_setting('synchronous_commit')`);
  await take(store, 'key');
  expect(await server.query(`SELECT committed_with FROM ${table}`)).toEqual([{ committed_with: expected }]);
});

describe('with synchronous_commit = on, a release', () => {
  const DURABLE = `${server.url}?options=-csynchronous_commit%3Don`;
  const SHORT = { ttl: 50_000 };
  const keys = (count: number): string[] => Array.from({ length: count }, (_, key) => `${key}`);
  const releaseAll = (holds: readonly StoreHold[]) => Promise.all(holds.map((hold) => hold.release()));

  /** Records the setting with which each row of the table is deleted. */
  async function watchDeletions(table: string): Promise<() => Promise<unknown[]>> {
    await server.query(`
      CREATE TABLE ${table}_log (setting text);
      CREATE FUNCTION ${table}_note() RETURNS trigger LANGUAGE plpgsql AS
        $$ BEGIN INSERT INTO ${table}_log VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$;
      CREATE CONSTRAINT TRIGGER note AFTER DELETE ON ${table} INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION ${table}_note()`);
    return async () => (await server.query(`SELECT DISTINCT setting FROM ${table}_log`)).map((row) => row['setting']);
  }

  describe.each([
    ['a lock', 1, modeOf(1)],
    ['a batch of locks', 20, modeOf(1)],
    ['a permit', 1, modeOf(2)],
  ])('of %s', (_, count, mode) => {
    test.each([
      ['does not wait for the disk', SHORT.ttl, 'off'],
      ['waits for the disk if the lease is long', HOUR, 'on'],
    ])('%s', async (_, ttl, setting) => {
      const table = newTable();
      const { store } = await openBoth({ connection: DURABLE }, table);
      const settings = await watchDeletions(table);
      await releaseAll(await Promise.all(keys(count).map((key) => take(store, key, { mode, ttl }))));
      expect(await settings()).toEqual([setting]);
    });
  });

  test('waits for the disk if it is forced', async () => {
    const table = newTable();
    const { store } = await openBoth({ connection: DURABLE }, table);
    const settings = await watchDeletions(table);
    await take(store, 'key', SHORT);
    await store.forceRelease('key');
    expect(await settings()).toEqual(['on']);
  });

  test('survives a crash once the key has a new holder', async () => {
    const table = newTable();
    const { store } = await openBoth({ connection: DURABLE }, table);
    await (await take(store, 'key', SHORT)).release();
    const { owner } = await take(store, 'key', SHORT);
    await server.restart();
    expect(await server.query(`SELECT owner FROM ${table}`)).toEqual([{ owner }]);
  });

  test("leaves a pooler's other clients their setting, and wakes a waiter although the standby is absent", async () => {
    const other = await PostgresServer.start();
    cleanUps.push(() => other.stop());
    const bouncer = await PgBouncer.start({ target: other.url, mode: 'transaction', poolSize: 1 });
    cleanUps.push(() => bouncer.stop());
    const store = await open(postgresStore({ ...TIMEOUTS, connection: bouncer.url }));
    const hold = await take(store, 'key', SHORT);
    await other.query(
      `INSERT INTO distributed_lock_waiter (id, owner, holder_limit, expires_at)
      SELECT id, 'next', 1, expires_at FROM distributed_lock`,
    );
    const [listener, neighbour] = [new pg.Client(other.url), new pg.Client(bouncer.url)];
    for (const client of [listener, neighbour]) {
      await client.connect();
      cleanUps.push(() => client.end());
    }
    await listener.query('LISTEN distributed_lock');
    await other.query("ALTER SYSTEM SET synchronous_standby_names = 'absent'");
    await other.query('SELECT pg_reload_conf()');
    await until(
      async () =>
        (await neighbour.query('SHOW synchronous_standby_names')).rows[0].synchronous_standby_names === 'absent',
    );
    const notified = once(listener, 'notification');

    expect(await hold.release()).toBe(true);

    expect(await notified).toMatchObject([{ payload: 'next' }]);
    expect((await neighbour.query('SHOW synchronous_commit')).rows).toEqual([{ synchronous_commit: 'on' }]);
  });
});

describe.each([
  ['locks', postgresStore],
  ['records', postgresRecords],
] as const)('the store for %s', (feature, create) => {
  const openOn = (connection: string, options: PostgresRecordsOptions = {}) =>
    open(create({ ...TIMEOUTS, connection, ...options }));

  async function serverWith(settings: Record<string, string>): Promise<string> {
    const started = await PostgresServer.start(settings);
    cleanUps.push(() => started.stop());
    return started.url;
  }

  test('refuses an unlogged table, until the advice is followed or the risk is accepted', async () => {
    inProduction(cleanUps);
    const table = newTable();
    await server.query(`${postgresSchema({ feature, table }).join(';')}; ALTER TABLE ${table} SET UNLOGGED`);
    const error = await failureOf(openOn(server.url, { table }));
    expect(error).toMatchObject({ code: LockErrorCode.Options, message: expect.stringContaining('allowDataLoss') });
    await openOn(server.url, { table, allowDataLoss: true });
    await server.query(/ALTER TABLE \S+ SET LOGGED/.exec(error.message)![0]);
    await openOn(server.url, { table });
  });

  test('refuses fsync = off', async () => {
    const url = await serverWith({ fsync: 'off' });
    inProduction(cleanUps);
    await expect(openOn(url)).rejects.toThrow(/has fsync = off.*allowDataLoss/);
    await openOn(url, { allowDataLoss: true });
  });

  test('accepts fsync = off with a synchronous standby, as on Neon', async () => {
    const url = await serverWith({ fsync: 'off', synchronous_standby_names: 'absent', synchronous_commit: 'local' });
    inProduction(cleanUps);
    await expect(openOn(url)).resolves.toBeDefined();
  });
});
