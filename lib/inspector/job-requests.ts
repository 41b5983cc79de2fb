import { Inject, Injectable } from '@nestjs/common';
import { isLockError, LockErrorCode } from '../core/errors/index.js';
import { escapingLogger } from '../core/escaping-logger.js';
import { LockService } from '../lock.service.js';

export const JOB_ACTIONS = ['pause', 'resume', 'rerun'] as const;

export interface JobRequest {
  readonly action: (typeof JOB_ACTIONS)[number];
  readonly store: string;
  readonly key: string;
  /** For `rerun`, in milliseconds since the epoch. */
  readonly tick: number | undefined;
}

/** `missing`: there is no such durable job, or no such failed tick. `unknown`: the store has not confirmed it. */
export type JobOutcome = 'done' | 'missing' | 'unknown';

/** Pauses, resumes and reruns jobs for an operator. */
@Injectable()
export class JobRequests {
  private readonly logger = escapingLogger('LockInspector');

  constructor(@Inject(LockService) private readonly locks: LockService) {}

  /** @param by the operator, as named in the audit log */
  async handle({ action, store, key, tick = NaN }: JobRequest, by: string): Promise<JobOutcome> {
    const what = action === 'rerun' ? `the tick ${new Date(tick).toJSON()} of the job` : 'the job';
    // Logged first, because the request may succeed although its reply is lost.
    const line = `${by} asks to ${action} ${what} ${JSON.stringify(key)} (store "${store}") at ${new Date().toISOString()}.`;
    this.logger.warn(line);
    try {
      await (action === 'rerun'
        ? this.locks.rerunJob(key, tick, { store })
        : this.locks[`${action}Job`](key, { store }));
      return 'done';
    } catch (error) {
      if (!isLockError(error)) throw error;
      return isLockError(error, LockErrorCode.Unavailable) ? 'unknown' : 'missing';
    }
  }
}
