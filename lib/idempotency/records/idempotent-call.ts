import type { IdempotencyOptions } from '../idempotency-options.js';
import type { CallIdentity } from '../identity/call-identity.js';
import type { Call, Cancellation } from './call-queue.js';
import type { Execution } from './outcome.js';

export interface IdempotentCall extends CallIdentity {
  readonly options: IdempotencyOptions;
  readonly callSite: string;
  readonly args?: readonly unknown[];
  /** Ends the wait of a handler. A manual call has the option `signal` instead. */
  readonly cancellation?: Cancellation | undefined;
  readonly hasClientLeft?: Call['hasClientLeft'];
  readonly execute: (lease: LeaseState) => Promise<Execution>;
}

export interface LeaseState {
  /** In ms. */
  readonly ttl: number;
  readonly isHeld: () => boolean;
}
