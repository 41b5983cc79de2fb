import { AsyncResource } from 'node:async_hooks';
import type { Clock } from '../../contract/index.js';
import type { LockEventHub, LockEventName, LockEvents } from '../reporting/lock-events.js';

/** A transaction of the application, as waiters and holds see it. */
export interface CallerTransaction {
  /** Whether it is `other`, or runs as a part of it. */
  isWithin(other: CallerTransaction): boolean;
}

/** The state of one call that spans all of its keys. Must be created in the async context of that call. */
export class Caller<T extends CallerTransaction = CallerTransaction> {
  /** The start of the call, from which `wait` counts. */
  readonly since: number;
  /** Orders the call in a queue. It is the start of the call, unless the call has taken precedence. */
  rank: number;
  /** Whether the caller releases the lock itself, instead of running a callback under it. */
  readonly isManual: boolean;
  /** The most recent key for which the call had to wait. */
  contendedKey: string | undefined;
  keyCount = 1;
  acquiredKeys = 0;
  /** The largest of the store's tokens for the acquired keys. */
  highestFence = -1n;
  readonly #asyncContext = new AsyncResource('DistributedLock');

  constructor(
    private readonly context: { readonly clock: Clock; readonly events: LockEventHub },
    release: 'automatic' | 'manual',
    private readonly scope?: { readonly active: { readonly transaction: T } | undefined },
  ) {
    this.isManual = release === 'manual';
    this.rank = this.since = context.clock.now();
  }

  /** The transaction that the call is a part of, unless that has gone on without it. */
  get transaction(): T | undefined {
    return this.scope?.active?.transaction;
  }

  /** The time since the start of the call, in ms. */
  get waited(): number {
    return this.context.clock.now() - this.since;
  }

  /** Runs `callback` in the caller's async context. The engine itself may be running in that of another request. */
  run(callback: () => void): void {
    this.#asyncContext.runInAsyncScope(callback);
  }

  /** Emits an event in the caller's async context. The payload is only built if there is a listener. */
  emit<E extends LockEventName>(name: E, payload: () => LockEvents[E]): void {
    const { events } = this.context;
    if (events.has(name)) this.run(() => events.emit(name, payload()));
  }
}
