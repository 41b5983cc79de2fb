/** PostgreSQL, MySQL, etcd and ZooKeeper identify a key by its hash, and keep only its start for listings. */
export const MAX_LISTED_KEY_LENGTH = 1_000;

/** Returns a key for display in a text column: truncated, and with NUL (which PostgreSQL rejects) replaced. */
export function readableKey(key: string): string {
  return key.replaceAll('\0', '\u{FFFD}').slice(0, MAX_LISTED_KEY_LENGTH);
}

/** Whether a listed key can be what {@link readableKey} has left of another one. */
export const mayBePartial = (key: string): boolean => key.length === MAX_LISTED_KEY_LENGTH || key.includes('\u{FFFD}');
