import type { Lock } from '../../core/engine/holding/lock.js';
import type { Timer } from '../../utils/clock.js';
import { lockOptions } from '../claims/job-run.js';
import { errorText, lastAttemptOf, type Failure } from './control.js';
import type { Cursor } from './cursor.js';
import type { DurableProgress } from './durable-progress.js';
import { crashOf, runAttempt, underJobLock, type Outcome } from './durable-run.js';
import { JobControls } from './job-controls.js';
import type { JobStore, Version } from './job-store.js';
import { afterFailure, type Step } from './next-step.js';

/** The polling for the end of another instance's run. It adds to the time to notice a crash. */
export const POLL_BACKOFF = { initial: 50, max: 2_000 };

/**
 * The steps that a durable job takes under its lock. Each replaces only the cursor version that was read, so a step
 * that has lost a race has no effect.
 */
export class DurableSteps<T> {
  /** The outcome of the request's own tick, if it ran here. */
  outcome: Outcome<T> | undefined;
  hasRun = false;
  /** The cursor after the last step, if that succeeded. */
  succeeded: Version<Cursor> | undefined;

  constructor(
    private readonly progress: DurableProgress<T>,
    private readonly isInterrupted: () => boolean,
  ) {}

  /** Returns `false` if it did not get the lock. */
  take(found: Version<Cursor>, step: Exclude<Step, { action: 'end' }>): Promise<boolean> {
    [this.hasRun, this.succeeded] = [false, undefined];
    return underJobLock(this.progress, 0, (lock) => {
      if (step.action === 'drop') return this.#drop(found, step);
      return step.action === 'recover' ? this.#recover(found) : this.#attempt(found, step.cursor, lock);
    });
  }

  async #drop(found: Version<Cursor>, { cursor, ticks, since }: Step & { action: 'drop' }): Promise<void> {
    const { progress } = this;
    const { stored, job } = progress;
    const { attempt } = cursor;
    const instance = attempt > 0 ? cursor.instance : progress.context.runtime.engine.label;
    const last = attempt > 0 ? (await stored.read(lastAttemptOf(job.key)))?.value : undefined;
    const error = last?.tick === cursor.tick ? last.error : '';
    const failures = ticks.map((tick): Failure => ({ tick, attempt, state: 'expired', instance, error }));
    if (!(await this.#giveUp(stored, found, { ...cursor, instance }, failures))) return;
    progress.emit('jobSkipped', { scheduledAt: since, reason: 'expired' });
    if (cursor.tick === progress.request.tick?.time) this.outcome ??= { result: undefined };
  }

  /** Records the failure of a run that has lost its lock. */
  async #recover(found: Version<Cursor>): Promise<void> {
    const { progress } = this;
    const { context, backend, job, stored } = progress;
    if ((await stored.read(progress.place))?.owner !== found.owner) return;
    const { tick, attempt, instance, retryAt: aliveAt = Infinity } = found.value;
    const ttl = backend.ttlOf(context.runtime.resolve(lockOptions(job), job.name));
    // After a downtime, the retry has been due since an instance would have noticed the crash.
    const noticedAt = Math.min(context.wallClock(), aliveAt + this.#heartbeat + ttl + POLL_BACKOFF.max);
    const error = crashOf(progress, instance);
    const failed = this.#afterFailure(found.value, error, noticedAt);
    // Before the write, whose reply may never come: no other instance reports a recorded failure.
    progress.emit('jobFailed', { scheduledAt: tick, attempt, error, willRetry: failed.state === 'retrying' });
    await this.#fail(stored, found, failed, error);
  }

  async #attempt(found: Version<Cursor>, next: Cursor, lock: Lock): Promise<void> {
    const { progress } = this;
    const { context, place, job } = progress;
    const { tick } = next;
    // Without these writes, the run would count as crashed, so a shutdown waits for them.
    const stored = progress.storedUntil(this.isInterrupted);
    const instance = context.runtime.engine.label;
    const onServer = context.headStart.state() === 'listening' || undefined;
    const canExpire = job.durable.catchUp !== undefined && next.attempt <= job.durable.retries;
    const running: Cursor = { ...next, retryAt: canExpire ? context.wallClock() : undefined, instance, onServer };
    const started = await stored.replace(place, found, running);
    if (started === undefined) return;
    if (!lock.held || progress.isStopping) {
      await stored.replace(place, started, found.value);
      return;
    }
    context.headStart.record(job, true);
    this.hasRun = true;

    const stopHeartbeat = canExpire ? this.#startHeartbeat(stored, started, lock) : undefined;
    let failed = running;
    const outcome = await runAttempt(progress, running, (error) => {
      failed = this.#afterFailure(running, error, context.wallClock());
      return failed.state === 'retrying';
    });
    if (tick === progress.request.tick?.time)
      this.outcome = failed.state === 'retrying' ? { result: undefined } : outcome;
    const current = stopHeartbeat ? await stopHeartbeat() : started;
    if ('error' in outcome) return this.#fail(stored, current, failed, outcome.error);

    const succeeded: Cursor = { ...running, state: 'succeeded', retryAt: undefined, lastSuccess: tick };
    this.succeeded = await stored.replace(place, current, succeeded);
    if (this.succeeded !== undefined) return void context.lastFinished.set(progress.id, succeeded);
    // Another instance has recorded a crash, but a known success ends all retries.
    for (let last; (last = await stored.read(place)) && last.value.tick <= tick;)
      if (await stored.replace(place, last, succeeded)) break;
    await new JobControls(stored).remove(tick);
  }

  /** The interval of the heartbeats, which date a crash that no instance has seen. */
  get #heartbeat(): number {
    return (this.progress.job.durable.catchUp ?? Infinity) / 2;
  }

  #startHeartbeat(stored: JobStore, started: Version<Cursor>, lock: Lock): () => Promise<Version<Cursor>> {
    const { context, place } = this.progress;
    let version = Promise.resolve(started);
    let timer: Timer;
    const write = async (last: Version<Cursor>): Promise<Version<Cursor>> =>
      (await stored.replace(place, last, { ...last.value, retryAt: context.wallClock() }).catch(() => last)) ?? last;
    const schedule = (): void => {
      timer = context.runtime.engine.clock.after(this.#heartbeat, () => {
        if (!lock.held) return;
        version = version.then(write);
        schedule();
      });
    };
    schedule();
    return () => {
      timer.cancel();
      return version;
    };
  }

  #afterFailure(cursor: Cursor, error: unknown, at: number): Cursor {
    const { job, context } = this.progress;
    const report = (problem: unknown) => context.runtime.engine.events.onError?.(problem, 'job');
    const delay = cursor.attempt > job.durable.retries ? false : job.durable.retryDelay(cursor.attempt, error, report);
    return afterFailure(cursor, delay === false ? undefined : at + delay);
  }

  async #fail(stored: JobStore, found: Version<Cursor>, failed: Cursor, cause: unknown): Promise<void> {
    const { place, job } = this.progress;
    const { tick, attempt, instance } = failed;
    const failure: Failure = { tick, attempt, state: 'failed', instance, error: errorText(cause) };
    if (failed.state === 'failed') {
      await this.#giveUp(stored, found, failed, [failure]);
      return;
    }
    if (job.durable.catchUp !== undefined) {
      const lastAttempt = lastAttemptOf(job.key);
      await stored.replace(lastAttempt, await stored.read(lastAttempt), failure);
    }
    await stored.replace(place, found, failed);
  }

  /** Lists the failures before it moves the cursor, so that a crash in between loses none. */
  async #giveUp(stored: JobStore, found: Version<Cursor>, next: Cursor, failures: Failure[]): Promise<boolean> {
    const { place } = this.progress;
    const controls = new JobControls(stored);
    if ((await stored.read(place))?.owner !== found.owner) return false;
    await controls.add(failures);
    if (await stored.replace(place, found, next)) return true;
    // A run that had lost its lock may have succeeded in the meantime.
    const { lastSuccess = -Infinity } = (await stored.read(place))?.value ?? {};
    if (failures.some(({ tick }) => tick === lastSuccess)) await controls.remove(lastSuccess);
    return false;
  }
}
