import type { Duration } from '../../core/options/index.js';
import type { ClaimLimits } from './claim.js';

/** The validated options of a job. */
export interface JobSettings {
  /** Where the job is defined, for error messages. */
  readonly name: string;
  readonly key: string;
  readonly store: string | undefined;
  readonly template: string | undefined;
  readonly onOneInstance: ClaimLimits | undefined;
  /** Set if the job has `catchUp` or `retries`. In ms. */
  readonly durable:
    { readonly catchUp: number | undefined; readonly retries: number; readonly retryDelay: number } | undefined;
  /** With the units that were given, because the lock reads them again. */
  readonly withoutOverlapping: { readonly ttl?: Duration; readonly maxHold?: Duration } | undefined;
}

export type ClaimedJob = JobSettings & { readonly onOneInstance: object };
export type DurableJob = ClaimedJob & { readonly durable: object };

export const isClaimed = (job: JobSettings): job is ClaimedJob => job.onOneInstance !== undefined;
export const isDurable = (job: JobSettings): job is DurableJob => job.durable !== undefined;
