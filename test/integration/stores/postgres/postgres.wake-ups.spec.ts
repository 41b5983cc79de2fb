import { randomBytes } from 'node:crypto';
import { afterAll, expect, test } from '@jest/globals';
import pg from 'pg';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { postgresStore, type PostgresStoreOptions } from '../../../../lib/stores/sql/postgres/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { hasServer } from '../../../../tools/servers/binaries.mjs';
import { PgBouncer } from '../../../../tools/servers/pgbouncer.js';
import { PostgresBackend } from '../../../support/stores/postgres-backend.js';
import { take } from '../../../support/stores/requests.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { until } from '../../../support/time.js';
import { HOUR, untilPollsStop, untilQueued } from '../sql/sql-fixture.js';

const backend = await PostgresBackend.start();
afterAll(() => backend.stop());

const cleanUps = useCleanUps();

async function open(options: PostgresStoreOptions): Promise<LockStore> {
  const store = postgresStore({ ...TIMEOUTS, pollInterval: HOUR, ...options });
  cleanUps.push(() => store.close());
  await store.open();
  return store;
}

/** Releases a key after its waiter has stopped polling, so that only a notification can end the wait. */
async function expectWakeUp(holder: LockStore, waiter: LockStore): Promise<void> {
  const hold = await take(holder, 'key', { ttl: HOUR });
  let polls = 0;
  const waiting = take(waiter, 'key', { wait: true, onStatus: () => (polls += 1) });
  await untilPollsStop(() => polls);
  await hold.release();
  expect(await (await waiting).release()).toBe(true);
}

test('a release wakes a waiter of another store', async () => {
  const connection = backend.directUrl;
  await expectWakeUp(await open({ connection }), await open({ connection }));
});

if (hasServer('pgbouncer')) {
  test('a release wakes a waiter behind PgBouncer in session mode', async () => {
    const bouncer = await PgBouncer.start({ target: backend.directUrl, mode: 'session' });
    cleanUps.push(() => bouncer.stop());
    const store = await open({ connection: bouncer.url });
    await expectWakeUp(store, store);
  });
}

test('a listener that the server refuses is reported, as is its recovery, and waiters are served meanwhile', async () => {
  const name = `role_${randomBytes(4).toString('hex')}`;
  await backend.query(`CREATE ROLE ${name} LOGIN PASSWORD 'none'`);
  cleanUps.push(() => backend.query(`DROP OWNED BY ${name} CASCADE; DROP ROLE ${name}`));
  await backend.query(`CREATE SCHEMA ${name} AUTHORIZATION ${name}`);
  const url = new URL(backend.directUrl);
  [url.username, url.password] = [name, 'none'];
  // The server refuses what is sent in place of LISTEN, while all other statements work.
  let refuses = false;
  const pool = new pg.Pool({ connectionString: url.href });
  pool.on('connect', (client) => {
    const query = client.query.bind(client) as (...args: unknown[]) => unknown;
    client.query = ((config: { text: string }, done: unknown) =>
      query(refuses && config.text.startsWith('LISTEN') ? { text: 'SET ROLE pg_monitor' } : config, done)) as never;
  });
  const store = await open({ schema: name, pool });
  const warnings: string[] = [];
  store.onWarning = (warning) => warnings.push(warning);
  // The store listens only while a caller waits. This wait ends when the store closes.
  await take(store, 'other', { ttl: HOUR });
  take(store, 'other', { wait: true }).catch(() => undefined);
  await expectWakeUp(store, store);

  refuses = true;
  await backend.query('SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = $1', [name]);
  await until(() => warnings.length === 1);
  expect(warnings[0]).toMatch(/permission denied.*Wake-ups are unavailable/);
  const hold = await take(store, 'key', { ttl: HOUR });
  const waiting = take(store, 'key', { wait: true });
  await untilQueued(store, 'key');
  await hold.release();
  expect(await (await waiting).release()).toBe(true);

  refuses = false;
  await until(() => warnings.length === 2, 20_000);
  expect(warnings[1]).toMatch(/wake-ups arrive again/);
  await expectWakeUp(store, store);
}, 60_000);
