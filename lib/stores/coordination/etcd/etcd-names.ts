import { hash, randomBytes } from 'node:crypto';
import { MAX_LISTED_KEY_LENGTH } from '../../../core/keys/listed-key.js';
import type { EntryRequest } from '../queue-dialect.js';
import { fieldsOf } from '../queue-entry.js';

/** `end` is exclusive. */
export interface KeyRange {
  readonly start: Buffer;
  readonly end: Buffer;
}

/**
 * Builds etcd keys: `prefix/HASH/LEASE.GENERATION.NUMBER` for an entry, where HASH is the SHA-256 of the lock key, and
 * `prefix/sessions/LEASE` for a session's marker.
 */
export class EtcdNames {
  constructor(private readonly prefix: string) {}

  entry(key: string, lease: string, generation: number, number: number): string {
    return `${this.#folder(key)}${lease}.${generation}.${number}`;
  }

  queue(key: string): KeyRange {
    return rangeOf(this.#folder(key));
  }

  /** Returns `undefined` if the name is no entry of this prefix. */
  queueOf(name: Buffer): KeyRange | undefined {
    const [, hash] = /^\/([0-9a-f]{64})\/[^/]*$/.exec(String(name).slice(this.prefix.length)) ?? [];
    return hash === undefined ? undefined : rangeOf(`${this.prefix}/${hash}/`);
  }

  /**
   * The range of all queues. Hexadecimal hashes sort before `sessions`, so it excludes the session markers. A longer
   * prefix, such as `app/billing` below `app`, can lie within it.
   */
  get all(): KeyRange {
    return { start: Buffer.from(`${this.prefix}/0`), end: Buffer.from(`${this.prefix}/g`) };
  }

  session(lease: string): string {
    return `${this.prefix}/sessions/${lease}`;
  }

  /** Returns the name that is deleted to make a session check its entries. */
  eviction(lease: string): string {
    return `${this.session(lease)}/evicted`;
  }

  #folder(key: string): string {
    return `${this.prefix}/${hash('sha256', key)}/`;
  }
}

function rangeOf(folder: string): KeyRange {
  // '0' is the byte after '/'.
  return { start: Buffer.from(folder), end: Buffer.from(`${folder.slice(0, -1)}0`) };
}

export function newLeaseId(): string {
  return String(randomBytes(8).readBigUInt64BE() >> 1n);
}

/** Serializes an entry's value. The limit is omitted if it is 1, and 0 means unlimited. */
export function entryValue({ key, owner, label, mode }: Omit<EntryRequest, 'wait' | 'signal'>): string {
  const limit = mode.limit === 1 ? undefined : Number.isFinite(mode.limit) ? mode.limit : 0;
  return JSON.stringify({ key: key.slice(0, MAX_LISTED_KEY_LENGTH), owner, label, limit });
}

/** Returns an entry's holder limit. An unknown format, such as that of a later release, counts as exclusive. */
export function limitOf({ key: name, value }: { readonly key: Buffer; readonly value: Buffer }): number {
  // Each acquisition reads all entries ahead of it, so parse only those that have a limit.
  if (!value.includes('"limit"')) return 1;
  const { key, owner, label, limit, ...others } = fieldsOf(value);
  if (typeof limit !== 'number' || !Number.isInteger(limit) || limit < 0) return 1;
  // Any other field may restrict who can share the key.
  const hasKnownFields =
    Object.keys(others).length === 0 && [key, owner, label].every((each) => typeof each === 'string');
  return hasKnownFields && /\/[0-9a-f]{64}\/\d+\.\d+\.\d+$/.test(String(name)) ? limit || Infinity : 1;
}
