// A batch job that yields between its steps, or a process that is short of CPU, lets the event loop turn only rarely.
import { afterAll, expect, it } from '@jest/globals';
import type { LockStore } from '../../../lib/core/contract/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import type { TestServer } from '../../../tools/servers/test-server.js';
import { TICK_TIME, ZookeeperServer } from '../../../tools/servers/zookeeper-server.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { TestEngine } from '../../support/test-engine.js';
import { block, elapse, nextTurn } from '../../support/time.js';

/** A third of the default. */
const TTL = 10_000;
/** With the default ttl, this would be 3.6 s. */
const TURN = 1_200;
const patient = { connectTimeout: '30s' } as const;

const STORES: Record<string, [start: () => Promise<TestServer>, create: (url: string) => LockStore]> = {
  redis: [() => RedisServer.start(), (url) => redisStore({ ...patient, url })],
  redlock: [() => RedisServer.start(), (url) => redlockStore({ ...patient, urls: [url] })],
  postgres: [
    () => PostgresServer.start(),
    (url) => postgresStore({ ...patient, connection: { connectionString: url, idleTimeoutMillis: TTL / 3 } }),
  ],
  mysql: [() => MysqlServer.start(), (connection) => mysqlStore({ ...patient, connection })],
  mongodb: [() => MongodbServer.start(), (url) => mongodbStore({ ...patient, url })],
  etcd: [
    () => EtcdServer.start(),
    (url) => {
      // Two names, so that the store can move to another member. As by default, its timeout is shorter than a turn.
      const hosts = [url, url.replace('127.0.0.1', 'localhost')];
      return etcdStore({ ...patient, hosts, commandTimeout: '1s', pollInterval: TTL / 6 });
    },
  ],
  zookeeper: [
    () => ZookeeperServer.start(),
    (connectionString) => zookeeperStore({ ...patient, connectionString, sessionTimeout: TTL, tickTime: TICK_TIME }),
  ],
};

const servers = new Map<string, TestServer>();
for (const [name, [start]] of Object.entries(STORES)) if (hasServer(name)) servers.set(name, await start());
afterAll(() => Promise.all([...servers.values()].map((server) => server.stop())));
const cleanUps = useCleanUps();

async function engineOf(store: LockStore): Promise<TestEngine> {
  const engine = new TestEngine(store);
  cleanUps.push(() => engine.close());
  await engine.engine.open();
  return engine;
}

async function turnSlowly(turns: number, duration: number): Promise<void> {
  for (let turn = 0; turn < turns; turn += 1) {
    block(duration);
    await nextTurn();
  }
}

it('a lock on every networked store outlasts its ttl while the event loop turns slowly', async () => {
  const holds = await Promise.all(
    [...servers].map(async ([name, { url }]) => {
      const engine = await engineOf(STORES[name]![1](url));
      return engine.acquire(name, { ttl: TTL, wait: 20_000 });
    }),
  );

  await turnSlowly(Math.ceil((2 * TTL) / TURN), TURN);

  expect(holds.filter((hold) => !hold.checkHeld()).map(({ key }) => key)).toEqual([]);
});

(hasServer('etcd') ? it : it.skip)('etcd keeps its watch stream, whose replies are only read late', async () => {
  let streams = 0;
  const callInvocationTransformer = <T extends { methodDefinition: { path: string } }>(invocation: T): T => {
    if (invocation.methodDefinition.path.endsWith('/Watch')) streams += 1;
    return invocation;
  };
  // A ping and a check of the stream are both sent after the first turn.
  const grpcOptions = { callInvocationTransformer, 'grpc.keepalive_time_ms': 3_000 };
  const { url: hosts } = servers.get('etcd')!;
  const engine = await engineOf(etcdStore({ ...patient, hosts, pollInterval: '3s', options: { grpcOptions } }));
  await engine.acquire('watched', { ttl: 60_000, wait: 20_000 });
  // Reads the first reply of the stream, which would satisfy the check.
  await elapse(500);
  await nextTurn();

  await turnSlowly(2, 3_500);
  await elapse(500);

  expect(streams).toBe(1);
});
