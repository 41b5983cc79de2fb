import { hash } from 'node:crypto';

let last: { readonly key: string; readonly hash: Buffer } | undefined;

/** The 32 bytes compare exactly on every server, whatever the key's length and the collation. */
export function keyHash(key: string): Buffer {
  // The same key is usually hashed several times in a row.
  if (last?.key !== key) last = { key, hash: hash('sha256', key, 'buffer') };
  return last.hash;
}

/** etcd and ZooKeeper list as much of a key. */
const MAX_READABLE_LENGTH = 1_000;

/** Returns a key for display in a text column: truncated, and with NUL (which PostgreSQL rejects) replaced. */
export function readableKey(key: string): string {
  return key.replaceAll('\0', '\u{FFFD}').slice(0, MAX_READABLE_LENGTH);
}

/** Whether a listed key can be what {@link readableKey} has left of another one. */
export const mayBePartial = (key: string): boolean => key.length === MAX_READABLE_LENGTH || key.includes('\u{FFFD}');

/** Hexadecimal text is safe to inline in SQL. */
export const hexHash = (key: string): string => keyHash(key).toString('hex');
export const hexText = (key: string): string => Buffer.from(readableKey(key)).toString('hex');
