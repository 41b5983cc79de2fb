import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { Test } from '@nestjs/testing';
import { expect, it, jest } from '@jest/globals';
import { drizzle } from 'drizzle-orm/node-postgres';
import { Etcd3 } from 'etcd3';
import { Redis } from 'ioredis';
import { createConnection } from 'mysql2/promise';
import type { LockStore, RecordStore } from '../../../lib/core/contract/index.js';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { createLockService } from '../../../lib/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { mongodbRecords, mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { sqliteRecords, sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { lockInTransaction } from '../../../lib/transaction/index.js';
import { serverStarter, useCleanUps } from '../../support/clean-ups.js';
import { IPV4_LOOPBACK, IPV6_LOOPBACK, resolveHostsTo } from '../../support/dns.js';
import { failureOf } from '../../support/failure.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { freePort } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { Gate, until } from '../../support/time.js';

/** A server that can be made to refuse the requests of its stores. */
interface Target {
  readonly store: LockStore;
  readonly records?: RecordStore;
  refuse(): unknown;
}

const PASSWORD = 'a-secret-password';
const cleanUps = useCleanUps();
const started = serverStarter(cleanUps);

async function redisNode(commands: string[]) {
  const server = await started(RedisServer.start());
  const admin = new Redis(server.url);
  cleanUps.push(() => admin.disconnect());
  await admin.call('ACL', 'SETUSER', 'app', 'on', `>${PASSWORD}`, '~*', '&*', '+@all');
  const refuse = () => Promise.all(commands.map((command) => admin.call(...(command.split(' ') as [string]))));
  return { url: server.url.replace('//', `//app:${PASSWORD}@`), refuse };
}

async function redis(...commands: string[]): Promise<Target> {
  const { url, refuse } = await redisNode(commands);
  return { store: redisStore({ url }), records: redisRecords({ url }), refuse };
}

async function redlock(...commands: string[]): Promise<Target> {
  const nodes = await Promise.all([1, 2, 3].map(() => redisNode(commands)));
  return {
    store: redlockStore({ urls: nodes.map(({ url }) => url), nodeTimeout: 2_000 }),
    refuse: () => Promise.all(nodes.map(({ refuse }) => refuse())),
  };
}

async function postgres(statement: string): Promise<Target> {
  const server = await started(PostgresServer.start());
  await server.query(`CREATE ROLE app LOGIN PASSWORD '${PASSWORD}'; GRANT ALL ON SCHEMA public TO app`);
  const connection = Object.assign(new URL(server.url), { username: 'app', password: PASSWORD }).href;
  const refuse = async () => {
    await server.query(statement);
    await server.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'");
    await until(async () => (await server.query("SELECT FROM pg_stat_activity WHERE usename = 'app'")).length === 0);
  };
  return { store: postgresStore({ connection }), records: postgresRecords({ connection }), refuse };
}

async function mysql(statement: string): Promise<Target> {
  const { url: connection } = await started(MysqlServer.start());
  const admin = await createConnection(connection);
  cleanUps.push(() => admin.end());
  return {
    store: mysqlStore({ connection }),
    records: mysqlRecords({ connection }),
    refuse: () => admin.query(statement),
  };
}

async function mongodb(): Promise<Target> {
  const server = await started(MongodbServer.start());
  const data = { failCommands: ['findAndModify', 'update'], errorCode: 14_031 };
  return {
    store: mongodbStore({ url: server.url }),
    records: mongodbRecords({ url: server.url }),
    refuse: () => server.command({ configureFailPoint: 'failCommand', mode: 'alwaysOn', data }),
  };
}

async function sqlite(reason: string): Promise<Target> {
  const { default: Database } = await import('better-sqlite3');
  const folder = mkdtempSync(join(tmpdir(), 'reasons-'));
  cleanUps.push(() => rmSync(folder, { recursive: true }));
  const filename = join(folder, 'locks.db');
  const refuse = () => {
    const admin = new Database(filename);
    for (const table of ['locks', 'records'])
      for (const change of ['INSERT', 'UPDATE', 'DELETE'])
        admin.exec(
          `CREATE TRIGGER ${table}_${change} BEFORE ${change} ON ${table} BEGIN SELECT RAISE(ABORT, '${reason}'); END`,
        );
    admin.close();
  };
  return {
    store: sqliteStore({ filename, table: 'locks' }),
    records: sqliteRecords({ filename, table: 'records' }),
    refuse,
  };
}

async function etcdWithAuthentication(): Promise<Target> {
  const { url: hosts } = await started(EtcdServer.start());
  const admin = new Etcd3({ hosts });
  cleanUps.push(() => admin.close());
  await (await admin.user('root').create(PASSWORD)).addRole(await admin.role('root').create());
  return { store: etcdStore({ hosts }), refuse: () => admin.auth.authEnable() };
}

const CASES: [server: string, reason: string, start: () => Promise<Target>][] = [
  ['redis', 'NOREPLICAS', () => redis('CONFIG SET min-replicas-to-write 1')],
  ['redlock', 'NOREPLICAS', () => redlock('CONFIG SET min-replicas-to-write 1')],
  ['postgres', 'too many connections', () => postgres('ALTER ROLE app CONNECTION LIMIT 0')],
  ['postgres', 'permission denied', () => postgres('REVOKE ALL ON ALL TABLES IN SCHEMA public FROM app')],
  ['mysql', 'read-only', () => mysql('SET GLOBAL read_only = 1')],
  ['mongodb', 'Failing command', mongodb],
  ['sqlite', 'no space left', () => sqlite('no space left')],
  ['etcd', 'user name is empty', etcdWithAuthentication],
];

for (const [server, reason, start] of CASES.filter(([name]) => hasServer(name))) {
  it(`reports "${reason}" of ${server} in every error, event and log line, but in no response`, async () => {
    const target = await start();
    const lines: string[] = [];
    const write = (line: string) => lines.push(line);
    const logger = { log: write, warn: write, error: write };
    const logged = (text: string) => lines.find((line) => line.includes(text));
    const locks = await createLockService({ store: target.store, logger, shutdownTimeout: 0 });
    cleanUps.push(() => locks.close());
    const reports: Record<string, unknown> = {};
    for (const name of ['unavailable', 'renewalFailed', 'releaseFailed'] as const)
      locks.on(name, ({ key, cause }) => (reports[`${name} of ${key}`] = cause));
    const refused = new Gate();
    const failures: Record<string, () => Promise<unknown>> = {
      'single attempt': () => locks.acquire('single', { wait: 0 }),
      'several keys': () => locks.withLock(['a', 'b'], { wait: '2s' }, () => 1),
    };
    for (const position of [1, 2, 3, 4]) {
      failures[`waiter ${position}`] = () => locks.acquire('exclusive', { wait: '2s' });
      if (target.store.modes.includes('permits'))
        failures[`permit ${position}`] = () => locks.acquire('permits', { wait: '2s', permits: 2 });
    }
    const expectedLines = ['was not locked', 'the release of "released"', 'is no longer held'];

    let running: Promise<unknown> | undefined;
    if (target.records) {
      const module = Test.createTestingModule({ imports: [IdempotencyModule.forRoot({ records: target.records })] });
      const app = await (await module.setLogger(logger).compile()).init();
      cleanUps.push(() => app.close());
      const idempotency = app.get(IdempotencyService);
      await new Promise<void>((onStart) => {
        running = idempotency.run('running', { lockTtl: '2s' }, () => {
          onStart();
          return refused.pass();
        });
      });
      failures['idempotent call'] = () => idempotency.run('new', { wait: '2s' }, () => 1);
      expectedLines.push('did not run', 'could not be stored');
    }
    const released = await locks.acquire('released', { ttl: '20s' });
    if (target.store.renew) {
      const extended = await locks.acquire('extended', { ttl: '20s' });
      cleanUps.push(() => extended.release());
      failures['extend()'] = () => extended.extend('25s');
    }
    const lost = await locks.acquire('lost', { ttl: '3s' });

    await target.refuse();
    refused.open();
    let campaignError: unknown;
    locks.campaign('leader', () => undefined).catch((error: unknown) => (campaignError = error));
    await Promise.all(
      Object.entries(failures).map(async ([name, call]) => {
        const error = (reports[name] = await failureOf(call()));
        expect(error.message).toBe('Service Unavailable');
      }),
    );
    await Promise.all([released.release(), running, until(() => lost.signal.aborted)]);
    await until(() => (campaignError ?? logged('"leader"')) !== undefined, 5_000).catch(() => undefined);

    reports['campaign'] = campaignError ?? logged('"leader"');
    reports['signal.reason'] = (lost.signal.reason as Error).cause;
    for (const text of expectedLines) reports[text] = logged(text);
    const all = Object.entries(reports).map(([name, report]) => `${name}: ${String(report)}`);
    expect(all.filter((report) => !report.includes(reason))).toEqual([]);
    expect(inspect([reports, lines], { depth: 10 })).not.toContain(PASSWORD);
  });
}

it.each([
  ['postgres', postgresStore],
  ['mysql', mysqlStore],
])('reports why each address of a %s host has failed', async (scheme, create) => {
  const store = create({ connection: `${scheme}://app@database.test:${await freePort()}/app` });
  cleanUps.push(resolveHostsTo(IPV4_LOOPBACK, IPV6_LOOPBACK), () => store.close());
  await expect(store.open()).rejects.toThrow(/ECONNREFUSED 127.0.0.1.*; .*::1/);
});

if (hasServer('postgres')) {
  it('reports a reason that an SQL library has wrapped', async () => {
    const server = await started(PostgresServer.start());
    await server.query(`
      CREATE ROLE app;
      REVOKE ALL ON FUNCTION pg_advisory_xact_lock(int, int), pg_try_advisory_xact_lock(int, int) FROM PUBLIC`);
    const database = drizzle(server.url);
    cleanUps.push(() => database.$client.end());
    const locking = database.transaction(async (tx) => {
      await tx.execute('SET LOCAL ROLE app');
      await lockInTransaction(tx, 'key');
    });
    expect(String(await failureOf(locking))).toContain('permission denied for function');
  });

  it('warns of sweeps that keep failing, although calls succeed', async () => {
    const server = await started(PostgresServer.start());
    const records = postgresRecords({ connection: server.url });
    const warnings: string[] = [];
    records.onWarning = (warning) => warnings.push(warning);
    cleanUps.push(() => records.close());
    await records.open();
    await server.query(`
      CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'append only'; END $$;
      CREATE TRIGGER refuse BEFORE DELETE ON idempotency_record EXECUTE FUNCTION refuse()`);
    let hours = 0;
    await until(async () => {
      const now = jest.spyOn(performance, 'now').mockReturnValueOnce(performance.now() + ++hours * 3_600_000);
      await records.acquire('key', 'owner', '', 60_000).finally(() => now.mockRestore());
      return warnings.length > 0;
    });
    expect(warnings[0]).toMatch(/expired rows .*append only/);
  });
}
