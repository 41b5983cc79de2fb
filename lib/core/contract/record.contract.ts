/** What {@link RecordStore.acquire} has found. */
export type RecordState =
  /** Nothing: the key is the caller's now. */
  | { readonly state: 'acquired' }
  /** Another run, which is not over. */
  | { readonly state: 'in-flight'; readonly fingerprint: string }
  /** The result of a run that is over. */
  | { readonly state: 'completed'; readonly fingerprint: string; readonly response: unknown };

/** One who waits for the run of a key to end. */
export interface RecordWatch {
  /** Whether it is notified at present. Where not, it has to ask often. Read before each {@link RecordStore.acquire}. */
  readonly live: boolean;
  stop(): void;
}

/**
 * Where idempotency records are kept. A record is either a lease of a run that is under way, or the result of one that is over. An expired
 * record does not exist, whether or not it was deleted yet. Each method is one atomic operation and rejects when its outcome is not known.
 *
 * Times are whole ms, from 1 up to weeks. Keys are any text, and are kept apart by every code unit.
 */
export interface RecordStore {
  /** The backend's name, for messages. */
  readonly name: string;
  /** Connects, and creates what is missing. */
  open(): Promise<void>;
  /** Takes the key for `owner`, for `lockTtl` ms, unless there is a record. The same owner may ask again: an answer may be lost. */
  acquire(key: string, owner: string, fingerprint: string, lockTtl: number): Promise<RecordState>;
  /** Replaces the owner's live lease by a result, which is kept for `ttl` ms. @returns whether there was such a lease */
  complete(key: string, owner: string, response: unknown, ttl: number): Promise<boolean>;
  /** Removes the owner's live lease, so that another run may begin. @returns whether there was one */
  release(key: string, owner: string): Promise<boolean>;
  /** Makes the owner's live lease last for `lockTtl` ms from now. @returns whether there was one */
  extend(key: string, owner: string, lockTtl: number): Promise<boolean>;
  /**
   * Calls `notify` when a run has ended, in any process, whose key {@link acquire} has found in flight since. A message may be lost, and
   * nobody announces that a lease ran out: those who wait ask now and then. A store without this method is asked often.
   */
  watch?(key: string, notify: () => void): RecordWatch;
  /** Set by the module: called when `notify` cannot be called although the server answers, and when it can again. */
  onWarning?: ((warning: string) => void) | undefined;
  close(): Promise<void>;
}
