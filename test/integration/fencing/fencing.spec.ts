import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import Database from 'better-sqlite3';
import { Redis } from 'ioredis';
import { CamelCasePlugin, Kysely, MysqlDialect, PostgresDialect, SqliteDialect, type Dialect } from 'kysely';
import mysql from 'mysql2/promise';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { text } from 'node:stream/consumers';
import pg from 'pg';
import { Column, DataSource, Entity, PrimaryColumn, type DataSourceOptions } from 'typeorm';
import { isLockError, LockErrorCode, LockException, LockFencedError } from '../../../lib/core/errors/index.js';
import type { FenceClient } from '../../../lib/fencing/redis-fence.js';
import {
  fencedKey,
  fencedRow,
  fencingFrom,
  fencingHeaders,
  type SqlAdapter,
  type SqlClient,
} from '../../../lib/fencing/index.js';
import { executorOf, type Executor } from '../../../lib/sql-access/executor.js';
import { exampleWith, runnable, type Example } from '../../support/documentation.js';
import { everyInterleaving, type Step } from '../../support/interleavings.js';
import { postgresOwners } from '../../support/orms/owners.mjs';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { MysqlServer, SERVER_NAME } from '../../../tools/servers/mysql-server.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { clientFamilies } from '../../support/stores/redis/redis-clients.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';

// Equal as doubles, so any comparison with 53 bits lets the stale holder through.
const OLD = 2n ** 62n + 1n;
const NEW = OLD + 1n;
const SCHEMA = 'CREATE TABLE account (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL, fence BIGINT)';

const cleanUps: (() => unknown)[] = [];
afterAll(async () => {
  for (const cleanUp of cleanUps.reverse()) await cleanUp();
});

function closing<T extends Record<Method, () => unknown>, Method extends string>(resource: T, method: Method): T {
  cleanUps.push(() => resource[method]());
  return resource;
}

const refusal = (detail: RegExp) => ({ code: LockErrorCode.Fenced, detail: expect.stringMatching(detail) });
const account = (db: SqlClient, token: bigint, id = 1) =>
  fencedRow<{ balance: number }>(db, token, { table: 'account', where: { id } });

interface Bank {
  /** Sets the balance to 100 and removes the token. */
  reset(): Promise<unknown>;
  balance(): Promise<number>;
}
/** A read-modify-write that sends each request through `step`. */
type Deposit = (token: bigint, amount: number, step: Step) => Promise<unknown>;

/**
 * Returns the orders of requests in which the balance is not the sum of the accepted deposits. A is the stale holder.
 */
async function lostUpdates(bank: Bank, deposit: Deposit): Promise<string[]> {
  const lost: string[] = [];
  const staleOutcomes = new Set<string>();
  await everyInterleaving(async (run) => {
    await bank.reset();
    const { order, A, B } = await run(
      (step) => deposit(OLD, 1, step),
      (step) => deposit(NEW, 10, step),
    );
    if (B.status === 'rejected') throw B.reason;
    if (A.status === 'rejected' && !isLockError(A.reason, LockErrorCode.Fenced)) throw A.reason;
    staleOutcomes.add(A.status);
    if ((await bank.balance()) !== (A.status === 'fulfilled' ? 111 : 110)) lost.push(order);
  });
  expect(staleOutcomes).toEqual(new Set(['fulfilled', 'rejected']));
  return lost.sort();
}
/** Both read, then A writes before B. */
const LOST_WITHOUT_FENCED_READ = ['ABAB', 'BAAB'];

const executor = (db: SqlClient): Executor => executorOf(db, 'test');

function stepwise(db: SqlClient, step: Step): SqlAdapter {
  const inner = executor(db);
  return {
    dialect: inner.dialect,
    query: (sql, values) => step(() => inner.query(sql, values) as Promise<unknown[]>),
    execute: (sql, values) => step(() => inner.execute(sql, values) as Promise<number>),
  };
}

async function depositInRow(db: SqlClient, token: bigint, amount: number): Promise<void> {
  const row = await account(db, token).read(['balance']);
  await account(db, token).update({ balance: row!.balance + amount });
}

function sqlBank(db: Executor): Bank {
  return {
    reset: async () => {
      await db.execute('DELETE FROM account', []);
      await db.execute('INSERT INTO account (id, balance) VALUES (1, 100)', []);
    },
    balance: async () => ((await db.query('SELECT balance FROM account')) as [{ balance: number }])[0].balance,
  };
}

let postgresUrl: string;
let mysqlUrl: string;
let redisUrl: string;
let file: string;
beforeAll(async () => {
  if (hasServer('postgres')) {
    postgresUrl = closing(await PostgresServer.start(), 'stop').url;
    await (await pgClient()).query(SCHEMA);
  }
  if (hasServer('mysql')) {
    mysqlUrl = closing(await MysqlServer.start(), 'stop').url;
    await (await mysqlConnection()).query(SCHEMA);
  }
  if (hasServer('redis')) redisUrl = closing(await RedisServer.start(), 'stop').url;
  const folder = mkdtempSync(join(tmpdir(), 'lock-fencing-'));
  cleanUps.push(() => rmSync(folder, { recursive: true }));
  file = join(folder, 'bank.db');
  const database = new DatabaseSync(file);
  database.exec(`PRAGMA journal_mode = WAL; ${SCHEMA}`);
  database.close();
}, 120_000);

async function pgClient(): Promise<pg.Client> {
  const client = closing(new pg.Client(postgresUrl), 'end');
  await client.connect();
  return client;
}
const mysqlConnection = async (options: mysql.ConnectionOptions = {}) =>
  closing(await mysql.createConnection({ uri: mysqlUrl, ...options }), 'end');
const sqliteFile = () => closing(new Database(file), 'close');
const pgPool = () => new pg.Pool({ connectionString: postgresUrl });
const typeorm = async (options: DataSourceOptions) => closing(await new DataSource(options).initialize(), 'destroy');
const kysely = (dialect: Dialect) => closing(new Kysely({ dialect, plugins: [new CamelCasePlugin()] }), 'destroy');

type Client = [name: string, connect: () => SqlClient | Promise<SqlClient>];

const postgresClients: Client[] = [
  ['PostgreSQL, pg client', pgClient],
  ['PostgreSQL, pg pool', () => closing(pgPool(), 'end')],
  ['PostgreSQL, TypeORM', () => typeorm({ type: 'postgres', url: postgresUrl })],
  ['PostgreSQL, Kysely', () => kysely(new PostgresDialect({ pool: pgPool() }))],
];
const mysqlClients: Client[] = [
  [`${SERVER_NAME}, mysql2 without FOUND_ROWS`, () => mysqlConnection({ flags: ['-FOUND_ROWS'] })],
  [`${SERVER_NAME}, mysql2 with array rows`, () => mysqlConnection({ rowsAsArray: true })],
  [`${SERVER_NAME}, mysql2 pool`, () => closing(mysql.createPool(mysqlUrl), 'end')],
  [`${SERVER_NAME}, mysql2 callback pool`, () => closing(mysql.createPool(mysqlUrl), 'end').pool],
  [`${SERVER_NAME}, TypeORM`, () => typeorm({ type: 'mysql', url: mysqlUrl })],
  [`${SERVER_NAME}, Kysely`, () => kysely(new MysqlDialect({ pool: mysql.createPool(mysqlUrl).pool as never }))],
];
const betterSqlite3Clients: Client[] = [
  ['SQLite, better-sqlite3', sqliteFile],
  ['SQLite, TypeORM', () => typeorm({ type: 'better-sqlite3', database: file })],
  ['SQLite, Kysely', () => kysely(new SqliteDialect({ database: new Database(file) }))],
];

describe.each<Client>([
  ...(hasServer('postgres') ? postgresClients : []),
  ...(hasServer('mysql') ? mysqlClients : []),
  ...betterSqlite3Clients,
  ['SQLite, node:sqlite', () => closing(new DatabaseSync(file), 'close')],
])('fencedRow() on %s', (_, connect) => {
  let db: SqlClient;
  let other: SqlClient;
  let bank: Bank;
  const dbOf = (token: bigint) => (token === OLD ? db : other);
  const execute = async (sql: string) => executor(other).execute(sql, []);
  beforeAll(async () => {
    [db, other] = [await connect(), await connect()];
    bank = sqlBank(executor(other));
  });
  beforeEach(() => bank.reset());

  it('loses no update in any interleaving of two holders', async () => {
    const deposit: Deposit = (token, amount, step) => depositInRow(stepwise(dbOf(token), step), token, amount);
    expect(await lostUpdates(bank, deposit)).toEqual([]);
  });

  it('control: checking the token only at the write loses updates', async () => {
    const deposit: Deposit = async (token, amount, step) => {
      const balance = await step(() => bank.balance());
      const sql = `UPDATE account SET balance = ${balance + amount}, fence = ${token} WHERE fence IS NULL OR fence <= ${token}`;
      if (!(await step(() => execute(sql)))) throw new LockFencedError('refused', token);
    };
    expect(await lostUpdates(bank, deposit)).toEqual(LOST_WITHOUT_FENCED_READ);
  });

  it('lets a holder repeat its read and its update', async () => {
    const row = account(db, OLD);
    await row.read(['balance']);
    await row.update({ balance: 7 });
    await row.update({ balance: 7 });
    expect(await row.read(['balance'])).toEqual({ balance: 7 });
  });

  it('refuses an update without a read, even with the largest token', async () => {
    await expect(account(db, NEW).update({ balance: 7 })).rejects.toMatchObject(refusal(/not read with/));
    await account(db, OLD).read([]);
    await expect(account(db, NEW).update({ balance: 7 })).rejects.toMatchObject(refusal(/not read with/));
    expect(await bank.balance()).toBe(100);
  });

  it('refuses the read of a stale holder, and its update even if that changes nothing', async () => {
    await account(db, NEW).read([]);
    await expect(account(db, OLD).read([])).rejects.toMatchObject(refusal(/later holder/));
    await expect(account(db, OLD).update({ balance: 100 })).rejects.toMatchObject(refusal(/later holder/));
  });

  it('reports the true outcome of an update that races its own read', () =>
    everyInterleaving(async (run) => {
      await bank.reset();
      const { A } = await run(
        (step) => account(stepwise(db, step), OLD).update({ balance: 7 }),
        (step) => account(stepwise(other, step), OLD).read([]),
      );
      expect(await bank.balance()).toBe(A.status === 'fulfilled' ? 7 : 100);
    }));

  it('reports the true outcome of an update that races its own read and that of a later holder', () =>
    everyInterleaving(async (run) => {
      await bank.reset();
      const { A } = await run(
        (step) => account(stepwise(db, step), OLD).update({ balance: 7 }),
        async (step) => {
          for (const token of [OLD, NEW]) await step(() => account(other, token).read([]));
        },
      );
      expect(await bank.balance()).toBe(A.status === 'fulfilled' ? 7 : 100);
    }));

  it('never reads a row that is inserted meanwhile without storing its token', () =>
    everyInterleaving(async (run) => {
      await execute('DELETE FROM account');
      const { A } = await run(
        (step) => account(stepwise(db, step), NEW).read(['balance']),
        (step) => step(() => execute('INSERT INTO account (id, balance) VALUES (1, 100)')),
      );
      const isFenced = await account(other, OLD)
        .read([])
        .then(
          () => false,
          () => true,
        );
      expect(A).toEqual({ status: 'fulfilled', value: isFenced ? { balance: 100 } : undefined });
    }));

  it('reports a missing row, and does not carry a token over to a re-created row', async () => {
    expect(await account(db, OLD, 2).read(['balance'])).toBeUndefined();
    await expect(account(db, OLD, 2).update({ balance: 7 })).rejects.toMatchObject(refusal(/does not exist/));
    await account(db, OLD).read([]);
    await bank.reset();
    await expect(account(db, OLD).update({ balance: 7 })).rejects.toMatchObject(refusal(/not read with/));
  });

  it('accepts a composite key, but neither an ambiguous key nor an unknown column', async () => {
    await execute('INSERT INTO account VALUES (2, 100, 0)');
    const row = (where: Record<string, number>) => fencedRow(db, OLD, { table: 'account', where });
    expect(await row({ balance: 100, id: 2 }).read(['id'])).toEqual({ id: 2 });
    await expect(row({ balance: 100 }).read([])).rejects.toThrow(/several rows/);
    await expect(row({ id: 1 }).read(['typo'])).rejects.toMatchObject({ message: expect.stringContaining('typo') });
  });
});

type Connection = { query(sql: string): Promise<unknown> };

const servers = [
  {
    available: hasServer('postgres'),
    name: 'PostgreSQL',
    connect: (): Promise<Connection> => pgClient(),
    session: 'SESSION CHARACTERISTICS AS',
    waiting: 'SELECT 1 FROM pg_locks WHERE NOT granted',
  },
  {
    available: hasServer('mysql'),
    name: SERVER_NAME,
    connect: (): Promise<Connection> => mysqlConnection(),
    session: 'SESSION',
    waiting: "SHOW GLOBAL STATUS WHERE Variable_name = 'Innodb_row_lock_current_waits' AND Value > 0",
  },
];

for (const { name, connect, session, waiting } of servers.filter(({ available }) => available)) {
  describe.each(['READ UNCOMMITTED', 'READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'])(
    `fencedRow() in transactions of ${name} at %s`,
    (level) => {
      let a: Connection;
      let b: Connection;
      let observer: Executor;
      let bank: Bank;
      beforeAll(async () => {
        [a, b, observer] = [await connect(), await connect(), executor(await connect())];
        for (const db of [a, b]) await db.query(`SET ${session} TRANSACTION ISOLATION LEVEL ${level}`);
        bank = sqlBank(observer);
      });
      beforeEach(() => bank.reset());

      /** Takes the snapshot without locking the account's row. */
      async function begin(db: Connection): Promise<void> {
        await db.query('BEGIN');
        await db.query('SELECT * FROM account WHERE id = 2');
      }

      /** Commits `work`, or rolls it back if it was fenced or could not be serialized. Returns whether it committed. */
      async function commit(db: Connection, work: Promise<unknown>): Promise<boolean> {
        try {
          await work;
          await db.query('COMMIT');
          return true;
        } catch (error) {
          await db.query('ROLLBACK');
          expect([LockErrorCode.Fenced, '40001', 'ER_CHECKREAD']).toContain((error as { code: string }).code);
          return false;
        }
      }

      async function untilBlocked(): Promise<void> {
        await until(async () => ((await observer.query(waiting)) as unknown[]).length > 0);
      }

      it('refuses a stale update whose snapshot still shows its own token', async () => {
        await account(a, OLD).read([]);
        await begin(a);
        await account(b, NEW).read([]);
        expect(await commit(a, account(a, OLD).update({ balance: 101 }))).toBe(false);
        expect(await bank.balance()).toBe(100);
      });

      it('does not read a balance from an outdated snapshot', async () => {
        await begin(b);
        await depositInRow(a, OLD, 1);
        const committed = await commit(b, depositInRow(b, NEW, 10));
        expect(await bank.balance()).toBe(committed ? 111 : 101);
      });

      it('refuses a stale update that waited for an uncommitted read', async () => {
        await account(a, OLD).read([]);
        await Promise.all([begin(a), begin(b)]);
        await account(b, NEW).read([]);
        const committed = await Promise.all([
          commit(a, account(a, OLD).update({ balance: 101 })),
          commit(b, untilBlocked()),
        ]);
        expect(committed).toEqual([false, true]);
        expect(await bank.balance()).toBe(100);
      });

      it('keeps an uncommitted update for which a read had to wait', async () => {
        await Promise.all([begin(a), begin(b)]);
        await depositInRow(a, OLD, 1);
        const [committed] = await Promise.all([commit(b, depositInRow(b, NEW, 10)), commit(a, untilBlocked())]);
        expect(await bank.balance()).toBe(committed ? 111 : 101);
      });
    },
  );
}

function fenceColumnExample(): Example {
  const example = exampleWith('@Entity', 'docs/safety.md');
  return { ...example, code: `${example.code}return Account;` };
}

const plainColumn = (example: Example): Example => ({
  ...example,
  code: example.code.replace(/, select: false.*? }/, ' }'),
});

if (hasServer('postgres')) {
  it('fencedRow() takes part in the transaction of a TypeORM EntityManager or QueryRunner', async () => {
    const source = await typeorm({ type: 'postgres', url: postgresUrl });
    const bank = sqlBank(executor(source));
    await bank.reset();
    const transaction = source.transaction(async (manager) => {
      await depositInRow(manager, OLD, 1);
      await depositInRow(manager.queryRunner!, OLD, 1);
      throw new Error('rolled back');
    });
    await expect(transaction).rejects.toThrow('rolled back');
    expect(await bank.balance()).toBe(100);
  });

  it.each([
    ['the documented column keeps', () => runnable(fenceColumnExample(), { Column, Entity, PrimaryColumn }), NEW],
    [
      'control: a plain column loses',
      () => runnable(plainColumn(fenceColumnExample()), { Column, Entity, PrimaryColumn }),
      OLD,
    ],
  ])('%s the latest token when TypeORM saves a stale entity', async (_, load, token) => {
    const Account = await (load() as () => Promise<new () => { id: number; balance: number }>)();
    const source = await typeorm({ type: 'postgres', url: postgresUrl, entities: [Account] });
    await sqlBank(executor(source)).reset();
    await account(source, OLD).read([]);
    const stale = await source.manager.findOneByOrFail(Account, { id: 1 });
    await account(source, NEW).read([]);
    await source.manager.save(stale);
    expect(await source.query('SELECT fence FROM account')).toEqual([{ fence: String(token) }]);
  });

  it('the documented entity keeps a fenced deposit when TypeORM saves a stale copy', async () => {
    const load = runnable(fenceColumnExample(), { Column, Entity, PrimaryColumn });
    const Account = await (load as () => Promise<new () => { id: number; balance: number }>)();
    const source = await typeorm({ type: 'postgres', url: postgresUrl, entities: [Account] });
    const bank = sqlBank(executor(source));
    await bank.reset();
    const stale = await source.manager.findOneByOrFail(Account, { id: 1 });
    await depositInRow(source, NEW, 10);
    await source.manager.save(stale);
    expect(await bank.balance()).toBe(110);
  });

  describe('fencedRow() with read replicas', () => {
    async function readsFromPrimary(db: unknown): Promise<void> {
      await sqlBank(executor(await pgClient())).reset();
      expect(await account(db as SqlClient, OLD).read(['balance'])).toEqual({ balance: 100 });
    }

    it.each(['a Drizzle database with replicas', 'a Sequelize with a replica'])(
      'uses the primary of %s',
      async (name) => readsFromPrimary(closing(await postgresOwners[name]!(postgresUrl), 'close').pool),
    );

    it('uses the primary of a DataSource', async () => {
      const slaves = [{ url: new URL('/template1', postgresUrl).href }];
      await readsFromPrimary(
        await typeorm({ type: 'postgres', replication: { master: { url: postgresUrl }, slaves } }),
      );
    });
  });

  it('fencedRow() does not report an update as written that a trigger has dropped', async () => {
    const db = await pgClient();
    await db.query(`CREATE TABLE frozen (id int, balance int, fence bigint); INSERT INTO frozen VALUES (1, 100);
      CREATE FUNCTION ignore() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
      CREATE TRIGGER ignore BEFORE UPDATE OF balance ON frozen FOR EACH ROW EXECUTE FUNCTION ignore()`);
    const row = fencedRow(db, OLD, { table: 'frozen', where: { id: 1 } });
    await row.read([]);
    await expect(row.update({ balance: 7 })).rejects.toMatchObject(refusal(/triggers and policies/));
  });

  it('fencedRow() quotes a schema, reserved words and a custom fence column', async () => {
    const db = await pgClient();
    await db.query('CREATE TABLE "order" ("user" int, data jsonb, "lockToken" bigint); INSERT INTO "order" VALUES (1)');
    const order = fencedRow(db, OLD, { table: 'public.order', where: { user: 1 }, fenceColumn: 'lockToken' });
    await order.read(['data']);
    await order.update({ data: { paid: true } });
    expect((await db.query('TABLE "order"')).rows).toEqual([{ user: 1, data: { paid: true }, lockToken: String(OLD) }]);
  });
}

if (hasServer('mysql')) {
  it(`fencedRow() detects a fence column that ${SERVER_NAME} silently truncates`, async () => {
    const db = await mysqlConnection({ multipleStatements: true });
    await db.query("SET sql_mode = ''; CREATE TABLE narrow (id INT, fence INT); INSERT INTO narrow VALUES (1, 0)");
    await expect(fencedRow(db, OLD, { table: 'narrow', where: { id: 1 } }).read([])).rejects.toThrow(
      /must be a BIGINT/,
    );
  });
}

if (hasServer('redis')) {
  describe('fencedKey()', () => {
    let redis: Redis;
    const bank: Bank = {
      reset: () => redis.multi().flushall().set('balance', 100).exec(),
      balance: async () => Number(await redis.get('balance')),
    };
    beforeAll(() => void (redis = closing(new Redis(redisUrl), 'quit')));
    beforeEach(() => bank.reset());

    describe.each(clientFamilies.map((family) => [family.name, family] as const))('on %s', (_, family) => {
      let client: FenceClient;
      beforeAll(async () => {
        client = closing(await family.connect({ url: redisUrl }), 'close').client as FenceClient;
      });

      it('loses no update in any interleaving of two holders', async () => {
        const deposit: Deposit = async (token, amount, step) => {
          const key = fencedKey(client, token, 'balance');
          const balance = Number(await step(() => key.read('GET')));
          await step(() => key.write('SET', balance + amount));
        };
        expect(await lostUpdates(bank, deposit)).toEqual([]);
      });

      it('reads a missing key, and orders tokens of different lengths', async () => {
        expect(await fencedKey(client, 9n, 'new').read('GET')).toBeNull();
        await fencedKey(client, 10n, 'new').read('GET');
        await expect(fencedKey(client, 9n, 'new').read('GET')).rejects.toMatchObject(refusal(/later holder/));
        await expect(fencedKey(client, 11n, 'new').write('SET', 1)).rejects.toMatchObject(refusal(/not read with/));
        expect(await fencedKey(client, 10n, 'new').write('SET', 1)).toBe('OK');
      });
    });

    it('control: checking the token only at the write loses updates', async () => {
      const script = `if (redis.call('GET', KEYS[2]) or '') > ARGV[2] then return false end
      return redis.call('MSET', KEYS[1], ARGV[1], KEYS[2], ARGV[2])`;
      const deposit: Deposit = async (token, amount, step) => {
        const balance = await step(() => bank.balance());
        const written = await step(() => redis.eval(script, 2, 'balance', 'fence', balance + amount, String(token)));
        if (!written) throw new LockFencedError('refused', token);
      };
      expect(await lostUpdates(bank, deposit)).toEqual(LOST_WITHOUT_FENCED_READ);
    });

    it('stores no token when the read fails, and refuses a write after the token has expired', async () => {
      await expect(fencedKey(redis, NEW, 'balance').read('HGETALL')).rejects.toThrow(/WRONGTYPE/);
      const key = fencedKey(redis, OLD, 'balance', { retain: '1h' });
      await key.read('GET');
      expect(Math.ceil((await redis.ttl('{balance}::fencing-token')) / 60)).toBe(60);
      await redis.pexpire('{balance}::fencing-token', 0);
      await expect(key.write('SET', 1)).rejects.toMatchObject(refusal(/not read with/));
    });

    it('runs a command with 7,998 arguments, and refuses a longer one by name', async () => {
      const key = fencedKey(redis, OLD, 'list');
      const items = Array.from({ length: 7_998 }, (_, index) => index);
      await key.read('LLEN');
      expect(await key.write('RPUSH', ...items)).toBe(7_998);
      await expect(key.write('RPUSH', ...items, 'last')).rejects.toMatchObject({
        code: 'LOCK_OPTIONS',
        message: expect.stringContaining('RPUSH has 7999 arguments, but can have at most 7998'),
      });
    });

    it('retains the token for a day by default', async () => {
      await fencedKey(redis, OLD, 'balance').read('GET');
      expect(Math.round((await redis.ttl('{balance}::fencing-token')) / 3_600)).toBe(24);
    });

    it("applies the client's keyPrefix", async () => {
      const key = fencedKey(closing(new Redis(redisUrl, { keyPrefix: 'app:' }), 'quit'), OLD, '{a}:b');
      await key.read('GET');
      await key.write('SET', 1);
      expect(await redis.mget('app:{a}:b', 'app:{a}:b::tagged-fencing-token')).toEqual(['1', String(OLD)]);
    });
  });
}

describe('fencing across HTTP', () => {
  let bank: Bank;
  let url: string;
  beforeAll(async () => {
    const db = closing(new DatabaseSync(file), 'close');
    bank = sqlBank(executor(db));
    const handle = async (request: IncomingMessage): Promise<unknown> => {
      const row = fencedRow(db, fencingFrom(request.headers), { table: 'account', where: { id: 1 } });
      if (request.method === 'PUT') return row.update({ balance: await text(request) });
      return (await row.read(['balance']))?.['balance'];
    };
    const server = createServer((request, response) => {
      handle(request).then(
        (result) => response.end(JSON.stringify(result)),
        (error: unknown) =>
          response.writeHead(error instanceof LockException ? error.getStatus() : 500).end(String(error)),
      );
    });
    await once(closing(server, 'close').listen(0, '127.0.0.1'), 'listening');
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  });

  async function send(fencingToken: bigint, request: RequestInit): Promise<string> {
    const response = await fetch(url, { ...request, headers: fencingHeaders({ key: 'account:1', fencingToken }) });
    if (response.status === 409) throw new LockFencedError(await response.text(), fencingToken);
    expect(response.status).toBe(200);
    return response.text();
  }

  it('loses no update in any interleaving of two holders', async () => {
    const deposit: Deposit = async (token, amount, step) => {
      const balance = Number(await step(() => send(token, { method: 'POST' })));
      await step(() => send(token, { method: 'PUT', body: String(balance + amount) }));
    };
    expect(await lostUpdates(bank, deposit)).toEqual([]);
  });

  it('refuses a caller that sends its token only with the write', async () => {
    await bank.reset();
    await expect(send(NEW, { method: 'PUT', body: '7' })).rejects.toMatchObject(refusal(/not read with/));
  });
});
