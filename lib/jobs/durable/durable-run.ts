// The code that the ticks and the reruns of a durable job share.
import type { Lock } from '../../core/engine/holding/lock.js';
import { isRetryable, LockLostError, LockUnavailableError } from '../../core/errors/index.js';
import { onAbort } from '../../utils/cancellation.js';
import { lockOptions, reportRun, subjectOf } from '../claims/job-run.js';
import { runKey } from './cursor.js';
import type { DurableProgress } from './durable-progress.js';

export type Outcome<T> = { readonly result: T | undefined } | { readonly error: unknown };

/** Runs `step` under the job's lock. Returns `false` if it did not get the lock within `wait` ms. */
export function underJobLock(
  { context: { runtime }, job }: DurableProgress<unknown>,
  wait: number,
  step: (lock: Lock) => Promise<void>,
): Promise<boolean> {
  const { key, withoutOverlapping } = job;
  const keys = withoutOverlapping === undefined ? runKey(key) : [key, runKey(key)];
  const options = {
    ...lockOptions(job),
    wait,
    onContended: 'skip',
    onLost: runtime.defaults.onLost === 'report' ? 'report' : 'rollback',
    ignoreTransaction: true,
  } as const;
  return new Promise<boolean | undefined>((resolve, reject) => {
    const body = async (lock: Lock): Promise<true> => {
      // A run that hangs must not block this instance's next run.
      if (withoutOverlapping?.maxHold !== undefined) onAbort(lock.signal, () => resolve(true));
      await step(lock);
      return true;
    };
    runtime.withLock(keys, options, body).then(resolve, reject);
  }).then(Boolean, (error: unknown) => {
    if (error instanceof LockLostError || (error instanceof LockUnavailableError && isRetryable(error))) return false;
    throw error;
  });
}

export function runAttempt<T>(
  { context, backend, job, request }: DurableProgress<T>,
  { tick, attempt }: { readonly tick: number; readonly attempt: number },
  willRetry?: (error: unknown) => boolean,
): Promise<Outcome<T>> {
  const about = { ...subjectOf(job, backend), scheduledAt: tick, attempt };
  const call = () => request.call({ time: tick, deadline: undefined, attempt });
  return reportRun(context.runtime.engine, about, call, willRetry).then(
    (result) => ({ result }),
    (error: unknown) => ({ error }),
  );
}

export function crashOf({ job }: DurableProgress<unknown>, instance: string): LockLostError {
  return new LockLostError(runKey(job.key), `${instance} did not finish its run`);
}
