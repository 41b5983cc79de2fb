import { Inject, Injectable } from '@nestjs/common';
import type { ListedKey } from '../core/contract/index.js';
import type { Backend } from '../core/engine/backend/backend.js';
import { codeOf, isLockError, LockErrorCode } from '../core/errors/index.js';
import { canonicalKey, CLAIM_PREFIX, searchAsTyped, typeable, withoutWildcard } from '../core/keys/index.js';
import { MAX_LISTED_ELECTIONS } from '../core/runtime/campaign.js';
import { runKey } from '../jobs/durable/cursor.js';
import { progressOf } from '../jobs/durable/job-inspection.js';
import { listJobs, OperatedJob, type JobStatus } from '../jobs/job-operations.js';
import { LockService } from '../lock.service.js';
import { DeclaredLocks } from './declared-locks.js';
import { INSPECTOR_SETTINGS, type InspectorSettings } from './inspector-options.js';
import {
  hashOf,
  lockRow,
  shownHolder,
  type HeldLock,
  type InspectorState,
  type LocksPage,
  type ShownHolder,
  type ShownJob,
  type ShownLeader,
  type ShownName,
  type ShownStore,
  type Unavailable,
} from './inspector-state.js';
import { JobHistory, jobId, type KnownJob } from './job-history.js';
import { isKey } from './lock-releases.js';
import { MINUTES, RecentEvents } from './recent-events.js';
import { Snapshots, type Snapshot } from './snapshots.js';

const MAX_LISTED_LOCKS = 10_000;
const MAX_TROUBLED_JOBS = 100;
const PAGE_SIZE = 100;

type Compare = (a: HeldLock, b: HeldLock) => number;

/** Oldest first; locks of unknown age come last. */
const byAge: Compare = (a, b) => (b.age ?? -1) - (a.age ?? -1);
const ORDERS = {
  age: byAge,
  remaining: (a, b) => (a.remaining ?? Number.MAX_VALUE) - (b.remaining ?? Number.MAX_VALUE),
  // Of two equal counts, one that is not exact may be larger.
  waiters: (a, b) =>
    b.waiting.calls - a.waiting.calls || Number(a.waiting.isExact) - Number(b.waiting.isExact) || byAge(a, b),
} satisfies Record<string, Compare>;

export type LockOrder = keyof typeof ORDERS;
export const LOCK_ORDERS = Object.keys(ORDERS) as readonly LockOrder[];

/** The query that the page sends on each refresh. */
export interface StateRequest {
  readonly store: string;
  /** A key prefix, which can end with a wildcard. While keys are hidden, it is a template prefix or a whole key. */
  readonly prefix: string;
  readonly order: LockOrder;
  /** The zero-based page number. */
  readonly page: number;
}

interface SearchResult extends Pick<LocksPage, 'more' | 'unlisted'> {
  readonly found: readonly HeldLock[];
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
  get stores(): readonly ShownStore[] {
    const first = this.locks.runtime.defaults.store;
    return this.locks.runtime.engine.stores
      .map((store) => ({ ...store, notifiesHolders: this.backend(store.name).store.notifiesHolders ?? false }))
      .sort((a, b) => Number(b.name === first) - Number(a.name === first));
  }

  async state(request: StateRequest): Promise<InspectorState> {
    const parts = await Promise.all([
      unlessUnavailable(this.page(request)),
      unlessUnavailable(this.snapshots.get('leaders', () => this.leaders())),
      unlessUnavailable(this.snapshots.get(`jobs of ${request.store}`, () => this.jobs(request.store))),
    ]);
    const [{ value: locks }, { value: leaders }, { value: jobs }] = parts;
    const age = performance.now() - Math.min(...parts.map(({ readAt }) => readAt));
    const { instance } = this.locks;
    const { stores } = this;
    const keys = this.settings.showKeys;
    const recent = this.events.recent();
    const moreLeaders = this.locks.runtime.elections.size > MAX_LISTED_ELECTIONS;
    const unknown = Array.isArray(jobs) ? jobs.length - this.history.list().length : 0;
    const moreJobs = this.history.isTruncated || unknown >= MAX_TROUBLED_JOBS;
    return { instance, keys, stores, age, locks, leaders, moreLeaders, jobs, moreJobs, minutes: MINUTES, recent };
  }

  /** Discards cached results, so that the next `state()` reads from the stores. */
  refresh(): void {
    this.snapshots.clear();
  }

  private async page({ store, prefix, order, page }: StateRequest): Promise<Snapshot<LocksPage>> {
    const backend = this.backend(store);
    const search = (text: string) =>
      this.settings.showKeys ? this.findByPrefix(backend, text) : this.findByTemplate(backend, text);
    const { value: result, readAt } = await this.snapshots.get(JSON.stringify([store, prefix]), () =>
      searchAsTyped(prefix, backend.store.description, search, ({ found }) => found.length === 0),
    );
    const { found, more, unlisted } = result;
    const pages = Math.max(1, Math.ceil(found.length / PAGE_SIZE));
    const shown = Math.min(page, pages - 1);
    const rows = found
      .toSorted(ORDERS[order])
      .slice(shown * PAGE_SIZE, (shown + 1) * PAGE_SIZE)
      .map((lock) => lockRow(store, lock, this.nameOf(lock.key)));
    const waiting = {
      calls: found.reduce((sum, lock) => sum + lock.waiting.calls, 0),
      isExact: !more && found.every((lock) => lock.waiting.isExact),
    };
    return { value: { rows, page: shown, pages, total: found.length, waiting, more, unlisted }, readAt };
  }

  private async findByPrefix(backend: Backend, prefix: string): Promise<SearchResult> {
    if (backend.store.list === undefined) return { ...(await this.findByKey(backend, prefix)), unlisted: true };
    const request = { prefix: withoutWildcard(prefix), exclude: CLAIM_PREFIX, limit: MAX_LISTED_LOCKS };
    const found = (await this.locks.runtime.engine.admin.list(backend, request)).map((lock) =>
      this.withWaiting(backend, lock),
    );
    return { found, more: found.length === MAX_LISTED_LOCKS, unlisted: false };
  }

  /**
   * Sends only a template's fixed text to the store as a prefix. Any other prefix would reveal keys one character at a
   * time.
   */
  private async findByTemplate(backend: Backend, typed: string): Promise<SearchResult> {
    const { templates } = this.declared;
    const search = withoutWildcard(typed);
    if (search !== '' && !templates.hasPrefix(search)) return this.findByKey(backend, typed);
    const [fixed = ''] = search.split('<');
    const result = await this.findByPrefix(backend, fixed);
    // A store may list in key order, which would place a hidden key between known ones.
    const found = result.found
      .filter(({ key }) => search === '' || key === typed || templates.of(key)?.startsWith(search))
      .map((lock) => ({ lock, hash: hashOf(lock.key) }))
      .sort((a, b) => (a.hash < b.hash ? -1 : 1))
      .map(({ lock }) => lock);
    return { ...result, found };
  }

  private async findByKey(backend: Backend, key: string): Promise<SearchResult> {
    const lock = isKey(key) ? await this.locks.runtime.engine.admin.inspect(backend, key) : undefined;
    const found = lock === undefined ? [] : [this.withWaiting(backend, { ...lock, key: canonicalKey(key) })];
    return { found, more: false, unlisted: false };
  }

  private withWaiting(backend: Backend, lock: ListedKey): HeldLock {
    return { ...lock, waiting: this.locks.runtime.engine.admin.waitingCalls(backend, lock) };
  }

  private backend(store: string | undefined): Backend {
    return this.locks.runtime.backend(store === undefined ? undefined : { store }, 'LockInspectorModule');
  }

  private nameOf(key: string): ShownName {
    if (this.settings.showKeys) return { name: typeable(key), shows: 'key' };
    const template = this.declared.templates.of(key);
    return template === undefined ? { name: hashOf(key), shows: 'hash' } : { name: template, shows: 'template' };
  }

  private leaders(): Promise<ShownLeader[]> {
    const leaders = [...this.locks.runtime.elections.values()]
      .slice(0, MAX_LISTED_ELECTIONS)
      .map(async ({ key, store }) => {
        const name = this.settings.showKeys || this.declared.templates.has(key) ? key : `hidden ${hashOf(key)}`;
        return { name, holder: await this.holder(key, store) };
      });
    return Promise.all(leaders);
  }

  /** @param searched the store in which to look for jobs that this instance does not know */
  private async jobs(searched: string): Promise<ShownJob[]> {
    const { runtime } = this.locks;
    const known = this.history.list();
    // The list of locks reports a store that fails, or cannot list.
    const troubled = await listJobs(runtime, { prefix: '', limit: MAX_TROUBLED_JOBS, store: searched }).catch(() => []);
    const others = troubled.filter((each) => !known.some((job) => jobId(job) === jobId(each)));
    const all: KnownJob[] = [...known, ...others];
    const runs = Map.groupBy(runtime.engine.jobRuns, jobId);
    const jobs = all.map(async ({ key, store, job, options, timetable, lastTick, lastFailure, nextTick }) => {
      const backend = this.backend(store);
      const claimed = lastTick === undefined ? [] : [lastTick.time];
      const progress = await progressOf(runtime, { key, backend, options, timetable, claimed });
      const locked = options?.withoutOverlapping === undefined ? progress && runKey(key) : key;
      const listed = troubled.find((each) => jobId(each) === jobId({ key, store }));
      const status = listed ?? (progress && (await new OperatedJob(runtime, backend, key).status()));
      const isKeyHidden = !this.settings.showKeys && job === undefined;
      const own = runs.get(jobId({ key, store })) ?? [];
      return {
        name: isKeyHidden ? `hidden ${hashOf(key)}` : key,
        lastTick: lastTick ?? null,
        nextTick: nextTick ?? null,
        lastFailure: lastFailure ? { ...lastFailure, ...(!this.settings.showKeys && { error: undefined }) } : null,
        ownRuns: own[0] ? { count: own.length, age: runtime.engine.clock.now() - own[0].startedAt } : null,
        ...(locked && { running: await this.holder(locked, store) }),
        ...(progress && { progress }),
        ...(status && { status: { ...this.withoutSecrets(status), isKeyHidden } }),
      };
    });
    return Promise.all(jobs);
  }

  private withoutSecrets({ store, pausedAt, failedTicks }: JobStatus): Omit<JobStatus, 'key'> {
    const shown = this.settings.showKeys ? failedTicks : failedTicks.map((tick) => ({ ...tick, error: undefined }));
    return { store, pausedAt, failedTicks: shown };
  }

  private async holder(key: string, store?: string): Promise<ShownHolder | null> {
    const lock = await this.locks.runtime.engine.admin.inspect(this.backend(store), key);
    return lock === undefined ? null : shownHolder(lock);
  }
}

async function unlessUnavailable<T>(request: Promise<Snapshot<T>>): Promise<Snapshot<T | Unavailable>> {
  try {
    return await request;
  } catch (error) {
    if (!isLockError(error, LockErrorCode.Unavailable)) throw error;
    return { value: { unavailable: codeOf(error) ?? 'no response' }, readAt: performance.now() };
  }
}
