import { onAbort } from '../../utils/cancellation.js';
import { Fifo, type Queued } from '../../utils/fifo.js';
import type { Clock } from '../contract/index.js';
import { LockShutdownError, LockUnavailableError } from '../errors/index.js';
import type { Backend } from './backend.js';
import type { Activity } from './grace-period.js';
import type { LockCall } from './lock-request.js';

interface QueuedCall extends Queued<QueuedCall>, Activity {
  readonly keys: readonly string[];
  admit(): void;
  interrupt(): void;
  refuse(reason: unknown): void;
}

/**
 * Admits a multi-key call only when the store has connections for all of its keys. Otherwise, calls that each hold some
 * of their keys could deadlock on the connection pool.
 */
export class Admission {
  readonly #queue = new Fifo<QueuedCall>();
  #free: number;

  constructor(
    private readonly clock: Clock,
    private readonly backend: Backend,
    private readonly capacity: number,
  ) {
    this.#free = capacity;
  }

  /**
   * Reserves one connection for each key.
   *
   * @returns a function that frees the reservation
   * @throws LockUnavailableError if the keys exceed the capacity, or the connections are not free within `wait` ms
   */
  enter(
    keys: readonly string[],
    wait: number,
    { signal, callerGone }: Pick<LockCall, 'signal' | 'callerGone'>,
  ): Promise<() => void> {
    const weight = keys.length;
    if (weight > this.capacity) {
      return Promise.reject(this.#error(keys, `${weight} keys exceed that limit`, false));
    }
    if (signal?.aborted) return Promise.reject(signal.reason as Error);
    const isBlocked = this.#queue.head !== undefined || weight > this.#free;
    if (isBlocked && callerGone?.aborted) return Promise.reject(callerGone.reason as Error);
    return new Promise((resolve, reject) => {
      const end = (): void => {
        timer?.cancel();
        for (const unsubscribe of subscriptions) unsubscribe?.();
        this.#queue.remove(call);
      };
      const call: QueuedCall = {
        keys,
        isRunningWork: false,
        interrupt: () => call.refuse(new LockShutdownError(keys[0])),
        admit: () => {
          end();
          this.#free -= weight;
          resolve(() => {
            this.#free += weight;
            this.#admitNext();
          });
        },
        refuse: (reason) => {
          end();
          this.#admitNext();
          reject(reason);
        },
      };
      const why = `other multi-key calls occupied the connections for ${Math.round(wait)} ms`;
      const onTimeout = (): void => call.refuse(this.#error(keys, why, true));
      const subscriptions = [signal, callerGone].map((each) => each && onAbort(each, () => call.refuse(each.reason)));
      // This timer keeps the process alive, because a caller is waiting on it.
      const timer = wait === Infinity ? undefined : this.clock.after(wait, onTimeout, true);
      this.#queue.push(call);
      this.#admitNext();
    });
  }

  get waiters(): Activity[] {
    return [...this.#queue];
  }

  /** Rejects all waiting calls with `LockShutdownError`. */
  close(): void {
    // Re-reads the head each time, because a refusal can admit other calls and so remove them from the queue.
    for (let next = this.#queue.head; next; next = this.#queue.head) next.interrupt();
  }

  #admitNext(): void {
    for (let next = this.#queue.head; next && next.keys.length <= this.#free; next = this.#queue.head) next.admit();
  }

  #error(keys: readonly string[], why: string, retryable: boolean): LockUnavailableError {
    const { name, store } = this.backend;
    const list = keys.map((key) => `"${key}"`).join(', ');
    return new LockUnavailableError(
      `${list} were not locked: the store "${name}" (${store.name}) can hold ${this.capacity} keys at once ` +
        `(maxConnections: each takes a connection), and ${why}`,
      { key: keys[0], retryable },
    );
  }
}
