import type { Origin } from './origin.js';

/** What makes two calls equal. */
export interface CallIdentity {
  /** The name of a decorated method's operation, which has its own records. `run()` has no name. */
  readonly operation?: string;
  /** The `operation` in events: the name with unresolved placeholders, or the route of a `header()` key. */
  readonly declaredOperation?: string;
  readonly key: string;
  /** The key with the quotes or repeats of its header, if that had any. */
  readonly sentKey?: string | undefined;
  readonly fingerprint: string;
  /** A digest that equal calls share even if their fingerprints differ. Either of the two must match. */
  readonly equivalent?: string | undefined;
  readonly ignoresFingerprint?: boolean;
  /** What else a repeat must match. It is stored in the outcome, where older releases ignore it. */
  readonly origin?: Origin | undefined;
}
