// `serve.ts <name> [options as JSON]`: starts a private server for a script, prints its URL, and stops it when its
// input ends.
import { once } from 'node:events';
import { EtcdServer } from './etcd-server.js';
import { MongodbServer } from './mongodb-server.js';
import { MysqlServer } from './mysql-server.js';
import { PostgresServer } from './postgres-server.js';
import { RedisServer } from './redis/redis-server.js';
import { startAll } from './server-process.js';
import { ZookeeperServer } from './zookeeper-server.js';

interface Options {
  /** Whether PostgreSQL and MySQL write to the disk as in production. */
  readonly durable?: boolean;
  /** Whether Redis has an append-only file, without which a durable job is refused. */
  readonly appendOnly?: boolean;
}

const { durable, appendOnly } = JSON.parse(process.argv[3] ?? '{}') as Options;

const starters: Record<string, () => Promise<{ readonly url: string; stop(): Promise<unknown> }>> = {
  redis: () => RedisServer.start(appendOnly ? { args: ['--appendonly', 'yes'] } : {}),
  redlock: async () => {
    const nodes = await startAll(3, () => RedisServer.start());
    return {
      url: `redlock:${nodes.map(({ url }) => new URL(url).host).join(',')}`,
      stop: () => Promise.all(nodes.map((node) => node.stop())),
    };
  },
  postgres: () => PostgresServer.start(durable ? { full_page_writes: 'on' } : {}),
  mysql: () =>
    MysqlServer.start(durable ? { args: ['--innodb-flush-log-at-trx-commit=1', '--innodb-flush-method=fsync'] } : {}),
  mongodb: () => MongodbServer.start(),
  etcd: () => EtcdServer.start(),
  zookeeper: async () => {
    const server = await ZookeeperServer.start();
    return { url: `zookeeper://${server.url}`, stop: () => server.stop() };
  },
};

const server = await starters[process.argv[2] ?? '']?.().catch((error: unknown) => {
  // Usually, the server is not installed. A stack trace would hide the message that says so.
  console.error((error as Error).message);
  process.exit(1);
});
if (server === undefined) throw new Error(`There is no server "${process.argv[2]}".`);
console.log(server.url);
process.stdin.resume();
await once(process.stdin, 'end');
await server.stop();
process.exit();
