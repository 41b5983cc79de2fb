export function chunksOf<T>(items: readonly T[], size: number): T[][] {
  const chunks: T[][] = [];
  for (let from = 0; from < items.length; from += size) chunks.push(items.slice(from, from + size));
  return chunks;
}

/** Runs `work` concurrently on chunks, and returns the results in item order. */
export async function inChunks<T, R>(
  items: readonly T[],
  size: number,
  work: (chunk: readonly T[]) => Promise<R[]>,
): Promise<R[]> {
  return (await Promise.all(chunksOf(items, size).map((chunk) => work(chunk)))).flat();
}

/** Like {@link inChunks}, for groups. */
export async function inGroups<T, R>(
  items: readonly T[],
  groupOf: (item: T) => unknown,
  work: (group: readonly T[]) => Promise<R[]>,
): Promise<R[]> {
  const groups = Map.groupBy(items.keys(), (index) => groupOf(items[index] as T));
  if (groups.size < 2) return work(items);
  const results = new Array<R>(items.length);
  const runGroup = async (indices: readonly number[]): Promise<void> => {
    const groupResults = await work(indices.map((index) => items[index] as T));
    groupResults.forEach((result, at) => (results[indices[at] as number] = result));
  };
  await Promise.all([...groups.values()].map(runGroup));
  return results;
}
