import type { StoreInspection } from '../../../core/contract/index.js';
import { LockOptionsError } from '../../../core/errors/index.js';
import { keyHash } from '../../../sql/key-hash.js';
import { nextToken } from '../../../sql/postgres-fragments.js';
import { readBigint, readBoolean, readNumber, readText } from '../../../sql/results.js';
import { MAX_TIMEOUT_MS, sleep, systemClock } from '../../../utils/clock.js';
import type { SessionId, SqlConnection, SqlPool } from '../pool/sql-connection.js';
import type { SessionQuery } from '../session/session-dialect.js';
import { endedByServer, toLockError } from './postgres-errors.js';
import type { PostgresSettings } from './postgres-options.js';
import { SESSION_START, terminateSessions } from './postgres-pool.js';
import type { PostgresSetup } from './postgres-setup.js';

const TERMINATION_POLL_MS = 10;

/** The setting that stores the holder's label. Unlike most session data, it is visible to every role. */
const LABEL_SETTING = 'application_name';

// NAMEDATALEN - 1: PostgreSQL truncates longer values.
const MAX_LABEL_BYTES = 63;
// PostgreSQL keeps only printable ASCII. All other characters, and the percent sign itself, are percent-encoded.
const UNESCAPED = /^[ -$&-~]$/;

const CHECK_INTERVAL = 'client_connection_check_interval';
// The largest value that Linux accepts for a TCP keep-alive.
const MAX_KEEPALIVE_SECONDS = 32_767;

const POOLING_ROUNDS = 2;

/**
 * A session that holds a lock, with the columns `pid`, `name` (its label), `waiters` and, for advisory locks, `shared`.
 */
export type HolderRow = Readonly<Record<string, unknown>>;

/** The settings of a session before the store changed them. */
type SavedSettings = Readonly<Record<string, string>>;

/** The base class of PostgreSQL's `row` and `advisory` dialects. */
export abstract class PostgresSessionDialect {
  readonly name = 'postgres';
  readonly setLabel = setLabel;
  readonly restore = applySettings;
  readonly endedByServer = endedByServer;
  readonly toLockError = toLockError;

  constructor(
    readonly setup: PostgresSetup,
    protected readonly settings: PostgresSettings,
  ) {}

  /** Returns the sessions that hold the key. A shared lock can have several. */
  protected abstract findHolders(query: SessionQuery, key: string): Promise<readonly HolderRow[]>;

  /** Issues the token in a separate statement, because one that has waited would miss a demotion of its server. */
  protected async tokenAfterWait(query: SessionQuery): Promise<bigint> {
    const { rows } = await query(`SELECT ${nextToken(this.setup.names)} AS fence`);
    return readBigint(rows[0]?.['fence'], 'fence');
  }

  lockName(key: string): string {
    return keyHash(key).toString('hex');
  }

  check(pool: SqlPool): Promise<void> {
    return refuseTransactionPooling(pool, this.settings);
  }

  prepare(query: SessionQuery): Promise<SavedSettings> {
    return configureSession(query, this.settings.idleTimeout);
  }

  async isQueued(query: SessionQuery, { id }: SessionId): Promise<boolean> {
    const { rows } = await query('SELECT FROM pg_locks WHERE pid = $1 AND NOT granted LIMIT 1', [id]);
    return rows.length > 0;
  }

  async inspect(query: SessionQuery, key: string): Promise<StoreInspection | undefined> {
    const [first, ...others] = (await this.findHolders(query, key)).map(readHolder);
    return first && (others.length === 0 ? first : { ...first, holders: [first, ...others] });
  }

  async forceRelease(query: SessionQuery, key: string): Promise<boolean> {
    const { commandTimeout } = this.settings;
    const pids = (await this.findHolders(query, key)).map((holder) => readNumber(holder['pid'], 'pid'));
    const { rows } = await query(
      `SELECT pid::text, ${SESSION_START} AS start FROM pg_stat_activity WHERE pid = ANY($1::int[])`,
      [pids],
    );
    const sessions = rows.map(({ pid, start }) => ({ id: readNumber(pid, 'pid'), epoch: readText(start, 'start') }));
    const end = performance.now() + commandTimeout;
    while ((await terminateSessions(query, sessions)).length > 0) {
      if (performance.now() > end) {
        throw new Error(`the holder's session was terminated, but is still running after ${commandTimeout} ms`);
      }
      await sleep(systemClock, TERMINATION_POLL_MS);
    }
    return sessions.length > 0;
  }
}

/** Percent-encodes a label, and truncates it at a character boundary to fit the setting. */
function labelSetting(label: string): string {
  let setting = '';
  for (const character of label) {
    const written = UNESCAPED.test(character) ? character : percentEncode(character);
    if (setting.length + written.length > MAX_LABEL_BYTES) break;
    setting += written;
  }
  return setting;
}

async function setLabel(query: SessionQuery, label: string): Promise<void> {
  await query(`SELECT set_config('${LABEL_SETTING}', $1, false)`, [labelSetting(label)]);
}

function readHolder({ pid, name, waiters, shared }: HolderRow): StoreInspection {
  const label = typeof name === 'string' && name !== '' ? readLabel(name) : `session ${String(pid)}`;
  const isShared = shared !== undefined && readBoolean(shared, 'shared');
  return { label, waiters: readNumber(waiters, 'waiters'), ...(isShared && { limit: Infinity }) };
}

function percentEncode(character: string): string {
  return Buffer.from(character, 'utf8').toString('hex').replaceAll(/../g, '%$&');
}

function readLabel(name: string): string {
  try {
    return decodeURIComponent(name);
  } catch {
    // A session of another application may have a name that is not valid percent-encoding.
    return name;
  }
}

/**
 * Returns the session settings. Holding and waiting have no time limit, but the server terminates a session that is
 * idle for `idleTimeout` ms, because its process is frozen or its host is gone. A session that waits for a lock is not
 * idle.
 */
function sessionSettings(idleTimeout: number): Readonly<Record<string, string>> {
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
export async function configureSession(query: SessionQuery, idleTimeout: number): Promise<SavedSettings> {
  const wanted = sessionSettings(idleTimeout);
  const names = [...Object.keys(wanted), CHECK_INTERVAL, LABEL_SETTING];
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
  if (CHECK_INTERVAL in before) {
    // Not every operating system supports it. A killed waiter then stays in the queue until its turn comes.
    await applySettings(query, { [CHECK_INTERVAL]: '1000' }).catch(() => undefined);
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

/**
 * Rejects if a pooler such as PgBouncer assigns server sessions per transaction. A session-level lock would then belong
 * to another client by the next statement.
 *
 * One connection reads its backend pid. A second begins a transaction, which behind such a pooler occupies the backend
 * that the first has just used. The first then reads its pid again, and sees a different one.
 *
 * @throws LockOptionsError if transaction or statement pooling is detected
 */
async function refuseTransactionPooling(pool: SqlPool, settings: PostgresSettings): Promise<void> {
  const { connectTimeout, commandTimeout, mode } = settings;
  const one = await pool.connect(connectTimeout);
  let other: SqlConnection | undefined;
  try {
    other = await pool.connect(connectTimeout);
    for (let round = 0; round < POOLING_ROUNDS; round += 1) {
      const reason = await detectPooling(one, other, commandTimeout);
      if (reason !== undefined) throw poolingError(mode, settings.address, reason);
    }
  } finally {
    one.release();
    other?.release();
  }
}

async function detectPooling(one: SqlConnection, other: SqlConnection, timeout: number): Promise<string | undefined> {
  const before = await backendPid(one, timeout);
  try {
    await other.query('BEGIN', [], timeout);
  } catch (error) {
    // PgBouncer's error with pool_mode = statement.
    if (/statement pooling/.test(String(error))) return 'transactions are not allowed (pool_mode = statement)';
    throw error;
  }
  try {
    const taken = await backendPid(other, timeout);
    if (taken === before) return `two sessions ran on the same server process (${before})`;
    const after = await backendPid(one, timeout).catch(() => undefined);
    // If the other connection still gets a reply, the timeout was caused by the pooler and not by a slow server.
    if (after === undefined) {
      await backendPid(other, timeout);
      return 'a session got no reply while another had a transaction open';
    }
    return after === before ? undefined : `one session moved from server process ${before} to ${after}`;
  } finally {
    await other.query('ROLLBACK', [], timeout);
  }
}

async function backendPid(connection: SqlConnection, timeout: number): Promise<number> {
  const { rows } = await connection.query('SELECT pg_backend_pid()::text AS pid', [], timeout);
  return readNumber(rows[0]?.['pid'], 'pid');
}

function poolingError(mode: string, address: string, reason: string): LockOptionsError {
  return new LockOptionsError(
    `postgresStore: mode '${mode}' needs dedicated sessions, but ${address} pools transactions ` +
      `(such as pgbouncer with pool_mode = transaction or statement): ${reason}, so locks would be taken on one session and ` +
      `released on another. Use mode 'table', which works behind a pooler, or lockInTransaction(), ` +
      'or connect directly to the server.',
  );
}
