import { createHash } from 'node:crypto';
import type { EntryRequest } from '../queue-dialect.js';
import { MAX_STORED_KEY_LENGTH } from '../queue-entry.js';

/**
 * A parsed entry name: `OWNER-SEQUENCE`, or `OWNER-LIMIT-SEQUENCE` for a shared lock. The owner is part of the name, so
 * that the node can be found after a create whose reply was lost.
 */
export interface EntryName {
  readonly name: string;
  readonly owner: string;
  /** The maximum number of holders, including this one. In the name, 0 means unlimited. */
  readonly limit: number;
  readonly sequence: number;
}

/** Returns the node name of a key: its SHA-256 in 43 base64url characters, so that any key is a valid name. */
export function keyNode(key: string): string {
  return createHash('sha256').update(key, 'utf8').digest('base64url');
}

/** Serializes an entry's data, which is read by operators and by `inspect()`. */
export function entryValue(label: string, key: string): Buffer {
  return Buffer.from(JSON.stringify({ label, key: key.slice(0, MAX_STORED_KEY_LENGTH) }));
}

/** Returns the entries among a node's children in arrival order, and ignores other nodes. */
export function queueOf(children: readonly string[]): EntryName[] {
  return children.flatMap((name) => parse(name) ?? []).sort(inOrder);
}

function parse(name: string): EntryName | undefined {
  const [, owner, limit = '1', sequence] = /^([0-9a-f]{32})-(?:(\d+)-)?(-?\d{9,10})$/.exec(name) ?? [];
  return owner === undefined
    ? undefined
    : { name, owner, limit: Number(limit) || Infinity, sequence: Number(sequence) };
}

/** Returns the name prefix of a new entry. The server appends the sequence number. */
export function namePrefix({ owner, mode: { limit } }: Pick<EntryRequest, 'owner' | 'mode'>): string {
  return limit === 1 ? `${owner}-` : `${owner}-${Number.isFinite(limit) ? limit : 0}-`;
}

/**
 * Compares by 32-bit difference, which stays correct when the server's counter wraps from 2147483647 to -2147483648.
 */
function inOrder(a: EntryName, b: EntryName): number {
  return (a.sequence - b.sequence) | 0;
}
