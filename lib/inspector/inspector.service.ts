import { Inject, Injectable } from '@nestjs/common';
import type { StoreName } from '../core/engine/lock-telemetry.js';
import { codeOf, isLockError, LockErrorCode } from '../core/errors/index.js';
import type { LockInspection } from '../core/runtime/inspection.js';
import { LockService } from '../lock.service.js';
import { DeclaredLocks } from './declared-locks.js';
import { findLock } from './find-lock.js';
import { INSPECTOR_SETTINGS, type InspectorSettings } from './inspector-options.js';
import { JobHistory, type LastTick } from './job-history.js';
import { hashOf, lockRow, shownHolder, type LockRow, type ShownHolder, type ShownName } from './lock-row.js';
import { MINUTES, RecentEvents, type RecentTemplate } from './recent-events.js';
import { Snapshots } from './snapshots.js';

/** The largest `limit` that `LockService.list()` accepts. */
const MAX_LISTED_LOCKS = 10_000;
const PAGE_SIZE = 100;

type Compare = (a: LockInspection, b: LockInspection) => number;

/** Oldest first; locks of unknown age come last. */
const byAge: Compare = (a, b) => (b.age ?? -1) - (a.age ?? -1);
const ORDERS = {
  age: byAge,
  remaining: (a, b) => (a.remaining ?? Number.MAX_VALUE) - (b.remaining ?? Number.MAX_VALUE),
  waiters: (a, b) => waiting(b) - waiting(a) || byAge(a, b),
} satisfies Record<string, Compare>;

export type LockOrder = keyof typeof ORDERS;
export const LOCK_ORDERS = Object.keys(ORDERS) as readonly LockOrder[];

/** The query that the page sends on each refresh. */
export interface StateRequest {
  readonly store: string;
  /** A key prefix. While keys are hidden, it is a template prefix or a whole key. */
  readonly prefix: string;
  readonly order: LockOrder;
  /** The zero-based page number. */
  readonly page: number;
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

interface SearchResult extends Pick<LocksPage, 'more' | 'unlisted'> {
  readonly found: readonly LockInspection[];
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
  /** The instance that is running the job. Set only for jobs with `@WithoutOverlapping`. */
  readonly running?: ShownHolder | null;
}

/**
 * Replaces data that the store failed to return. It carries an error code, because a message could reveal an address.
 */
export interface Unavailable {
  readonly unavailable: string;
}

export interface InspectorState {
  /** The instance that served the request. */
  readonly instance: string;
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

/** Collects what the page shows. */
@Injectable()
export class InspectorService {
  private readonly snapshots = new Snapshots();

  constructor(
    @Inject(LockService) private readonly locks: LockService,
    @Inject(DeclaredLocks) private readonly declared: DeclaredLocks,
    @Inject(JobHistory) private readonly history: JobHistory,
    @Inject(RecentEvents) private readonly events: RecentEvents,
    @Inject(INSPECTOR_SETTINGS) private readonly settings: InspectorSettings,
  ) {}

  /** The stores, with the default store first. */
  get stores(): readonly StoreName[] {
    const first = this.locks.options().store;
    return this.locks.stores().toSorted((a, b) => Number(b.name === first) - Number(a.name === first));
  }

  async state(request: StateRequest): Promise<InspectorState> {
    const [locks, leaders, jobs] = await Promise.all([
      unlessUnavailable(this.page(request)),
      unlessUnavailable(this.snapshots.get('leaders', () => this.leaders())),
      unlessUnavailable(this.snapshots.get('jobs', () => this.jobs())),
    ]);
    const { instance } = this.locks;
    const { stores } = this;
    const { keys } = this.settings;
    const recent = this.events.recent();
    const moreLeaders = this.declared.moreElections;
    const moreJobs = this.history.isTruncated;
    return { instance, keys, stores, locks, leaders, moreLeaders, jobs, moreJobs, minutes: MINUTES, recent };
  }

  /** Discards cached results, so that the next `state()` reads from the stores. */
  refresh(): void {
    this.snapshots.clear();
  }

  private async page({ store, prefix, order, page }: StateRequest): Promise<LocksPage> {
    const name = JSON.stringify([store, prefix]);
    const { found, more, unlisted } = await this.snapshots.get(name, () =>
      this.settings.keys ? this.findByPrefix(store, prefix) : this.findByTemplate(store, prefix),
    );
    const pages = Math.max(1, Math.ceil(found.length / PAGE_SIZE));
    const shown = Math.min(page, pages - 1);
    const rows = found.toSorted(ORDERS[order]).slice(shown * PAGE_SIZE, (shown + 1) * PAGE_SIZE);
    return {
      rows: rows.map((lock) => lockRow(lock, this.nameOf(lock.key))),
      page: shown,
      pages,
      total: found.length,
      waiting: found.reduce((sum, lock) => sum + waiting(lock), 0),
      more,
      unlisted,
    };
  }

  private async findByPrefix(store: string, prefix: string): Promise<SearchResult> {
    try {
      const found = await this.locks.list({ store, prefix, limit: MAX_LISTED_LOCKS });
      return { found, more: found.length === MAX_LISTED_LOCKS, unlisted: false };
    } catch (error) {
      if (!isLockError(error, LockErrorCode.Options)) throw error;
      return { ...(await this.findByKey(store, prefix)), unlisted: true };
    }
  }

  /** Sends only a template's fixed text to the store as a prefix. Any other prefix would reveal keys one character at a time. */
  private async findByTemplate(store: string, search: string): Promise<SearchResult> {
    const { templates } = this.declared;
    if (search !== '' && !templates.hasPrefix(search)) return this.findByKey(store, search);
    const [fixed = ''] = search.split('<');
    const result = await this.findByPrefix(store, fixed);
    // A store may list in key order, which would place a hidden key between known ones.
    const found = result.found
      .filter(({ key }) => search === '' || key === search || templates.of(key)?.startsWith(search))
      .map((lock) => ({ lock, hash: hashOf(lock.key) }))
      .sort((a, b) => (a.hash < b.hash ? -1 : 1))
      .map(({ lock }) => lock);
    return { ...result, found };
  }

  private async findByKey(store: string, key: string): Promise<SearchResult> {
    const lock = await findLock(this.locks, store, key);
    return { found: lock === undefined ? [] : [lock], more: false, unlisted: false };
  }

  private nameOf(key: string): ShownName {
    if (this.settings.keys) return { name: key, shows: 'key' };
    const template = this.declared.templates.of(key);
    return template === undefined ? { name: hashOf(key), shows: 'hash' } : { name: template, shows: 'template' };
  }

  private leaders(): Promise<ShownLeader[]> {
    const leaders = [...this.declared.elections.values()].map(async ({ key, store }) => {
      const name = this.settings.keys || this.declared.templates.has(key) ? key : `hidden ${hashOf(key)}`;
      return { name, holder: await this.holder(key, store) };
    });
    return Promise.all(leaders);
  }

  private jobs(): Promise<ShownJob[]> {
    const jobs = this.history.list().map(async ({ key, job, lastTick, nextTick }) => ({
      name: this.settings.keys || job !== undefined ? key : `hidden ${hashOf(key)}`,
      lastTick: lastTick ?? null,
      nextTick: nextTick ?? null,
      ...(job?.withoutOverlapping && { running: await this.holder(key, job.store) }),
    }));
    return Promise.all(jobs);
  }

  private async holder(key: string, store?: string): Promise<ShownHolder | null> {
    const lock = await this.locks.inspect(key, store === undefined ? undefined : { store });
    return lock === undefined ? null : shownHolder(lock);
  }
}

const waiting = ({ waiters, localWaiters }: LockInspection): number => waiters ?? localWaiters;

async function unlessUnavailable<T>(request: Promise<T>): Promise<T | Unavailable> {
  try {
    return await request;
  } catch (error) {
    if (isLockError(error, LockErrorCode.Unavailable)) return { unavailable: codeOf(error) ?? 'no response' };
    throw error;
  }
}
