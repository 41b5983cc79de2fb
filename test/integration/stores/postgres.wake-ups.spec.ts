import { randomBytes } from 'node:crypto';
import { afterAll, expect, test } from '@jest/globals';
import pg from 'pg';
import { postgresStore } from '../../../lib/stores/postgres/index.js';
import { handOver } from '../../support/hand-over.js';
import { PostgresBackend } from '../../support/servers/postgres-backend.js';
import { request, take, until } from '../../support/servers/redis/redis-requests.js';

const POLL = 20_000;
const backend = await PostgresBackend.start();
afterAll(() => backend.stop());

test('a role that may log in no more: nobody listens, which is reported with its end, and waiters are served all the same', async () => {
  const name = `role_${randomBytes(4).toString('hex')}`;
  await backend.query(`CREATE ROLE ${name} LOGIN PASSWORD 'none'`);
  await backend.query(`CREATE SCHEMA ${name} AUTHORIZATION ${name}`);
  const url = new URL(backend.directUrl);
  [url.username, url.password] = [name, 'none'];
  const pool = new pg.Pool({ connectionString: url.href, max: 6, idleTimeoutMillis: 0 });
  pool.on('error', () => undefined);
  const store = postgresStore({ mode: 'table', schema: name, pool, pollInterval: POLL });
  const heard: string[] = [];
  store.onWarning = (warning) => heard.push(warning);
  await store.open();
  // Connections that are there go on working.
  const warm = await Promise.all(Array.from({ length: 4 }, () => pool.connect()));
  for (const client of warm) client.release();

  const listening = `FROM pg_stat_activity WHERE usename = '${name}' AND query IN ('LISTEN "distributed_lock"', 'SELECT 1')`;
  const hold = await take(store, 'another key');
  const controller = new AbortController();
  const other = store.acquire(request('another key', { wait: true, signal: controller.signal }));
  other.catch(() => undefined);
  await until(async () => (await backend.query(`SELECT 1 ${listening}`)).length > 0);
  expect(await handOver(store, store, 'a key')).toBeLessThan(POLL / 10);

  await backend.query(`ALTER ROLE ${name} NOLOGIN`);
  await backend.query(`SELECT pg_terminate_backend(pid) ${listening}`);
  // Full, so that the pool has to log in again.
  const taken = await Promise.all(Array.from({ length: 3 }, () => pool.connect()));
  await until(() => heard.length === 1, 10_000);
  expect(heard[0]).toMatch(/is not permitted to log in.*nobody listens for wake-ups/);
  for (const client of taken) client.release();
  expect(await handOver(store, store, 'a key')).toBeLessThan(POLL / 10);
  await backend.query(`ALTER ROLE ${name} LOGIN`);
  await until(() => heard.length === 2, 20_000);
  expect(heard[1]).toMatch(/wake-ups arrive again/);
  expect(await handOver(store, store, 'a key')).toBeLessThan(POLL / 10);

  controller.abort(new Error('gone'));
  await hold.release();
  await store.close();
  await pool.end();
  await backend.query(`DROP OWNED BY ${name} CASCADE`);
  await backend.query(`DROP ROLE ${name}`);
}, 60_000);
