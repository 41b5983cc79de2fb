/**
 * Returns the first error code in a chain of causes, such as `ECONNREFUSED` or `57P01`. Unlike a message, a code cannot
 * reveal a key or an address.
 */
export function codeOf(cause: unknown): string | undefined {
  let error = cause;
  for (let depth = 0; depth < 5 && typeof error === 'object' && error !== null; depth += 1) {
    const { code, cause: next } = error as { code?: unknown; cause?: unknown };
    // Skips this package's own codes, which the caller already has.
    if (typeof code === 'string' && /^[A-Z\d_]{3,40}$/.test(code) && !code.startsWith('LOCK_')) return code;
    error = next;
  }
  return undefined;
}
