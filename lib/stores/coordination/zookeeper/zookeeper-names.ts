import { hash } from 'node:crypto';
import { MAX_LISTED_KEY_LENGTH } from '../../../core/keys/listed-key.js';
import type { EntryRequest } from '../queue-dialect.js';

/**
 * The first unusable sequence number. The server's counter sticks at 2^31 - 1: it then repeats that number, and gives
 * negative ones to concurrent requests.
 * @see `PrepRequestProcessor.pRequest2TxnCreate()` and `DataTree.createNode()` in ZooKeeper
 */
const SEQUENCE_END = 2_147_000_000;

/**
 * A parsed entry name: `OWNER-SEQUENCE`, or `OWNER-LIMIT-SEQUENCE` for a shared lock. The owner identifies the node
 * after a lost reply. Any other name, such as one of a later release, is an exclusive entry.
 */
export interface EntryName {
  readonly name: string;
  readonly owner: string;
  /** The maximum number of holders. In the name, 0 means unlimited. */
  readonly limit: number;
  /** `undefined` if the name does not tell the entry's place in the queue. */
  readonly sequence: number | undefined;
}

/** Hashes the key, so that any key is a valid node name. */
export function keyNode(key: string): string {
  return hash('sha256', key, 'base64url');
}

export function isKeyNode(name: string): boolean {
  return /^[\w-]{43}$/.test(name);
}

export function entryValue(label: string, key: string): Buffer {
  return Buffer.from(JSON.stringify({ label, key: key.slice(0, MAX_LISTED_KEY_LENGTH) }));
}

export function parseEntryName(name: string): EntryName {
  const [, owner, limit = '1', digits] = /^([0-9a-f]{32})-(?:(0|[1-9]\d{0,20})-)?(-?\d{9,10})$/.exec(name) ?? [];
  if (owner === undefined) return { name, owner: name, limit: 1, sequence: undefined };
  const number = Number(digits);
  const sequence = number >= 0 && number < SEQUENCE_END ? number : undefined;
  return { name, owner, limit: Number(limit) || Infinity, sequence };
}

/** The server appends the sequence number. */
export function namePrefix({ owner, mode: { limit } }: Pick<EntryRequest, 'owner' | 'mode'>): string {
  return limit === 1 ? `${owner}-` : `${owner}-${Number.isFinite(limit) ? limit : 0}-`;
}
