import { Inject, Injectable } from '@nestjs/common';
import { isLockError, LockErrorCode } from '../core/errors/index.js';
import { escapingLogger } from '../core/escaping-logger.js';
import { canonicalKey, typeable } from '../core/keys/index.js';
import { LockService } from '../lock.service.js';
import { HiddenKeys } from './hidden-keys.js';
import type { Reply } from './inspector-state.js';
import { spellingsOf } from './lock-releases.js';

export const JOB_ACTIONS = ['pause', 'resume', 'rerun'] as const;

export interface JobRequest {
  readonly action: (typeof JOB_ACTIONS)[number];
  readonly store: string;
  /** As typed or shown. */
  readonly key: string;
  /** The row's name, which the key must match. */
  readonly name: string;
  /** In ms since the epoch. */
  readonly tick: number | undefined;
}

/** `missing`: there is no such job or failed tick. `unknown`: the store has not confirmed the request. */
export type JobOutcome = 'done' | 'missing' | 'unknown';

/** Pauses, resumes and reruns jobs for an operator. */
@Injectable()
export class JobRequests {
  private readonly logger = escapingLogger('LockInspector');

  constructor(
    @Inject(LockService) private readonly locks: LockService,
    @Inject(HiddenKeys) private readonly hidden: HiddenKeys,
  ) {}

  async handle(request: JobRequest, by: string): Promise<Reply<JobOutcome>> {
    const { action, store, name, tick = NaN } = request;
    try {
      // Another instance may have served the row.
      await this.hidden.readSecret(this.locks.runtime.backend({ store }, 'LockInspectorModule'));
      const key = spellingsOf(request.key).find((each) =>
        [typeable(each), this.hidden.nameOf(store, each)].includes(canonicalKey(name)),
      );
      if (key === undefined) return { outcome: 'missing' };
      const what = action === 'rerun' ? `the tick ${new Date(tick).toJSON()} of the job` : 'the job';
      // Logged first, because the request may succeed although its reply is lost.
      const line = `${by} asks to ${action} ${what} ${JSON.stringify(key)} (store "${store}") at ${new Date().toISOString()}.`;
      this.logger.warn(line);
      await (action === 'rerun'
        ? this.locks.rerunJob(key, tick, { store })
        : this.locks[`${action}Job`](key, { store }));
      return { outcome: 'done', key: typeable(key) };
    } catch (error) {
      if (!isLockError(error)) throw error;
      return { outcome: isLockError(error, LockErrorCode.Unavailable) ? 'unknown' : 'missing' };
    }
  }
}
