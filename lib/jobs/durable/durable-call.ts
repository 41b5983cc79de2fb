import { checkedInspect } from '../../core/engine/backend/reply-validation.js';
import type { LockEvents } from '../../core/engine/reporting/lock-events.js';
import { isLockError } from '../../core/errors/index.js';
import { canonicalKey } from '../../core/keys/index.js';
import { backoff } from '../../utils/backoff.js';
import { sleep } from '../../utils/clock.js';
import type { Tick } from '../timetable/tick.js';
import { isUnfinished, runKey, type Cursor } from './cursor.js';
import type { DurableProgress, DurableRequest } from './durable-progress.js';
import { DurableSteps, POLL_BACKOFF } from './durable-steps.js';
import { JobControls } from './job-controls.js';
import type { JobStore, Version } from './job-store.js';
import { catchesUp } from './next-step.js';
import { WaitingTicks } from './waiting-ticks.js';

/** How long a call trusts the cursor and the control that it has read. */
const FRESH_MS = 1_000;

/** Runs a durable job up to one tick. Every instance does so, and whichever gets the job's lock makes the run. */
export class DurableCall<T> {
  readonly #steps: DurableSteps<T>;
  readonly #ticks: WaitingTicks;
  /** The cursor that {@link announce} has read, if it is probably still current. */
  #announced: Version<Cursor> | undefined;
  #hasRead = false;
  #skip: Pick<LockEvents['jobSkipped'], 'reason' | 'holder'> | undefined;

  constructor(
    private readonly progress: DurableProgress<T>,
    isInterrupted: () => boolean,
  ) {
    this.#steps = new DurableSteps(progress, isInterrupted);
    this.#ticks = new WaitingTicks(progress);
  }

  get request(): DurableRequest<T> {
    return this.progress.request;
  }

  takeOver(earlier: DurableCall<unknown>): void {
    this.#ticks.takeOver(earlier.#ticks);
    if (earlier.request.tick !== undefined && !earlier.#ticks.isOwnDue) earlier.#reportSkip(earlier.request.tick);
  }

  /**
   * Claims the tick at once, because a plain instance could run it while earlier ticks keep the job busy. Returns
   * `false` if the job is paused.
   */
  async announce(isFirst: boolean): Promise<boolean> {
    const { progress } = this;
    const { tick } = progress.request;
    const { clock } = progress.context.runtime.engine;
    const givesUp = (): boolean => progress.isStopping || this.#ticks.isOverdue;
    if (tick === undefined || givesUp()) return true;
    try {
      const [stored, readAt] = [progress.storedUntil(givesUp), clock.now()];
      const [found, isPaused] = await Promise.all([this.#read(stored), this.#isPaused(stored)]);
      if (isPaused) {
        progress.emit('jobSkipped', { scheduledAt: tick.time, reason: 'paused' });
        return false;
      }
      const cursor = found.value;
      if (isUnfinished(cursor) && cursor.tick < tick.time)
        progress.emit('jobDelayed', { scheduledAt: tick.time, behind: cursor.tick, holder: cursor.instance });
      const hasWon = await this.#ticks.claimOwn(tick, cursor, givesUp);
      if (isFirst && hasWon && clock.now() - readAt < FRESH_MS) this.#announced = found;
    } catch (error) {
      if (!progress.isStopping && progress.job.durable.catchUp === undefined) throw error;
    }
    return true;
  }

  /**
   * Runs what is due, until a shutdown, a pause or a stop. Settles like the call's own tick, if that has ended here.
   * `isFollowed` returns whether a later call waits in this process.
   */
  async finish(isFollowed: () => boolean): Promise<T | undefined> {
    const { progress } = this;
    try {
      await this.#runWhatIsDue(isFollowed);
    } catch (error) {
      if (this.#steps.outcome === undefined && !(progress.isStopping && isLockError(error))) throw error;
    }
    const { outcome } = this.#steps;
    if (progress.request.tick !== undefined && outcome === undefined) this.#reportSkip(progress.request.tick);
    if (outcome !== undefined && 'error' in outcome) throw outcome.error;
    return outcome?.result;
  }

  async #runWhatIsDue(isFollowed: () => boolean): Promise<void> {
    const { progress } = this;
    const { stored, job, request } = progress;
    let [hadTurnFor, hasLead] = ['', false];
    for (let polls = 0, known = this.#announced; !progress.isHalted;) {
      const found = known ?? (await this.#read(stored));
      const [cursor, isKnown] = [found.value, known !== undefined];
      known = undefined;
      const step = await this.#ticks.nextStep(cursor);
      if (step.action === 'pass' && !(await stored.replace(progress.place, found, step.cursor))) continue;
      if (step.action === 'end' || step.action === 'pass') {
        // Tells the watch about the failures of this call. If the read fails, the next call does so.
        if (!isKnown) await this.#isPaused(progress.storedUntil(() => true)).catch(() => undefined);
        return;
      }
      if (job.durable.coalesce && !isUnfinished(cursor) && isFollowed())
        return void (this.#skip = { reason: 'coalesced' });

      const due = step.cursor.tick;
      const hasJustFired = due === request.tick?.time && !isUnfinished(cursor);
      const timeLeft = this.#timeLeftToServers(cursor, hasJustFired);
      if (timeLeft > 0) {
        await this.#sleep(Math.min(backoff(polls++, POLL_BACKOFF), timeLeft));
        continue;
      }
      const isBusy = step.action === 'recover' && (await this.#isLocked());
      // The instance that ran the previous tick of a backlog has already let the others go first.
      if (!isBusy && hadTurnFor !== found.owner && (!hasLead || hasJustFired || isUnfinished(cursor))) {
        [hadTurnFor, polls] = [found.owner, 0];
        if (await this.#awaitTurn(cursor, hasJustFired)) continue;
      }
      if (!isBusy && found !== this.#announced && (await this.#isPaused(stored)))
        return void (this.#skip ??= { reason: 'paused' });
      hasLead = !isBusy && (await this.#steps.take(found, step));
      if (!hasLead) {
        if (hasJustFired) this.#ticks.keepOwnIfLate();
        await this.#sleep(backoff(polls++, POLL_BACKOFF));
        continue;
      }
      known = this.#steps.succeeded;
      if (step.action === 'start' && this.#steps.hasRun) await this.#ticks.onStarted(cursor, due);
      // SQLite replies synchronously, so a backlog could starve requests and renewals.
      if (due < request.horizon) await this.#sleep(0);
    }
  }

  async #read(stored: JobStore): Promise<Version<Cursor>> {
    const { progress } = this;
    const { tick: own, since = own && own.time - 1 } = progress.request;
    const found = await progress.read(stored, this.#hasRead ? undefined : since);
    this.#hasRead = true;
    const { tick, state, attempt, instance: holder } = found.value;
    if (own === undefined || tick < own.time) this.#skip = undefined;
    else if (tick === own.time && state !== 'new') this.#skip = attempt > 0 ? { reason: 'claimed', holder } : undefined;
    else if (state !== 'new' && attempt > 0 && this.#ticks.isOwnKnownToAll)
      this.#skip ??= { reason: 'claimed', holder };
    return found;
  }

  async #isPaused(stored: JobStore): Promise<boolean> {
    const control = await new JobControls(stored).read();
    this.progress.context.onControl(this.progress, control);
    return control?.paused !== undefined;
  }

  /** Waits for the retry delay and for the head start of other instances. Returns whether it has waited. */
  async #awaitTurn({ state, retryAt = 0 }: Cursor, hasJustFired: boolean): Promise<boolean> {
    const { context, backend, job, request } = this.progress;
    const delay = state === 'retrying' ? Math.min(retryAt - context.wallClock(), job.durable.maxRetryDelay) : 0;
    if (delay > 0) await this.#sleep(delay);
    return (
      (await context.headStart.give(backend, job, hasJustFired ? request.tick : undefined)) !== 'none' || delay > 0
    );
  }

  #timeLeftToServers(cursor: Cursor, hasJustFired: boolean): number {
    const { context, backend, job } = this.progress;
    const canWait = catchesUp(cursor, { job }) || !hasJustFired;
    return cursor.onServer && canWait ? context.headStart.timeLeftToServers(backend, job) : 0;
  }

  #isLocked(): Promise<boolean> {
    const { progress } = this;
    const key = canonicalKey(runKey(progress.job.key));
    return progress.stored.persist(async () => (await checkedInspect(progress.backend.store, key)) !== undefined);
  }

  #reportSkip({ time: scheduledAt }: Tick): void {
    const { context, job, isStopping, isHalted } = this.progress;
    const { plainClaimant } = this.#ticks;
    const hasCatchUp = job.durable.catchUp !== undefined;
    const skip = this.#skip ?? (plainClaimant && { reason: 'claimed' as const, holder: plainClaimant.holder });
    if (skip?.reason === 'claimed') context.headStart.record(job, skip.holder === context.runtime.engine.label);
    if (skip === undefined && isStopping && hasCatchUp) return;
    const reason = isStopping ? 'shutdown' : isHalted ? 'stopped' : hasCatchUp ? 'expired' : 'late';
    this.progress.emit('jobSkipped', { scheduledAt, reason, ...skip });
  }

  #sleep(delay: number): Promise<void> {
    return sleep(this.progress.context.runtime.engine.clock, delay, { until: this.request.stop });
  }
}
