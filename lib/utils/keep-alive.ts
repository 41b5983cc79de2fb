const MAX_TIMEOUT_MS = 2 ** 31 - 1;

/** Keeps the process alive until `promise` settles. Stores unref their timers, so Node could otherwise exit during start-up or shutdown. */
export async function keepAliveUntil<T>(promise: Promise<T>): Promise<T> {
  const timer = setTimeout(() => undefined, MAX_TIMEOUT_MS);
  try {
    return await promise;
  } finally {
    clearTimeout(timer);
  }
}
