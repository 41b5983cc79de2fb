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
