// A NAT gateway forgets a connection that has been silent for a few minutes, and drops its later packets.
import { connect } from 'node:net';
import { afterAll, describe, expect, it, jest } from '@jest/globals';
import { Redis } from 'ioredis';
import mysql from 'mysql2';
import pg from 'pg';
import { createClient } from 'redis';
import { systemClock } from '../../../lib/core/contract/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { readMysqlOptions } from '../../../lib/stores/sql/mysql/mysql-options.js';
import { MysqlClientPool } from '../../../lib/stores/sql/mysql/mysql-pool.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { manualClock } from '../../../lib/testing/index.js';
import { MysqlServer, onMysql } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import type { TestServer } from '../../../tools/servers/test-server.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { keepAlivesTo } from '../../support/keep-alives.js';
import { until } from '../../support/time.js';
import { locks, records, startAndUse, type Feature } from './sql/sql-features.js';

const patient = { commandTimeout: '10s', connectTimeout: '10s' } as const;

const servers = await Promise.all([RedisServer.start(), PostgresServer.start(), MysqlServer.start()]);
const [redisServer, postgresServer, mysqlServer] = servers;
const cleanUps = useCleanUps();
afterAll(() => Promise.all(servers.map((server) => server.stop())));

async function expectKeepAlives(server: TestServer, create: (url: string) => Feature): Promise<void> {
  const proxy = await TcpProxy.start(server.port);
  const feature = create(server.url.replace(`:${server.port}`, `:${proxy.port}`));
  cleanUps.push(
    () => proxy.stop(),
    () => feature.close(),
  );
  await startAndUse(feature);
  // Until its last packet is acknowledged, a socket shows the retransmission timer.
  await until(() => keepAlivesTo(proxy.port).every((seconds) => seconds <= 10), 5_000);
  expect(keepAlivesTo(proxy.port)).not.toHaveLength(0);
}

(process.platform === 'linux' ? describe : describe.skip)('an idle connection sends a keep-alive within 10 s', () => {
  describe.each<[string, (url: string) => object]>([
    ['a URL', (url) => ({ url })],
    ['ioredis', (url) => ({ client: new Redis(url, { lazyConnect: true, keepAlive: 0 }) })],
    ['node-redis', (url) => ({ client: createClient({ url, socket: { keepAlive: false } }) })],
  ])('on Redis, with %s', (_, source) => {
    it('of locks', () => expectKeepAlives(redisServer, (url) => locks(redisStore({ ...source(url), ...patient }))));
    it('of records', () =>
      expectKeepAlives(redisServer, (url) => records(redisRecords({ ...source(url), ...patient }))));
  });

  it('on Redlock', () =>
    expectKeepAlives(redisServer, (url) => locks(redlockStore({ urls: [url], nodeTimeout: '10s' }))));

  describe.each<[string, (url: string) => object]>([
    ['a URL', (connection) => ({ connection })],
    [
      'a pool that keeps idle clients',
      (url) => ({ pool: new pg.Pool({ connectionString: url, idleTimeoutMillis: 0 }) }),
    ],
  ])('on PostgreSQL, with %s', (_, source) => {
    it('of locks', () =>
      expectKeepAlives(postgresServer, (url) => locks(postgresStore({ ...source(url), ...patient }))));
    it('of records', () =>
      expectKeepAlives(postgresServer, (url) => records(postgresRecords({ ...source(url), ...patient }))));
  });

  describe.each<[string, (url: string) => object]>([
    ['a URL', (connection) => ({ connection })],
    // The settings in the manual of mysql2. A delay of 0 means the system's default.
    ['a pool', (uri) => ({ pool: mysql.createPool({ uri, enableKeepAlive: true, keepAliveInitialDelay: 0 }) })],
    ['a stream', (uri) => ({ connection: { uri, stream: () => connect(Number(new URL(uri).port), '127.0.0.1') } })],
    // Only MySQL creates a certificate for itself.
    ['TLS, if the server has it', (uri) => ({ connection: { uri, ssl: onMysql && { rejectUnauthorized: false } } })],
  ])('on MySQL, with %s', (_, source) => {
    it('of locks', () => expectKeepAlives(mysqlServer, (url) => locks(mysqlStore({ ...source(url), ...patient }))));
    it('of records', () =>
      expectKeepAlives(mysqlServer, (url) => records(mysqlRecords({ ...source(url), ...patient }))));
  });
});

// A sidecar proxy does not forward keep-alives.
describe.each<[string, (url: string) => object]>([
  ['a URL', (connection) => ({ connection })],
  ['a pool', (uri) => ({ pool: mysql.createPool({ uri }) })],
])('on MySQL, with %s, a connection', (_, source) => {
  /** Creates a pool whose timers of more than a minute run on the returned clock. */
  async function start() {
    const [clock, { after }] = [manualClock(), systemClock];
    const timers = jest
      .spyOn(systemClock, 'after')
      .mockImplementation((delay, ...rest) => (delay > 60_000 ? clock.after(delay, ...rest) : after(delay, ...rest)));
    const proxy = await TcpProxy.start(mysqlServer.port);
    const url = mysqlServer.url.replace(`:${mysqlServer.port}`, `:${proxy.port}`);
    const pool = new MysqlClientPool(readMysqlOptions({ ...source(url), ...patient }));
    cleanUps.push(
      () => timers.mockRestore(),
      () => proxy.stop(),
      () => pool.close(),
    );
    /** Checks out `count` connections for `duration` ms, and then runs a statement on each. */
    async function use(count: number, duration = 0): Promise<void> {
      const connections = await Promise.all(Array.from({ length: count }, () => pool.connect(10_000)));
      await clock.advance(duration);
      await Promise.all(connections.map((connection) => connection.query('SELECT 1', [], 10_000)));
      for (const connection of connections) connection.release();
    }
    return { clock, proxy, use };
  }

  it('is replaced after two idle minutes, before a gateway forgets it', async () => {
    const { clock, proxy, use } = await start();
    await use(1);
    await clock.advance(120_000);
    proxy.halfOpen();
    await use(1);
    expect(proxy.accepted).toBe(2);
  });

  it('is closed although regular renewals use another, which stays open', async () => {
    const { clock, proxy, use } = await start();
    await use(3);
    const { accepted } = proxy;
    for (let renewals = 0; renewals < 3; renewals += 1) await clock.advance(110_000).then(() => use(1));
    await until(() => proxy.connections === 1, 5_000);
    expect(proxy.accepted).toBe(accepted);
  });

  it('is not closed while it is checked out', async () => {
    const { proxy, use } = await start();
    await use(1);
    await use(1, 600_000);
    expect(proxy.accepted).toBe(1);
  });
});
