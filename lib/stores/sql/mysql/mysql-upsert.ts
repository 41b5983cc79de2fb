// The parts of the statement that acquires keys. Their named parameters are those of `LockStatements`.
import { EPOCH, later, NOW, text, TOKEN_ROWS } from '../../../sql-access/mysql-fragments.js';

export const LABEL = `LEFT(${text('@label')}, 255)`;

export const placeholderRow = (id: string): string =>
  `(${id}, ${TOKEN_ROWS.floor}, ${text('@key')}, '', NULL, '', ${NOW}, ${EPOCH})`;

/** @param owner an SQL expression for the owner, or for `''` if it may not take a free key */
export const leaseRow = (owner: string): string =>
  `(@id, ${TOKEN_ROWS.next}, '', ${LABEL}, NULL, ${owner}, ${NOW}, ${later('@ttl')})`;

/**
 * Builds the statement that inserts the rows of keys, takes over expired ones, or extends those of the same owners.
 *
 * It writes two rows for each key. The first is an expired placeholder: it locks the key's row, and raises the counter
 * to the clock (see {@link TOKEN_ROWS}). The second is the lease. So the token is issued while the key is locked, and
 * an acquisition of one key that waits for its row holds nothing that other keys need. If the key is free but has
 * waiters, the placeholder stays until the next acquisition or sweep. It expired in 1970, so a clock that steps back
 * cannot turn it into a lease.
 *
 * Assignments run from left to right and see earlier assignments, except in MariaDB's SIMULTANEOUS_ASSIGNMENT mode. The
 * condition has the same value either way, because `expires_at` is assigned last.
 *
 * @param rows all placeholders, and then all leases: the server reserves the tokens of the whole statement at its first
 *   lease
 * @param owner an SQL expression for the owner that requests the row
 */
export function upsert(table: string, rows: readonly string[], owner: string): string {
  const expired = `expires_at <= ${NOW}`;
  const isLease = `VALUES(expires_at) > ${NOW}`;
  const wins = `${isLease} AND IF(${expired}, VALUES(owner) <> '', owner = ${owner})`;
  return `
    INSERT INTO ${table} (id, fence, lock_key, label, holders, owner, acquired_at, expires_at) VALUES ${rows.join(', ')}
    ON DUPLICATE KEY UPDATE
      fence = GREATEST(fence, IF(
        ${isLease},
        LAST_INSERT_ID(IF(${wins}, IF(${expired}, VALUES(fence), fence), 0)),
        IF(${expired}, VALUES(fence), 0)
      )),
      acquired_at = IF(${wins}, VALUES(acquired_at), acquired_at),
      label = IF(${wins}, VALUES(label), label),
      holders = IF(${wins}, VALUES(holders), holders),
      owner = IF(${wins}, ${owner}, owner),
      expires_at = IF(${wins}, VALUES(expires_at), expires_at)`;
}
