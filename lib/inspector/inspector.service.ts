import { Inject, Injectable } from '@nestjs/common';
import type { ListedKey } from '../core/contract/index.js';
import { within } from '../core/deadline.js';
import type { Backend } from '../core/engine/backend/backend.js';
import { codeOf, isLockError, LockErrorCode } from '../core/errors/index.js';
import {
  canonicalKey,
  CLAIM_PREFIX,
  readableKey,
  searchAsTyped,
  typeable,
  withoutWildcard,
} from '../core/keys/index.js';
import { MAX_LISTED_ELECTIONS } from '../core/runtime/campaign.js';
import { runKey } from '../jobs/durable/cursor.js';
import { progressOf } from '../jobs/durable/job-inspection.js';
import { listJobs, OperatedJob, type JobStatus } from '../jobs/job-operations.js';
import { LockService } from '../lock.service.js';
import { DeclaredLocks } from './declared-locks.js';
import { HiddenKeys } from './hidden-keys.js';
import { INSPECTOR_SETTINGS, type InspectorSettings } from './inspector-options.js';
import {
  acquisitionOf,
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
/** The page gives up after 10 s, and would blame the application for one store with a longer timeout. */
const MAX_READ_MS = 8_000;

type Compare = (a: HeldLock, b: HeldLock) => number;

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

export interface StateRequest {
  readonly store: string;
  /** While keys are hidden, the start of a template or a whole key. */
  readonly prefix: string;
  readonly order: LockOrder;
  /** Counts from 0. */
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
    @Inject(HiddenKeys) private readonly hidden: HiddenKeys,
    @Inject(JobHistory) private readonly history: JobHistory,
    @Inject(RecentEvents) private readonly events: RecentEvents,
    @Inject(INSPECTOR_SETTINGS) private readonly settings: InspectorSettings,
  ) {}

  /** The default store is first. */
  get stores(): readonly ShownStore[] {
    const first = this.locks.runtime.defaults.store;
    return this.locks.runtime.engine.stores
      .map((store) => ({ ...store, notifiesHolders: this.backend(store.name).store.notifiesHolders ?? false }))
      .sort((a, b) => Number(b.name === first) - Number(a.name === first));
  }

  async state(request: StateRequest): Promise<InspectorState> {
    const { instance, runtime } = this.locks;
    const elections = [...runtime.elections.values()].slice(0, MAX_LISTED_ELECTIONS);
    const known = this.history.list();
    const [locks, leaders, jobs] = await Promise.all([
      this.page(request),
      Promise.all([...Map.groupBy(elections, ({ store }) => store)].map((each) => this.leaders(...each))),
      Promise.all(this.stores.map(({ name }) => this.jobs(name, known, name === request.store))),
    ]);
    const shownJobs = jobs.flatMap(({ value }) => value);
    return {
      instance,
      keys: this.settings.showKeys,
      stores: this.stores,
      age: performance.now() - Math.min(...[locks, ...leaders, ...jobs].map(({ readAt }) => readAt)),
      locks: locks.value,
      leaders: leaders.flatMap(({ value }) => value),
      moreLeaders: runtime.elections.size > elections.length,
      jobs: shownJobs,
      moreJobs: this.history.isTruncated || shownJobs.length - known.length >= MAX_TROUBLED_JOBS,
      minutes: MINUTES,
      recent: this.events.recent(),
    };
  }

  refresh(): void {
    this.snapshots.clear();
  }

  /** Reads from one store through the cache, or returns the fallback during its outage. */
  private async read<T>(
    store: string,
    what: string,
    load: (backend: Backend) => Promise<T>,
    fallback: (outage: Unavailable) => T,
  ): Promise<Snapshot<T>> {
    const backend = this.backend(store);
    const snapshot = this.snapshots.get(`${store}\n${what}`, async () => {
      // This finds an outage within one timeout, even for a job that has nothing to read.
      await this.snapshots.get(store, () => this.hidden.readSecret(backend));
      return load(backend);
    });
    try {
      return await within(snapshot, MAX_READ_MS, 'The inspector');
    } catch (error) {
      if (!isLockError(error, LockErrorCode.Unavailable) && !isLockError(error, LockErrorCode.Store)) throw error;
      return { value: fallback({ unavailable: codeOf(error) ?? 'no response' }), readAt: performance.now() };
    }
  }

  private async page({ store, prefix, order, page }: StateRequest): Promise<Snapshot<LocksPage | Unavailable>> {
    const find = (backend: Backend) => {
      const search = (text: string) =>
        this.settings.showKeys ? this.findByPrefix(backend, text) : this.findByTemplate(backend, text);
      return searchAsTyped(prefix, backend.store.description, search, ({ found }) => found.length === 0);
    };
    const { value: result, readAt } = await this.read<SearchResult | Unavailable>(
      store,
      `locks ${prefix}`,
      find,
      (outage) => outage,
    );
    if ('unavailable' in result) return { value: result, readAt };
    const { found, more, unlisted } = result;
    const pages = Math.max(1, Math.ceil(found.length / PAGE_SIZE));
    const shown = Math.min(page, pages - 1);
    const rows = found
      // A store may list in key order, which would place a hidden key between known ones.
      .toSorted((a, b) => ORDERS[order](a, b) || (a.id < b.id ? -1 : 1))
      .slice(shown * PAGE_SIZE, (shown + 1) * PAGE_SIZE)
      .map((lock) => lockRow(store, lock, this.nameOf(store, lock.key)));
    const waiting = {
      calls: found.reduce((sum, lock) => sum + lock.waiting.calls, 0),
      isExact: !more && found.every((lock) => lock.waiting.isExact),
    };
    return { value: { rows, page: shown, pages, total: found.length, waiting, more, unlisted }, readAt };
  }

  private async findByPrefix(backend: Backend, prefix: string): Promise<SearchResult> {
    if (backend.store.list === undefined) return { ...(await this.findByKey(backend, prefix)), unlisted: true };
    const start = withoutWildcard(prefix);
    // A listing may not tell this key from others with the same start.
    const whole = readableKey(start) === start ? undefined : await this.findByKey(backend, prefix);
    if (whole?.found.length) return whole;
    const { admin } = this.locks.runtime.engine;
    const request = {
      prefix: start.slice(0, readableKey(start).length),
      exclude: CLAIM_PREFIX,
      limit: MAX_LISTED_LOCKS,
    };
    const listed = await admin.list(backend, request);
    const partial = await admin.partialKeys(backend, listed);
    const found = listed
      .filter((lock) => partial.has(lock) || lock.key.startsWith(canonicalKey(start)))
      .map((lock) => this.heldLock(backend, lock, partial.has(lock)));
    return { found, more: listed.length === MAX_LISTED_LOCKS, unlisted: false };
  }

  /** Lists only by a template's fixed text. Any other prefix would reveal keys one character at a time. */
  private async findByTemplate(backend: Backend, typed: string): Promise<SearchResult> {
    const { templates } = this.declared;
    const search = withoutWildcard(typed);
    if (search !== '' && !templates.hasPrefix(search)) return this.findByKey(backend, typed);
    const [fixed = ''] = search.split('<');
    const result = await this.findByPrefix(backend, fixed);
    const found = result.found.filter(
      ({ key }) => search === '' || key === typed || templates.of(key)?.startsWith(search),
    );
    return { ...result, found };
  }

  private async findByKey(backend: Backend, key: string): Promise<SearchResult> {
    const lock = isKey(key) ? await this.locks.runtime.engine.admin.inspect(backend, key) : undefined;
    const found = lock === undefined ? [] : [this.heldLock(backend, { ...lock, key: canonicalKey(key) })];
    return { found, more: false, unlisted: false };
  }

  private heldLock(backend: Backend, lock: ListedKey, isPartial = false): HeldLock {
    const { key, owner = '', waiters = 0 } = lock;
    if (isPartial) {
      const id = acquisitionOf(backend.name, key, owner);
      return { ...lock, id, isPartial, waiting: { calls: waiters, isExact: false } };
    }
    const id = this.settings.showKeys ? key : this.hidden.nameOf(backend.name, key);
    return { ...lock, id, isPartial, waiting: this.locks.runtime.engine.admin.waitingCalls(backend, lock) };
  }

  private backend(store: string): Backend {
    return this.locks.runtime.engine.backend(store, 'LockInspectorModule');
  }

  private nameOf(store: string, key: string): ShownName {
    if (this.settings.showKeys) return { name: typeable(key), shows: 'key' };
    const template = this.declared.templates.of(key);
    return template === undefined
      ? { name: this.hidden.nameOf(store, key), shows: 'hash' }
      : { name: typeable(template), shows: 'template' };
  }

  private leaders(store: string, elections: readonly { key: string }[]): Promise<Snapshot<ShownLeader[]>> {
    const rowOf = (key: string) => {
      const isShown = this.settings.showKeys || this.declared.templates.has(key);
      return { name: isShown ? typeable(key) : this.hidden.nameOf(store, key), store };
    };
    return this.read<ShownLeader[]>(
      store,
      'leaders',
      (backend) =>
        Promise.all(elections.map(async ({ key }) => ({ ...rowOf(key), holder: await this.holder(backend, key) }))),
      (outage) => elections.map(({ key }) => ({ ...rowOf(key), ...outage })),
    );
  }

  /** @param isSearched whether to look in the store for jobs that this instance does not know */
  private async jobs(store: string, all: readonly KnownJob[], isSearched: boolean): Promise<Snapshot<ShownJob[]>> {
    const known = all.filter((job) => job.store === store);
    if (known.length === 0 && !isSearched) return { value: [], readAt: Infinity };
    const load = async (backend: Backend) => {
      const request = { prefix: '', limit: MAX_TROUBLED_JOBS, store };
      // The list of locks reports a store that cannot list.
      const troubled = isSearched ? await listJobs(this.locks.runtime, request).catch(() => []) : [];
      const statuses = new Map(troubled.map((status) => [jobId(status), status]));
      const others = troubled.filter((each) => !known.some((job) => jobId(job) === jobId(each)));
      return Promise.all([...known, ...others].map((job) => this.readJob(backend, job, statuses.get(jobId(job)))));
    };
    return this.read(store, `jobs ${isSearched}`, load, (outage) =>
      known.map((job) => ({ ...this.jobRow(job), ...outage })),
    );
  }

  private jobRow({ key, store, job, lastTick, lastFailure, nextTick }: KnownJob): ShownJob {
    const { jobRuns, clock } = this.locks.runtime.engine;
    const runs = [...jobRuns].filter((run) => run.key === key && run.store === store);
    return {
      name: this.settings.showKeys || job ? typeable(key) : this.hidden.nameOf(store, key),
      store,
      lastTick: lastTick ?? null,
      nextTick: nextTick ?? null,
      lastFailure: lastFailure ? this.withoutError(lastFailure) : null,
      ownRuns: runs[0] ? { count: runs.length, age: clock.now() - runs[0].startedAt } : null,
    };
  }

  private async readJob(backend: Backend, known: KnownJob, listed: JobStatus | undefined): Promise<ShownJob> {
    const { runtime } = this.locks;
    const { key, job, options, timetable, lastTick } = known;
    const row = this.jobRow(known);
    const claimed = lastTick === undefined ? [] : [lastTick.time];
    const progress = await progressOf(runtime, { key, backend, options, timetable, claimed });
    const locked = options?.withoutOverlapping === undefined ? progress && runKey(key) : key;
    const status = listed ?? (progress && (await new OperatedJob(runtime, backend, key).status()));
    return {
      ...row,
      ...(locked && { running: await this.holder(backend, locked) }),
      ...(progress && { progress }),
      ...(status && {
        status: {
          pausedAt: status.pausedAt,
          failedTicks: status.failedTicks.map((tick) => this.withoutError(tick)),
          isKeyHidden: !this.settings.showKeys && job === undefined,
        },
      }),
    };
  }

  /** An error can quote a key, so it is hidden if keys are. */
  private withoutError<T extends { readonly error: string | undefined }>(failure: T): T {
    return this.settings.showKeys ? failure : { ...failure, error: undefined };
  }

  private async holder(backend: Backend, key: string): Promise<ShownHolder | null> {
    const lock = await this.locks.runtime.engine.admin.inspect(backend, key);
    return lock === undefined ? null : shownHolder(lock);
  }
}
