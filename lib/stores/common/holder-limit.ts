/**
 * Returns how many requests at the front of a queue hold the key together, given the limit of each. No holder's limit
 * may be exceeded, and shared holders admit only each other. Redis has the same rule in Lua.
 */
export function holdersIn(limits: readonly number[]): number {
  let smallest = Infinity;
  const firstBlocked = limits.findIndex((limit, index) => {
    smallest = Math.min(smallest, limit);
    return index >= smallest || (limit === Infinity) !== (limits[0] === Infinity);
  });
  return firstBlocked < 0 ? limits.length : firstBlocked;
}

export function hasRoom(holders: readonly { readonly limit: number }[], limit: number): boolean {
  return holdersIn([...holders.map((holder) => holder.limit), limit]) > holders.length;
}

/**
 * Returns the entries ahead of a request, one of which must leave before it is admitted. Only the nearest that suffice
 * to block it are returned, so that a release wakes few waiters.
 */
export function blockersOf<T extends { readonly limit: number }>(ahead: readonly T[], limit: number): T[] {
  let smallest = limit;
  for (const [distance, entry] of ahead.toReversed().entries()) {
    if (!hasRoom([entry], limit)) return [entry];
    smallest = Math.min(smallest, entry.limit);
    if (distance + 1 >= smallest) return ahead.slice(-(distance + 1));
  }
  return [];
}
