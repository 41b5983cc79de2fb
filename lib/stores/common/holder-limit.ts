/**
 * The admission rule of all lock modes: a key may have no more holders than the limit of each of them allows, and
 * shared holders admit only each other. Redis applies it in Lua.
 *
 * @param limits the limit of each request, in queue order
 * @returns how many requests at the front of the queue hold the key together
 */
export function holdersIn(limits: readonly number[]): number {
  let smallest = Infinity;
  const firstBlocked = limits.findIndex((limit, index) => {
    smallest = Math.min(smallest, limit);
    return index >= smallest || (limit === Infinity) !== (limits[0] === Infinity);
  });
  return firstBlocked < 0 ? limits.length : firstBlocked;
}

/** Whether a request with `limit` can join the current holders. */
export function hasRoom(holders: readonly { readonly limit: number }[], limit: number): boolean {
  return holdersIn([...holders.map((holder) => holder.limit), limit]) > holders.length;
}

/**
 * Returns the entries ahead of a request with `limit`, at least one of which must leave before it can be admitted;
 * empty if it is admitted. Only the nearest entries that suffice to block it are returned, so that a release wakes few
 * waiters.
 */
export function blockersOf<T extends { readonly limit: number }>(ahead: readonly T[], limit: number): T[] {
  let smallest = limit;
  for (const [distance, entry] of [...ahead].reverse().entries()) {
    if (!hasRoom([entry], limit)) return [entry];
    smallest = Math.min(smallest, entry.limit);
    if (distance + 1 >= smallest) return ahead.slice(-(distance + 1));
  }
  return [];
}
