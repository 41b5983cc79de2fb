import { readNumber, readText } from '../sql/read-value.js';
import type { SessionQuery } from '../sql/session/session.dialect.js';
import { LABEL_SETTING } from './session-label.js';

/** The identity of a server session, and its settings before the store changed them. */
export interface SessionId {
  readonly pid: number;
  /** The session's start in seconds since 1970. It is needed because pids are reused. */
  readonly start: string;
  readonly before: Readonly<Record<string, string>>;
}

const CHECK = 'client_connection_check_interval';
// The largest values that PostgreSQL accepts for a timeout, and Linux for a TCP keep-alive.
const MAX_TIMEOUT_MS = 2 ** 31 - 1;
const MAX_KEEPALIVE_SECONDS = 32_767;
const START = 'extract(epoch FROM backend_start)::text';

/**
 * Returns the session settings. Holding and waiting have no time limit, but the server terminates a session that is
 * idle for `idleTimeout` ms, because its process is frozen or its host is gone. A session that waits for a lock is not
 * idle.
 */
function limits(idleTimeout: number): Readonly<Record<string, string>> {
  const ms = String(Math.min(idleTimeout, MAX_TIMEOUT_MS));
  const seconds = (part: number): string =>
    String(Math.min(Math.ceil(idleTimeout / part / 1_000), MAX_KEEPALIVE_SECONDS));
  return {
    statement_timeout: '0',
    lock_timeout: '0',
    transaction_timeout: '0',
    idle_in_transaction_session_timeout: ms,
    idle_session_timeout: ms,
    // Also applies to single statements. A stricter level would raise serialization failures on contended rows.
    default_transaction_isolation: 'read committed',
    // The locks do not outlive the server, and tokens follow its clock, so nothing is gained by waiting for the disk.
    synchronous_commit: 'off',
    // Detects a lost host while the session waits for a lock or has unacknowledged replies.
    tcp_keepalives_idle: seconds(2),
    tcp_keepalives_interval: seconds(6),
    tcp_keepalives_count: '3',
    tcp_user_timeout: ms,
  };
}

/** Configures a session for holding locks. From PostgreSQL 14, the server also detects a waiter's disconnect. */
export async function setLimits(query: SessionQuery, idleTimeout: number): Promise<SessionId> {
  const wanted = limits(idleTimeout);
  const names = [...Object.keys(wanted), CHECK, LABEL_SETTING];
  const { rows } = await query(
    `SELECT pid::text, ${START} AS start, to_json(ARRAY(
      SELECT current_setting(name, true) FROM unnest($1::text[]) AS name
    ))::text AS before
    FROM pg_stat_activity WHERE pid = pg_backend_pid()`,
    [names],
  );
  const { pid, start, before: settings } = rows[0] ?? {};
  const before: Record<string, string> = {};
  (JSON.parse(readText(settings, 'before')) as (string | null)[]).forEach((value, index) => {
    if (value !== null) before[names[index] as string] = value;
  });
  // Skips settings that an older server does not have.
  await set(query, Object.fromEntries(Object.entries(wanted).filter(([name]) => name in before)));
  if (CHECK in before) {
    // Not every operating system supports it. A killed waiter then stays in the queue until its turn comes.
    await set(query, { [CHECK]: '1000' }).catch(() => undefined);
  }
  return { pid: readNumber(pid, 'pid'), start: readText(start, 'start'), before };
}

export async function restoreSettings(query: SessionQuery, { before }: SessionId): Promise<void> {
  await set(query, before);
}

async function set(query: SessionQuery, values: Readonly<Record<string, string>>): Promise<void> {
  const names = Object.keys(values);
  await query(`SELECT set_config(name, value, false) FROM unnest($1::text[], $2::text[]) AS setting (name, value)`, [
    names,
    names.map((name) => values[name]),
  ]);
}

const RETRY_DELAY_MS = 10;

/** Terminates one of the store's sessions, and resolves when it is gone and its locks are released. */
export async function terminateSession(query: SessionQuery, { pid, start }: SessionId, timeout: number): Promise<void> {
  const end = performance.now() + timeout;
  for (;;) {
    const { rows } = await query(
      `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = $1 AND ${START} = $2`,
      [pid, start],
    );
    if (rows.length === 0) return;
    if (performance.now() > end)
      throw new Error(`session ${pid} was terminated, but is still running after ${timeout} ms`);
    await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY_MS));
  }
}

/** Whether the session waits for a lock. */
export async function waitsForLock(query: SessionQuery, { pid }: SessionId): Promise<boolean> {
  const { rows } = await query('SELECT FROM pg_locks WHERE pid = $1 AND NOT granted LIMIT 1', [pid]);
  return rows.length > 0;
}
