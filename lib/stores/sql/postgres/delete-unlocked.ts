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
