import { onAbort } from './cancellation.js';
import { Backlog, type Queued } from './fifo.js';

interface QueuedRequest extends Queued<QueuedRequest> {
  readonly weight: number;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

interface ThrottleOptions {
  /** Whether queued requests are sent in call order, until a caller gives up. Otherwise, see {@link Backlog}. */
  readonly isOrdered?: boolean;
}

const clients = new WeakMap<AbortSignal, () => boolean>();

/** Ties a signal to a client's call. The client can leave without aborting it, because the work must still be done. */
export function attachClient(signal: AbortSignal, hasLeft: () => boolean): void {
  clients.set(signal, hasLeft);
}

export const hasClient = (signal: AbortSignal | undefined): boolean => signal !== undefined && clients.has(signal);

const hasGivenUp = (signal: AbortSignal): boolean => signal.aborted || clients.get(signal)?.() === true;

/**
 * Limits the requests in flight. A sent request cannot be recalled: on a slow server, it delays renewals and needs a
 * clean-up. A queued one is dropped when its caller leaves.
 */
export class Throttle {
  readonly #queue = new Backlog<QueuedRequest>();
  #inFlight = 0;
  /** Whether a caller has given up since the queue was last empty. */
  #isOverloaded = false;

  constructor(
    private readonly limit: number,
    private readonly options: ThrottleOptions = {},
  ) {}

  /**
   * Runs `request` when there is room. Rejects without running it if `signal` aborts, or if a request in flight fails.
   * `weight` may exceed the remaining room, so that no request is too large.
   */
  async run<T>(signal: AbortSignal | undefined, request: () => Promise<T>, weight = 1): Promise<T> {
    if (this.#inFlight < this.limit) this.#inFlight += weight;
    else await this.#turn(signal, weight);
    try {
      return await request();
    } catch (error) {
      // Otherwise, a call without a `wait` would sit through the timeouts of the whole queue.
      if (error !== signal?.reason) while (this.#queue.length > 0) this.#next()?.reject(error);
      throw error;
    } finally {
      // In an ordered queue that grows slowly, callers give up in flight long before one does in the queue.
      if (signal && hasGivenUp(signal)) this.#isOverloaded = true;
      this.#inFlight -= weight;
      this.#admit();
    }
  }

  #admit(): void {
    while (this.#inFlight < this.limit) {
      const next = this.#next();
      if (next === undefined) return;
      this.#inFlight += next.weight;
      next.resolve();
    }
  }

  #turn(signal: AbortSignal | undefined, weight: number): Promise<void> {
    signal?.throwIfAborted();
    let stopListening: (() => void) | undefined;
    return new Promise<void>((resolve, reject) => {
      const turn: QueuedRequest = { weight, resolve, reject };
      if (this.#queue.length === 0) this.#isOverloaded = false;
      this.#queue.push(turn);
      const leave = (): void => {
        if (!this.#queue.remove(turn)) return;
        this.#isOverloaded = true;
        reject(signal?.reason as Error);
      };
      stopListening = signal && onAbort(signal, leave);
    }).finally(() => stopListening?.());
  }

  #next(): QueuedRequest | undefined {
    const next = this.options.isOrdered && !this.#isOverloaded ? this.#queue.head : this.#queue.next();
    if (next) this.#queue.remove(next);
    return next;
  }
}
