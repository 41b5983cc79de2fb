/**
 * Runs `work` with a signal that aborts after `limit` ms, or when `signal` does.
 *
 * It avoids `AbortSignal.timeout()`: on Node 20, a signal referenced only by `AbortSignal.any()` can be
 * garbage-collected and never abort.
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
