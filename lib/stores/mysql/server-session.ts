import { setTimeout as sleep } from 'node:timers/promises';
import { readNumber, readText } from '../sql/read-value.js';
import type { SessionQuery } from '../sql/session/session.dialect.js';
import { errorNumber } from './mysql.errors.js';

/** The identity of a server session, and its settings before the store changed them. */
export interface ServerSession {
  readonly connection: number;
  readonly server: string;
  /** The server's uptime when the session was configured, in seconds. */
  readonly uptime: number;
  /** The time at which `uptime` was read (`performance.now()`). */
  readonly at: number;
  readonly before: Readonly<Record<SessionVariable, number>>;
  /** The original isolation level in SQL syntax, such as `REPEATABLE READ`. */
  readonly isolation: string;
}

const VARIABLES = ['autocommit', 'wait_timeout', 'innodb_lock_wait_timeout'] as const;
type SessionVariable = (typeof VARIABLES)[number];

const SERVER = `CONCAT(@@hostname, ':', @@port)`;
const NO_SUCH_THREAD = 1094;
// A killed session ends within milliseconds, unless its rollback takes long.
const MAX_ATTEMPTS = 80;
const RETRY_DELAY_MS = 5;

/** Configures a session for locking. @param settings the values of session variables, as numbers or SQL expressions */
export async function enterSession(
  query: SessionQuery,
  settings: Readonly<Partial<Record<SessionVariable, number | string>>>,
): Promise<ServerSession> {
  const values = VARIABLES.map((name) => `@@SESSION.${name} AS ${name}`).join(', ');
  const { rows } = await query(`SELECT CONNECTION_ID() AS connection, ${values}`);
  const read = (name: SessionVariable | 'connection'): number => readNumber(rows[0]?.[name], name);
  const connection = read('connection');
  const before = Object.fromEntries(VARIABLES.map((name) => [name, read(name)])) as Record<SessionVariable, number>;
  const isolation = await isolationOf(query);
  const session = { connection, before, isolation, ...(await identify(query)), at: performance.now() };
  await query(set(settings));
  // READ COMMITTED avoids gap locks, which would block other keys when a row is missing.
  await query(isolate('READ COMMITTED'));
  return session;
}

export async function leaveSession(query: SessionQuery, { before, isolation }: ServerSession): Promise<void> {
  await query(set(before));
  await query(isolate(isolation));
}

/** Terminates a session, and resolves when it is gone. */
export async function endSession(query: SessionQuery, session: ServerSession): Promise<void> {
  // After a restart or failover the session is gone, and its id may belong to another client.
  const { server, uptime } = await identify(query);
  const elapsed = (performance.now() - session.at) / 1_000;
  if (server !== session.server || uptime < session.uptime || uptime - session.uptime < elapsed - 2) return;
  await kill(query, session.connection);
}

/** Kills a connection, and resolves when the server no longer knows its id. Until then it may still hold locks. */
export async function kill(query: SessionQuery, connection: number): Promise<void> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt += 1) {
    try {
      await query(`KILL CONNECTION ${connection}`);
    } catch (error) {
      if (errorNumber(error) === NO_SUCH_THREAD) return;
      throw error;
    }
    // The process list is no substitute: MySQL removes a session from it before releasing the session's locks.
    await sleep(RETRY_DELAY_MS);
  }
  throw new Error(`the session ${connection} was killed, but is still running`);
}

/** Returns whether the session is executing a statement. After a lock request, this means that it is waiting. */
export async function isBusy(query: SessionQuery, { connection, server }: ServerSession): Promise<boolean> {
  const { rows } = await query(
    `SELECT ${SERVER} AS server FROM information_schema.PROCESSLIST WHERE ID = ${connection} AND COMMAND = 'Query'`,
  );
  // After a failover, the id belongs to another session.
  return rows.some((row) => readText(row['server'], 'server') === server);
}

async function identify(query: SessionQuery): Promise<{ readonly server: string; readonly uptime: number }> {
  const { rows } = await query(`SHOW GLOBAL STATUS LIKE 'Uptime'`);
  const { rows: names } = await query(`SELECT ${SERVER} AS server`);
  return { server: readText(names[0]?.['server'], 'server'), uptime: readNumber(rows[0]?.['Value'], 'Uptime') };
}

// The two servers have different names for the variable.
async function isolationOf(query: SessionQuery): Promise<string> {
  const { rows } = await query(
    `SHOW SESSION VARIABLES WHERE Variable_name IN ('tx_isolation', 'transaction_isolation')`,
  );
  return readText(rows[0]?.['Value'], 'isolation').replace('-', ' ');
}

function isolate(level: string): string {
  return `SET SESSION TRANSACTION ISOLATION LEVEL ${level}`;
}

function set(values: Readonly<Partial<Record<SessionVariable, number | string>>>): string {
  return `SET ${Object.entries(values)
    .map(([name, value]) => `SESSION ${name} = ${value}`)
    .join(', ')}`;
}
