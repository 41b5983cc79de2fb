// Constant within a statement, and unaffected by daylight saving time. A statement that waits for a row uses its start
// time, which is safe: it neither takes over a lease early nor extends one.
export const NOW = 'UTC_TIMESTAMP(6)';

const MICROSECONDS = (from: string, to: string): string => `TIMESTAMPDIFF(MICROSECOND, ${from}, ${to})`;
/**
 * Returns an SQL expression for the whole milliseconds between two times. `/` would yield a DECIMAL, which arrives as a
 * string.
 */
export const milliseconds = (from: string, to: string): string => `${MICROSECONDS(from, to)} DIV 1000`;
export const EPOCH = `TIMESTAMP'1970-01-01 00:00:00'`;
/** The server clock in µs since 1970. */
export const CLOCK = MICROSECONDS(EPOCH, NOW);
