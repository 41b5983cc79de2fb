import { createHmac, randomBytes } from 'node:crypto';
import { modeOf, type LockMode } from '../core/contract/index.js';
import type { LockHolder, LockInspection } from '../core/runtime/inspection.js';

/** The name of a lock on the page. */
export interface ShownName {
  readonly name: string;
  /** What `name` is: the key, its template if keys are hidden, or a hash if the template is unknown too. */
  readonly shows: 'key' | 'template' | 'hash';
}

/**
 * A holder as sent to the page. Times are in milliseconds, and `null` means that the store does not record the value.
 */
export interface ShownHolder {
  readonly holder: string | null;
  readonly age: number | null;
  readonly remaining: number | null;
  /** The fencing token as a string, because JSON numbers cannot represent it exactly. */
  readonly token: string | null;
}

export interface LockRow extends ShownName, ShownHolder {
  /** An identifier that is stable across refreshes. */
  readonly id: string;
  readonly mode: LockMode['kind'];
  /** The maximum number of concurrent holders, or `null` if unlimited. */
  readonly limit: number | null;
  readonly holders: readonly ShownHolder[];
  readonly waiters: number | null;
  readonly localWaiters: number;
}

const SECRET = randomBytes(32);

/** Hashes a key with a per-process secret, so that the key cannot be recovered by hashing guesses. */
export function hashOf(key: string): string {
  return createHmac('sha256', SECRET).update(key).digest('hex').slice(0, 12);
}

export function lockRow(lock: LockInspection, name: ShownName): LockRow {
  const { key, store, limit, holders, waiters, localWaiters } = lock;
  return {
    id: hashOf(`${store}\n${key}`),
    ...name,
    ...shownHolder(lock),
    mode: modeOf(limit).kind,
    limit: limit === Infinity ? null : limit,
    holders: holders.map(shownHolder),
    waiters: waiters ?? null,
    localWaiters,
  };
}

export function shownHolder({ holder, age, remaining, fencingToken }: LockHolder): ShownHolder {
  return {
    holder: holder ?? null,
    age: age ?? null,
    remaining: remaining ?? null,
    token: fencingToken?.toString() ?? null,
  };
}
