/** The code of the first cause that has one: `ECONNREFUSED`, `57P01`. A message may show a key or an address; a code does not. */
export function codeOf(cause: unknown): string | undefined {
  let error = cause;
  for (let depth = 0; depth < 5 && typeof error === 'object' && error !== null; depth += 1) {
    const { code, cause: next } = error as { code?: unknown; cause?: unknown };
    // Our own codes are known to the caller.
    if (typeof code === 'string' && /^[A-Z\d_]{3,40}$/.test(code) && !code.startsWith('LOCK_')) return code;
    error = next;
  }
  return undefined;
}
