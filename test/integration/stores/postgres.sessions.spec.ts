import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import pg from 'pg';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import { postgresStore, type PostgresMode } from '../../../lib/stores/sql/postgres/index.js';
import { applySettings, configureSession } from '../../../lib/stores/sql/postgres/postgres-session-dialect.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { PostgresBackend } from '../../support/servers/postgres-backend.js';
import { TestEngine } from '../../support/test-engine.js';
import { until } from '../../support/time.js';
import { Fleet } from './postgres-fleet.js';
import { TIMEOUTS } from './sql-fixture.js';

const MODES = ['table', 'row', 'advisory'] as const;

const backend = await PostgresBackend.start();
afterAll(() => backend.stop());

const cleanUps = useCleanUps();

const url = backend.directUrl;

async function engine(mode: PostgresMode): Promise<TestEngine> {
  const made = new TestEngine(postgresStore({ ...TIMEOUTS, mode, connection: url }));
  cleanUps.push(() => made.close());
  await made.engine.open();
  return made;
}

let keys = 0;
const newKey = (): string => `sessions:${(keys += 1)}`;

test.each(MODES)(
  '%s: a lock is independent of a transaction that the application left open in its pool',
  async (mode) => {
    const pool = new pg.Pool({ connectionString: url, max: 1 });
    cleanUps.push(() => pool.end());
    await pool.query('BEGIN');
    const locks = new TestEngine(postgresStore({ ...TIMEOUTS, mode, pool }));
    cleanUps.push(() => locks.close());
    await locks.engine.open();
    const [others, key] = [await engine(mode), newKey()];
    const hold = await locks.acquire(key);
    await pool.query('ROLLBACK');
    await expect(others.acquire(key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
    expect(await hold.release()).toBe(true);
  },
);

test('a stopped process loses its session locks, and learns of it when it resumes', async () => {
  const fleet = new Fleet();
  cleanUps.push(() => fleet.end());
  const idleTimeout = 2_000;
  const check = async (mode: PostgresMode): Promise<void> => {
    const locks = await engine(mode);
    const member = await fleet.start({ url, mode, keepAlive: 300, idleTimeout });
    const key = newKey();
    const token = BigInt(await member.hold(key, 60_000));
    // Keep-alive queries carry the session past the server's limit.
    await sleep(idleTimeout + 200);
    expect(await member.holds()).toBe(true);
    member.pause();
    const next = await locks.acquire(key, { wait: 30_000 });
    expect(next.fencingToken).toBeGreaterThan(token);
    member.resume();
    await until(async () => !(await member.holds()));
    expect(await next.release()).toBe(true);
  };
  await Promise.all([check('row'), check('advisory')]);
}, 60_000);

test('a session has only idle timeouts, and its settings are restored on release', async () => {
  const client = new pg.Client({ connectionString: url, statement_timeout: 4_321 });
  await client.connect();
  cleanUps.push(() => client.end());
  const ask = async (text: string, values: readonly unknown[] = []) => {
    const { rows, rowCount } = await client.query(text, [...values]);
    return { rows, changes: rowCount ?? 0 };
  };
  const names = [
    'statement_timeout',
    'lock_timeout',
    'idle_in_transaction_session_timeout',
    'idle_session_timeout',
    'tcp_keepalives_idle',
    'tcp_keepalives_interval',
    'tcp_keepalives_count',
    'tcp_user_timeout',
  ];
  const settings = async () => {
    const { rows } = await client.query('SELECT name, setting FROM pg_settings WHERE name = ANY ($1)', [names]);
    return Object.fromEntries(rows.map(({ name, setting }) => [name, setting]));
  };
  const before = await settings();
  expect(before).toMatchObject({ statement_timeout: '4321' });
  const id = await configureSession(ask, 60_000);
  expect(await settings()).toEqual({
    statement_timeout: '0',
    lock_timeout: '0',
    idle_in_transaction_session_timeout: '60000',
    idle_session_timeout: '60000',
    tcp_keepalives_idle: '30',
    tcp_keepalives_interval: '10',
    tcp_keepalives_count: '3',
    tcp_user_timeout: '60000',
  });
  await applySettings(ask, id);
  expect(await settings()).toEqual(before);
});
