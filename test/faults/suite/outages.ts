import mysql, { type Connection, type RowDataPacket } from 'mysql2/promise';
import pg from 'pg';
import type { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import type { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import type { TestServer } from '../../../tools/servers/test-server.js';
import { BLOCKED_KEY } from './arrivals.js';
import type { Effect } from './history.js';

/** A nemesis of the load profile. The run decides how long its fault lasts. */
export interface Outage {
  readonly name: string;
  readonly effect?: Effect | undefined;
  /** Causes the fault, and returns the function that heals it. */
  readonly begin: () => Promise<() => unknown>;
}

/** Freezes all servers. The kernel still accepts connections and requests for them. */
export function stall(servers: readonly TestServer[], effect?: Effect): Outage {
  return {
    name: 'stall',
    effect,
    async begin() {
      await Promise.all(servers.map((server) => server.pause()));
      return () => servers.forEach((server) => server.resume());
    },
  };
}

/** Cuts off all workers, while the servers keep running and expire their sessions. */
export function partition(proxies: readonly TcpProxy[]): Outage {
  return {
    name: 'partition',
    async begin() {
      for (const proxy of proxies) proxy.blackHole();
      return () => proxies.forEach((proxy) => proxy.heal());
    },
  };
}

/** Blocks all writes, as a backup by a snapshot of the file system does. */
export function fsyncLock(server: MongodbServer): Outage {
  return {
    name: 'fsync-lock',
    async begin() {
      await server.command({ fsync: 1, lock: true });
      return () => server.command({ fsyncUnlock: 1 });
    },
  };
}

/** Takes the locks of `VACUUM FULL` or `ALTER` on every table and sequence. */
const POSTGRES_BLOCK_TABLES = `DO $$
DECLARE relation record;
BEGIN
  FOR relation IN SELECT oid::regclass AS name, relkind FROM pg_class
    WHERE relnamespace = 'public'::regnamespace AND (relkind = 'r' OR relname = 'distributed_lock_fence') ORDER BY relkind DESC, relname
  LOOP
    EXECUTE format(CASE relation.relkind WHEN 'r' THEN 'LOCK TABLE %s' ELSE 'ALTER SEQUENCE %s NO CYCLE' END, relation.name);
  END LOOP;
END $$`;

/** An upsert locks the row whether or not the key is held at that moment. */
const POSTGRES_BLOCK_ROW = `INSERT INTO distributed_lock (id, key, owner, label, acquired_at, expires_at)
  VALUES (sha256('${BLOCKED_KEY}'), '', '', '', now(), now()) ON CONFLICT (id) DO UPDATE SET key = distributed_lock.key`;

const MYSQL_BLOCK_ROW = `INSERT INTO distributed_lock (id, lock_key, owner, label, acquired_at, expires_at)
  VALUES (UNHEX(SHA2('${BLOCKED_KEY}', 256)), '', '', '', NOW(), NOW()) ON DUPLICATE KEY UPDATE lock_key = lock_key`;

/** The nemeses' own sessions carry this name, so that they are not counted. */
export const BLOCKER = 'blocker';

/**
 * Keeps a statement's locks until the fault is healed. It does not wait for them: later statements already queue behind
 * one that waits, as they do behind a migration.
 *
 * @param kill ends the statement's session
 */
function holdOpen(statement: Promise<unknown>, kill: () => Promise<unknown>): () => Promise<void> {
  let failure: Error | undefined;
  statement.catch((error: unknown) => (failure = error as Error));
  return async () => {
    if (failure) throw failure;
    await kill();
  };
}

export function postgresBlocks(server: TestServer): Outage[] {
  const connect = async () => {
    const client = new pg.Client({ connectionString: server.url, application_name: BLOCKER });
    await client.on('error', () => undefined).connect();
    return client;
  };
  const block = (name: string, statement: string): Outage => ({
    name,
    async begin() {
      // Both connect first, because the workers may use up all connections.
      const [blocker, killer] = await Promise.all([connect(), connect()]);
      // The workers' statements lock the tables in other orders. In a deadlock, they detect it first and are aborted.
      return holdOpen(blocker.query(`SET deadlock_timeout = '1h'; BEGIN; ${statement}`), async () => {
        await killer.query(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
          WHERE application_name = '${BLOCKER}' AND pid <> pg_backend_pid()`);
        await killer.end();
      });
    },
  });
  return [block('block-table', POSTGRES_BLOCK_TABLES), block('block-row', POSTGRES_BLOCK_ROW)];
}

export function mysqlBlocks(server: TestServer): Outage[] {
  const connect = async () => (await mysql.createConnection(server.url)).on('error', () => undefined);
  const block = (name: string, statement: (blocker: Connection) => Promise<unknown>): Outage => ({
    name,
    async begin() {
      const [blocker, killer] = await Promise.all([connect(), connect()]);
      return holdOpen(statement(blocker), async () => {
        await killer.query(`KILL ${blocker.threadId}`);
        await killer.end();
      });
    },
  });
  return [block('block-table', lockMysqlTables), block('block-row', lockMysqlRow)];
}

async function lockMysqlTables(blocker: Connection): Promise<void> {
  const [tables] = await blocker.query<RowDataPacket[]>('SHOW TABLES');
  await blocker.query(`LOCK TABLES ${tables.map((row) => `${String(Object.values(row)[0])} WRITE`).join(', ')}`);
}

async function lockMysqlRow(blocker: Connection): Promise<void> {
  await blocker.query('BEGIN');
  await blocker.query(MYSQL_BLOCK_ROW).catch((error: unknown) => {
    // Two inserts that wait for a row which is then deleted can deadlock, and InnoDB aborts either.
    if ((error as { code?: string }).code !== 'ER_LOCK_DEADLOCK') throw error;
    return lockMysqlRow(blocker);
  });
}
