/**
 * The admission rule of all lock modes: a key may have no more holders than the limit of each of them allows, and shared holders admit only
 * each other. Redis applies it in Lua.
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
 * Returns the entries ahead in a queue of which at least one must go before a request with `limit` can be admitted. These are the nearest
 * ones that suffice to keep it out, so that a release concerns few waiters however long the queue is. Empty if it is admitted.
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
