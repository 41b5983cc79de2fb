/**
 * Does `work` with a signal that aborts after `limit` ms, or with `signal`.
 *
 * `AbortSignal.timeout()` is no help here: on Node 20, one that only `AbortSignal.any()` refers to may be garbage, and then never aborts.
 */
export async function within<T>(
  limit: number,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const end = new AbortController();
  const timer = setTimeout(() => end.abort(), limit);
  try {
    return await work(AbortSignal.any([signal, end.signal]));
  } finally {
    clearTimeout(timer);
  }
}
