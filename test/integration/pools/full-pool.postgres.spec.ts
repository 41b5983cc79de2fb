import { randomUUID } from 'node:crypto';
import { connect, Socket } from 'node:net';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import mysql from 'mysql2/promise';
import pg from 'pg';
import type { LockStore, RecordStore } from '../../../lib/core/contract/index.js';
import { mysqlRecords, mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { sharedMysql } from '../../../tools/servers/mysql-server.js';
import { sharedPostgres } from '../../../tools/servers/postgres-server.js';
import { take } from '../../support/stores/requests.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { TestEngine } from '../../support/test-engine.js';
import { HOUR } from '../stores/sql/sql-fixture.js';
import { excludes, openStores } from './excludes.js';

const POOL_SIZE = 10;
const { ends, endAll, opened } = openStores();

interface Connection {
  query(text: string): Promise<unknown>;
  release(): void;
}

/** The pool of an application. */
interface Application {
  readonly pool: object;
  connect(): Promise<Connection>;
}

function pgPool(config: pg.PoolConfig): pg.Pool {
  const pool = new pg.Pool({ max: POOL_SIZE, ...config });
  ends.push(() => pool.end());
  return pool;
}

function mysqlPool(config: mysql.PoolOptions): mysql.Pool {
  const pool = mysql.createPool({ connectionLimit: POOL_SIZE, ...config });
  ends.push(() => pool.end());
  return pool;
}

const servers = [
  {
    name: 'postgres' as const,
    start: sharedPostgres,
    store: (options: object) => postgresStore({ ...TIMEOUTS, ...options }),
    records: (options: object) => postgresRecords({ ...TIMEOUTS, ...options }),
    application(connectionString: string): Application {
      const pool = pgPool({ connectionString });
      return { pool, connect: () => pool.connect() };
    },
  },
  {
    name: 'mysql' as const,
    start: sharedMysql,
    store: (options: object) => mysqlStore({ ...TIMEOUTS, ...options }),
    records: (options: object) => mysqlRecords({ ...TIMEOUTS, ...options }),
    application(uri: string): Application {
      const pool = mysqlPool({ uri });
      return { pool, connect: () => pool.getConnection() };
    },
  },
];

const times = <T>(length: number, work: () => Promise<T>): Promise<T[]> => Promise.all(Array.from({ length }, work));

/** Runs `work` while every connection of the pool has a transaction open. */
async function whileFull(application: Application, work: () => Promise<void>): Promise<void> {
  const connections = await times(POOL_SIZE, () => application.connect());
  try {
    for (const connection of connections) await connection.query('BEGIN');
    await work();
  } finally {
    for (const connection of connections) await connection.query('ROLLBACK').finally(() => connection.release());
  }
}

async function openedRecords(records: RecordStore): Promise<RecordStore> {
  ends.push(() => records.close?.());
  await records.open?.();
  return records;
}

function engineOver(store: LockStore): TestEngine {
  const locks = new TestEngine(store);
  ends.push(() => locks.close());
  return locks;
}

for (const { name, start, store, records, application } of servers.filter(({ name }) => hasServer(name))) {
  describe(name, () => {
    let server: Awaited<ReturnType<typeof start>>;
    beforeAll(async () => void (server = await start()), 90_000);
    afterEach(endAll);
    afterAll(() => server?.stop());

    it('serves 30 requests that each open a transaction and then lock a key of their own', async () => {
      const app = application(server.url);
      const locks = engineOver(await opened(store({ pool: app.pool })));
      const released = await times(30, async () => {
        const connection = await app.connect();
        try {
          await connection.query('BEGIN');
          return await (await locks.acquire(randomUUID(), { ttl: HOUR, wait: 20_000 })).release();
        } finally {
          await connection.query('COMMIT').finally(() => connection.release());
        }
      });
      expect(released).toEqual(Array<boolean>(30).fill(true));
    });

    it('starts, acquires, renews, waits and releases while the pool is full', async () => {
      const app = application(server.url);
      await whileFull(app, async () => {
        const options = { pool: app.pool };
        const [holder, waiter, key] = [await opened(store(options)), await opened(store(options)), randomUUID()];
        const hold = await take(holder, key, { ttl: HOUR });
        let waiting!: ReturnType<typeof take>;
        await new Promise((onStatus, reject) => {
          waiting = take(waiter, key, { ttl: HOUR, wait: true, onStatus });
          waiting.catch(reject);
        });
        expect(await holder.renew?.([{ hold, ttl: HOUR }])).toEqual(['renewed']);
        expect(await hold.release()).toBe(true);
        expect(await (await waiting).release()).toBe(true);
      });
    });

    it('leaves the whole pool to the application while it holds ten locks', async () => {
      const app = application(server.url);
      const locks = engineOver(await opened(store({ pool: app.pool })));
      const holds = await times(POOL_SIZE, () => locks.acquire(randomUUID(), { ttl: HOUR, wait: 20_000 }));
      await whileFull(app, async () => undefined);
      for (const hold of holds) expect(await hold.release()).toBe(true);
    });

    it('acquires, extends and completes idempotency records while the pool is full', async () => {
      const app = application(server.url);
      await whileFull(app, async () => {
        const table = await openedRecords(records({ pool: app.pool }));
        await times(30, async () => {
          const key = randomUUID();
          expect(await table.acquire(key, 'first', 'print', HOUR)).toEqual({ state: 'acquired' });
          expect(await table.extend(key, 'first', HOUR)).toBe(true);
          expect(await table.complete(key, 'first', 42, HOUR)).toBe(true);
          expect(await table.acquire(key, 'second', 'print', HOUR)).toMatchObject({ response: 42 });
        });
      });
    });

    it('releases a lock after the application has ended its pool', async () => {
      const { pool } = application(server.url);
      const endPool = ends.pop()!;
      const hold = await take(await opened(store({ pool })), randomUUID(), { ttl: HOUR });
      await endPool();
      expect(await hold.release()).toBe(true);
    });

    if (name === 'postgres') {
      const newSchema = async (): Promise<string> => {
        const schema = `hook_${randomUUID().slice(0, 8)}`;
        await pgPool({ connectionString: server.url }).query(`CREATE SCHEMA ${schema}`);
        return schema;
      };

      it.each(['listener', 'onConnect'])('uses the search_path that an asynchronous %s sets', async (kind) => {
        const schema = await newSchema();
        const hook: (client: pg.ClientBase) => unknown = async (client) => {
          for (let step = 0; step < 5; step += 1) await client.query('SELECT 1');
          await client.query(`SET search_path = ${schema}`);
        };
        const pool = pgPool({ connectionString: server.url, ...(kind === 'onConnect' && { onConnect: hook }) });
        if (kind === 'listener') pool.on('connect', hook);
        await excludes(await opened(store({ pool })), await opened(store({ connection: server.url, schema })));
        await (await openedRecords(records({ pool }))).acquire('key', 'owner', 'print', HOUR);
        const { rows } = await pgPool({ connectionString: server.url }).query(
          `SELECT key FROM ${schema}.idempotency_record`,
        );
        expect(rows).toEqual([{ key: 'key' }]);
      });

      it('reports a connect listener that fails', async () => {
        const pool = pgPool({ connectionString: server.url });
        const hook = (): unknown => Promise.reject(new Error('no such tenant'));
        pool.on('connect', hook);
        await expect(opened(store({ pool }))).rejects.toThrow('no such tenant');
      });

      it('connects with the client class, password function, TLS key and stream of the pool', async () => {
        const { hostname: host, port, username: user, pathname } = new URL(server.url);
        const seen: pg.ClientConfig[] = [];
        class Client extends pg.Client {
          constructor(config: pg.ClientConfig = {}) {
            // The test server has no TLS.
            super({ ...config, ssl: false });
            seen.push(config);
          }
        }
        let streams = 0;
        const stream = () => ((streams += 1), new Socket());
        const [password, ssl] = [async () => 'token', { key: 'private' }];
        const address = { host, port: Number(port), user, database: pathname.slice(1) };
        const pool = pgPool({ ...address, Client, password, ssl, stream });
        const before = Object.getOwnPropertyDescriptors(pool.options);
        await opened(store({ pool }));
        expect(seen[0]?.password).toBe(password);
        expect(seen[0]?.ssl).toBe(ssl);
        expect(streams).toBe(seen.length);
        expect(Object.getOwnPropertyDescriptors(pool.options)).toEqual(before);
        expect([pool.totalCount, pool.eventNames()]).toEqual([0, []]);
      });

      it('accepts a subclass of Pool with a constructor of its own', async () => {
        class Database extends pg.Pool {
          constructor(url: URL) {
            super({ connectionString: url.href });
          }
        }
        const pool = new Database(new URL(server.url));
        await excludes(await opened(store({ pool })), await opened(store({ connection: server.url })));
      });
    } else {
      it('connects with the stream and the connection listeners of the pool', async () => {
        const { hostname, port, username: user, password, pathname } = new URL(server.url);
        const pool = mysqlPool({ user, password, port: 1, stream: () => connect(Number(port), hostname) });
        pool.on('connection', (connection) => void connection.query(`USE \`${pathname.slice(1)}\``));
        await excludes(await opened(store({ pool })), await opened(store({ connection: server.url })));
        expect(pool.pool.config).toMatchObject({ connectionLimit: POOL_SIZE });
        expect((pool.pool.config as { connectionConfig?: { pool: unknown } }).connectionConfig?.pool).toBe(pool.pool);
      });
    }
  });
}
