import type { IdempotencyOptions } from '../idempotency-options.js';
import type { CallIdentity } from '../identity/call-identity.js';
import type { Call, Cancellation } from './call-queue.js';
import type { Execution } from './outcome.js';

export interface IdempotentCall extends CallIdentity {
  readonly options: IdempotencyOptions;
  /** The call site that error messages name: `run()`, or the decorator and its method. */
  readonly callSite: string;
  /** The arguments of a decorated method. */
  readonly args?: readonly unknown[];
  /** Ends the wait of a handler. A manual call has the option `signal` instead. */
  readonly cancellation?: Cancellation | undefined;
  readonly hasClientLeft?: Call['hasClientLeft'];
  /** Runs the callback. */
  readonly execute: (lease: LeaseState) => Promise<Execution>;
}

/** What a running call knows of its lease. */
export interface LeaseState {
  /** The lease time in ms, with the module's default applied. */
  readonly ttl: number;
  readonly isHeld: () => boolean;
}
