import mysql, { type RowDataPacket } from 'mysql2/promise';
import pg from 'pg';
import type { TcpProxy } from '../../support/servers/tcp-proxy.js';
import type { TestServer } from '../../support/servers/test-server.js';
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

/** @param mode only `table` has a row to block. In mode `row`, a blocked row is an ordinary holder. */
export function postgresBlocks(server: TestServer, mode: string): Outage[] {
  const block = (name: string, statement: string): Outage => ({
    name,
    async begin() {
      const client = new pg.Client({ connectionString: server.url, application_name: BLOCKER });
      await client.connect();
      // The workers' statements lock the tables in other orders. In a deadlock, they detect it first and are aborted.
      await client.query(`SET deadlock_timeout = '1h'; BEGIN; ${statement}`);
      return () => client.end();
    },
  });
  return [
    block('block-table', POSTGRES_BLOCK_TABLES),
    ...(mode === 'table' ? [block('block-row', POSTGRES_BLOCK_ROW)] : []),
  ];
}

/** @see postgresBlocks */
export function mysqlBlocks(server: TestServer, mode: string): Outage[] {
  const block = (name: string, statements: (tables: string[]) => string[]): Outage => ({
    name,
    async begin() {
      const root = await mysql.createConnection(server.url);
      const [tables] = await root.query<RowDataPacket[]>('SHOW TABLES');
      for (const sql of statements(tables.map((row) => String(Object.values(row)[0])))) await root.query(sql);
      return () => root.end();
    },
  });
  return [
    block('block-table', (tables) => [`LOCK TABLES ${tables.map((table) => `${table} WRITE`).join(', ')}`]),
    ...(mode === 'table' ? [block('block-row', () => ['BEGIN', MYSQL_BLOCK_ROW])] : []),
  ];
}
