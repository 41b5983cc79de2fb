import { createHmac, randomBytes } from 'node:crypto';
import { modeOf, type LockMode } from '../core/contract/index.js';
import type { LockHolder, LockInspection } from '../core/lock.inspection.js';

/** What a lock is called on the page. */
export interface ShownName {
  readonly name: string;
  /** `key`: the key itself. `template`: what it was made from. `hash`: neither may be shown or is known. */
  readonly shows: 'key' | 'template' | 'hash';
}

/** A holder as the page gets it. Times are ms; `null`: the store does not keep it. */
export interface ShownHolder {
  readonly holder: string | null;
  readonly age: number | null;
  readonly remaining: number | null;
  /** A text: it is too large for a number of JSON. */
  readonly token: string | null;
}

export interface LockRow extends ShownName, ShownHolder {
  /** Tells this lock from others between two refreshes. */
  readonly id: string;
  readonly mode: LockMode['kind'];
  /** How many may hold it together; `null`: any number. */
  readonly limit: number | null;
  readonly holders: readonly ShownHolder[];
  readonly waiters: number | null;
  readonly localWaiters: number;
}

const SECRET = randomBytes(32);

/** Not to be undone by trying keys, unlike a plain hash. Another process gives another one. */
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
