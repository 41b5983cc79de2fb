import { readText } from '../../../sql/read-value.js';
import { MAX_TIMEOUT_MS } from '../../../utils/clock.js';
import type { SessionQuery } from '../session/session-dialect.js';
import { LABEL_SETTING } from './session-label.js';

/** The settings of a session before the store changed them. */
export type SavedSettings = Readonly<Record<string, string>>;

const CHECK = 'client_connection_check_interval';
// The largest value that Linux accepts for a TCP keep-alive.
const MAX_KEEPALIVE_SECONDS = 32_767;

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
export async function setLimits(query: SessionQuery, idleTimeout: number): Promise<SavedSettings> {
  const wanted = limits(idleTimeout);
  const names = [...Object.keys(wanted), CHECK, LABEL_SETTING];
  const { rows } = await query(
    'SELECT to_json(ARRAY(SELECT current_setting(name, true) FROM unnest($1::text[]) AS name))::text AS before',
    [names],
  );
  const before: Record<string, string> = {};
  (JSON.parse(readText(rows[0]?.['before'], 'before')) as (string | null)[]).forEach((value, index) => {
    if (value !== null) before[names[index] as string] = value;
  });
  // Skips settings that an older server does not have.
  await applySettings(query, Object.fromEntries(Object.entries(wanted).filter(([name]) => name in before)));
  if (CHECK in before) {
    // Not every operating system supports it. A killed waiter then stays in the queue until its turn comes.
    await applySettings(query, { [CHECK]: '1000' }).catch(() => undefined);
  }
  return before;
}

export async function applySettings(query: SessionQuery, values: SavedSettings): Promise<void> {
  const names = Object.keys(values);
  await query(`SELECT set_config(name, value, false) FROM unnest($1::text[], $2::text[]) AS setting (name, value)`, [
    names,
    names.map((name) => values[name]),
  ]);
}
