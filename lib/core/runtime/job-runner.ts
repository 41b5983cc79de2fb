import type { Backend } from '../engine/backend/backend.js';
import type { LockEvents, LockEventSubject } from '../engine/reporting/lock-events.js';
import type { JobSettings } from '../jobs/job.js';
import { requireJobSupport } from '../jobs/store-support.js';
import { claimKey, type Tick } from '../jobs/tick.js';
import { UNTIL_RELEASED, type ContendedInfo, type LockOptions } from '../options/index.js';
import { HeadStart } from './head-start.js';
import type { LockRuntime } from './lock-runtime.js';

type Skip = Pick<LockEvents['jobSkipped'], 'reason' | 'holder'>;

/** A tick that this instance is to run. */
export interface ScheduledRun {
  /** The scheduled time, in ms since the epoch. */
  readonly time: number;
  /** The end of `maxDelay`, in ms since the epoch. Only a claimed tick has one. */
  readonly deadline: number | undefined;
}

/** Runs the jobs of one application: claims the tick, takes the lock against overlap, and reports the outcome. */
export class JobRunner {
  readonly headStart: HeadStart;
  readonly #runsWithoutLock = new Set<LockEventSubject>();

  /** @param wallClock returns the scheduler's current time, in milliseconds since the epoch */
  constructor(
    private readonly runtime: LockRuntime,
    private readonly wallClock: () => number,
  ) {
    this.headStart = new HeadStart(runtime.engine, wallClock);
  }

  /**
   * Returns the job's store.
   *
   * @throws LockOptionsError if the store is missing or unsuitable
   */
  check(job: Omit<JobSettings, 'key'>): Backend {
    const { runtime } = this;
    const backend = runtime.backendFor(runtime.resolve(lockOptions(job), job.name), job.name);
    if (job.onOneInstance !== undefined && runtime.defaults.enabled) requireJobSupport(backend, runtime.defaults, job);
    return backend;
  }

  /**
   * Claims a tick, and makes its call unless the tick is skipped. The call is expected to reach {@link run}.
   *
   * @returns the call's result, or `undefined` if the tick was skipped
   * @throws LockUnavailableError if the store fails: the call has not been made
   */
  async runTick<T>(job: JobSettings, tick: Tick, call: (run: ScheduledRun) => T | Promise<T>): Promise<T | undefined> {
    const { engine } = this.runtime;
    const backend = this.check(job);
    // A run that starts during the shutdown can outlast its providers, and its claim or lock would keep healthy
    // instances from running the tick.
    const { isNested } = engine;
    const isStopping = (): boolean => engine.shutdownAnnounced.aborted && !isNested;
    // No other instance runs a tick that this one has claimed, so shutdown must not interrupt between the claim and the
    // run.
    return engine.runTask(describe(job), async (isInterrupted) => {
      const skip: Skip | undefined = isStopping()
        ? { reason: 'shutdown' }
        : await this.#claim(backend, job, tick, { isStopping, isInterrupted });
      if (skip === undefined)
        return call({ time: tick.time, deadline: job.onOneInstance && deadlineOf(tick, job.onOneInstance) });
      engine.events.emit('jobSkipped', { ...subjectOf(job, backend), scheduledAt: tick.time, ...skip });
      return undefined;
    });
  }

  /**
   * Runs the body, under the job's lock if it must not overlap.
   *
   * @param scheduled the tick, or `undefined` for a direct call
   * @returns the body's result, or `undefined` if another run holds the lock
   * @throws LockUnavailableError if the store fails, for a claimed tick until its deadline: the body has not run
   */
  async run<T>(
    job: JobSettings,
    scheduled: ScheduledRun | undefined,
    body: () => T | Promise<T>,
  ): Promise<T | undefined> {
    const { engine } = this.runtime;
    const about = { ...subjectOf(job, this.check(job)), scheduledAt: scheduled?.time };
    const start = async (): Promise<T> => {
      engine.events.emit('jobStarted', about);
      return body();
    };
    if (job.withoutOverlapping === undefined) {
      this.#runsWithoutLock.add(about);
      return engine.runTask(describe(job), () => start().finally(() => this.#runsWithoutLock.delete(about)));
    }
    const onContended = ({ holder }: ContendedInfo): void =>
      engine.events.emit('jobSkipped', { ...about, reason: 'overlap', holder });
    // The other instances have skipped a claimed tick, so giving up would lose it.
    const shouldRetry = (): boolean => scheduled?.deadline !== undefined && this.wallClock() < scheduled.deadline;
    return this.runtime.withLock(job.key, { ...lockOptions(job), onContended }, start, { shouldRetry });
  }

  /**
   * Returns the keys of the jobs that are running without a lock, and forgets their runs, because a shutdown can be
   * repeated. A run with a lock is reported by the loss of that lock.
   */
  takeUnfinished(): Set<string> {
    const keys = new Set([...this.#runsWithoutLock].map(({ key }) => key));
    this.#runsWithoutLock.clear();
    return keys;
  }

  /** Returns the reason to skip the tick, if there is one. */
  async #claim(
    backend: Backend,
    job: JobSettings,
    tick: Tick,
    { isStopping, isInterrupted }: Record<'isStopping' | 'isInterrupted', () => boolean>,
  ): Promise<Skip | undefined> {
    if (job.onOneInstance === undefined || !this.runtime.defaults.enabled) return undefined;
    const { maxClockSkew } = job.onOneInstance;
    const deadline = deadlineOf(tick, job.onOneInstance);
    const isOverdue = (): boolean => this.wallClock() >= deadline;
    await this.headStart.give(backend, job, tick);
    if (isStopping()) return { reason: 'shutdown' };
    if (isOverdue()) return { reason: 'late' };

    // The claim lasts until the deadline has passed on the slowest clock.
    const ttl = Math.ceil(deadline - Math.min(tick.time, this.wallClock()) + maxClockSkew);
    const key = claimKey(job.key, tick);
    const claim = await this.runtime.engine.claims.claim(backend, {
      key,
      template: job.template,
      ttl,
      isOverdue,
      isInterrupted,
    });
    this.headStart.record(job, claim.won);
    if (!claim.won) return { reason: 'claimed', holder: claim.holder };
    // After the deadline, the key may have been free because an earlier claim had expired.
    return isOverdue() ? { reason: 'late' } : undefined;
  }
}

function describe({ key }: JobSettings): string {
  return `the job "${key}"`;
}

function deadlineOf({ time, window }: Tick, { maxDelay }: { readonly maxDelay: number }): number {
  return time + window + maxDelay;
}

function subjectOf({ key, template }: JobSettings, backend: Backend): LockEventSubject {
  return { key, store: backend.name, template };
}

/** Overrides the module defaults that would let runs overlap, queue or end early. */
function lockOptions({ store, template, withoutOverlapping }: Omit<JobSettings, 'key'>): LockOptions {
  const { ttl, maxHold = Infinity } = withoutOverlapping ?? {};
  return { ...UNTIL_RELEASED, store, template, ttl, maxHold, mode: 'exclusive', reentrant: false, wait: 0 };
}
