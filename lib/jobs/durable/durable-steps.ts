import type { Lock } from '../../core/engine/holding/lock.js';
import { isRetryable, LockLostError, LockUnavailableError } from '../../core/errors/index.js';
import { onAbort } from '../../utils/cancellation.js';
import { lockOptions, reportRun, subjectOf } from '../claims/job-run.js';
import { isUnfinished, runKey, type Cursor } from './cursor.js';
import type { DurableProgress } from './durable-progress.js';
import type { Version } from './job-store.js';
import { afterFailure } from './next-step.js';

/**
 * What a durable job does under its lock. Each step replaces exactly the version of the cursor that its caller has
 * read, so a step that has lost a race has no effect.
 */
export class DurableSteps<T> {
  /** How the last run of the request's own tick has ended, if that was here. */
  outcome: { readonly result: T | undefined } | { readonly error: unknown } | undefined;

  /** @param isInterrupted returns whether a shutdown has stopped waiting for the request */
  constructor(
    private readonly progress: DurableProgress<T>,
    private readonly isInterrupted: () => boolean,
  ) {}

  /** Takes the job's lock, and runs the tick or deals with its crashed run. Returns `false` without the lock. */
  take(found: Version<Cursor>, next: Cursor): Promise<boolean> {
    const { progress } = this;
    const { key, withoutOverlapping } = progress.job;
    const keys = withoutOverlapping === undefined ? runKey(key) : [key, runKey(key)];
    const options = {
      ...lockOptions(progress.job),
      onContended: 'skip',
      onLost: progress.context.runtime.defaults.onLost === 'report' ? 'report' : 'rollback',
      ignoreTransaction: true,
    } as const;
    return new Promise<boolean | undefined>((resolve, reject) => {
      const step = async (lock: Lock): Promise<true> => {
        // A run that hangs must not keep this instance from the next one.
        if (withoutOverlapping?.maxHold !== undefined) onAbort(lock.signal, () => resolve(true));
        await (found.value.state === 'running' ? this.#recover(found) : this.#attempt(found, next, lock));
        return true;
      };
      progress.context.runtime.withLock(keys, options, step).then(resolve, reject);
    }).then(Boolean, (error: unknown) => {
      if (error instanceof LockLostError || (error instanceof LockUnavailableError && isRetryable(error))) return false;
      throw error;
    });
  }

  /** Records the failure of a run whose lock has ended before it. */
  async #recover(found: Version<Cursor>): Promise<void> {
    const { progress } = this;
    const { tick, attempt, instance } = found.value;
    if ((await progress.stored.read(progress.place))?.owner !== found.owner) return;
    const failed = this.#afterFailure(found.value);
    const error = new LockLostError(runKey(progress.job.key), `${instance} did not finish its run`);
    // Before the write, whose reply may never come. No other instance reports the failure once it is recorded.
    progress.emit('jobFailed', { scheduledAt: tick, attempt, error, willRetry: isUnfinished(failed) });
    await progress.stored.replace(progress.place, found, failed);
  }

  async #attempt(found: Version<Cursor>, next: Cursor, lock: Lock): Promise<void> {
    const { progress } = this;
    const { runtime, headStart } = progress.context;
    const cursor = found.value;
    // A shutdown waits for these writes: without them, another instance would take the run for a crashed one.
    const stored = progress.storedUntil(this.isInterrupted);
    const { tick } = next;
    const instance = runtime.engine.label;
    const onServer = headStart.state() === 'listening' || undefined;
    const running: Cursor = { ...next, instance, onServer };
    const started = await stored.replace(progress.place, found, running);
    if (started === undefined) return;
    if (!lock.held || progress.isStopping) {
      await stored.replace(progress.place, started, cursor);
      return;
    }
    if (!isUnfinished(cursor)) progress.reportExpired(cursor, tick - 1);
    headStart.record(progress.job, true);

    const { attempt } = running;
    const willRetry = attempt <= progress.job.durable.retries;
    const about = { ...subjectOf(progress.job, progress.backend), scheduledAt: tick, attempt };
    const call = () => progress.request.call({ time: tick, deadline: undefined, attempt });
    const outcome = await reportRun(runtime.engine, about, call, willRetry).then(
      (result) => ({ result }),
      (error: unknown) => ({ error }),
    );
    const hasFailed = 'error' in outcome;
    if (tick === progress.request.tick?.time) this.outcome = hasFailed && willRetry ? { result: undefined } : outcome;
    if (hasFailed) {
      await stored.replace(progress.place, started, this.#afterFailure(running));
      return;
    }

    // Another instance may have taken this run for a crashed one, but a known success ends all retries.
    const succeeded: Cursor = { ...running, state: 'succeeded', lastSuccess: tick };
    for (
      let last: Version<Cursor> | undefined = started;
      last && last.value.tick <= tick;
      last = await stored.read(progress.place)
    )
      if ((await stored.replace(progress.place, last, succeeded)) !== undefined) return;
  }

  #afterFailure(cursor: Cursor): Cursor {
    return afterFailure(cursor, { job: this.progress.job, now: this.progress.context.wallClock() });
  }
}
