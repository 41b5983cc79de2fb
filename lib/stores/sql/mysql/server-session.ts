import { setTimeout as sleep } from 'node:timers/promises';
import { readNumber, readText } from '../../../sql/read-value.js';
import type { SessionQuery } from '../session/session-dialect.js';
import type { RunSql, SessionId } from '../sql-connection.js';
import type { CoreConnection } from './mysql-client.js';
import { errorNumber } from './mysql-errors.js';

/** The settings of a session before the store changed them. */
export interface SavedSettings {
  readonly before: Readonly<Record<SessionVariable, number>>;
  /** The original isolation level in SQL syntax, such as `REPEATABLE READ`. */
  readonly isolation: string;
}

const VARIABLES = ['autocommit', 'wait_timeout', 'innodb_lock_wait_timeout'] as const;
type SessionVariable = (typeof VARIABLES)[number];

/** Identifies one run of a server. The high bits of `UUID_SHORT()` are its id and the time at which it started. */
const SERVER_RUN = `CONCAT(@@hostname, ':', @@port, ':', UUID_SHORT() >> 24)`;
const NO_SUCH_THREAD = 1094;
// A killed session ends within milliseconds, unless its rollback takes long.
const MAX_ATTEMPTS = 80;
const RETRY_DELAY_MS = 5;

/** Configures a session for locking. @param settings the values of session variables, as numbers or SQL expressions */
export async function enterSession(
  query: SessionQuery,
  settings: Readonly<Partial<Record<SessionVariable, number | string>>>,
): Promise<SavedSettings> {
  const values = VARIABLES.map((name) => `@@SESSION.${name} AS ${name}`).join(', ');
  const { rows } = await query(`SELECT ${values}`);
  const before = Object.fromEntries(VARIABLES.map((name) => [name, readNumber(rows[0]?.[name], name)]));
  const isolation = await isolationOf(query);
  await query(set(settings));
  // READ COMMITTED avoids gap locks, which would block other keys when a row is missing.
  await query(isolate('READ COMMITTED'));
  return { before: before as SavedSettings['before'], isolation };
}

export async function leaveSession(query: SessionQuery, { before, isolation }: SavedSettings): Promise<void> {
  await query(set(before));
  await query(isolate(isolation));
}

export async function identifySession(run: RunSql, { threadId }: CoreConnection): Promise<SessionId> {
  const { rows } = await run(`SELECT CONNECTION_ID() AS id, ${SERVER_RUN} AS epoch`, []);
  const id = readNumber(rows[0]?.['id'], 'id');
  return { id, epoch: readText(rows[0]?.['epoch'], 'epoch'), isDirect: id === threadId };
}

/** Terminates sessions, and returns those that still existed. */
export async function terminateSessions(run: RunSql, sessions: readonly SessionId[]): Promise<SessionId[]> {
  const { rows } = await run(`SELECT ${SERVER_RUN} AS epoch`, []);
  const current = readText(rows[0]?.['epoch'], 'epoch');
  const found: SessionId[] = [];
  for (const session of sessions) {
    // After a restart or failover the session is gone, and its id may belong to another client.
    if (session.epoch === current && (await killOnce(run, session.id))) found.push(session);
  }
  return found;
}

/** Kills a connection, and resolves when the server no longer knows its id. */
export async function kill(query: SessionQuery, connection: number): Promise<void> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt += 1) {
    if (!(await killOnce(query, connection))) return;
    await sleep(RETRY_DELAY_MS);
  }
  throw new Error(`the session ${connection} was killed, but is still running`);
}

/**
 * Returns whether the connection still existed, in which case it may still hold locks. The process list is no substitute: MySQL removes a
 * session from it before releasing the session's locks.
 */
async function killOnce(run: RunSql, connection: number): Promise<boolean> {
  try {
    await run(`KILL CONNECTION ${connection}`, []);
    return true;
  } catch (error) {
    if (errorNumber(error) === NO_SUCH_THREAD) return false;
    throw error;
  }
}

/** Returns whether the session is executing a statement. After a lock request, this means that it is waiting. */
export async function isBusy(query: SessionQuery, { id, epoch }: SessionId): Promise<boolean> {
  const { rows } = await query(
    `SELECT ${SERVER_RUN} AS epoch FROM information_schema.PROCESSLIST WHERE ID = ${id} AND COMMAND = 'Query'`,
  );
  // After a failover, the id belongs to another session.
  return rows.some((row) => readText(row['epoch'], 'epoch') === epoch);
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
