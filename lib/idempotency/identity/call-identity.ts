import type { Origin } from './origin.js';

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
  /** Whether the call receives the record of its key, whatever fingerprint that has. */
  readonly ignoresFingerprint?: boolean;
  /** What else a repeat must match. It is stored in the outcome, where the releases without it ignore it. */
  readonly origin?: Origin | undefined;
}
