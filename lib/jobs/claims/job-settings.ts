import type { Duration } from '../../core/options/index.js';
import type { ClaimLimits } from './claim.js';

/** The validated options of a job. */
export interface JobSettings {
  /** For error messages. */
  readonly name: string;
  readonly key: string;
  readonly store: string | undefined;
  readonly template: string | undefined;
  readonly onOneInstance: ClaimLimits | undefined;
  /** Set if the job has `catchUp` or `retries`. */
  readonly durable: DurableSettings | undefined;
  /** With the units that were given, because the lock reads them again. */
  readonly withoutOverlapping: { readonly ttl?: Duration; readonly maxHold?: Duration } | undefined;
}

/** Durations are in ms. */
export interface DurableSettings {
  readonly catchUp: number | undefined;
  readonly coalesce: boolean;
  readonly retries: number;
  /** Returns `false` to end the retries. `report` receives a fault of the application's function. */
  readonly retryDelay: (attempt: number, error: unknown, report: (problem: unknown) => void) => number | false;
  /** Caps the wait for a retry that another clock or an earlier deploy has scheduled. */
  readonly maxRetryDelay: number;
}

export type ClaimedJob = JobSettings & { readonly onOneInstance: object };
export type DurableJob = ClaimedJob & { readonly durable: object };

export const isClaimed = (job: JobSettings): job is ClaimedJob => job.onOneInstance !== undefined;
export const isDurable = (job: JobSettings): job is DurableJob => job.durable !== undefined;
