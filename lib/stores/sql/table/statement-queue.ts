import { Fifo, type Queued } from '../../../utils/fifo.js';

interface Entry extends Queued<Entry> {
  readonly queuedAt: number;
  readonly start: () => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Runs one statement per connection, and keeps the others waiting in order.
 *
 * In the pool they would time out after `connectTimeout`, although the server replies. Here they wait for as long as
 * statements succeed.
 */
export class StatementQueue {
  readonly #waiting = new Fifo<Entry>();
  #inFlight = 0;
  #lastSuccessAt = -Infinity;

  /**
   * @param maxSilence ms that a statement waits while no other succeeds. It then fails with the next one that fails.
   */
  constructor(
    private readonly connections: number,
    private readonly maxSilence: number,
  ) {}

  get isIdle(): boolean {
    return this.#inFlight === 0;
  }

  /** Calls `send`, which must not throw, as soon as a connection is free. */
  run<T>(send: () => Promise<T>): Promise<T> {
    if (this.#inFlight < this.connections) return this.#start(send);
    return new Promise((resolve, reject) => {
      this.#waiting.push({ queuedAt: performance.now(), start: () => resolve(this.#start(send)), reject });
    });
  }

  #start<T>(send: () => Promise<T>): Promise<T> {
    this.#inFlight += 1;
    const sent = send();
    // Registered before the caller's continuation, which must find the connection free.
    sent.then(this.#onSuccess, this.#onFailure);
    return sent;
  }

  readonly #onSuccess = (): void => {
    this.#lastSuccessAt = performance.now();
    this.#startNext();
  };

  readonly #onFailure = (error: unknown): void => {
    const limit = performance.now() - this.maxSilence;
    for (let entry = this.#waiting.head; entry !== undefined; entry = this.#waiting.head) {
      if (Math.max(entry.queuedAt, this.#lastSuccessAt) > limit) break;
      this.#waiting.remove(entry);
      entry.reject(error);
    }
    this.#startNext();
  };

  #startNext(): void {
    this.#inFlight -= 1;
    const next = this.#waiting.head;
    if (next === undefined) return;
    this.#waiting.remove(next);
    next.start();
  }
}
