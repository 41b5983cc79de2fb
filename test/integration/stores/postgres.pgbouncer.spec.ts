import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import { postgresStore, type PostgresStoreOptions } from '../../../lib/stores/sql/postgres/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { PgBouncer, type PgBouncerOptions } from '../../support/servers/pgbouncer.js';
import { PostgresBackend } from '../../support/servers/postgres-backend.js';
import { TestEngine } from '../../support/test-engine.js';
import { HOUR, TIMEOUTS, untilQueued } from './sql-fixture.js';

const SESSION_MODES = ['row', 'advisory'] as const;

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

async function bouncer(mode: PgBouncerOptions['mode'], poolSize?: number): Promise<string> {
  const started = await PgBouncer.start({ target: url, mode, ...(poolSize === undefined ? {} : { poolSize }) });
  cleanUps.push(() => started.stop());
  return started.url;
}

for (const poolSize of [20, 1]) {
  test.each(SESSION_MODES)(`mode %s is rejected with transaction pooling (${poolSize})`, async (mode) => {
    const store = postgresStore({ connection: await bouncer('transaction', poolSize), mode, commandTimeout: '2s' });
    cleanUps.push(() => store.close());
    const error: unknown = await store.open().catch((reason: unknown) => reason);
    expect(error).toMatchObject({ code: LockErrorCode.Options, retryable: false });
    for (const word of ['pgbouncer', `mode '${mode}'`, `mode 'table'`, 'lockInTransaction']) {
      expect((error as Error).message).toContain(word);
    }
  });
}

test.each(SESSION_MODES)('mode %s is rejected with statement pooling', async (mode) => {
  const store = postgresStore({ ...TIMEOUTS, connection: await bouncer('statement'), mode });
  cleanUps.push(() => store.close());
  await expect(store.open()).rejects.toMatchObject({
    code: LockErrorCode.Options,
    retryable: false,
    message: expect.stringMatching(/pool_mode = statement.*Use mode 'table'/),
  });
});

test.each(SESSION_MODES)('mode %s works with session pooling', async (mode) => {
  const connection = await bouncer('session');
  const [a, b] = [await engine({ mode, connection }), await engine({ mode, connection })];
  const key = newKey();
  const hold = await a.acquire(key);
  const waiting = b.acquire(key);
  await untilQueued(a.store, key);
  await expect(b.acquire(key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
  expect(await hold.release()).toBe(true);
  expect(await (await waiting).release()).toBe(true);
});

test('mode table works with transaction pooling, by polling', async () => {
  const connection = await bouncer('transaction');
  const commandTimeout = 1_500;
  const [a, b] = [
    await engine({ mode: 'table', connection, commandTimeout, pollInterval: HOUR }),
    await engine({ mode: 'table', connection, commandTimeout, pollInterval: HOUR }),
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
