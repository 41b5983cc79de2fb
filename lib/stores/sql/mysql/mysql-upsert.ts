import { EPOCH, later, NOW, text, TOKEN_ROWS } from '../../../sql-access/mysql-fragments.js';

export const LABEL = `LEFT(${text('@label')}, 255)`;

export const placeholderRow = (id: string): string =>
  `(${id}, ${TOKEN_ROWS.floor}, ${text('@key')}, '', NULL, '', ${NOW}, ${EPOCH})`;

/** @param owner an SQL expression, which yields `''` if the owner may not take a free key */
export const leaseRow = (owner: string): string =>
  `(@id, ${TOKEN_ROWS.next}, '', ${LABEL}, NULL, ${owner}, ${NOW}, ${later('@ttl')})`;

/**
 * Builds the statement that inserts the rows of keys, takes over expired ones, or extends those of the same owners.
 *
 * Each key gets two rows. A placeholder locks the key's row and raises the counter (see {@link TOKEN_ROWS}), and the
 * lease follows. So the token is issued while the key is locked, and a waiting acquisition holds nothing that other
 * keys need. A placeholder may stay behind, so it expires in 1970: a clock that steps back cannot revive it.
 *
 * Each assignment sees the earlier ones, except in MariaDB's SIMULTANEOUS_ASSIGNMENT mode. `expires_at` is assigned
 * last, so that the condition has the same value either way.
 *
 * @param rows all placeholders, and then all leases, because the server reserves every token at the first lease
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
