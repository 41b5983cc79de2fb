import { Inject, Injectable, Logger } from '@nestjs/common';
import type { StoreName } from '../core/engine/reporting/lock-telemetry.js';
import { codeOf, isLockError, LockErrorCode } from '../core/errors/index.js';
import { runKey } from '../core/jobs/cursor.js';
import { searchAsTyped, withoutWildcard } from '../core/keys/index.js';
import type { LockInspection } from '../core/runtime/inspection.js';
import { progressOf } from '../core/runtime/job-inspection.js';
import { LockService } from '../lock.service.js';
import { printable } from '../utils/printable.js';
import { DeclaredLocks } from './declared-locks.js';
import { INSPECTOR_SETTINGS, type InspectorSettings } from './inspector-options.js';
import {
  hashOf,
  lockRow,
  shownHolder,
  type InspectorState,
  type LocksPage,
  type ShownHolder,
  type ShownJob,
  type ShownLeader,
  type ShownName,
  type Unavailable,
} from './inspector-state.js';
import { JobHistory } from './job-history.js';
import { MINUTES, RecentEvents } from './recent-events.js';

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
  /** A key prefix, which can end with a wildcard. While keys are hidden, it is a template prefix or a whole key. */
  readonly prefix: string;
  readonly order: LockOrder;
  /** The zero-based page number. */
  readonly page: number;
}

export type NamedHolder = Pick<ShownHolder, 'holder' | 'token'>;

/** An operator's request to release a lock: the key as typed, and the holders that the page showed. */
export interface ReleaseRequest {
  readonly store: string;
  readonly key: string;
  /** Every holder of the key, because a forced release evicts them all. */
  readonly holders: readonly NamedHolder[];
}

/** `free`: the key is not held. `changed`: it has a holder that the request does not name. */
type ReleaseOutcome = 'released' | 'free' | 'changed';

interface SearchResult extends Pick<LocksPage, 'more' | 'unlisted'> {
  readonly found: readonly LockInspection[];
}

/** Collects what the page shows, and releases locks for operators. */
@Injectable()
export class InspectorService {
  private readonly logger = new Logger('LockInspector');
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
    const first = this.locks.runtime.defaults.store;
    return this.locks.runtime.engine.stores.toSorted((a, b) => Number(b.name === first) - Number(a.name === first));
  }

  async state(request: StateRequest): Promise<InspectorState> {
    const [locks, leaders, jobs] = await Promise.all([
      unlessUnavailable(this.page(request)),
      unlessUnavailable(this.snapshots.get('leaders', () => this.leaders())),
      unlessUnavailable(this.snapshots.get('jobs', () => this.jobs())),
    ]);
    const { instance } = this.locks;
    const { stores } = this;
    const keys = this.settings.showKeys;
    const recent = this.events.recent();
    const moreLeaders = this.declared.moreElections;
    const moreJobs = this.history.isTruncated;
    return { instance, keys, stores, locks, leaders, moreLeaders, jobs, moreJobs, minutes: MINUTES, recent };
  }

  /**
   * Force-releases a lock, and logs that for auditing.
   *
   * @param by the operator, as named in the log
   */
  async release({ store, key, holders }: ReleaseRequest, by: string): Promise<ReleaseOutcome> {
    const lock = await this.findLock(store, key);
    if (lock === undefined) return 'free';
    const held = lock.holders.map(shownHolder).map(describe);
    // Holders in one process can have the same description, so each name counts once.
    const named = holders.map(describe);
    for (const holder of held) {
      const index = named.indexOf(holder);
      if (index < 0) return 'changed';
      named.splice(index, 1);
    }
    // Logged first, because the release may succeed although its reply is lost.
    this.logger.warn(
      printable(
        `${by} releases ${JSON.stringify(key)} (store "${store}", ${held.join('; ')}) at ${new Date().toISOString()}.`,
      ),
    );
    return (await this.locks.forceRelease(key, { store })) ? 'released' : 'free';
  }

  /** Discards cached results, so that the next `state()` reads from the stores. */
  refresh(): void {
    this.snapshots.clear();
  }

  private async page({ store, prefix, order, page }: StateRequest): Promise<LocksPage> {
    const name = JSON.stringify([store, prefix]);
    const { description } = this.locks.runtime.backend({ store }, 'LockInspectorModule').store;
    const search = (text: string) =>
      this.settings.showKeys ? this.findByPrefix(store, text) : this.findByTemplate(store, text);
    const { found, more, unlisted } = await this.snapshots.get(name, () =>
      searchAsTyped(prefix, description, search, (result) => result.found.length === 0),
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
      const found = await this.locks.list({ store, prefix: withoutWildcard(prefix), limit: MAX_LISTED_LOCKS });
      return { found, more: found.length === MAX_LISTED_LOCKS, unlisted: false };
    } catch (error) {
      if (!isLockError(error, LockErrorCode.Options)) throw error;
      return { ...(await this.findByKey(store, prefix)), unlisted: true };
    }
  }

  /**
   * Sends only a template's fixed text to the store as a prefix. Any other prefix would reveal keys one character at a
   * time.
   */
  private async findByTemplate(store: string, typed: string): Promise<SearchResult> {
    const { templates } = this.declared;
    const search = withoutWildcard(typed);
    if (search !== '' && !templates.hasPrefix(search)) return this.findByKey(store, typed);
    const [fixed = ''] = search.split('<');
    const result = await this.findByPrefix(store, fixed);
    // A store may list in key order, which would place a hidden key between known ones.
    const found = result.found
      .filter(({ key }) => search === '' || key === typed || templates.of(key)?.startsWith(search))
      .map((lock) => ({ lock, hash: hashOf(lock.key) }))
      .sort((a, b) => (a.hash < b.hash ? -1 : 1))
      .map(({ lock }) => lock);
    return { ...result, found };
  }

  private async findByKey(store: string, key: string): Promise<SearchResult> {
    const lock = await this.findLock(store, key);
    return { found: lock === undefined ? [] : [lock], more: false, unlisted: false };
  }

  /** Inspects a key that an operator typed. An invalid key, such as a template copied from the page, is not held. */
  private async findLock(store: string, key: string): Promise<LockInspection | undefined> {
    try {
      return await this.locks.inspect(key, { store });
    } catch (error) {
      if (isLockError(error, LockErrorCode.Key)) return undefined;
      throw error;
    }
  }

  private nameOf(key: string): ShownName {
    if (this.settings.showKeys) return { name: key, shows: 'key' };
    const template = this.declared.templates.of(key);
    return template === undefined ? { name: hashOf(key), shows: 'hash' } : { name: template, shows: 'template' };
  }

  private leaders(): Promise<ShownLeader[]> {
    const leaders = [...this.declared.elections.values()].map(async ({ key, store }) => {
      const name = this.settings.showKeys || this.declared.templates.has(key) ? key : `hidden ${hashOf(key)}`;
      return { name, holder: await this.holder(key, store) };
    });
    return Promise.all(leaders);
  }

  private jobs(): Promise<ShownJob[]> {
    const { runtime } = this.locks;
    const jobs = this.history.list().map(async ({ key, store, job, timetable, lastTick, nextTick }) => {
      const backend = runtime.backend(store === undefined ? undefined : { store }, 'LockInspectorModule');
      const claimed = lastTick === undefined ? [] : [lastTick.time];
      const progress = await progressOf(runtime, { key, backend, options: job, timetable, claimed });
      const locked = job?.withoutOverlapping === undefined ? progress && runKey(key) : key;
      return {
        name: this.settings.showKeys || job !== undefined ? key : `hidden ${hashOf(key)}`,
        lastTick: lastTick ?? null,
        nextTick: nextTick ?? null,
        ...(locked && { running: await this.holder(locked, store) }),
        ...(progress && { progress }),
      };
    });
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

const describe = ({ holder, token }: NamedHolder): string => `holder ${holder ?? 'unknown'}, token ${token ?? 'none'}`;

interface Snapshot {
  readonly value: Promise<unknown>;
  /** The expiry time on the `performance.now()` clock; `Infinity` while loading. */
  until: number;
}

/**
 * Caches each store result for one second, or five times as long as it took to load if that is longer. This bounds the
 * load on the stores, however many people have the page open.
 */
class Snapshots {
  readonly #cache = new Map<string, Snapshot>();

  get<T>(name: string, load: () => Promise<T>): Promise<T> {
    const now = performance.now();
    for (const [other, { until }] of this.#cache) if (until <= now) this.#cache.delete(other);
    const cached = this.#cache.get(name);
    if (cached !== undefined) return cached.value as Promise<T>;
    const value = load();
    const snapshot: Snapshot = { value, until: Infinity };
    this.#cache.set(name, snapshot);
    const ended = (): void => {
      const end = performance.now();
      snapshot.until = end + Math.max(1_000, 5 * (end - now));
    };
    value.then(ended, ended);
    return value;
  }

  clear(): void {
    this.#cache.clear();
  }
}
