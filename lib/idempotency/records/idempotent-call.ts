import type { IdempotencyOptions } from '../idempotency-options.js';
import type { Origin } from '../identity/origin.js';
import type { Call, Cancellation } from './call-queue.js';
import type { Execution } from './outcome.js';

/** What makes two calls the same. */
export interface CallIdentity {
  /**
   * The name of a decorated method's operation. Operations share no records with each other, or with `run()`, which has
   * none.
   */
  readonly operation?: string;
  /** The `operation` of its events: the name with unresolved placeholders, or the route of a `header()` key. */
  readonly declaredOperation?: string;
  readonly key: string;
  /** The key with the quotes or repeats of its header, if that had any. */
  readonly sentKey?: string | undefined;
  /** The digest that a repeated call must match. */
  readonly fingerprint: string;
  /** A digest that equal calls share, although their fingerprints can differ. Either of the two must match then. */
  readonly equivalent?: string | undefined;
  /** What else a repeat must match. It is stored in the outcome, where the releases without it ignore it. */
  readonly origin?: Origin | undefined;
}

export interface IdempotentCall extends CallIdentity {
  readonly options: IdempotencyOptions;
  /** The call site that error messages name: `run()`, or the decorator and its method. */
  readonly callSite: string;
  /** The arguments of a decorated method. */
  readonly args?: readonly unknown[];
  /** The least that `wait` is by default, in ms. */
  readonly minDefaultWait?: number;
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
