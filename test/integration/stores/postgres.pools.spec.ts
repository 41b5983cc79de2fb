import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import pg from 'pg';
import { postgresStore, type PostgresStoreOptions } from '../../../lib/stores/sql/postgres/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { TestEngine } from '../../support/test-engine.js';
import { until } from '../../support/time.js';
import { TIMEOUTS, untilQueued } from './sql-fixture.js';

const server = await PostgresServer.start();
afterAll(() => server.stop());

const cleanUps = useCleanUps();

async function engine(options: Partial<PostgresStoreOptions> = {}): Promise<TestEngine> {
  const source = options.pool ? {} : { connection: server.url };
  const made = new TestEngine(postgresStore({ ...TIMEOUTS, ...source, ...options }));
  cleanUps.push(() => made.close());
  await made.engine.open();
  return made;
}

/** A pool, and the number of LISTEN statements on its connections. */
function listenedPool(): { readonly pool: pg.Pool; listens: () => number; unlistens: () => number } {
  const pool = new pg.Pool({ connectionString: server.url, max: 5 });
  let [listens, unlistens] = [0, 0];
  pool.on('connect', (client) => {
    const query = client.query.bind(client) as (config: { text: string }) => Promise<never>;
    client.query = ((config: { text: string }) => {
      if (config.text.startsWith('LISTEN')) listens += 1;
      if (config.text.startsWith('UNLISTEN')) unlistens += 1;
      return query(config);
    }) as typeof client.query;
  });
  return { pool, listens: () => listens, unlistens: () => unlistens };
}

/** Waits for a key that another process then releases. */
async function wait(locks: TestEngine, other: TestEngine, key: string): Promise<void> {
  const held = await other.acquire(key);
  const waiting = locks.acquire(key);
  await untilQueued(other.store, key);
  await held.release();
  await (await waiting).release();
}

test('consecutive waits share one LISTEN, which ends when no caller waits', async () => {
  const { pool, listens, unlistens } = listenedPool();
  cleanUps.push(() => pool.end());
  const [locks, other] = [await engine({ pool }), await engine()];
  for (let round = 0; round < 3; round += 1) await wait(locks, other, 'again');
  const held = await other.acquire('again');
  const waiting = locks.acquire('again', { wait: 20_000 });
  await untilQueued(other.store, 'again');
  // Longer than the 2.5 s for which an unused listener is kept.
  await sleep(3_000);
  await held.release();
  await (await waiting).release();
  expect(listens()).toBe(1);
  await until(() => unlistens() === 1);
  await wait(locks, other, 'again');
  await until(() => listens() === 2);
});

/** PostgreSQL's first ReadyForQuery message, and its error when an administrator terminates the session. */
const READY = Buffer.from([0x5a, 0, 0, 0, 5, 0x49]);
const FIELDS = 'SFATAL\0C57P01\0Mterminating connection due to administrator command\0\0';
const FATAL = Buffer.concat([Buffer.from([0x45, 0, 0, 0, 4 + FIELDS.length]), Buffer.from(FIELDS)]);

/** Every second session is terminated at once, in the same packet as its ReadyForQuery. */
async function endingProxy(): Promise<{ readonly url: string; ended: () => number }> {
  let [sessions, ended] = [0, 0];
  const proxy = createServer((near) => {
    const far = connect(Number(new URL(server.url).port), '127.0.0.1');
    let ends = (sessions += 1) % 2 === 1;
    near.on('error', () => far.destroy()).on('close', () => far.destroy());
    far.on('error', () => near.destroy()).on('close', () => near.end());
    near.pipe(far);
    far.on('data', (data) => {
      if (!ends || !data.includes(READY)) {
        near.write(data);
        return;
      }
      ends = false;
      ended += 1;
      near.end(Buffer.concat([data, FATAL]));
    });
  });
  proxy.listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  cleanUps.push(() => proxy.close());
  const url = new URL(server.url);
  url.port = String((proxy.address() as AddressInfo).port);
  return { url: url.href, ended: () => ended };
}

test('a session that the server terminates right after connecting does not crash the process', async () => {
  const { url, ended } = await endingProxy();
  // An error that nobody handles fails the test.
  const locks = await engine({ connection: url });
  const [held, key] = ['doomed', 'doomed:too'];
  const hold = await locks.acquire(held, { wait: 0 });
  const waiting = locks.acquire(held);
  await (await locks.acquire(key, { wait: 0 })).release();
  expect(await hold.release()).toBe(true);
  expect(await (await waiting).release()).toBe(true);
  expect(ended()).toBeGreaterThan(1);
});
