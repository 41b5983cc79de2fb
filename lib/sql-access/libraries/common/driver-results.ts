/** Accepts `{ rows }`, mysql2's `[rows, fields]`, or the rows themselves. */
export function driverRows(result: unknown): unknown {
  if (!Array.isArray(result)) return (Object(result) as { rows?: unknown }).rows;
  return Array.isArray(result[0]) ? result[0] : result;
}

/** Accepts mysql2's `[header, fields]`, or the header. */
export function affectedRows(result: unknown): unknown {
  return (Object(Array.isArray(result) ? result[0] : result) as { affectedRows?: unknown }).affectedRows;
}
