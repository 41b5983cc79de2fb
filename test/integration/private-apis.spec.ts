// Reads, from the real clients, the members in PRIVATE-APIS.md whose absence the library tolerates without an error.
// Each title names the package and the member, so that a failure of `npm run test:latest` says what has changed.
import { describe, expect, it, jest } from '@jest/globals';
import { Redlock as SesameRedlock } from '@sesamecare-oss/redlock';
import { Etcd3 } from 'etcd3';
import { Cluster, Redis, type RedisOptions } from 'ioredis';
import { Cluster as ValkeyCluster, Redis as Valkey } from 'iovalkey';
import mysql from 'mysql2';
import zookeeper from 'node-zookeeper-client';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { createServer, Socket, type AddressInfo } from 'node:net';
import pg from 'pg';
import { createClient, createCluster, createSentinel } from 'redis';
import { kysely } from '../../lib/sql-access/libraries/kysely.js';
import { prisma } from '../../lib/sql-access/libraries/prisma.js';
import { ownClients } from '../../lib/stores/coordination/etcd/etcd-client.js';
import * as etcdErrors from '../../lib/stores/coordination/etcd/etcd-errors.js';
import { EtcdRpc } from '../../lib/stores/coordination/etcd/etcd3-internals.js';
import { addressOf, kill } from '../../lib/stores/coordination/zookeeper/node-zookeeper-client-internals.js';
import { followCredentials, guardTlsSockets, masterAddress } from '../../lib/stores/redis/client/ioredis-internals.js';
import { appliedKeyPrefix, rootNodesOf } from '../../lib/stores/redis/client/node-redis-internals.js';
import { isReset, isTimeout, isVague } from '../../lib/stores/redis/client/redis-errors.js';
import { databaseOfInstance } from '../../lib/stores/redis/redlock/redlock-internals.js';
import * as mysqlInternals from '../../lib/stores/sql/mysql/mysql2-internals.js';
import * as pgInternals from '../../lib/stores/sql/postgres/pg-internals.js';
import { hasServer } from '../../tools/servers/binaries.mjs';
import { MysqlServer } from '../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../tools/servers/postgres-server.js';
import { RedisCluster } from '../../tools/servers/redis/redis-cluster.js';
import { RedisServer } from '../../tools/servers/redis/redis-server.js';
import { useCleanUps, useServer } from '../support/clean-ups.js';
import { failureOf } from '../support/failure.js';
import { LIBRARIES } from '../support/orms/libraries.mjs';

const host = '127.0.0.1';
const UNREACHABLE = { host, port: 1 };

const cleanUps = useCleanUps();

/** Starts a server that accepts connections and never replies. */
async function silentServer() {
  const server = createServer((socket) => socket.on('error', () => undefined).resume());
  cleanUps.push(() => server.close());
  await once(server.listen(0, host), 'listening');
  return { server, port: (server.address() as AddressInfo).port };
}

if (hasServer('redis')) {
  describe('Redis', () => {
    const server = useServer(() => RedisServer.start({ args: ['--user', 'app', 'on', '>secret', '+@all'] }));
    const cluster = useServer(() => RedisCluster.start());

    describe.each([
      ['ioredis', Redis, Cluster],
      ['iovalkey', Valkey as unknown as typeof Redis, ValkeyCluster as unknown as typeof Cluster],
    ])('%s', (_, Client, ClusterClient) => {
      const SENTINEL = { name: 'main', sentinels: [UNREACHABLE], sentinelRetryStrategy: () => null };

      function closing<C extends Redis | Cluster>(client: C): C {
        client.on('error', () => undefined);
        cleanUps.push(() => client.disconnect());
        return client;
      }
      const clientWith = (options: RedisOptions) =>
        closing(new Client({ lazyConnect: true, retryStrategy: null, disconnectTimeout: 100, ...options }));
      const clusterAt = (...nodes: object[]) =>
        closing(new ClusterClient(nodes, { lazyConnect: true, clusterRetryStrategy: null }));

      it('a Cluster has `slots`, with the master first', async () => {
        const client = clusterAt(...cluster().nodes);
        await client.connect();
        const [first, , master] = (await client.cluster('SLOTS'))[0]!;
        expect(masterAddress(client, first)).toBe(`${master![0]}:${master![1]}`);
      });

      it('a Cluster has `refreshSlotsCache()`', () => {
        expect(typeof clusterAt(UNREACHABLE).refreshSlotsCache).toBe('function');
      });

      it('a client reads `options.username` and `options.password` when it connects', async () => {
        const client = clientWith({ host, port: server().port });
        followCredentials(client, () => ({ username: 'app', password: 'secret' }));
        expect(await client.acl('WHOAMI')).toBe('app');
      });

      it.each([
        ['tls', UNREACHABLE],
        ['sentinelTLS', SENTINEL],
      ])('a client passes the signal in `options.%s` to its socket', async (name, options) => {
        const { signal } = new AbortController();
        const listen = jest.spyOn(signal, 'addEventListener');
        const client = clientWith(options);
        guardTlsSockets(client, { [name]: { signal } });
        await failureOf(client.connect());
        expect(listen).toHaveBeenCalled();
      });

      it('the wording of a timeout is recognized', async () => {
        const { port } = await silentServer();
        expectRecognized(isTimeout, await failureOf(clientWith({ host, port, commandTimeout: 1 }).ping()));
      });

      it('the wording of a failed connection is recognized', async () => {
        expectRecognized(isVague, await failureOf(clientWith(UNREACHABLE).connect()));
        expectRecognized(isVague, await failureOf(clientWith(SENTINEL).connect()));
        const client = clusterAt(UNREACHABLE);
        const [[error]] = await Promise.all([once(client, 'error'), failureOf(client.connect())]);
        expectRecognized(isVague, error);
      });
    });
  });
}

/** Shows the error in the failure. */
function expectRecognized(recognizes: (error: unknown) => boolean, error: unknown): void {
  expect([error].filter((each) => !recognizes(each))).toEqual([]);
}

describe('node-redis', () => {
  const keyPrefix = 'app:';
  const rootNodes = [{ socket: UNREACHABLE }];

  it('a cluster client has `_options.rootNodes` and `_options.defaults`', () => {
    const client = createCluster({ rootNodes, defaults: { socket: { connectTimeout: 7 } } });
    expect(rootNodesOf(client)).toEqual([{ socket: { ...UNREACHABLE, connectTimeout: 7 } }]);
  });

  it.each([
    ['client', () => createClient({ keyPrefix })],
    ['cluster client', () => createCluster({ rootNodes, keyPrefix })],
    ['Sentinel client', () => createSentinel({ name: 'main', sentinelRootNodes: [UNREACHABLE], keyPrefix })],
  ])('a %s has `_keyPrefix`', (_, create) => {
    expect(appliedKeyPrefix(create())).toBe(keyPrefix);
  });

  const failureToConnect = (socket: object) => {
    const client = createClient({ socket: { host, reconnectStrategy: false, ...socket } });
    return failureOf(client.on('error', () => undefined).connect());
  };

  it('the wording of a timeout is recognized', async () => {
    const { port } = await silentServer();
    expectRecognized(isTimeout, await failureToConnect({ port, socketTimeout: 1 }));
  });

  it('the wording of a closed socket is recognized', async () => {
    const { server, port } = await silentServer();
    server.on('connection', (socket) => socket.once('data', () => socket.end()));
    expectRecognized(isReset, await failureToConnect({ port }));
  });

  it('the wording of an unreachable cluster is recognized', async () => {
    const client = createCluster({ rootNodes, defaults: { socket: { reconnectStrategy: false } } });
    expectRecognized(isVague, await failureOf(client.on('error', () => undefined).connect()));
  });
});

describe('Redlock', () => {
  const load = createRequire(import.meta.url);
  const clients = [new Redis({ lazyConnect: true })];

  it.each([
    ['redlock 4', 'scripts.lockScript.hash', load('redlock')],
    ['redlock 5', 'scripts.acquireScript.hash', load('redlock-5').default],
  ])('an instance of %s has `%s`', (_, path, Redlock) => {
    expect(new Redlock(clients)).toHaveProperty(path, expect.any(String));
  });

  it('an instance of @sesamecare-oss/redlock has `settings.db`', () => {
    expect(databaseOfInstance(new SesameRedlock(clients, { db: 3 }))).toBe(3);
  });
});

if (hasServer('postgres')) {
  describe('PostgreSQL', () => {
    const server = useServer(() => PostgresServer.start());

    async function connect(): Promise<pg.Client> {
      const client = new pg.Client(server().url);
      cleanUps.push(() => client.end());
      await client.connect();
      return client;
    }

    function open(library: string) {
      const { username: user, password, pathname } = new URL(server().url);
      const address = { host, port: server().port, user, password, database: pathname.slice(1), schema: 'sales' };
      const opening = LIBRARIES.postgres[library]!(address);
      cleanUps.push(async () => (await opening).close());
      return opening;
    }

    it.each([
      ['_queryQueue', false],
      ['_sentQueryQueue', true],
    ])('pg: %s has the queries behind the running one', async (member, pipeline) => {
      const client = new pg.Client({ connectionString: server().url, pipeline } as pg.ClientConfig);
      cleanUps.push(() => client.end());
      await client.connect();
      const replies = [client.query('SELECT 1'), client.query('SELECT 2')];
      expect(Reflect.get(client, member)).toHaveLength(1);
      await Promise.all(replies);
    });

    it('a client of pg has `connection.stream`', async () => {
      expect(pgInternals.socketOf(await connect())).toBeInstanceOf(Socket);
    });

    it('a client of pg has `processID`', async () => {
      const client = await connect();
      const { rows } = await client.query('SELECT pg_backend_pid() AS id');
      expect(pgInternals.backendKeyOf(client).processID).toBe(rows[0].id);
    });

    it('a client of pg has `secretKey`', async () => {
      expect(pgInternals.backendKeyOf(await connect()).secretKey).toEqual(expect.any(Number));
    });

    it('a client of Prisma has its schema in `_engineConfig`', async () => {
      expect(prisma((await open('Prisma')).db)?.schema).toBe('sales');
    });

    it.each([
      ['Prisma', '_engineConfig', prisma],
      ['Kysely', 'getExecutor().adapter', kysely],
    ])('the transactions of %s share `%s`', async (name, _, recognize) => {
      const library = await open(name);
      const origins = new Set<unknown>();
      const addOrigin = async (tx: unknown) =>
        origins.add((recognize(tx)!.transaction() as { origin?: object }).origin);
      await library.transaction(addOrigin);
      await library.transaction(addOrigin);
      expect([...origins].map((origin) => typeof origin)).toEqual(['object']);
    });

    it('a transaction of Sequelize has `connection`', async () => {
      const library = await open('the Sequelize of @nestjs/sequelize');
      await library.transaction(async (tx) => expect(Reflect.get(tx, 'connection')).toBeInstanceOf(pg.Client));
    });

    it('a transaction of Sequelize has `finished` once it has ended', async () => {
      const library = await open('the Sequelize of @nestjs/sequelize');
      expect(Reflect.get(await library.transaction(async (tx) => tx), 'finished')).toBe('commit');
    });
  });
}

if (hasServer('mysql')) {
  describe('mysql2', () => {
    const server = useServer(() => MysqlServer.start());

    async function connect() {
      const pool = mysql.createPool(server().url);
      cleanUps.push(() => pool.promise().end());
      return { pool, wrapper: await pool.promise().getConnection() };
    }

    it('a connection has `stream`', async () => {
      const { wrapper } = await connect();
      wrapper.release();
      expect(mysqlInternals.socketOf(wrapper.connection)).toBeInstanceOf(Socket);
    });

    it('a pool has `_freeConnections`', async () => {
      const { pool, wrapper } = await connect();
      const whileInUse = mysqlInternals.idleCountOf(pool);
      wrapper.release();
      expect([whileInUse, mysqlInternals.idleCountOf(pool)]).toEqual([0, 1]);
    });
  });
}

describe('etcd3', () => {
  async function ownRpc(port: number): Promise<EtcdRpc> {
    const create = await ownClients({ credentials: undefined, options: {} });
    const rpc = new EtcdRpc(create(`http://${host}:${port}`));
    cleanUps.push(() => rpc.close());
    return rpc;
  }

  it('passes unknown call options on to `callInvocationTransformer`', async () => {
    const started = jest.fn();
    await failureOf((await ownRpc(UNREACHABLE.port)).txn({}, { started }));
    expect(started).toHaveBeenCalledWith(expect.objectContaining({ cancel: expect.any(Function) }));
  });

  it('reads `deadline` again for each of its retries', async () => {
    const sent: unknown[] = [];
    const callInvocationTransformer = (invocation: { callOptions: { deadline?: unknown } }) => {
      sent.push(invocation.callOptions.deadline);
      return invocation;
    };
    const client = new Etcd3({ hosts: `${host}:${UNREACHABLE.port}`, grpcOptions: { callInvocationTransformer } });
    cleanUps.push(() => client.close());
    let deadline = Date.now() + 60_000;
    const options = {
      get deadline() {
        return (deadline += 1);
      },
    };
    await failureOf(new EtcdRpc(client).txn({}, options));
    expect(sent.length).toBeGreaterThan(1);
    expect(new Set(sent).size).toBe(sent.length);
  });

  it('the wording of a request that was not sent is recognized', async () => {
    const error = await failureOf((await ownRpc(UNREACHABLE.port)).txn({}));
    expect({ error, ...etcdErrors.failureOf(error) }).toEqual({ error, transient: true, maybeApplied: false });
  });

  it('the wording of a timeout is recognized', async () => {
    const rpc = await ownRpc(UNREACHABLE.port);
    expectRecognized(etcdErrors.isDeadline, await failureOf(rpc.txn({}, { deadline: Date.now() - 1 })));
  });
});

describe('node-zookeeper-client', () => {
  it('a client has `connectionManager.connectionStringParser`', () => {
    expect(addressOf(zookeeper.createClient('zk:2181'))).toBe('zk:2181');
  });

  it('a client has `connectionManager.socket` once it connects', async () => {
    const { server, port } = await silentServer();
    const client = zookeeper.createClient(`${host}:${port}`);
    client.connect();
    const [socket] = (await once(server, 'connection')) as [Socket];
    // Without the member, kill() could not close the connection.
    cleanUps.push(
      () => socket.destroy(),
      () => kill(client),
    );
    expect(Reflect.get(client.connectionManager, 'socket')).toBeInstanceOf(Socket);
  });
});
