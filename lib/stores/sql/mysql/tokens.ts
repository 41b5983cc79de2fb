import { CLOCK } from './mysql-time.js';

/**
 * The values of an `AUTO_INCREMENT` column in two consecutive rows of one statement, which together draw the fencing
 * token `max(last token, server clock in µs) + 1`.
 *
 * An explicit value raises InnoDB's counter but never lowers it, and no rollback sets it back. So the counter covers a
 * clock that steps back, and the clock covers a counter that was lost in a crash, a failover or a restore. Both rows
 * must have the same primary key, so that only the second remains. The column must not be unique: two sessions can read
 * the same clock value, and one would wait for the other's transaction.
 */
export const TOKEN_ROWS = { floor: CLOCK, next: 'NULL' } as const;
