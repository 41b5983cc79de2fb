// The keys under which records are stored.

/** The operation of every `header()` key. No name is empty, so its records cannot be those of a named operation. */
export const HEADER_OPERATION = '';

/**
 * No key of `run()` can start like that of an operation, because `checkKey()` takes the prefix for a placeholder.
 *
 * @param operation `undefined` for `run()`
 */
export const recordKeyOf = (operation: string | undefined, key: string): string =>
  operation === undefined ? key : `<operation>:${JSON.stringify([operation, key])}`;

/**
 * Returns the key of a call under `header()`.
 *
 * @param scope `null` for `'global'`
 */
export const headerKeyOf = (route: string, scope: string | null, value: string): string =>
  JSON.stringify([route, scope, value]);
