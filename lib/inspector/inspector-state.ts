// The JSON that the page receives on each refresh.
import { hash } from 'node:crypto';
import { holdersOf, modeOf, type ListedKey, type LockMode, type StoreHolder } from '../core/contract/index.js';
import type { WaitingCalls } from '../core/engine/key-admin.js';
import type { StoreName } from '../core/engine/reporting/lock-telemetry.js';
import { ownersOf, toHolder } from '../core/runtime/inspection.js';
import type { JobProgress } from '../jobs/durable/job-inspection.js';
import type { JobStatus } from '../jobs/job-operations.js';
import { readableKey } from '../sql-access/key-hash.js';
import type { KnownJob, LastTick } from './job-history.js';
import type { RecentTemplate } from './recent-events.js';

export interface InspectorState {
  /** The instance that served the request. */
  readonly instance: string;
  /** Whether keys are shown. */
  readonly keys: boolean;
  readonly stores: readonly ShownStore[];
  /** The time since the oldest part of this state was read from its store, in ms. */
  readonly age: number;
  readonly locks: LocksPage | Unavailable;
  readonly leaders: readonly ShownLeader[];
  /** Whether there are more elections than `leaders` lists. */
  readonly moreLeaders: boolean;
  readonly jobs: readonly ShownJob[];
  /** Whether more jobs were named at run time than `jobs` lists. */
  readonly moreJobs: boolean;
  readonly minutes: number;
  readonly recent: readonly RecentTemplate[];
}

export interface ShownStore extends StoreName {
  /** Whether a holder hears of a release at once. */
  readonly notifiesHolders: boolean;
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
  /** The same on each refresh and each instance. */
  readonly id: string;
  readonly isPartial: boolean;
  readonly mode: LockMode['kind'];
  /** The maximum number of concurrent holders, or `null` if unlimited. */
  readonly limit: number | null;
  readonly holders: readonly ShownHolder[];
  /** What a release has to name. `null` if the store does not tell one holder from the next. */
  readonly acquisitions: readonly string[] | null;
  readonly waiting: WaitingCalls;
}

/** A held key, with the calls that waited for it when it was read. */
export interface HeldLock extends ListedKey {
  readonly id: string;
  /** Whether the store has listed only a part of the key, which may then equal another key. */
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
  /** Whether the listing reached its limit, so that more locks may be held. */
  readonly more: boolean;
  /** Whether the store cannot list its keys, so that `prefix` was looked up as a whole key. */
  readonly unlisted: boolean;
}

/** A row beside the locks. While its store is `unavailable`, it has only what this instance knows. */
interface SideRow extends Partial<Unavailable> {
  readonly name: string;
  readonly store: string;
}

export interface ShownLeader extends SideRow {
  /** `null` if nobody leads. */
  readonly holder?: ShownHolder | null;
}

/** A job, as the instance that served the request knows it. Times are in milliseconds since the epoch. */
export interface ShownJob extends SideRow {
  /** `null` if no tick was due since the instance started. */
  readonly lastTick: LastTick | null;
  /** `null` if the instance does not schedule the job, or the job is named at run time. */
  readonly nextTick: number | null;
  /** While keys are hidden, so is its error. */
  readonly lastFailure: NonNullable<KnownJob['lastFailure']> | null;
  /** The runs in progress on this instance, and the age of the oldest. */
  readonly ownRuns: { readonly count: number; readonly age: number } | null;
  /** The instance that is running the job. Set only for jobs that hold a lock during a run. */
  readonly running?: ShownHolder | null;
  /** Set only for durable jobs. */
  readonly progress?: JobProgress;
  /** Set only for durable jobs. While keys are hidden, so are the errors of the failed ticks. */
  readonly status?: Omit<JobStatus, 'key' | 'store'> & { readonly isKeyHidden: boolean };
}

/**
 * Replaces data that the store failed to return. It carries an error code, because a message could reveal an address.
 */
export interface Unavailable {
  readonly unavailable: string;
}

/** The response to an action. `key` is the key that the typed text has turned out to mean, as the page shows keys. */
export interface Reply<Outcome> {
  readonly outcome: Outcome;
  readonly key?: string;
}

/** This much of a key is the same in a listing and in an inspection. */
const LISTED_KEY_LENGTH = 256;

/**
 * Names an owner's acquisition of a key in a store. Every instance computes the same name, and it reveals neither the
 * key nor the owner token, which is random.
 */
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
