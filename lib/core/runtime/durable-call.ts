import { backoff } from '../../utils/backoff.js';
import { onAbort } from '../../utils/cancellation.js';
import { sleep } from '../../utils/clock.js';
import type { Backend } from '../engine/backend/backend.js';
import { checkedInspect } from '../engine/backend/reply-validation.js';
import type { Lock } from '../engine/holding/lock.js';
import type { LockEvents } from '../engine/reporting/lock-events.js';
import { isLockError, isRetryable, LockLostError, LockUnavailableError } from '../errors/index.js';
import { isBehind, isUnfinished, runKey, type Cursor } from '../jobs/cursor.js';
import type { DurableJob } from '../jobs/job.js';
import { deadlineOf, tickAt, type Tick, type Timetable } from '../jobs/tick.js';
import { canonicalKey } from '../keys/index.js';
import { optionError } from '../options/index.js';
import { durableClaim, inspectClaim, type Claimant } from './durable-claims.js';
import type { HeadStart } from './head-start.js';
import { lockOptions, reportRun, subjectOf, type JobContext, type ScheduledRun } from './job-run.js';
import { StoredCursor, type CursorVersion } from './stored-cursor.js';

/** How often an instance looks whether the run of another has ended. It also adds to the time to notice a crash. */
const POLL_BACKOFF = { initial: 50, max: 2_000 };

export interface DurableContext extends JobContext {
  readonly headStart: HeadStart;
  /** For each {@link durableId}, the last cursor that this process has seen with a finished tick. */
  readonly lastFinished: Map<string, Cursor>;
}

export function durableId({ name }: Backend, { key }: DurableJob): string {
  return JSON.stringify([name, key]);
}

/** What the scheduler, the start-up or `runJob()` asks of a durable job. */
export interface DurableRequest<T> {
  readonly job: DurableJob;
  /** The tick that has fired, or `undefined` to look only for what earlier ticks have left. */
  readonly tick: Tick | undefined;
  /** `undefined` if only the caller knows the schedule. */
  readonly timetable: Timetable | undefined;
  readonly call: (run: ScheduledRun) => T | Promise<T>;
}

/**
 * Sees a durable job through, up to one tick. Every instance does so, and whichever finds a run due and the job's lock
 * free makes that run. Each step replaces exactly the version of the cursor that it has read, so a step that has lost
 * a race has no effect.
 */
export class DurableCall<T> {
  readonly #job: DurableJob;
  readonly #stored: StoredCursor;
  /** Later ticks have calls of their own. */
  readonly #horizon: number;
  /** Who has claimed the call's own tick. */
  #claimant: Claimant | undefined;
  /** The instance that has started that tick, as far as the cursor tells. */
  #runner: string | undefined;
  /** How the last run of the call's own tick has ended, if that was here. */
  #outcome: { readonly result: T | undefined } | { readonly error: unknown } | undefined;

  /** @param isInterrupted returns whether a shutdown has stopped waiting for the call */
  constructor(
    private readonly context: DurableContext,
    private readonly backend: Backend,
    private readonly request: DurableRequest<T>,
    private readonly isInterrupted: () => boolean,
  ) {
    this.#job = request.job;
    this.#stored = this.#storedUntil(() => this.#isStopping);
    this.#horizon = request.tick?.time ?? context.wallClock();
  }

  /** Claims the tick at once, because earlier ones may keep the job busy until a plain instance has run it. */
  async announce(): Promise<void> {
    const { tick } = this.request;
    if (tick === undefined) return;
    const givesUp = (): boolean =>
      this.#isStopping || this.context.wallClock() >= deadlineOf(tick, this.#job.onOneInstance);
    if (givesUp()) return;
    try {
      const { cursor } = await this.#read(this.#storedUntil(givesUp), tick.time - 1);
      if (isUnfinished(cursor) && cursor.tick < tick.time)
        this.#emit('jobDelayed', { scheduledAt: tick.time, behind: cursor.tick, holder: cursor.instance });
      this.#claimant = await durableClaim(this.context, this.backend, this.#job, tick, givesUp);
    } catch (error) {
      if (!this.#isStopping && this.#job.durable.catchUp === undefined) throw error;
    }
  }

  /**
   * Resolves when no run up to the call's tick is left, or a shutdown leaves the rest to another instance.
   *
   * @returns the result of the call's own tick, if that has succeeded here
   * @throws the error of that tick, if its last attempt has failed here
   */
  async finish(): Promise<T | undefined> {
    try {
      await this.#runWhatIsDue();
    } catch (error) {
      if (this.#outcome === undefined && !(this.#isStopping && isLockError(error))) throw error;
    }
    const outcome = this.#outcome;
    if (this.request.tick !== undefined && outcome === undefined) this.#reportSkip(this.request.tick);
    if (outcome !== undefined && 'error' in outcome) throw outcome.error;
    return outcome?.result;
  }

  async #runWhatIsDue(): Promise<void> {
    let hadTurnFor: string | undefined;
    for (let polls = 0; !this.#isStopping;) {
      const found = await this.#read(this.#stored);
      const { cursor } = found;
      if (cursor.tick > this.#horizon) return;
      const due = isUnfinished(cursor) ? cursor.tick : await this.#nextDue(cursor);
      if (due === undefined) {
        if (await this.#passOver(found)) return;
        continue;
      }
      const isBusy = cursor.state === 'running' && (await this.#isLocked());
      if (!isBusy && hadTurnFor !== found.owner) {
        [hadTurnFor, polls] = [found.owner, 0];
        if (await this.#awaitTurn(cursor, due)) continue;
      }
      if (isBusy || !(await this.#step(found, due))) await this.#sleep(backoff(polls++, POLL_BACKOFF));
    }
  }

  /**
   * Returns the cursor. Creates it if the job is new or the store has lost its data, and restores it if the store has
   * gone back to an older version, as Redis does after a crash or a failover.
   *
   * @param since the time after which ticks count, if one has just fired. A start-up may have chosen a later one
   */
  async #read(stored: StoredCursor, since?: number): Promise<CursorVersion> {
    const { name, key, onOneInstance } = this.#job;
    const { lastFinished, wallClock } = this.context;
    const id = durableId(this.backend, this.#job);
    let found = await stored.read();
    for (;;) {
      if (found === undefined) lastFinished.delete(id);
      const known = lastFinished.get(id);
      let repair: Cursor;
      if (found === undefined || (found.cursor.state === 'new' && found.cursor.tick > (since ?? Infinity))) {
        const tick = since ?? wallClock();
        repair = { tick, attempt: 0, state: 'new', instance: '', ...this.#after(tick, found?.cursor) };
      } else if (known !== undefined && isBehind(found.cursor, known)) repair = known;
      else break;
      found = (await stored.replace(found, repair)) ?? (await stored.read());
    }
    const { tick, state } = found.cursor;
    this.#runner = this.#runnerBy(found.cursor);
    if (state === 'new') return found;
    if (tick <= Math.max(this.#horizon, wallClock()) + onOneInstance.maxClockSkew + onOneInstance.maxDelay) {
      if (!isUnfinished(found.cursor)) lastFinished.set(id, found.cursor);
      return found;
    }
    throw optionError(
      name,
      `the job "${key}" has already run its tick of ${new Date(tick).toISOString()}, and runs no earlier one. ` +
        'Correct the clocks of all instances. If that time is still too far ahead, give the job a new key',
    );
  }

  /** Returns the oldest tick that is to run, up to the call's own. */
  async #nextDue(cursor: Cursor): Promise<number | undefined> {
    const { context, backend } = this;
    const { tick: own, timetable } = this.request;
    const catchesUp = this.#catchesUp(cursor);
    const first = Math.min(cursor.next ?? Infinity, own?.time ?? Infinity);
    for (let time = Math.max(cursor.tick, first - 1, this.#oldest - 1); time < this.#horizon;) {
      time = Math.min(timetable?.after(time) ?? Infinity, own?.time ?? Infinity);
      if (time > this.#horizon) break;
      const tick = { ...tickAt(time), window: this.#window };
      const claim = () => durableClaim(context, backend, this.#job, tick, () => this.#isStopping);
      let claimant: Claimant | undefined;
      if (time === own?.time) claimant = this.#claimant ??= await claim();
      // Without `catchUp`, only a tick that has fired on some instance is due, and that one has a claim.
      else claimant = await (catchesUp ? claim() : this.#stored.persist(() => inspectClaim(backend, this.#job, tick)));
      // The request may have outlasted the tick, and with it the claim of a plain instance.
      if (claimant?.isDurable && time >= this.#oldest) return time;
    }
    return undefined;
  }

  /** Moves the cursor past the ticks that are not to run. Returns `false` if it has changed in the meantime. */
  async #passOver(found: CursorVersion): Promise<boolean> {
    const { cursor } = found;
    const passed = { ...cursor, ...this.#after(this.#horizon, cursor) };
    const isCurrent = passed.next === cursor.next && passed.catchUp === cursor.catchUp;
    const isOutdated = (passed.next ?? Infinity) <= Math.min(cursor.next ?? Infinity, this.context.wallClock());
    if (isCurrent || isOutdated) return true;
    if ((await this.#stored.replace(found, passed)) === undefined) return false;
    this.#reportExpired(cursor, this.#horizon);
    return true;
  }

  /** Waits for the retry delay and for the instances that are to go first. Returns whether that has taken time. */
  async #awaitTurn(cursor: Cursor, due: number): Promise<boolean> {
    const { tick } = this.request;
    const delay = Math.min((cursor.retryAt ?? 0) - this.context.wallClock(), this.#job.durable.retryDelay);
    if (delay > 0) await this.#sleep(delay);
    const hasJustFired = due === tick?.time && !isUnfinished(cursor);
    return (await this.context.headStart.give(this.backend, this.#job, hasJustFired ? tick : undefined)) || delay > 0;
  }

  #isLocked(): Promise<boolean> {
    const key = canonicalKey(runKey(this.#job.key));
    return this.#stored.persist(async () => (await checkedInspect(this.backend.store, key)) !== undefined);
  }

  /** Takes the job's lock, and runs the tick or deals with its crashed run. Returns `false` without the lock. */
  #step(found: CursorVersion, due: number): Promise<boolean> {
    const { key, withoutOverlapping } = this.#job;
    const keys = withoutOverlapping === undefined ? runKey(key) : [key, runKey(key)];
    const options = {
      ...lockOptions(this.#job),
      onContended: 'skip',
      onLost: 'report',
      ignoreTransaction: true,
    } as const;
    return new Promise<boolean | undefined>((resolve, reject) => {
      const step = async (lock: Lock): Promise<true> => {
        // A run that hangs must not keep this instance from the next one.
        if (withoutOverlapping?.maxHold !== undefined) onAbort(lock.signal, () => resolve(true));
        await (found.cursor.state === 'running' ? this.#recover(found) : this.#attempt(found, due, lock));
        return true;
      };
      this.context.runtime.withLock(keys, options, step).then(resolve, reject);
    }).then(Boolean, (error: unknown) => {
      if (error instanceof LockLostError || (error instanceof LockUnavailableError && isRetryable(error))) return false;
      throw error;
    });
  }

  /** Records the failure of a run whose lock has ended before it. */
  async #recover(found: CursorVersion): Promise<void> {
    const { tick, attempt, instance } = found.cursor;
    if ((await this.#stored.read())?.owner !== found.owner) return;
    const failed = this.#afterFailure(found.cursor);
    const error = new LockLostError(runKey(this.#job.key), `${instance} did not finish its run`);
    // Before the write, whose reply may never come. No other instance reports the failure once it is recorded.
    this.#emit('jobFailed', { scheduledAt: tick, attempt, error, willRetry: isUnfinished(failed) });
    await this.#stored.replace(found, failed);
  }

  async #attempt(found: CursorVersion, tick: number, lock: Lock): Promise<void> {
    const { runtime, headStart } = this.context;
    const { cursor } = found;
    // A shutdown waits for these writes: without them, another instance would take the run for a crashed one.
    const stored = this.#storedUntil(this.isInterrupted);
    const progress = isUnfinished(cursor)
      ? { attempt: cursor.attempt + 1 }
      : { attempt: 1, ...this.#after(tick, cursor) };
    const instance = runtime.engine.label;
    const running: Cursor = { ...cursor, ...progress, tick, state: 'running', retryAt: undefined, instance };
    const started = await stored.replace(found, running);
    if (started === undefined) return;
    if (!lock.held || this.#isStopping) {
      await stored.replace(started, cursor);
      return;
    }
    if (!isUnfinished(cursor)) this.#reportExpired(cursor, tick - 1);
    headStart.record(this.#job, true);

    const { attempt } = running;
    const willRetry = attempt <= this.#job.durable.retries;
    const about = { ...subjectOf(this.#job, this.backend), scheduledAt: tick, attempt };
    const call = () => this.request.call({ time: tick, deadline: undefined, attempt });
    const outcome = await reportRun(runtime.engine, about, call, willRetry).then(
      (result) => ({ result }),
      (error: unknown) => ({ error }),
    );
    const hasFailed = 'error' in outcome;
    if (tick === this.request.tick?.time) this.#outcome = hasFailed && willRetry ? { result: undefined } : outcome;
    if (hasFailed) {
      await stored.replace(started, this.#afterFailure(running));
      return;
    }

    // Another instance may have taken this run for a crashed one, but a known success ends all retries.
    const succeeded: Cursor = { ...running, state: 'succeeded', lastSuccess: tick };
    for (let last: CursorVersion | undefined = started; last && last.cursor.tick <= tick; last = await stored.read())
      if ((await stored.replace(last, succeeded)) !== undefined) return;
  }

  #afterFailure(cursor: Cursor): Cursor {
    const { retries, retryDelay } = this.#job.durable;
    if (cursor.attempt > retries) return { ...cursor, state: 'failed' };
    return { ...cursor, state: 'retrying', retryAt: Math.ceil(this.context.wallClock() + retryDelay) };
  }

  /** Returns what a cursor says of the ticks after `time`. */
  #after(time: number, cursor: Cursor | undefined): Pick<Cursor, 'next' | 'window' | 'catchUp'> {
    const { catchUp = cursor?.catchUp } = this.#job.durable;
    return { next: this.request.timetable?.after(time), window: this.#window || undefined, catchUp };
  }

  /** Reports that the cursor has moved past ticks that were too old, up to the time `until`. */
  #reportExpired(cursor: Cursor, until: number): void {
    const { next = Infinity } = cursor;
    if (this.#catchesUp(cursor) && next <= until && next < this.#oldest && next !== this.request.tick?.time)
      this.#emit('jobSkipped', { scheduledAt: next, reason: 'expired' });
  }

  #runnerBy({ tick, state, instance }: Cursor): string | undefined {
    const own = this.request.tick?.time ?? Infinity;
    if (state === 'new' || tick < own) return undefined;
    if (tick === own) return instance;
    // Without `catchUp`, an instance drops a late tick in silence if that has not fired there.
    const mayBeDropped = this.#job.durable.catchUp === undefined && own < this.#oldest;
    return this.#runner ?? (mayBeDropped ? undefined : instance);
  }

  #reportSkip({ time: scheduledAt }: Tick): void {
    const holder = this.#runner;
    const claimant = holder !== undefined ? { holder } : this.#claimant?.isDurable ? undefined : this.#claimant;
    const catchesUp = this.#job.durable.catchUp !== undefined;
    if (claimant !== undefined) {
      this.context.headStart.record(this.#job, claimant.holder === this.context.runtime.engine.label);
      this.#emit('jobSkipped', { scheduledAt, reason: 'claimed', holder: claimant.holder });
    } else if (!this.#isStopping) {
      this.#emit('jobSkipped', { scheduledAt, reason: catchesUp ? 'expired' : 'late' });
    } else if (!catchesUp) {
      this.#emit('jobSkipped', { scheduledAt, reason: 'shutdown' });
    }
  }

  /** Ticks that were missed before an instance had the option are not caught up on. */
  #catchesUp(cursor: Cursor): boolean {
    return this.#job.durable.catchUp !== undefined && cursor.catchUp !== undefined;
  }

  get #isStopping(): boolean {
    return this.context.runtime.engine.shutdownAnnounced.aborted;
  }

  get #window(): number {
    return this.request.timetable?.window ?? 0;
  }

  /** The time of the oldest tick that may still start. */
  get #oldest(): number {
    const { durable, onOneInstance } = this.#job;
    return this.context.wallClock() - this.#window - (durable.catchUp ?? onOneInstance.maxDelay);
  }

  #storedUntil(givesUp: () => boolean): StoredCursor {
    return new StoredCursor(this.context, this.backend, this.#job.key, givesUp);
  }

  #sleep(delay: number): Promise<void> {
    const { clock, shutdownAnnounced } = this.context.runtime.engine;
    return sleep(clock, delay, { until: shutdownAnnounced });
  }

  #emit<E extends 'jobDelayed' | 'jobFailed' | 'jobSkipped'>(
    name: E,
    details: Omit<LockEvents[E], 'key' | 'store' | 'template'>,
  ): void {
    const event = { ...subjectOf(this.#job, this.backend), ...details } as LockEvents[E];
    this.context.runtime.engine.events.emit(name, event);
  }
}
