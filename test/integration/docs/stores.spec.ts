// What the troubleshooting page promises of every store: the start-up log and the command-line tool name its namespace,
// and the tool forgets one of its records.
import { readFileSync } from 'node:fs';
import { describe, expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Redis } from 'ioredis';
import { IdempotencyModule, Idempotent, type RecordStore } from '../../../lib/idempotency/index.js';
import { LockModule, type LockStore } from '../../../lib/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { mongodbRecords, mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteRecords, sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { ZookeeperServer } from '../../../tools/servers/zookeeper-server.js';
import { useCleanUps, useServer } from '../../support/clean-ups.js';
import { cliOutput } from '../../support/cli.js';
import { examples } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { clientFamilies } from '../../support/stores/redis/redis-clients.js';
import { SqliteBackend } from '../../support/stores/sqlite-backend.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';

const cleanUps = useCleanUps();

function describeOn<Server extends { stop(): unknown }>(
  name: Parameters<typeof hasServer>[0],
  start: () => Promise<Server>,
  tests: (server: () => Server) => void,
): void {
  if (hasServer(name)) describe(name, () => tests(useServer(start)));
}

@Injectable()
class Refunds {
  readonly runs: number[] = [];

  @Idempotent('refund:<orderId>')
  async refund(orderId: number): Promise<void> {
    this.runs.push(orderId);
  }
}

/** Starts an application. `opened` is what its log says of the store, from the name of the backend on. */
async function start(store: LockStore | RecordStore) {
  const log = jest.fn<(line: string) => void>();
  const metadata =
    'forceRelease' in store
      ? { imports: [LockModule.forRoot({ store })] }
      : { imports: [IdempotencyModule.forRoot({ records: store })], providers: [Refunds] };
  const module = Test.createTestingModule(metadata).setLogger({ ...silent, log });
  const app = await (await module.compile()).init();
  cleanUps.push(() => app.close());
  const opened = log.mock.calls.flatMap(([line]) => / is open: (.+?)\.(?: Its locks|$)/.exec(line)?.[1] ?? []).join();
  return { app, opened };
}

async function expectLogged(store: LockStore | RecordStore, description: string): Promise<void> {
  expect((await start(store)).opened).toBe(description);
}

/** Expects the same description from an application and from the command-line tool. */
async function expectNamed(store: LockStore, url: string, options: object, description: string): Promise<void> {
  await expectLogged(store, description);
  expect(await cliOutput('list', '--url', url, '--options', JSON.stringify(options))).toContain(`: ${description}. `);
}

/** Runs the commands of the guide. */
async function expectForgotten(records: RecordStore, url: string, options = {}): Promise<void> {
  const refunds = (await start(records)).app.get(Refunds);
  const refundAll = async (): Promise<void> => {
    for (const orderId of [7, 8, 70]) await refunds.refund(orderId);
  };
  const documented = (command: string): string[] => {
    const lines = examples('sh')
      .filter(({ file }) => file === 'docs/guides/observability.md')
      .flatMap(({ code }) => code.split('\n'));
    const args = lines.map((line) => line.split(' ').slice(2)).find(([name]) => name === command)!;
    return [...args.slice(0, args.indexOf('--url')), '--url', url, '--options', JSON.stringify(options)];
  };
  await refundAll();
  expect(await cliOutput(...documented('record'))).toMatch(
    /^Key: +refund:7\nOperation: +refund:\*\nState: +completed\n/,
  );
  await cliOutput(...documented('forget'), '--yes');
  await refundAll();
  expect(refunds.runs).toEqual([7, 8, 70, 7]);
}

/** Expects that the tool reports a missing table or collection. */
async function expectNotCreated(url: string, option: 'table' | 'collection'): Promise<void> {
  const output = cliOutput('record', 'refund:7', '--url', url, '--options', JSON.stringify({ [option]: 'typo' }));
  await expect(output).rejects.toMatchObject({ code: 2, stderr: expect.stringMatching(/typo.*change nothing/s) });
}

describeOn(
  'redis',
  () => RedisServer.start(),
  (server) => {
    const address = (): string => `127.0.0.1:${server().port}`;

    it('names the database and the prefix', async () => {
      const [url, options] = [`${server().url}/2`, { prefix: 'shop' }];
      const description = `redis, ${address()}, database 2, prefix "shop"`;
      await expectNamed(redisStore({ url, ...options, ...TIMEOUTS }), url, options, description);
      await expectLogged(redisRecords({ url, ...options, ...TIMEOUTS }), description);
    });

    it.each(clientFamilies)('names the database and the keyPrefix of a client of $name', async (family) => {
      const keyPrefix = family.prefixes ? 'app:' : undefined;
      const { client, close } = await family.connect({ url: server().url, db: 3, ...(keyPrefix && { keyPrefix }) });
      cleanUps.push(close);
      const described = `${address()}, database 3${keyPrefix ? ', keyPrefix "app:"' : ''}`;
      await expectLogged(redisStore({ client, ...TIMEOUTS }), `redis, ${described}, prefix "lock"`);
      await expectLogged(redlockStore({ clients: [client], prefix: 'shop' }), `redlock, ${described}; prefix "shop"`);
    });

    it('forgets one record, with the least ACL', async () => {
      const acl = /ACL SETUSER records [^]*?\n\n/.exec(readFileSync('docs/guides/hosted-services.md', 'utf8'))![0];
      const admin = new Redis(server().url);
      cleanUps.push(() => admin.disconnect());
      await admin.call('ACL', ...acl.trim().split(/\s+/).slice(1));
      const url = server().url.replace('//', '//records:password@');
      await expectForgotten(redisRecords({ url, ...TIMEOUTS }), url, TIMEOUTS);
    });
  },
);

describeOn(
  'postgres',
  () => PostgresServer.start(),
  (server) => {
    const described = (table: string): string => `postgres, ${server().url.replace(/.*@/, '')}, table ${table}`;

    it('names the table, and the schema that the search_path has selected', async () => {
      await server().query('CREATE SCHEMA shop');
      const [connection, options] = [`${server().url}?options=-c%20search_path%3Dshop`, { table: 'locks' }];
      await expectNamed(
        postgresStore({ connection, ...options, ...TIMEOUTS }),
        connection,
        options,
        described('"shop"."locks"'),
      );
      await expectLogged(postgresRecords({ connection, ...TIMEOUTS }), described('"shop"."idempotency_record"'));
    });

    it('names a database that comes from the environment', async () => {
      const [connection = '', database] = server().url.split(/\/(?=\w+$)/);
      const replaced = jest.replaceProperty(process, 'env', { ...process.env, PGDATABASE: database });
      cleanUps.push(() => replaced.restore());
      await expectLogged(postgresStore({ connection, ...TIMEOUTS }), described('"public"."distributed_lock"'));
    });

    it('forgets one record', () =>
      expectForgotten(postgresRecords({ connection: server().url, ...TIMEOUTS }), server().url, TIMEOUTS));

    it('creates no table for records', () => expectNotCreated(server().url, 'table'));
  },
);

describeOn(
  'mysql',
  () => MysqlServer.start(),
  (server) => {
    it('names the database and the table', async () => {
      const [connection, options] = [server().url, { table: 'locks' }];
      const { host, pathname } = new URL(connection);
      const described = (table: string) => `mysql, ${host}${pathname}, table \`${pathname.slice(1)}\`.\`${table}\``;
      await expectNamed(mysqlStore({ connection, ...options, ...TIMEOUTS }), connection, options, described('locks'));
      await expectLogged(mysqlRecords({ connection, ...TIMEOUTS }), described('idempotency_record'));
    });

    it('forgets one record', () =>
      expectForgotten(mysqlRecords({ connection: server().url, ...TIMEOUTS }), server().url, TIMEOUTS));

    it('creates no table for records', () => expectNotCreated(server().url, 'table'));
  },
);

describeOn(
  'sqlite',
  async () => new SqliteBackend(),
  (server) => {
    it('names the file and the table', async () => {
      const [{ filename }, options] = [server(), { table: 'locks' }];
      const described = (table: string): string => `sqlite, ${filename}, table "${table}"`;
      await expectNamed(sqliteStore({ filename, ...options }), `sqlite:${filename}`, options, described('locks'));
      await expectLogged(sqliteRecords({ filename }), described('idempotency_record'));
    });

    it('forgets one record', () =>
      expectForgotten(sqliteRecords({ filename: server().filename }), `sqlite:${server().filename}`));

    it('creates no table for records', () => expectNotCreated(`sqlite:${server().filename}`, 'table'));
  },
);

describeOn(
  'mongodb',
  () => MongodbServer.start(),
  (server) => {
    it('names the database and the collection', async () => {
      const [{ url }, options] = [server(), { collection: 'locks' }];
      const { host, pathname } = new URL(url);
      const described = (collection: string): string => `mongodb, ${host}${pathname}, collection "${collection}"`;
      await expectNamed(mongodbStore({ url, ...options }), url, options, described('locks'));
      await expectLogged(mongodbRecords({ url }), described('idempotency_record'));
    });

    it('forgets one record', () => expectForgotten(mongodbRecords({ url: server().url }), server().url));

    it('creates no collection for records', () => expectNotCreated(server().url, 'collection'));
  },
);

describeOn(
  'etcd',
  () => EtcdServer.start(),
  (server) =>
    it('names the prefix', async () => {
      const [{ url }, options] = [server(), { prefix: 'shop' }];
      const store = etcdStore({ hosts: url, ...options, ...TIMEOUTS });
      await expectNamed(store, url.replace('http', 'etcd'), options, `etcd, ${url}, prefix "shop"`);
    }),
);

describeOn(
  'zookeeper',
  () => ZookeeperServer.start(),
  (server) =>
    it('names the root', async () => {
      const [{ url }, options] = [server(), { root: '/shop' }];
      const store = zookeeperStore({ connectionString: url, ...options });
      await expectNamed(store, `zookeeper://${url}`, options, `zookeeper, ${url}, root "/shop"`);
    }),
);
