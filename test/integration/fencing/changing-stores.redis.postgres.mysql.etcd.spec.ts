import { afterAll, afterEach, beforeEach, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import pg from 'pg';
import { fencedRow } from '../../../lib/fencing/index.js';
import { DistributedLock, LockErrorCode, LockModule, LockService, type LockStore } from '../../../lib/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { examples } from '../../support/documentation.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';

const servers = await Promise.all([
  RedisServer.start(),
  PostgresServer.start(),
  MysqlServer.start(),
  EtcdServer.start(),
]);
const [redis, postgres, mysql, etcd] = servers;
const db = new pg.Pool({ connectionString: postgres.url });

const STORES = {
  redis: () => redisStore({ ...TIMEOUTS, url: redis.url }),
  postgres: () => postgresStore({ ...TIMEOUTS, connection: postgres.url }),
  mysql: () => mysqlStore({ ...TIMEOUTS, connection: mysql.url }),
  etcd: () => etcdStore({ ...TIMEOUTS, hosts: etcd.url }),
};

@Injectable()
class OneStore {
  constructor(private readonly locks: LockService) {}

  @DistributedLock('account:1')
  async deposit(): Promise<void> {
    const account = fencedRow<{ balance: number }>(db, this.locks.current()!, { table: 'account', where: { id: 1 } });
    const row = await account.read(['balance']);
    await account.update({ balance: row!.balance + 1 });
  }
}

@Injectable()
class BothStores {
  constructor(private readonly inNewStore: OneStore) {}

  @DistributedLock('account:1', { store: 'old' })
  deposit(): Promise<void> {
    return this.inNewStore.deposit();
  }
}

const cleanUps: (() => unknown)[] = [];
beforeEach(() =>
  db.query(`DROP TABLE IF EXISTS account;
    CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL, fence bigint);
    INSERT INTO account VALUES (1, 0)`),
);
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0)) await cleanUp();
});
afterAll(async () => {
  await db.end();
  await Promise.all(servers.map((server) => server.stop()));
});

/** Starts an instance that locks in `store`, and also in `old` if given. */
async function start(store: LockStore, old?: LockStore): Promise<{ deposit(): Promise<void> }> {
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot({ stores: { default: store, ...(old && { old }) }, wait: '30s' })],
    providers: old ? [OneStore, BothStores] : [OneStore],
  }).compile();
  cleanUps.push(() => module.close());
  await module.init();
  return old ? module.get(BothStores) : module.get(OneStore);
}

async function balance(): Promise<number> {
  return (await db.query<{ balance: number }>('SELECT balance FROM account')).rows[0]!.balance;
}

it.each([
  ['redis', 'postgres'],
  ['redis', 'mysql'],
  ['postgres', 'redis'],
  ['mysql', 'postgres'],
] as const)('a rolling deploy from %s to %s keeps the fence column', async (from, to) => {
  const before = await start(STORES[from]());
  const during = await start(STORES[to](), STORES[from]());
  const after = await start(STORES[to]());

  const calls = [before, during, before, during, after, during, after];
  for (const instance of calls) await instance.deposit();
  expect(await balance()).toBe(calls.length);
});

it('a change from Redis to etcd needs the reset that the guide describes', async () => {
  const before = await start(STORES.redis());
  const after = await start(STORES.etcd());
  await before.deposit();
  await expect(after.deposit()).rejects.toMatchObject({ code: LockErrorCode.Fenced });

  await db.query(examples('sql').find(({ file }) => file === 'docs/guides/changing-a-running-system.md')!.code);
  await after.deposit();
  expect(await balance()).toBe(2);
});
