import { onAbort } from '../../utils/cancellation.js';
import { Fifo, type Queued } from '../../utils/fifo.js';
import type { Clock } from '../contract/index.js';
import { LockShutdownError, LockUnavailableError } from '../errors/index.js';
import type { Backend } from './backend.js';
import type { LockRequest } from './lock.request.js';

interface Candidate extends Queued<Candidate> {
  readonly keys: readonly string[];
  admit(): void;
  refuse(reason: unknown): void;
}

/** Lets a call for several keys begin when the store has room for all: calls with a part of theirs would wait for one another's connections. */
export class Admission {
  readonly #queue = new Fifo<Candidate>();
  #free: number;

  constructor(
    private readonly clock: Clock,
    private readonly backend: Backend,
    private readonly capacity: number,
  ) {
    this.#free = capacity;
  }

  /** @returns a function that ends the call's part. @throws LockUnavailableError where there is no room within `wait` ms, or never */
  enter(keys: readonly string[], wait: number, signal: LockRequest['signal']): Promise<() => void> {
    const weight = keys.length;
    if (weight > this.capacity) {
      return Promise.reject(this.#error(keys, `${weight} keys at once are more than that`, false));
    }
    if (signal?.aborted) return Promise.reject(signal.reason as Error);
    return new Promise((resolve, reject) => {
      const end = (): void => {
        timer?.cancel();
        stopListening?.();
        this.#queue.remove(candidate);
      };
      const candidate: Candidate = {
        keys,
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
      const why = `other calls for several keys had them for ${Math.round(wait)} ms`;
      const late = (): void => candidate.refuse(this.#error(keys, why, true));
      const stopListening = signal && onAbort(signal, () => candidate.refuse(signal.reason));
      // Callers wait for this: it keeps the process alive.
      const timer = wait === Infinity ? undefined : this.clock.after(wait, late, true);
      this.#queue.push(candidate);
      this.#admitNext();
    });
  }

  /** Refuses all that wait. */
  close(): void {
    // Each refusal may let others in, which removes them from the queue.
    for (let next = this.#queue.head; next; next = this.#queue.head) next.refuse(new LockShutdownError(next.keys[0]));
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
