/**
 * The fields of every idempotency event. None has the result or the fingerprint of its call.
 *
 * @experimental It can change in any release.
 */
export interface IdempotencyEventSubject {
  /** The key of the call. That of a `header()` is a JSON array of the route, the scope and the header's value. */
  readonly key: string;
  /** The name of the record store in the module. */
  readonly store: string;
  /**
   * The operation as it is declared, such as `refund:*` or its `name`, or the route of a `header()` key, such as
   * `POST /orders`; `undefined` for `run()`. Its placeholders are not resolved, so it is safe as a metric label, unlike
   * the key.
   */
  readonly operation: string | undefined;
}

/**
 * The payload of each idempotency event, by name. All but `possibleDuplicate` are outcomes, of which a call that has a
 * key reports exactly one. Each attempt of an interceptor's `retry()` counts as a call.
 *
 * A call emits nothing if it fails before its key is known, or has invalid options. Neither does a request without its
 * optional header, nor `onceInTransaction()`. A call whose client has timed out or disconnected can still report
 * `replayed` or `conflict`.
 *
 * Each event is also published on a channel of `node:diagnostics_channel`, whose name is in kebab case, such as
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
   * The operation may run twice for this key. A call reports that at most once, in addition to its outcome, as soon as
   * its process learns of the cause. Only `takeover` means that a repeat has arrived.
   *
   * A process reports nothing if it crashes, or is killed while a route's client is still connected. The repeat then
   * reports `takeover` if the store still has the expired lease. SQL stores and MongoDB keep it for at least ten
   * minutes.
   */
  possibleDuplicate: IdempotencyEventSubject & {
    /**
     * `leaseLost`: the lease expired or was deleted, the store has confirmed no renewal for `lockTtl`, or the
     * application closed during the call. `maxHold`: that limit has freed the key. `notRecorded`: the record could not
     * be stored. `takeover`: the call has replaced the expired lease of a run that never ended, as after a crash. Redis
     * cannot report that.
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
