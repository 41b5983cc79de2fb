// SQL fragments for MySQL and MariaDB.

// Constant within a statement, and unaffected by daylight saving time. A statement that waits for a row uses its start
// time, which is safe: it neither takes over a lease early nor extends one.
export const NOW = 'UTC_TIMESTAMP(6)';

export const later = (milliseconds: string): string => `${NOW} + INTERVAL ${milliseconds} * 1000 MICROSECOND`;

const MICROSECONDS = (from: string, to: string): string => `TIMESTAMPDIFF(MICROSECOND, ${from}, ${to})`;
/** Uses `DIV`, because `/` would yield a DECIMAL, which arrives as a string. */
export const milliseconds = (from: string, to: string): string => `${MICROSECONDS(from, to)} DIV 1000`;
export const EPOCH = `TIMESTAMP'1970-01-01 00:00:00'`;
/** The server clock in µs since 1970. */
export const CLOCK = MICROSECONDS(EPOCH, NOW);

/**
 * Aurora marks its readers with `innodb_read_only`. Newer versions of MariaDB make `read_only` an enumeration, hence
 * the strings.
 */
export const IS_READ_ONLY = `(CONCAT(@@read_only, @@innodb_read_only) NOT IN ('00', 'OFFOFF'))`;

/**
 * A condition that is true on the primary and fails the statement elsewhere, because `read_only` stops neither reads
 * nor a privileged user's writes. An expression can raise an error only by overflowing: `~0` is the largest integer.
 */
export const ON_PRIMARY = `~0 + ${IS_READ_ONLY} > 0`;

/**
 * The `AUTO_INCREMENT` values of two consecutive rows of one statement, which together issue the fencing token
 * `max(last token, server clock in µs) + 1`.
 *
 * An explicit value can only raise InnoDB's counter, and no rollback undoes that. The counter covers a clock that steps
 * back, and the clock covers a counter that was lost. Both rows must have the same primary key, so that only the second
 * remains. The column must not be unique: two sessions can read the same clock value, and one would wait for the
 * other's transaction.
 */
export const TOKEN_ROWS = { floor: CLOCK, next: 'NULL' } as const;

/** With `sql_safe_updates`, MariaDB refuses to change rows that a subquery has selected. MySQL ignores this prefix. */
export const WITHOUT_SAFE_UPDATES = '/*M! SET STATEMENT sql_safe_updates = 0 FOR */';

/** Without its LIMIT, MySQL would merge the subquery into the DELETE, which waits for locked rows. */
export function deleteUnlocked(table: string, primaryKey: string, condition: string, limit: string): string {
  return `
    ${WITHOUT_SAFE_UPDATES} DELETE ${table} FROM (
      SELECT ${primaryKey} FROM ${table} AS scanned WHERE ${condition} LIMIT ${limit} FOR UPDATE SKIP LOCKED
    ) AS unlocked STRAIGHT_JOIN ${table} FORCE INDEX (PRIMARY) ON ${table}.${primaryKey} = unlocked.${primaryKey}`;
}

export const text = (value: string): string => `CONVERT(${value} USING utf8mb4)`;

/**
 * Reads a column as bytes. As text, characters that the connection's character set lacks would arrive as `?`. `CAST()`
 * would yield NULL above `max_allowed_packet`.
 */
export const bytes = (column: string): string => `CONVERT(${column} USING binary)`;

/** Outside strict mode, the server silently truncates a longer value. */
export const MEDIUMTEXT_BYTES = 2 ** 24 - 1;

export const placeholders = (values: readonly unknown[]): string => values.map(() => '?').join(', ');
