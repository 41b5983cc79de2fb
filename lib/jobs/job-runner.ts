import type { Backend } from '../core/engine/backend/backend.js';
import type { LockEvents, LockEventSubject } from '../core/engine/reporting/lock-events.js';
import type { ContendedInfo } from '../core/options/index.js';
import type { LockRuntime } from '../core/runtime/lock-runtime.js';
import { sleep } from '../utils/clock.js';
import { ForgetfulMap } from '../utils/forgetful-map.js';
import { deadlineOf } from './claims/claim.js';
import { HeadStart } from './claims/head-start.js';
import {
  currentTick,
  lockOptions,
  MAX_REMEMBERED_JOBS,
  reportRun,
  subjectOf,
  type ScheduledRun,
} from './claims/job-run.js';
import { isClaimed, isDurable, type JobSettings } from './claims/job-settings.js';
import type { Cursor } from './durable/cursor.js';
import { DurableCall } from './durable/durable-call.js';
import { recordPlainRun } from './durable/durable-claims.js';
import { durableId, DurableProgress, type DurableContext, type DurableRequest } from './durable/durable-progress.js';
import { keepsCursors, requireJobSupport } from './store-support.js';
import type { Tick, Timetable } from './timetable/tick.js';

/** A property of the runtime, so that the ESM and CommonJS builds find the same runner. */
const RUNNER = Symbol.for('nestjs-distributed-lock:job-runner');

const WATCH_INTERVAL_MS = 60_000;

type Skip = Pick<LockEvents['jobSkipped'], 'reason' | 'holder'>;

/** What is due. Without a tick, a durable job runs what earlier ticks have left, and a plain job nothing. */
export interface Due {
  readonly tick: Tick | undefined;
  readonly timetable?: Timetable | undefined;
}

/** Runs the jobs of one application: claims the tick, takes the lock against overlap, and reports the outcome. */
export class JobRunner implements DurableContext {
  readonly headStart: HeadStart;
  readonly lastFinished = new ForgetfulMap<string, Cursor>(MAX_REMEMBERED_JOBS);
  readonly #runsWithoutLock = new Set<LockEventSubject>();
  /** The last call of each durable job that has one in progress. */
  readonly #durableCalls = new Map<string, Promise<unknown>>();

  constructor(
    readonly runtime: LockRuntime,
    readonly wallClock: () => number,
  ) {
    this.headStart = new HeadStart(runtime.engine, wallClock);
  }

  static of(runtime: LockRuntime & { [RUNNER]?: JobRunner }): JobRunner {
    return (runtime[RUNNER] ??= new JobRunner(runtime, runtime.wallClock));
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
   * Claims a tick, and makes its call unless the tick is skipped. The call is expected to reach {@link run}. A durable
   * job also makes it for earlier ticks, and for retries.
   *
   * @returns the call's result, or `undefined` if the tick was skipped
   * @throws LockUnavailableError if the store fails: the call has not been made
   */
  async runTick<T>(
    job: JobSettings,
    { tick, timetable }: Due,
    body: (run: ScheduledRun) => T | Promise<T>,
  ): Promise<T | undefined> {
    const { engine, defaults } = this.runtime;
    const backend = this.check(job);
    const call = (run: ScheduledRun) =>
      currentTick.run({ scheduledAt: run.time, attempt: run.attempt ?? 1 }, () => body(run));
    if (isDurable(job) && defaults.enabled) return this.#runDurably(backend, { job, tick, timetable, call });
    if (tick === undefined) return undefined;
    // A run that starts during the shutdown can outlast its providers, and its claim or lock would keep healthy
    // instances from running the tick.
    const isStopping = engine.shutdown.announced.aborted && !engine.isNested;
    // No other instance runs a tick that this one has claimed, so shutdown must not interrupt between the claim and the
    // run.
    return engine.tasks.run(describe(job), async (isInterrupted) => {
      const skip: Skip | undefined = isStopping
        ? { reason: 'shutdown' }
        : await this.#claim(backend, job, { tick, timetable }, isInterrupted);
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
    const { runtime } = this;
    const { engine } = runtime;
    if (scheduled?.attempt !== undefined) {
      // The run holds the lock of its own job. That of an overriding method must not skip it, which would be a success.
      const options = { ...lockOptions(job), reentrant: true, wait: Infinity, onContended: 'throw' } as const;
      return job.withoutOverlapping === undefined ? body() : runtime.withLock(job.key, options, () => body());
    }
    const about = { ...subjectOf(job, this.check(job)), scheduledAt: scheduled?.time };
    const start = (): Promise<T> => reportRun(engine, about, body);
    if (job.withoutOverlapping === undefined) {
      this.#runsWithoutLock.add(about);
      return engine.tasks.run(describe(job), () => start().finally(() => this.#runsWithoutLock.delete(about)));
    }
    const onContended = ({ holder }: ContendedInfo): void =>
      engine.events.emit('jobSkipped', { ...about, reason: 'overlap', holder });
    // The other instances have skipped a claimed tick, so giving up would lose it.
    const shouldRetry = (): boolean => scheduled?.deadline !== undefined && this.wallClock() < scheduled.deadline;
    return runtime.withLock(job.key, { ...lockOptions(job), onContended }, start, { shouldRetry });
  }

  /**
   * Reads the cursor of a durable job now and then, and once more at the shutdown. If the store has lost it, that
   * creates it again before the next tick, which could otherwise be missed without a trace. Never rejects.
   */
  async watch(job: JobSettings, timetable: Timetable | undefined): Promise<void> {
    const { engine, defaults } = this.runtime;
    if (!isDurable(job) || !defaults.enabled) return;
    const request = { job, tick: undefined, timetable, call: () => undefined };
    while (!engine.shutdown.announced.aborted) {
      await sleep(engine.clock, WATCH_INTERVAL_MS, { keepAlive: false, until: engine.shutdown.announced });
      const refresh = () => new DurableProgress(this, this.check(job), request).refresh();
      // The next tick reports a failure.
      await engine.tasks.run(describe(job), refresh).catch(() => undefined);
    }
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

  /** The calls of one job take turns, so that a backlog has one caller in each process, and keeps its order. */
  #runDurably<T>(backend: Backend, request: DurableRequest<T>): Promise<T | undefined> {
    const id = durableId(backend, request.job);
    return this.runtime.engine.tasks.run(describe(request.job), (isInterrupted) => {
      const call = new DurableCall(new DurableProgress(this, backend, request), isInterrupted);
      const earlier = this.#durableCalls.get(id);
      const result = Promise.all([call.announce(), earlier]).then(() => call.finish());
      const ended = Promise.allSettled([result, earlier]).then(() => {
        if (this.#durableCalls.get(id) === ended) this.#durableCalls.delete(id);
      });
      this.#durableCalls.set(id, ended);
      return result;
    });
  }

  /** Returns the reason to skip the tick, if there is one. */
  async #claim(
    backend: Backend,
    job: JobSettings,
    { tick, timetable }: Due & { readonly tick: Tick },
    isInterrupted: () => boolean,
  ): Promise<Skip | undefined> {
    if (!isClaimed(job) || !this.runtime.defaults.enabled) return undefined;
    const isOverdue = (): boolean => this.wallClock() >= deadlineOf(tick, job.onOneInstance);
    const headStart = await this.headStart.give(backend, job, tick);
    if (headStart === 'left' || isInterrupted() || this.runtime.engine.shutdown.isClosed) return { reason: 'shutdown' };
    if (isOverdue()) return { reason: 'late' };

    const claim = await this.headStart.claim(backend, job, tick, { isOverdue, isInterrupted });
    this.headStart.record(job, claim.won);
    if (!claim.won) return { reason: 'claimed', holder: claim.holder };
    // After the deadline, the key may have been free because an earlier claim had expired.
    if (isOverdue()) return { reason: 'late' };
    // Few jobs have ever had `catchUp`, so the run neither waits for this nor fails with it.
    if (timetable && keepsCursors(backend.store)) recordPlainRun(this, backend, job, tick).catch(() => undefined);
    return undefined;
  }
}

function describe({ key }: JobSettings): string {
  return `the job "${key}"`;
}
