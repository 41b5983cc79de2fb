// An application starts although its server is late, says why it waits, and fails at once if it is misconfigured.
import { Socket } from 'node:net';
import { beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { Cluster, Redis } from 'ioredis';
import { createClient, createCluster, createSentinel } from 'redis';
import { detailOf } from '../../../lib/core/errors/index.js';
import { IdempotencyModule, IdempotencyService, type RecordStore } from '../../../lib/idempotency/index.js';
import { LockModule, LockService, type LockModuleOptions, type LockStore } from '../../../lib/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { mongodbRecords, mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore, type RedisStoreOptions } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { MongodbReplicaSet } from '../../../tools/servers/mongodb-replica-set.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PgBouncer } from '../../../tools/servers/pgbouncer.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisCluster } from '../../../tools/servers/redis/redis-cluster.js';
import { RedisSentinel } from '../../../tools/servers/redis/redis-sentinel.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import type { TestServer } from '../../../tools/servers/test-server.js';
import { ZookeeperServer } from '../../../tools/servers/zookeeper-server.js';
import { useCleanUps, useServer } from '../../support/clean-ups.js';
import { IPV4_LOOPBACK, IPV6_LOOPBACK, resolveHostsTo } from '../../support/dns.js';
import { failureOf } from '../../support/failure.js';
import { ErrorLog } from '../../support/nest/application.js';
import { REFUSED } from '../../support/stores/refused.js';
import { block, until } from '../../support/time.js';

const cleanUps = useCleanUps();

const connectTimeout = 1_000;
/** Unlike a start-up, a call is not expected to outlast a busy machine with a short timeout. */
const TIMEOUTS = { connectTimeout, commandTimeout: '10s' } as const;

type Store = LockStore | RecordStore;

type Options = Pick<LockModuleOptions, 'startupTimeout' | 'lazyConnect'>;

/** Starts an application, and passes `use` a function that makes one call. */
async function withApplication<T>(
  store: Store,
  log: ErrorLog,
  options: Options,
  use: (call: (wait?: number) => Promise<string>) => Promise<T>,
): Promise<T> {
  const isForLocks = 'forceRelease' in store;
  const module = isForLocks
    ? LockModule.forRoot({ store, ...options })
    : IdempotencyModule.forRoot({ records: store, ...options });
  const app = await Test.createTestingModule({ imports: [module] })
    .setLogger(log)
    .compile();
  await app.init();
  try {
    return await use((wait = 30_000) =>
      isForLocks
        ? app.get(LockService).withLock('key', { wait }, () => 'ran')
        : app.get(IdempotencyService).run('key', { wait }, () => 'ran'),
    );
  } finally {
    await app.close();
  }
}

const startAndCall = (store: Store, log = new ErrorLog(), options: Options = {}) =>
  withApplication(store, log, options, (call) => call());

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

/** With `startupTimeout: 0`, whatever a start-up would log as an error makes it fail. */
function startsWithoutError(situation: string, stores: Record<string, () => Store | Promise<Store>>, times = 1): void {
  it.each(Object.entries(stores))(`%s starts without an error ${situation}`, async (_, create) => {
    for (let start = 0; start < times; start += 1)
      await withApplication(await create(), new ErrorLog(), { startupTimeout: 0 }, () => Promise.resolve());
  });
}

/** Returns `url` with a host name whose first address refuses connections. */
function withSeveralAddresses(url: string): string {
  cleanUps.push(resolveHostsTo(IPV6_LOOPBACK, IPV4_LOOPBACK));
  return url.replace('127.0.0.1', 'server.test');
}

/** Returns `url` with a proxy that makes the handshake outlast several attempts on a server that is down. */
async function distant(url: string): Promise<string> {
  const proxy = await TcpProxy.start(Number(new URL(url).port));
  cleanUps.push(() => proxy.stop());
  proxy.roundTrip = 200;
  return changed(url, { port: String(proxy.port) });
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

/** Addresses at which nobody listens. */
const DOWN = [1, 2, 3].map((port) => ({ ...REFUSED, port }));
const DOWN_HOSTS = DOWN.map(({ host, port }) => `${host}:${port}`);
/** Clients pick the first member at random, so one start may not meet a member that is down. */
const RANDOM_STARTS = 5;

describe('without a server', () => {
  const [host] = DOWN_HOSTS;
  // No test may depend on the end of an attempt.
  const endless = { connectTimeout: '1h' } as const;
  const withClient = (client: () => RedisStoreOptions['client']) => () => redisStore({ client: client(), ...endless });

  describe.each(
    Object.entries({
      'Redis locks': () => redisStore({ url: `redis://${host}`, ...endless }),
      'Redis records': () => redisRecords({ url: `redis://${host}`, ...endless }),
      'node-redis': withClient(() => createClient({ url: `redis://${host}` })),
      'Sentinel with ioredis': withClient(() => new Redis({ name: 'main', sentinels: DOWN, ...lazy })),
      'Sentinel with node-redis': withClient(() => createSentinel({ name: 'main', sentinelRootNodes: DOWN })),
      'Redis Cluster with ioredis': withClient(() => new Cluster(DOWN, lazy)),
      'Redis Cluster with node-redis': withClient(() =>
        createCluster({ rootNodes: DOWN.map((socket) => ({ socket })) }),
      ),
      Redlock: () => redlockStore({ urls: DOWN_HOSTS.map((each) => `redis://${each}`), ...endless }),
      'PostgreSQL locks': () => postgresStore({ connection: `postgres://${host}/app`, ...endless }),
      'PostgreSQL records': () => postgresRecords({ connection: `postgres://${host}/app`, ...endless }),
      'MySQL locks': () => mysqlStore({ connection: `mysql://${host}/app`, ...endless }),
      'MySQL records': () => mysqlRecords({ connection: `mysql://${host}/app`, ...endless }),
      'MongoDB locks': () => mongodbStore({ url: `mongodb://${DOWN_HOSTS.join()}/app?replicaSet=main`, ...endless }),
      'MongoDB records': () => mongodbRecords({ url: `mongodb://${host}/app`, ...endless }),
      etcd: () => etcdStore({ hosts: DOWN_HOSTS, ...endless }),
      ZooKeeper: () => zookeeperStore({ connectionString: DOWN_HOSTS.join(), ...endless }),
    }),
  )('%s', (_, create: () => Store) => {
    it('logs the cause while the start-up waits', async () => {
      const [store, log] = [create(), new ErrorLog()];
      const starting = failureOf(startAndCall(store, log));
      cleanUps.push(() => store.close().then(() => starting));
      await until(() => log.errors.length > 0);
      expect(log.errors[0]).toMatch(/could not be opened.*ECONNREFUSED/);
    });

    it('fails with the cause if startupTimeout is 0', async () => {
      const store = create();
      cleanUps.push(() => store.close());
      await expect(startAndCall(store, new ErrorLog(), { startupTimeout: 0 })).rejects.toMatchObject({
        code: 'LOCK_STORE',
        message: expect.stringContaining('ECONNREFUSED'),
      });
    });

    it('reports the cause to a call with lazyConnect', () =>
      withApplication(create(), new ErrorLog(), lazy, (call) =>
        until(async () => detailOf(await failureOf(call(200))).includes('ECONNREFUSED')),
      ));
  });

  const failureToStart = async (store: Store) => {
    cleanUps.push(() => store.close());
    return (await failureOf(startAndCall(store, new ErrorLog(), { startupTimeout: 0 }))).message;
  };

  it('Redlock says that it lacks a quorum', async () => {
    const store = redlockStore({ urls: DOWN_HOSTS.map((each) => `redis://${each}`), ...endless });
    expect(await failureToStart(store)).toContain('no quorum: 2 of 3 nodes are down');
  });

  it('a Cluster of ioredis names an unknown host', async () => {
    const dnsLookup = (name: string, done: (error: Error, address: string) => void) =>
      done(new Error(`getaddrinfo ENOTFOUND ${name}`), '');
    const client = new Cluster([{ host: 'unknown.test' }], { dnsLookup, ...lazy });
    expect(await failureToStart(redisStore({ client }))).toContain('ENOTFOUND unknown.test');
  });
});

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
    startsWithoutError('on a host with several addresses', {
      ioredis: () => redisRecords({ url: withSeveralAddresses(url()) }),
      'node-redis': () => redisStore({ client: createClient({ url: withSeveralAddresses(url()) }) }),
    });
    startsWithoutError('on a distant server', { ioredis: async () => redisStore({ url: await distant(url()) }) });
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
    const sentinels = () => [REFUSED, ...set().sentinels];
    startsWithoutError('with a sentinel down', {
      ioredis: () => redisStore({ client: new Redis({ name: set().name, sentinels: sentinels(), ...lazy }) }),
      'node-redis': () => redisStore({ client: createSentinel({ name: set().name, sentinelRootNodes: sentinels() }) }),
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
    const seeds = () => [...DOWN, cluster().nodes[0]!];
    startsWithoutError(
      'with nodes down',
      {
        ioredis: () => redisStore({ client: new Cluster(seeds(), lazy) }),
        'node-redis': () => redisStore({ client: createCluster({ rootNodes: seeds().map((socket) => ({ socket })) }) }),
      },
      RANDOM_STARTS,
    );
  });

  describe('Redlock', () => {
    const servers = [1, 2, 3].map(() => useServer(() => RedisServer.start()));
    const urls = () => servers.map((server) => server().url);
    starts(() => stopped(...servers.map((server) => server())), {
      locks: () => redlockStore({ urls: urls(), connectTimeout, nodeTimeout: '10s' }),
    });
    startsWithoutError('with one node down, and the others distant', {
      locks: async () => {
        const others = await Promise.all(urls().slice(1).map(distant));
        return redlockStore({
          urls: [`redis://${DOWN_HOSTS[0]}`, ...others],
          connectTimeout: '30s',
          nodeTimeout: '10s',
        });
      },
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
    startsWithoutError('on a host with several addresses', {
      locks: () => postgresStore({ connection: withSeveralAddresses(server().url) }),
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
    startsWithoutError('on a host with several addresses', {
      locks: () => mysqlStore({ connection: withSeveralAddresses(server().url) }),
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
    startsWithoutError('on a host with several addresses', {
      locks: () => mongodbStore({ url: withSeveralAddresses(server().url) }),
    });
    refuses({
      'a wrong password': [/Authentication failed/, withOptions({ auth })],
      'a wrong mechanism': [/PLAIN/, withOptions({ auth, authMechanism: 'PLAIN' })],
      'a missing certificate file': [/ENOENT/, withOptions({ tls: true, tlsCAFile: '/missing.pem' })],
      'a malformed certificate': [/PEM/, withOptions({ tls: true, ...MALFORMED.tls })],
      'a compressor that is not installed': [/snappy/, withOptions({ compressors: ['snappy'] })],
    });
  });

  describe('a replica set of MongoDB', () => {
    const set = useServer(() => MongodbReplicaSet.start());
    beforeAll(async () => {
      // The start outlasts several heartbeats of the member that is down.
      const data = { failCommands: ['createIndexes'], blockConnection: true, blockTimeMS: 1_200 };
      await (await set().primary()).command({ configureFailPoint: 'failCommand', mode: 'alwaysOn', data });
      await (await set().secondaries())[0]!.kill();
    });
    startsWithoutError('with a member down', { locks: () => mongodbStore({ url: set().url, commandTimeout: '10s' }) });
  });
}

if (hasServer('etcd')) {
  describe('etcd', () => {
    const server = useServer(() => EtcdServer.start());
    starts(() => stopped(server()), { locks: () => etcdStore({ hosts: server().url, ...TIMEOUTS }) });
    startsWithoutError('on a host with several addresses', {
      locks: () => etcdStore({ hosts: withSeveralAddresses(server().url) }),
    });
    const withMembersDown = () => etcdStore({ hosts: [...DOWN_HOSTS.map((host) => `http://${host}`), server().url] });
    startsWithoutError('with members down', { locks: withMembersDown }, RANDOM_STARTS);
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
    startsWithoutError('on a host with several addresses', {
      locks: () => zookeeperStore({ connectionString: withSeveralAddresses(server().url) }),
    });
    const withMembersDown = () => zookeeperStore({ connectionString: [...DOWN_HOSTS, server().url].join() });
    startsWithoutError('with members down', { locks: withMembersDown }, RANDOM_STARTS);
    refuses({
      'a wrong login': [
        /refuses the credentials/,
        () => zookeeperStore({ connectionString: server().url, auth: [{ scheme: 'wrong', auth: 'app' }] }),
      ],
    });
  });
}
