// The SQL fragments that the PostgreSQL stores and the transaction features share.

/**
 * An SQL condition that is true on a standby and on a demoted primary. libpq uses the same for
 * `target_session_attrs=read-write`.
 */
export const IS_READ_ONLY = "(pg_is_in_recovery() OR current_setting('default_transaction_read_only')::boolean)";

/**
 * An SQL condition that is always true, and makes the statement's commit durable. With `synchronous_commit = off`, the
 * server would confirm a grant that a crash then loses. The change ends with the transaction, so a pooler's other
 * clients never see it. `local` would not do: on Neon, only the standby keeps the log.
 */
export const DURABLY = `(SELECT CASE current_setting('synchronous_commit')
  WHEN 'off' THEN set_config('synchronous_commit', 'on', true) IS NOT NULL ELSE true END)`;

/** The advice in the error of a read-only server. */
export const READ_ONLY = 'this server is read-only, connect to the primary';

/** The database encodings that hold every character. `SQL_ASCII` stores the bytes as they arrive. */
export const UNICODE_ENCODINGS: readonly string[] = ['UTF8', 'SQL_ASCII'];

/**
 * Returns an SQL expression that shows UTF-8 as text, and cannot fail. Where the database may lack a character, the
 * bytes outside ASCII appear in octal.
 *
 * @param hex an expression for the bytes in hexadecimal
 */
export function displayText(hex: string): string {
  return `CASE WHEN current_setting('server_encoding') = ANY ('{${UNICODE_ENCODINGS.join()}}')
    THEN convert_from(decode(${hex}, 'hex'), 'UTF8') ELSE encode(decode(${hex}, 'hex'), 'escape') END`;
}

/** The quoted names of the sequence and of the function that issues tokens from it. */
interface TokenNames {
  readonly fence: string;
  readonly nextToken: string;
}

/** Returns an SQL expression for the next fencing token, as text. Evaluate it only while the lock is held. */
export function nextToken(names: TokenNames): string {
  return `${names.nextToken}('${names.fence}')::text`;
}

/**
 * Returns a statement that deletes up to `limit` rows that match `condition`, and skips those that another transaction
 * has locked. With `IN` instead of an array, the planner may run the subquery again for each row, and exceed the limit.
 */
export function deleteUnlocked(table: string, primaryKey: string, condition: string, limit: string): string {
  return `
    DELETE FROM ${table} WHERE ${primaryKey} = ANY (ARRAY(
      SELECT ${primaryKey} FROM ${table} WHERE ${condition} LIMIT ${limit} FOR UPDATE SKIP LOCKED
    ))`;
}
