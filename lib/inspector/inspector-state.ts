// The JSON that the page receives on each refresh.
import { createHmac, randomBytes } from 'node:crypto';
import { modeOf, type LockMode } from '../core/contract/index.js';
import type { StoreName } from '../core/engine/reporting/lock-telemetry.js';
import type { LockHolder, LockInspection } from '../core/runtime/inspection.js';
import type { JobProgress } from '../core/runtime/job-inspection.js';
import type { LastTick } from './job-history.js';
import type { RecentTemplate } from './recent-events.js';

export interface InspectorState {
  /** The instance that served the request. */
  readonly instance: string;
  /** Whether keys are shown. */
  readonly keys: boolean;
  readonly stores: readonly StoreName[];
  readonly locks: LocksPage | Unavailable;
  readonly leaders: readonly ShownLeader[] | Unavailable;
  /** Whether there are more elections than `leaders` lists. */
  readonly moreLeaders: boolean;
  readonly jobs: readonly ShownJob[] | Unavailable;
  /** Whether more jobs were named at run time than `jobs` lists. */
  readonly moreJobs: boolean;
  readonly minutes: number;
  readonly recent: readonly RecentTemplate[];
}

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

interface LockRow extends ShownName, ShownHolder {
  /** An identifier that is stable across refreshes. */
  readonly id: string;
  readonly mode: LockMode['kind'];
  /** The maximum number of concurrent holders, or `null` if unlimited. */
  readonly limit: number | null;
  readonly holders: readonly ShownHolder[];
  readonly waiters: number | null;
  readonly localWaiters: number;
}

export interface LocksPage {
  readonly rows: readonly LockRow[];
  readonly page: number;
  readonly pages: number;
  readonly total: number;
  /** The number of waiters, summed over all pages. */
  readonly waiting: number;
  /** Whether the listing reached its limit, so that more locks may be held. */
  readonly more: boolean;
  /** Whether the store cannot list its keys, so that `prefix` was looked up as a whole key. */
  readonly unlisted: boolean;
}

/** The leader of an election. `holder` is `null` if there is none. */
export interface ShownLeader {
  readonly name: string;
  readonly holder: ShownHolder | null;
}

/** A job, as the instance that served the request knows it. Times are in milliseconds since the epoch. */
export interface ShownJob {
  readonly name: string;
  /** `null` if no tick was due since the instance started. */
  readonly lastTick: LastTick | null;
  /** `null` if the instance does not schedule the job, or the job is named at run time. */
  readonly nextTick: number | null;
  /** The instance that is running the job. Set only for jobs that hold a lock during a run. */
  readonly running?: ShownHolder | null;
  /** Set only for durable jobs. */
  readonly progress?: JobProgress;
}

/**
 * Replaces data that the store failed to return. It carries an error code, because a message could reveal an address.
 */
export interface Unavailable {
  readonly unavailable: string;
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
