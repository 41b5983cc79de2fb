import { LockOptionsError } from '../../../core/errors/index.js';
import { readNumber } from '../../../sql/read-value.js';
import type { SqlConnection, SqlPool } from '../sql-connection.js';
import type { PostgresSettings } from './postgres-options.js';

const ROUNDS = 2;
const BACKEND = 'SELECT pg_backend_pid()::text AS pid';

/**
 * Rejects if a pooler such as PgBouncer assigns server sessions per transaction. A session-level lock would then belong
 * to another client by the next statement.
 *
 * One connection reads its backend pid. A second begins a transaction, which behind such a pooler occupies the backend
 * that the first has just used. The first then reads its pid again, and sees a different one.
 *
 * @throws LockOptionsError if transaction or statement pooling is detected
 */
export async function refuseTransactionPooling(pool: SqlPool, settings: PostgresSettings): Promise<void> {
  const { connectTimeout, commandTimeout, mode } = settings;
  const one = await pool.connect(connectTimeout);
  let other: SqlConnection | undefined;
  try {
    other = await pool.connect(connectTimeout);
    for (let round = 0; round < ROUNDS; round += 1) {
      const reason = await detectPooling(one, other, commandTimeout);
      if (reason !== undefined) throw refusal(mode, settings.address, reason);
    }
  } finally {
    one.release();
    other?.release();
  }
}

async function detectPooling(one: SqlConnection, other: SqlConnection, timeout: number): Promise<string | undefined> {
  const before = await backend(one, timeout);
  try {
    await other.query('BEGIN', [], timeout);
  } catch (error) {
    // PgBouncer's error with pool_mode = statement.
    if (/statement pooling/.test(String(error))) return 'transactions are not allowed (pool_mode = statement)';
    throw error;
  }
  try {
    const taken = await backend(other, timeout);
    if (taken === before) return `two sessions ran on the same server process (${before})`;
    const after = await backend(one, timeout).catch(() => undefined);
    // If the other connection still gets a reply, the timeout was caused by the pooler and not by a slow server.
    if (after === undefined) {
      await backend(other, timeout);
      return 'a session got no reply while another had a transaction open';
    }
    return after === before ? undefined : `one session moved from server process ${before} to ${after}`;
  } finally {
    await other.query('ROLLBACK', [], timeout);
  }
}

async function backend(connection: SqlConnection, timeout: number): Promise<number> {
  const { rows } = await connection.query(BACKEND, [], timeout);
  return readNumber(rows[0]?.['pid'], 'pid');
}

function refusal(mode: string, address: string, reason: string): LockOptionsError {
  return new LockOptionsError(
    `postgresStore: mode '${mode}' needs dedicated sessions, but ${address} pools transactions ` +
      `(such as pgbouncer with pool_mode = transaction or statement): ${reason}, so locks would be taken on one session and ` +
      `released on another. Use mode 'table', which works behind a pooler, or lockInTransaction(), ` +
      'or connect directly to the server.',
  );
}
