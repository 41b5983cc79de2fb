import { checkedInspect } from '../../core/engine/backend/reply-validation.js';
import { isLockError } from '../../core/errors/index.js';
import { canonicalKey } from '../../core/keys/index.js';
import { backoff } from '../../utils/backoff.js';
import { sleep } from '../../utils/clock.js';
import { deadlineOf } from '../claims/claim.js';
import { tickAt, type Tick } from '../timetable/tick.js';
import { isUnfinished, runKey, type Cursor } from './cursor.js';
import { durableClaim, inspectClaim, type Claimant } from './durable-claims.js';
import type { DurableProgress } from './durable-progress.js';
import { DurableSteps } from './durable-steps.js';
import type { JobStore, Version } from './job-store.js';
import { nextStep, type Step } from './next-step.js';

/** How often an instance looks whether the run of another has ended. It also adds to the time to notice a crash. */
const POLL_BACKOFF = { initial: 50, max: 2_000 };

/**
 * Sees a durable job through, up to one tick. Every instance does so, and whichever finds a run due and the job's lock
 * free makes that run.
 */
export class DurableCall<T> {
  private readonly steps: DurableSteps<T>;
  /** Who has claimed the call's own tick. */
  #claimant: Claimant | undefined;
  /** The instance that has started that tick, as far as the cursor tells. */
  #runner: string | undefined;

  /** @param isInterrupted returns whether a shutdown has stopped waiting for the call */
  constructor(
    private readonly progress: DurableProgress<T>,
    isInterrupted: () => boolean,
  ) {
    this.steps = new DurableSteps(progress, isInterrupted);
  }

  /** Claims the tick at once, because earlier ones may keep the job busy until a plain instance has run it. */
  async announce(): Promise<void> {
    const { progress } = this;
    const { tick } = progress.request;
    if (tick === undefined) return;
    const givesUp = (): boolean =>
      progress.isStopping || progress.context.wallClock() >= deadlineOf(tick, progress.job.onOneInstance);
    if (givesUp()) return;
    try {
      const { value: cursor } = await this.#read(progress.storedUntil(givesUp), tick.time - 1);
      if (isUnfinished(cursor) && cursor.tick < tick.time)
        progress.emit('jobDelayed', { scheduledAt: tick.time, behind: cursor.tick, holder: cursor.instance });
      this.#claimant = await durableClaim(progress.context, progress.backend, progress.job, tick, givesUp);
    } catch (error) {
      if (!progress.isStopping && progress.job.durable.catchUp === undefined) throw error;
    }
  }

  /**
   * Resolves when no run up to the call's tick is left, or a shutdown leaves the rest to another instance.
   *
   * @returns the result of the call's own tick, if that has succeeded here
   * @throws the error of that tick, if its last attempt has failed here
   */
  async finish(): Promise<T | undefined> {
    const { progress } = this;
    try {
      await this.#runWhatIsDue();
    } catch (error) {
      if (this.steps.outcome === undefined && !(progress.isStopping && isLockError(error))) throw error;
    }
    const outcome = this.steps.outcome;
    if (progress.request.tick !== undefined && outcome === undefined) this.#reportSkip(progress.request.tick);
    if (outcome !== undefined && 'error' in outcome) throw outcome.error;
    return outcome?.result;
  }

  async #runWhatIsDue(): Promise<void> {
    const { progress } = this;
    let hadTurnFor: string | undefined;
    for (let polls = 0; !progress.isStopping;) {
      const found = await this.#read(progress.stored);
      const cursor = found.value;
      const step = await this.#nextStep(cursor);
      if (step.action === 'end') return;
      if (step.action === 'pass') {
        if ((await progress.stored.replace(progress.place, found, step.cursor)) === undefined) continue;
        progress.reportExpired(cursor, progress.horizon);
        return;
      }
      const due = step.cursor.tick;
      const timeLeft = this.#timeLeftToServers(cursor, due);
      if (timeLeft > 0) {
        await this.#sleep(Math.min(backoff(polls++, POLL_BACKOFF), timeLeft));
        continue;
      }
      const isBusy = cursor.state === 'running' && (await this.#isLocked());
      if (!isBusy && hadTurnFor !== found.owner) {
        [hadTurnFor, polls] = [found.owner, 0];
        if (await this.#awaitTurn(cursor, due)) continue;
      }
      if (isBusy || !(await this.steps.take(found, step.cursor))) await this.#sleep(backoff(polls++, POLL_BACKOFF));
      // SQLite replies without a turn of the event loop, so a backlog could keep requests and renewals from running.
      else if (due < progress.horizon) await this.#sleep(0);
    }
  }

  async #read(stored: JobStore, since?: number): Promise<Version<Cursor>> {
    const found = await this.progress.read(stored, since);
    this.#runner = this.#runnerBy(found.value);
    return found;
  }

  /** Passes over the ticks that have no durable claim. */
  async #nextStep(cursor: Cursor): Promise<Step> {
    const { progress } = this;
    const { context, backend, job, horizon } = progress;
    const { tick: own, timetable } = progress.request;
    for (let searched = -Infinity; ;) {
      const step = nextStep(cursor, { job, timetable, now: context.wallClock(), horizon, own: own?.time, searched });
      if (step.action !== 'start') return step;
      const time = step.cursor.tick;
      const tick = { ...tickAt(time), window: progress.window };
      const claim = () => durableClaim(context, backend, job, tick, () => progress.isStopping);
      let claimant: Claimant | undefined;
      if (time === own?.time) claimant = this.#claimant ??= await claim();
      // Without `catchUp`, only a tick that has fired on some instance is due, and that one has a claim.
      else
        claimant = await (progress.catchesUp(cursor)
          ? claim()
          : progress.stored.persist(() => inspectClaim(backend, job.key, tick)));
      // The request may have outlasted the tick, and with it the claim of a plain instance.
      if (claimant?.isDurable && time >= progress.oldest) return step;
      searched = time;
    }
  }

  /** Waits for the retry delay and for the instances that are to go first. Returns whether that has taken time. */
  async #awaitTurn(cursor: Cursor, due: number): Promise<boolean> {
    const { progress } = this;
    const delay = Math.min((cursor.retryAt ?? 0) - progress.context.wallClock(), progress.job.durable.retryDelay);
    if (delay > 0) await this.#sleep(delay);
    const tick = this.#hasJustFired(cursor, due) ? progress.request.tick : undefined;
    return (await progress.context.headStart.give(progress.backend, progress.job, tick)) !== 'none' || delay > 0;
  }

  #timeLeftToServers(cursor: Cursor, due: number): number {
    const { progress } = this;
    const canWait = progress.catchesUp(cursor) || !this.#hasJustFired(cursor, due);
    return cursor.onServer && canWait
      ? progress.context.headStart.timeLeftToServers(progress.backend, progress.job)
      : 0;
  }

  #hasJustFired(cursor: Cursor, due: number): boolean {
    return due === this.progress.request.tick?.time && !isUnfinished(cursor);
  }

  #isLocked(): Promise<boolean> {
    const { progress } = this;
    const key = canonicalKey(runKey(progress.job.key));
    return progress.stored.persist(async () => (await checkedInspect(progress.backend.store, key)) !== undefined);
  }

  #runnerBy({ tick, state, instance }: Cursor): string | undefined {
    const { progress } = this;
    const own = progress.request.tick?.time ?? Infinity;
    if (tick < own) return undefined;
    if (state === 'new') return this.#runner;
    if (tick === own) return instance;
    // Without `catchUp`, an instance drops a late tick in silence if that has not fired there.
    const mayBeDropped = progress.job.durable.catchUp === undefined && own < progress.oldest;
    return this.#runner ?? (mayBeDropped ? undefined : instance);
  }

  #reportSkip({ time: scheduledAt }: Tick): void {
    const { progress } = this;
    const holder = this.#runner;
    const claimant = holder !== undefined ? { holder } : this.#claimant?.isDurable ? undefined : this.#claimant;
    const catchesUp = progress.job.durable.catchUp !== undefined;
    if (claimant !== undefined) {
      progress.context.headStart.record(progress.job, claimant.holder === progress.context.runtime.engine.label);
      progress.emit('jobSkipped', { scheduledAt, reason: 'claimed', holder: claimant.holder });
    } else if (!progress.isStopping) {
      progress.emit('jobSkipped', { scheduledAt, reason: catchesUp ? 'expired' : 'late' });
    } else if (!catchesUp) {
      progress.emit('jobSkipped', { scheduledAt, reason: 'shutdown' });
    }
  }

  #sleep(delay: number): Promise<void> {
    const { clock, shutdown } = this.progress.context.runtime.engine;
    return sleep(clock, delay, { until: shutdown.announced });
  }
}
