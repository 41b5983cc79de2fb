import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, describe, expect, test } from '@jest/globals';
import pg from 'pg';
import { postgresStore, type PostgresStoreOptions } from '../../../../lib/stores/sql/postgres/index.js';
import { readPostgresOptions } from '../../../../lib/stores/sql/postgres/postgres-options.js';
import { PostgresClientPool } from '../../../../lib/stores/sql/postgres/postgres-pool.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { PostgresServer } from '../../../../tools/servers/postgres-server.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { TestEngine } from '../../../support/test-engine.js';
import { until } from '../../../support/time.js';
import { untilQueued } from '../sql/sql-fixture.js';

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
    far.on('data', (data: Buffer) => {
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

describe.each(['connection', 'pool'])('the last idle connection of a store with the option %s', (source) => {
  /** Returns a store whose idle timeout has passed. */
  async function idleEngine(): Promise<{ locks: TestEngine; proxy: TcpProxy }> {
    const proxy = await TcpProxy.start(server.port);
    cleanUps.push(() => proxy.stop());
    const config = { connectionString: server.url.replace(`:${server.port}`, `:${proxy.port}`), idleTimeoutMillis: 20 };
    const options = source === 'pool' ? { pool: new pg.Pool(config) } : { connection: config };
    const locks = await engine({ ...options, commandTimeout: '2s' });
    await until(() => proxy.connections <= 1);
    await sleep(100);
    return { locks, proxy };
  }

  test('outlasts that timeout, because a login can take too long in a busy process', async () => {
    const { proxy } = await idleEngine();

    expect(proxy.connections).toBe(1);
  });

  test('is replaced within the wait of a call, if the network has dropped it', async () => {
    const { locks, proxy } = await idleEngine();
    proxy.halfOpen();

    expect(await (await locks.acquire('key', { wait: 20_000 })).release()).toBe(true);
  });

  test('keeps the process alive only until its idle timeout', async () => {
    const script = `
      import pg from 'pg';
      import { createLockService } from './lib/index.ts';
      import { postgresStore } from './lib/stores/sql/postgres/index.ts';
      const connection = { connectionString: '${server.url}', idleTimeoutMillis: 2_000 };
      const store = postgresStore(${source === 'pool' ? '{ pool: new pg.Pool(connection) }' : '{ connection }'});
      const locks = await createLockService({ store, logger: false });
      const work = () => new Promise((resolve) => setTimeout(resolve, 100, 'has run').unref());
      console.log(await locks.withLock('key', { wait: '20s' }, work));`;
    const args = ['--import', 'tsx', '--input-type=module', '-e', script];

    const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 40_000 });

    expect(stdout).toBe('has run\n');
  });
});

test('a waiter does not cost the store its only connection while logins time out', async () => {
  let logins = 0;
  // After the first, each is like a login that queues on the thread pool.
  const onConnect = () => logins++ > 0 && sleep(3_000).then(() => Promise.reject(new Error('too late')));
  const connection = { connectionString: server.url, onConnect };
  const [locks, other] = [await engine({ connection, connectTimeout: '2s', commandTimeout: '1s' }), await engine()];
  const held = await other.acquire('contended');

  await expect(locks.acquire('contended', { wait: 3_000 })).rejects.toThrow();

  expect(await (await locks.acquire('free', { wait: 10_000 })).release()).toBe(true);
  await held.release();
});

test('a session is terminated by its literal pid and without parameters, which Pgpool-II requires', async () => {
  const pool = new pg.Pool({ connectionString: server.url });
  const sent: { text: string; values: unknown[] }[] = [];
  pool.on('connect', (client) => {
    const query = client.query.bind(client) as (...args: unknown[]) => unknown;
    client.query = ((config: (typeof sent)[number], done: unknown) => {
      if (config.text.includes('pg_terminate_backend')) sent.push(config);
      return query(config, done);
    }) as typeof client.query;
  });
  const clients = new PostgresClientPool(readPostgresOptions({ ...TIMEOUTS, pool }));
  cleanUps.push(() => clients.close());
  const connections = [await clients.connect(20_000), await clients.connect(20_000)];

  await Promise.allSettled(connections.map((connection) => connection.query('SELECT pg_sleep(60)', [], 100)));
  await clients.terminated();

  const pids = connections.map(({ session }) => session?.id);
  const literals = sent.map(({ text }) => Number(/pg_terminate_backend\((\d+)\)/.exec(text)?.[1]));
  expect(new Set(literals)).toEqual(new Set(pids));
  expect(sent.flatMap(({ values }) => values)).toEqual([]);
  expect(await server.query('SELECT pid FROM pg_stat_activity WHERE pid = ANY ($1)', [pids])).toEqual([]);
});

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
