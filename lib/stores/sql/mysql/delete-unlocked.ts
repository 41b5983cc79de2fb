/**
 * Returns a statement that deletes up to `limit` rows that match `condition`, and skips those that another transaction
 * has locked. Without a limit, MySQL would merge the subquery into the DELETE, which waits for locked rows.
 */
export function deleteUnlocked(table: string, primaryKey: string, condition: string, limit: string): string {
  return `
    DELETE ${table} FROM (
      SELECT ${primaryKey} FROM ${table} AS scanned WHERE ${condition} LIMIT ${limit} FOR UPDATE SKIP LOCKED
    ) AS unlocked STRAIGHT_JOIN ${table} FORCE INDEX (PRIMARY) ON ${table}.${primaryKey} = unlocked.${primaryKey}`;
}
