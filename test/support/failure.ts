/** Resolves with the error of `promise`, and rejects if it succeeds. */
export function failureOf(promise: Promise<unknown>): Promise<Error & { code?: string; retryable?: boolean }> {
  return promise.then(
    () => Promise.reject(new Error('it did not fail')),
    (error: unknown) => error as Error,
  );
}

/** Returns the `code` of an error. */
export const codeOf = (error: unknown): unknown => (error as { code?: unknown }).code;
