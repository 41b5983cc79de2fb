import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import { postgresStore, type PostgresStoreOptions } from '../../../lib/stores/sql/postgres/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { PgBouncer, type PgBouncerOptions } from '../../support/servers/pgbouncer.js';
import { PostgresBackend } from '../../support/servers/postgres-backend.js';
import { TestEngine } from '../../support/test-engine.js';
import { HOUR, TIMEOUTS, untilQueued } from './sql-fixture.js';

const backend = await PostgresBackend.start();
afterAll(() => backend.stop());

const cleanUps = useCleanUps();

const url = backend.directUrl;

async function engine(options: Partial<PostgresStoreOptions>): Promise<TestEngine> {
  const made = new TestEngine(postgresStore({ ...TIMEOUTS, ...options }));
  cleanUps.push(() => made.close());
  await made.engine.open();
  return made;
}

let keys = 0;
const newKey = (): string => `key:${(keys += 1)}`;

async function bouncer(mode: PgBouncerOptions['mode']): Promise<string> {
  const started = await PgBouncer.start({ target: url, mode });
  cleanUps.push(() => started.stop());
  return started.url;
}

test.each(['session', 'statement'] as const)('works with %s pooling', async (mode) => {
  const connection = await bouncer(mode);
  const [a, b] = [await engine({ connection }), await engine({ connection })];
  const key = newKey();
  const hold = await a.acquire(key);
  const waiting = b.acquire(key);
  await untilQueued(a.store, key);
  await expect(b.acquire(key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
  expect(await hold.release()).toBe(true);
  expect(await (await waiting).release()).toBe(true);
});

test('works with transaction pooling, by polling', async () => {
  const connection = await bouncer('transaction');
  const commandTimeout = 1_500;
  const [a, b] = [
    await engine({ connection, commandTimeout, pollInterval: HOUR }),
    await engine({ connection, commandTimeout, pollInterval: HOUR }),
  ];
  const key = newKey();
  // Before and after the listener has given up on its test notification.
  for (const holdFor of [0, commandTimeout + 200]) {
    const hold = await a.acquire(key, { ttl: HOUR });
    const waiting = b.acquire(key);
    await untilQueued(a.store, key);
    await sleep(holdFor);
    expect(await hold.release()).toBe(true);
    const next = await waiting;
    expect(await next.release()).toBe(true);
  }
});
