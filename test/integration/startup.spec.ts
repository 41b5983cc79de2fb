// An application starts although its server is late, and fails at once if it is misconfigured.
import { Socket } from 'node:net';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { Cluster, Redis } from 'ioredis';
import { createClient, createCluster, createSentinel } from 'redis';
import { IdempotencyModule, IdempotencyService, type RecordStore } from '../../lib/idempotency/index.js';
import { LockModule, LockService, type LockStore } from '../../lib/index.js';
import { etcdStore } from '../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../lib/stores/coordination/zookeeper/index.js';
import { mongodbRecords, mongodbStore } from '../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../lib/stores/redis/store/index.js';
import { mysqlRecords, mysqlStore } from '../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../lib/stores/sql/postgres/index.js';
import { hasServer } from '../../tools/servers/binaries.mjs';
import { EtcdServer } from '../../tools/servers/etcd-server.js';
import { MongodbServer } from '../../tools/servers/mongodb-server.js';
import { MysqlServer } from '../../tools/servers/mysql-server.js';
import { PgBouncer } from '../../tools/servers/pgbouncer.js';
import { PostgresServer } from '../../tools/servers/postgres-server.js';
import { RedisCluster } from '../../tools/servers/redis/redis-cluster.js';
import { RedisSentinel } from '../../tools/servers/redis/redis-sentinel.js';
import { RedisServer } from '../../tools/servers/redis/redis-server.js';
import type { TcpProxy } from '../../tools/servers/tcp-proxy.js';
import type { TestServer } from '../../tools/servers/test-server.js';
import { ZookeeperServer } from '../../tools/servers/zookeeper-server.js';
import { useCleanUps } from '../support/clean-ups.js';
import { failureOf } from '../support/failure.js';
import { ErrorLog } from '../support/nest/application.js';
import { block, until } from '../support/time.js';

const cleanUps = useCleanUps();

const connectTimeout = 1_000;
/** Unlike a start-up, a call is not expected to outlast a busy machine with a short timeout. */
const TIMEOUTS = { connectTimeout, commandTimeout: '10s' } as const;

type Store = LockStore | RecordStore;

/** Starts an application, and makes one call. */
async function startAndCall(store: Store, log = new ErrorLog()): Promise<unknown> {
  const isForLocks = 'forceRelease' in store;
  const module = isForLocks
    ? LockModule.forRoot({ store, wait: '30s' })
    : IdempotencyModule.forRoot({ records: store });
  const app = await Test.createTestingModule({ imports: [module] })
    .setLogger(log)
    .compile();
  try {
    await app.init();
    return await (isForLocks
      ? app.get(LockService).withLock('key', () => 'ran')
      : app.get(IdempotencyService).run('key', () => 'ran'));
  } finally {
    await app.close();
  }
}

interface Outage {
  begin(): unknown;
  end(): unknown;
}

const stopped = (...servers: TestServer[]): Outage => ({
  begin: () => Promise.all(servers.map((server) => server.kill())),
  end: () => Promise.all(servers.map((server) => server.run())),
});

/** The proxies close each new connection, as a sidecar does that is not ready. */
const cutOff = (...proxies: TcpProxy[]): Outage => ({
  begin: () => proxies.forEach((proxy) => proxy.cut()),
  end: () => proxies.forEach((proxy) => proxy.heal()),
});

/** Starts a server for the tests of the enclosing block, and returns its accessor. */
function useServer<Server extends { stop(): Promise<void> }>(start: () => Promise<Server>): () => Server {
  let server: Server;
  beforeAll(async () => void (server = await start()));
  afterAll(() => server.stop());
  return () => server;
}

function starts(outage: () => Outage, stores: Record<string, () => Store>): void {
  describe.each(Object.entries(stores))('%s', (_, create) => {
    it('starts although its server is late', async () => {
      const log = new ErrorLog();
      await outage().begin();
      const call = startAndCall(create(), log);
      try {
        await Promise.race([call, until(() => log.errors.length > 0)]);
      } finally {
        await outage().end();
      }
      expect(await call).toBe('ran');
      expect(log.errors[0]).toContain('could not be opened');
    });

    it('starts although the event loop is blocked for longer than connectTimeout', async () => {
      let hasBlocked = false;
      const connect = jest.spyOn(Socket.prototype, 'connect').mockImplementation(function (this: Socket, ...args) {
        connect.mockRestore();
        hasBlocked = true;
        process.nextTick(() => {
          block(connectTimeout + 200);
          // A local server could otherwise complete the handshake before the expired timeout is handled.
          this.pause();
          setTimeout(() => this.resume(), 50);
        });
        return this.connect(...args);
      });
      cleanUps.push(() => connect.mockRestore());
      expect(await startAndCall(create())).toBe('ran');
      expect(hasBlocked).toBe(true);
    });
  });
}

function refuses(cases: Record<string, readonly [reason: RegExp, create: () => Store | Promise<Store>]>): void {
  it.each(Object.entries(cases))('does not retry %s', async (_, [reason, create]) => {
    const log = new ErrorLog();
    const { message } = await failureOf(startAndCall(await create(), log));
    expect(log.errors).toEqual([]);
    expect(message).toMatch(reason);
  });
}

const changed = (url: string, parts: Partial<URL>): string => Object.assign(new URL(url), parts).href;
const lazy = { lazyConnect: true };
const MALFORMED = { tls: { cert: 'x', key: 'x' } };

if (hasServer('redis')) {
  describe('Redis', () => {
    const server = useServer(() => RedisServer.start({ args: ['--requirepass', 'secret'] }));
    const url = (password = 'secret') => changed(server().url, { password });
    const address = () => ({ host: '127.0.0.1', port: server().port });
    starts(() => stopped(server()), {
      'locks with ioredis': () => redisStore({ url: url(), ...TIMEOUTS }),
      'locks with node-redis': () => redisStore({ client: createClient({ url: url() }), ...TIMEOUTS }),
      records: () => redisRecords({ url: url(), ...TIMEOUTS }),
    });
    refuses({
      'a wrong password': [/WRONGPASS/, () => redisStore({ url: url('wrong') })],
      'a missing password': [/NOAUTH/, () => redisRecords({ url: url('') })],
      'a wrong database': [/DB index/, () => redisStore({ url: `${url()}/99` })],
      'a malformed certificate': [
        /PEM/,
        () => redisStore({ url: `rediss://127.0.0.1:${server().port}`, options: MALFORMED }),
      ],
      'a Cluster of ioredis': [/cluster support disabled/, () => redisStore({ client: new Cluster([url()], lazy) })],
      'a cluster of node-redis': [
        /cluster support disabled/,
        () => redisStore({ client: createCluster({ rootNodes: [{ url: url() }] }) }),
      ],
      'a Sentinel client of ioredis': [
        /unknown command/,
        () =>
          redisStore({
            client: new Redis({ name: 'main', sentinels: [address()], sentinelPassword: 'secret', ...lazy }),
          }),
      ],
      'a Sentinel client of node-redis': [
        /unknown command/,
        () =>
          redisStore({
            client: createSentinel({
              name: 'main',
              sentinelRootNodes: [address()],
              sentinelClientOptions: { password: 'secret' },
            }),
          }),
      ],
      'a subscribed client': [
        /not subscribed/,
        async () => {
          const client = new Redis(url(), { protocol: 2 });
          cleanUps.push(() => client.disconnect());
          await client.subscribe('events');
          return redisStore({ client });
        },
      ],
    });
  });

  describe('Redis Sentinel', () => {
    const set = useServer(() => RedisSentinel.start());
    starts(() => cutOff(...set().nodes.map(({ proxy }) => proxy)), {
      ioredis: () =>
        redisStore({ client: new Redis({ name: set().name, sentinels: set().sentinels, ...lazy }), ...TIMEOUTS }),
      'node-redis': () =>
        redisStore({ client: createSentinel({ name: set().name, sentinelRootNodes: set().sentinels }), ...TIMEOUTS }),
    });
  });

  describe('Redis Cluster', () => {
    const cluster = useServer(() => RedisCluster.start());
    starts(() => cutOff(...cluster().members.map(({ proxy }) => proxy)), {
      ioredis: () => redisStore({ client: new Cluster(cluster().nodes, lazy), ...TIMEOUTS }),
      'node-redis': () =>
        redisStore({
          client: createCluster({ rootNodes: cluster().nodes.map((socket) => ({ socket })) }),
          ...TIMEOUTS,
        }),
    });
  });

  describe('Redlock', () => {
    const servers = [1, 2, 3].map(() => useServer(() => RedisServer.start()));
    const urls = () => servers.map((server) => server().url);
    starts(() => stopped(...servers.map((server) => server())), {
      locks: () => redlockStore({ urls: urls(), connectTimeout, nodeTimeout: '10s' }),
    });
    refuses({
      'a wrong database': [/DB index/, () => redlockStore({ urls: urls().map((url) => `${url}/99`) })],
      'a malformed certificate': [
        /PEM/,
        () => redlockStore({ urls: urls().map((url) => url.replace('redis:', 'rediss:')), options: MALFORMED }),
      ],
    });
  });
}

if (hasServer('postgres')) {
  describe('PostgreSQL', () => {
    const server = useServer(() => PostgresServer.start());
    beforeAll(async () => {
      await server().query("CREATE ROLE app LOGIN PASSWORD 'secret'");
      await server().requirePassword('app');
    });
    const withUrl =
      (parts: Partial<URL>, url = () => server().url) =>
      () =>
        postgresStore({ connection: changed(url(), parts) });
    starts(() => stopped(server()), {
      locks: () => postgresStore({ connection: server().url, ...TIMEOUTS }),
      records: () => postgresRecords({ connection: server().url, ...TIMEOUTS }),
    });
    refuses({
      'a wrong password': [/login was refused/, withUrl({ username: 'app', password: 'wrong' })],
      'a missing password': [/login was refused/, withUrl({ username: 'app' })],
      'a wrong database': [/database does not exist/, withUrl({ pathname: '/wrong' })],
      'TLS that the server lacks': [/does not support SSL/, withUrl({ search: 'sslmode=verify-full' })],
      'a missing certificate file': [/ENOENT/, withUrl({ search: 'sslrootcert=/missing.pem' })],
      'an unknown parameter': [/unrecognized configuration/, withUrl({ search: 'options=-c%20wrong%3D1' })],
      'an invalid parameter': [/invalid value/, withUrl({ search: 'options=-c%20lock_timeout%3Dwrong' })],
    });

    it('retries a Unix socket that does not exist yet', async () => {
      const store = postgresStore({ connection: { host: '/missing', database: 'app' } });
      cleanUps.push(() => store.close());
      await expect(store.open()).rejects.toMatchObject({ retryable: true, cause: { code: 'ENOENT' } });
    });

    if (hasServer('pgbouncer')) {
      describe('behind PgBouncer', () => {
        const pooler = useServer(() =>
          PgBouncer.start({ target: server().url, mode: 'transaction', password: 'secret' }),
        );
        const url = () => pooler().url;
        refuses({
          'a wrong password': [/login was refused/, withUrl({ password: 'wrong' }, url)],
          'a wrong database': [/database does not exist/, withUrl({ pathname: '/wrong' }, url)],
          'a parameter that it does not pass on': [
            /unsupported startup/,
            withUrl({ search: 'statement_timeout=1' }, url),
          ],
        });
      });
    }
  });
}

if (hasServer('mysql')) {
  describe('MySQL', () => {
    const server = useServer(() => MysqlServer.start());
    const withUrl = (parts: Partial<URL>) => () => mysqlStore({ connection: changed(server().url, parts) });
    starts(() => stopped(server()), {
      locks: () => mysqlStore({ connection: server().url, ...TIMEOUTS }),
      records: () => mysqlRecords({ connection: server().url, ...TIMEOUTS }),
    });
    refuses({
      'a wrong password': [/Access denied/, withUrl({ password: 'wrong' })],
      'a wrong database': [/Unknown database/, withUrl({ pathname: '/wrong' })],
      'a password that is not a string': [
        /must be of type string/,
        () =>
          mysqlStore({
            connection: {
              host: '127.0.0.1',
              port: server().port,
              user: 'root',
              password: 1234 as never,
              database: 'test',
            },
          }),
      ],
    });
  });
}

if (hasServer('mongodb')) {
  describe('MongoDB', () => {
    const server = useServer(() => MongodbServer.start());
    const withOptions = (options: object) => () => mongodbStore({ url: server().url, options });
    const auth = { username: 'app', password: 'wrong' };
    starts(() => stopped(server()), {
      locks: () => mongodbStore({ url: server().url, ...TIMEOUTS }),
      records: () => mongodbRecords({ url: server().url, ...TIMEOUTS }),
    });
    refuses({
      'a wrong password': [/Authentication failed/, withOptions({ auth })],
      'a wrong mechanism': [/PLAIN/, withOptions({ auth, authMechanism: 'PLAIN' })],
      'a missing certificate file': [/ENOENT/, withOptions({ tls: true, tlsCAFile: '/missing.pem' })],
      'a compressor that is not installed': [/snappy/, withOptions({ compressors: ['snappy'] })],
    });
  });
}

if (hasServer('etcd')) {
  describe('etcd', () => {
    const server = useServer(() => EtcdServer.start());
    starts(() => stopped(server()), { locks: () => etcdStore({ hosts: server().url, ...TIMEOUTS }) });
    refuses({
      'a wrong login': [
        /authentication/,
        () => etcdStore({ hosts: server().url, auth: { username: 'app', password: 'wrong' } }),
      ],
    });
  });
}

if (hasServer('zookeeper')) {
  describe('ZooKeeper', () => {
    const server = useServer(() => ZookeeperServer.start());
    starts(() => stopped(server()), { locks: () => zookeeperStore({ connectionString: server().url, ...TIMEOUTS }) });
    refuses({
      'a wrong login': [
        /refuses the credentials/,
        () => zookeeperStore({ connectionString: server().url, auth: [{ scheme: 'wrong', auth: 'app' }] }),
      ],
    });
  });
}
