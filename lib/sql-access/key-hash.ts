import { hash } from 'node:crypto';
import { readableKey } from '../core/keys/listed-key.js';

let last: { readonly key: string; readonly hash: Buffer } | undefined;

/** The 32 bytes compare exactly on every server, whatever the key's length and the collation. */
export function keyHash(key: string): Buffer {
  // The same key is usually hashed several times in a row.
  if (last?.key !== key) last = { key, hash: hash('sha256', key, 'buffer') };
  return last.hash;
}

/** Hexadecimal text is safe to inline in SQL. */
export const hexHash = (key: string): string => keyHash(key).toString('hex');
export const hexText = (key: string): string => Buffer.from(readableKey(key)).toString('hex');
