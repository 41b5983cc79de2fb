// SQL fragments for PostgreSQL.

/** True on a standby and on a demoted primary, as in libpq's `target_session_attrs` check. */
export const IS_READ_ONLY = "(pg_is_in_recovery() OR current_setting('default_transaction_read_only')::boolean)";

/**
 * An SQL condition that is always true, and makes the statement's commit durable. With `synchronous_commit = off`, the
 * server would confirm a grant that a crash then loses. The change ends with the transaction, so a pooler's other
 * clients never see it. `local` would not do: on Neon, only the standby keeps the log.
 */
export const DURABLY = `(SELECT CASE current_setting('synchronous_commit')
  WHEN 'off' THEN set_config('synchronous_commit', 'on', true) IS NOT NULL ELSE true END)`;

export const READ_ONLY = 'this server is read-only, connect to the primary';

/** The encodings that hold every character. `SQL_ASCII` stores bytes unchanged. */
export const UNICODE_ENCODINGS: readonly string[] = ['UTF8', 'SQL_ASCII'];

/** Decodes UTF-8 from hexadecimal. Outside a Unicode encoding, which could fail, non-ASCII bytes appear in octal. */
export function displayText(hex: string): string {
  return `CASE WHEN current_setting('server_encoding') = ANY ('{${UNICODE_ENCODINGS.join()}}')
    THEN convert_from(decode(${hex}, 'hex'), 'UTF8') ELSE encode(decode(${hex}, 'hex'), 'escape') END`;
}

/** Quoted, qualified names. */
interface TokenNames {
  readonly fence: string;
  readonly nextToken: string;
}

/** Issues a fencing token, as text. Evaluate it only while the lock is held. */
export function nextToken(names: TokenNames): string {
  return `${names.nextToken}('${names.fence}')::text`;
}

/** With `IN` instead of an array, the planner may rerun the subquery for each row, and exceed the limit. */
export function deleteUnlocked(table: string, primaryKey: string, condition: string, limit: string): string {
  return `
    DELETE FROM ${table} WHERE ${primaryKey} = ANY (ARRAY(
      SELECT ${primaryKey} FROM ${table} WHERE ${condition} LIMIT ${limit} FOR UPDATE SKIP LOCKED
    ))`;
}
