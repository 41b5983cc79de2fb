// The keys under which records are stored.

/** The operation of every `header()` key. It cannot collide with a name, because no name is empty. */
export const HEADER_OPERATION = '';

/** A key of `run()`, which has no operation, cannot have this prefix: `checkKey()` takes it for a placeholder. */
export const recordKeyOf = (operation: string | undefined, key: string): string =>
  operation === undefined ? key : `<operation>:${JSON.stringify([operation, key])}`;

/** @param scope `null` for `'global'` */
export const headerKeyOf = (route: string, scope: string | null, value: string): string =>
  JSON.stringify([route, scope, value]);
