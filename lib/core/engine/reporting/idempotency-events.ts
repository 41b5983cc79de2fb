/**
 * The fields of every idempotency event.
 *
 * @experimental It can change in any release.
 */
export interface IdempotencyEventSubject {
  /** The key of the call. That of a `header()` is a JSON array of the route, the scope and the header's value. */
  readonly key: string;
  /** The name of the record store in the module. */
  readonly store: string;
  /**
   * The declared operation, such as `refund:*`, or the route of a `header()` key; `undefined` for `run()`. Unlike the
   * key, it is safe as a metric label.
   */
  readonly operation: string | undefined;
}

/**
 * The payload of each idempotency event, by name. A call with a key and valid options reports exactly one outcome,
 * which is any event but `possibleDuplicate`. Each attempt of `retry()` counts as a call. `onceInTransaction()` emits
 * nothing.
 *
 * Each event is also published on a diagnostics channel, such as
 * `nestjs-distributed-lock:idempotency:possible-duplicate`.
 *
 * @experimental It can change in any release.
 */
export interface IdempotencyEvents {
  /** The callback ran, and has returned or thrown. Its record is not stored yet. */
  executed: IdempotencyEventSubject;
  /** The call received the outcome of an earlier run. */
  replayed: IdempotencyEventSubject;
  /** The call gave up because another run was in flight. */
  conflict: IdempotencyEventSubject;
  /** The key was already used with another fingerprint. */
  mismatch: IdempotencyEventSubject;
  /** An earlier run has completed, but its outcome could not be replayed. */
  notReplayable: IdempotencyEventSubject;
  /** The call gave up because the record store failed or did not respond. */
  unavailable: IdempotencyEventSubject;
  /** The call's `signal`, the end of its request, a shutdown, or a lock or job decorator kept it from running. */
  cancelled: IdempotencyEventSubject;
  /**
   * The operation may run twice for this key. Emitted at most once per call, and not by a process that crashes, or is
   * killed while a route's client is still connected. The repeat then reports `takeover` if the store still has the
   * expired lease: SQL stores and MongoDB keep it for at least ten minutes, but Redis does not.
   */
  possibleDuplicate: IdempotencyEventSubject & {
    /**
     * The cause. Only `takeover` means that a repeat has arrived.
     *
     * - `leaseLost`: the lease expired, was deleted or could not be renewed, or the application closed.
     * - `maxHold`: that limit has freed the key.
     * - `notRecorded`: the record could not be stored.
     * - `takeover`: the call has replaced the expired lease of a run that never ended.
     */
    readonly reason: 'leaseLost' | 'maxHold' | 'notRecorded' | 'takeover';
  };
}

/** @experimental It can change in any release. */
export type IdempotencyEventName = keyof IdempotencyEvents;

/** @experimental It can change in any release. */
export type IdempotencyEventListener<E extends IdempotencyEventName> = (event: IdempotencyEvents[E]) => void;

export type OutcomeEventName = Exclude<IdempotencyEventName, 'possibleDuplicate'>;

export type DuplicateReason = IdempotencyEvents['possibleDuplicate']['reason'];

export const DUPLICATE_REASONS: readonly DuplicateReason[] = ['leaseLost', 'maxHold', 'notRecorded', 'takeover'];

export const OUTCOME_EVENT_NAMES: readonly OutcomeEventName[] = [
  'executed',
  'replayed',
  'conflict',
  'mismatch',
  'notReplayable',
  'unavailable',
  'cancelled',
];

export const IDEMPOTENCY_EVENT_NAMES: readonly IdempotencyEventName[] = [...OUTCOME_EVENT_NAMES, 'possibleDuplicate'];
