import { AsyncResource } from 'node:async_hooks';
import type { Clock } from '../../contract/index.js';
import type { LockEventHub, LockEventName, LockEvents } from '../reporting/lock-events.js';

export interface CallerTransaction {
  /** Whether it is `other`, or nested in it. */
  isWithin(other: CallerTransaction): boolean;
}

/** The state that spans all keys of a call. Must be created in that call's async context. */
export class Caller<T extends CallerTransaction = CallerTransaction> {
  /** The start of the call, from which `wait` counts. */
  readonly since: number;
  /** The call's order in a queue: its start, unless it has taken precedence. */
  rank: number;
  readonly isManual: boolean;
  contendedKey: string | undefined;
  keyCount = 1;
  acquiredKeys = 0;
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

  /** The call's transaction, unless that has gone on without it. */
  get transaction(): T | undefined {
    return this.scope?.active?.transaction;
  }

  get waited(): number {
    return this.context.clock.now() - this.since;
  }

  /** Runs `callback` in the caller's async context. The engine may be running in that of another request. */
  run(callback: () => void): void {
    this.#asyncContext.runInAsyncScope(callback);
  }

  emit<E extends LockEventName>(name: E, payload: () => LockEvents[E]): void {
    const { events } = this.context;
    if (events.has(name)) this.run(() => events.emit(name, payload()));
  }
}
