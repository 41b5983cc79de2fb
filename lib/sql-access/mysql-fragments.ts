// The SQL fragments that the MySQL stores and the transaction features share. MariaDB accepts them too.

// Constant within a statement, and unaffected by daylight saving time. A statement that waits for a row uses its start
// time, which is safe: it neither takes over a lease early nor extends one.
export const NOW = 'UTC_TIMESTAMP(6)';

/** Returns an SQL expression for the current time plus `milliseconds`. */
export const later = (milliseconds: string): string => `${NOW} + INTERVAL ${milliseconds} * 1000 MICROSECOND`;

const MICROSECONDS = (from: string, to: string): string => `TIMESTAMPDIFF(MICROSECOND, ${from}, ${to})`;
/**
 * Returns an SQL expression for the whole milliseconds between two times. `/` would yield a DECIMAL, which arrives as a
 * string.
 */
export const milliseconds = (from: string, to: string): string => `${MICROSECONDS(from, to)} DIV 1000`;
export const EPOCH = `TIMESTAMP'1970-01-01 00:00:00'`;
/** The server clock in µs since 1970. */
export const CLOCK = MICROSECONDS(EPOCH, NOW);

/**
 * Whether the server is a replica or a demoted primary. Amazon Aurora marks its readers with `innodb_read_only`.
 * Compared as strings, because `read_only` is an enumeration in newer versions of MariaDB.
 */
export const IS_READ_ONLY = `(CONCAT(@@read_only, @@innodb_read_only) NOT IN ('00', 'OFFOFF'))`;

/**
 * A condition that is true on the primary and fails the statement elsewhere, at no extra round trip.
 *
 * `read_only` stops neither reads nor the writes of a privileged user, so both would go on unnoticed on a demoted
 * primary. An expression has no way to raise an error except by overflowing: `~0` is the largest integer.
 */
export const ON_PRIMARY = `~0 + ${IS_READ_ONLY} > 0`;

/**
 * The values of an `AUTO_INCREMENT` column in two consecutive rows of one statement, which together issue the fencing
 * token `max(last token, server clock in µs) + 1`.
 *
 * An explicit value raises InnoDB's counter but never lowers it, and no rollback sets it back. So the counter covers a
 * clock that steps back, and the clock covers a counter that was lost in a crash, a failover or a restore. Both rows
 * must have the same primary key, so that only the second remains. The column must not be unique: two sessions can read
 * the same clock value, and one would wait for the other's transaction.
 */
export const TOKEN_ROWS = { floor: CLOCK, next: 'NULL' } as const;

/**
 * The prefix of a statement that changes the rows which a subquery has selected. With `sql_safe_updates`, MariaDB would
 * refuse it, because the subquery's result has no key. MySQL accepts the statement, and ignores this comment.
 */
export const WITHOUT_SAFE_UPDATES = '/*M! SET STATEMENT sql_safe_updates = 0 FOR */';

/**
 * Returns a statement that deletes up to `limit` rows that match `condition`, and skips those that another transaction
 * has locked. Without a limit, MySQL would merge the subquery into the DELETE, which waits for locked rows.
 */
export function deleteUnlocked(table: string, primaryKey: string, condition: string, limit: string): string {
  return `
    ${WITHOUT_SAFE_UPDATES} DELETE ${table} FROM (
      SELECT ${primaryKey} FROM ${table} AS scanned WHERE ${condition} LIMIT ${limit} FOR UPDATE SKIP LOCKED
    ) AS unlocked STRAIGHT_JOIN ${table} FORCE INDEX (PRIMARY) ON ${table}.${primaryKey} = unlocked.${primaryKey}`;
}

/** Returns an SQL expression that decodes bytes as UTF-8. */
export const text = (value: string): string => `CONVERT(${value} USING utf8mb4)`;

/**
 * Returns an SQL expression for the UTF-8 bytes of a column. As text, the characters that the connection's character
 * set lacks would arrive as `?`. `CAST()` would yield NULL for a value above `max_allowed_packet`.
 */
export const bytes = (column: string): string => `CONVERT(${column} USING binary)`;

/** The size of a `MEDIUMTEXT` column. Outside strict mode, the server cuts a longer value without an error. */
export const MEDIUMTEXT_BYTES = 2 ** 24 - 1;

/** Returns one `?` placeholder per value, separated by commas. */
export const placeholders = (values: readonly unknown[]): string => values.map(() => '?').join(', ');
