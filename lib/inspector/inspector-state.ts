// The JSON that the page receives on each refresh.
import { hash } from 'node:crypto';
import { holdersOf, modeOf, type ListedKey, type LockMode, type StoreHolder } from '../core/contract/index.js';
import type { WaitingCalls } from '../core/engine/key-admin.js';
import type { StoreName } from '../core/engine/reporting/lock-telemetry.js';
import { readableKey } from '../core/keys/index.js';
import { ownersOf, toHolder } from '../core/runtime/inspection.js';
import type { JobProgress } from '../jobs/durable/job-inspection.js';
import type { JobStatus } from '../jobs/job-operations.js';
import type { KnownJob, LastTick } from './job-history.js';
import type { RecentTemplate } from './recent-events.js';

export interface InspectorState {
  readonly instance: string;
  readonly keys: boolean;
  readonly stores: readonly ShownStore[];
  /** Since the oldest read from a store, in ms. */
  readonly age: number;
  readonly locks: LocksPage | Unavailable;
  readonly leaders: readonly ShownLeader[];
  readonly moreLeaders: boolean;
  readonly jobs: readonly ShownJob[];
  readonly moreJobs: boolean;
  readonly minutes: number;
  readonly recent: readonly RecentTemplate[];
}

export interface ShownStore extends StoreName {
  readonly notifiesHolders: boolean;
}

export interface ShownName {
  readonly name: string;
  /** While keys are hidden, `name` is the template or else a hash. */
  readonly shows: 'key' | 'template' | 'hash';
}

/** Times are in ms. `null` means that the store does not record the value. */
export interface ShownHolder {
  readonly holder: string | null;
  readonly age: number | null;
  readonly remaining: number | null;
  /** A string, because JSON numbers are not exact enough. */
  readonly token: string | null;
}

interface LockRow extends ShownName, ShownHolder {
  /** The same on each refresh and each instance. */
  readonly id: string;
  readonly isPartial: boolean;
  readonly mode: LockMode['kind'];
  /** `null` if unlimited. */
  readonly limit: number | null;
  readonly holders: readonly ShownHolder[];
  /** What a release must name. `null` if the store does not identify holders. */
  readonly acquisitions: readonly string[] | null;
  readonly waiting: WaitingCalls;
}

export interface HeldLock extends ListedKey {
  readonly id: string;
  /** Whether the store has listed only a part of the key, which may equal another key. */
  readonly isPartial: boolean;
  readonly waiting: WaitingCalls;
}

export interface LocksPage {
  readonly rows: readonly LockRow[];
  readonly page: number;
  readonly pages: number;
  readonly total: number;
  /** The sum over all pages. */
  readonly waiting: WaitingCalls;
  /** Whether the listing reached its limit. */
  readonly more: boolean;
  /** Whether the store cannot list, so that `prefix` was taken as a whole key. */
  readonly unlisted: boolean;
}

/** While its store is `unavailable`, a row has only what this instance knows. */
interface SideRow extends Partial<Unavailable> {
  readonly name: string;
  readonly store: string;
}

export interface ShownLeader extends SideRow {
  /** `null` if nobody leads. */
  readonly holder?: ShownHolder | null;
}

/** Times are in ms since the epoch, and ages in ms. */
export interface ShownJob extends SideRow {
  readonly lastTick: LastTick | null;
  /** `null` unless this instance schedules the job with a decorator. */
  readonly nextTick: number | null;
  readonly lastFailure: NonNullable<KnownJob['lastFailure']> | null;
  /** The runs on this instance, and the age of the oldest. */
  readonly ownRuns: { readonly count: number; readonly age: number } | null;
  /** The holder of the job's lock, if its runs take one. */
  readonly running?: ShownHolder | null;
  /** Only a durable job has this and `status`. */
  readonly progress?: JobProgress;
  readonly status?: Omit<JobStatus, 'key' | 'store'> & { readonly isKeyHidden: boolean };
}

/** Has an error code, because a message could reveal an address. */
export interface Unavailable {
  readonly unavailable: string;
}

/** `key` is the key that the typed text has turned out to mean. */
export interface Reply<Outcome> {
  readonly outcome: Outcome;
  readonly key?: string;
}

/** This much of a key is the same in a listing and in an inspection. */
const LISTED_KEY_LENGTH = 256;

/** Names an acquisition alike on every instance. The random owner token keeps the name from revealing the key. */
export function acquisitionOf(store: string, key: string, owner: string): string {
  const acquisition = JSON.stringify([store, readableKey(key).slice(0, LISTED_KEY_LENGTH), owner]);
  return hash('sha256', acquisition, 'base64url').slice(0, 12);
}

export function lockRow(store: string, lock: HeldLock, name: ShownName): LockRow {
  const { id, key, isPartial, limit = 1, waiting } = lock;
  return {
    id,
    isPartial,
    ...name,
    ...shownHolder(lock),
    mode: modeOf(limit).kind,
    limit: limit === Infinity ? null : limit,
    holders: holdersOf(lock).map(shownHolder),
    acquisitions: ownersOf(lock)?.map((owner) => acquisitionOf(store, key, owner)) ?? null,
    waiting,
  };
}

export function shownHolder(found: StoreHolder): ShownHolder {
  const { holder = null, age = null, remaining = null, fencingToken } = toHolder(found);
  return { holder, age, remaining, token: fencingToken?.toString() ?? null };
}
