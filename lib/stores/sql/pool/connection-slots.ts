import { Deadline } from '../../../core/deadline.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { onAbort } from '../../../utils/cancellation.js';
import { Backlog, type Queued } from '../../../utils/fifo.js';

/**
 * The order in which callers get a connection: renewals, whose leases would expire; releases, which free a key;
 * statements that will probably wait for a locked row, and get few connections; calls that somebody waits for; and
 * clean-up.
 */
export type Priority = 'renewal' | 'release' | 'blocked' | 'call' | 'cleanup';

/** How a caller waits for a connection. */
export interface Turn {
  readonly priority: Priority;
  /** Aborts when the caller has gone, which ends the wait. */
  readonly signal?: AbortSignal | undefined;
}

/** Creates the error of a request that is not sent, because its caller has gone. */
export function droppedError(): LockStoreError {
  return new LockStoreError('the request was dropped, because its caller has gone');
}

/** Calls are served in the order of arrival until one has waited this long. */
const OVERLOAD_MS = 100;

interface SlotRequest extends Queued<SlotRequest> {
  readonly since: number;
  deadline: Deadline;
  stopListening?: (() => void) | undefined;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Counts the sessions that a store may have on the server, and gives a free slot to the most urgent caller. It is the
 * only place where statements queue.
 */
export class ConnectionSlots {
  /** In the order of priority. */
  readonly #queues: Readonly<Record<Priority, Backlog<SlotRequest>>> = {
    renewal: new Backlog(),
    release: new Backlog(),
    blocked: new Backlog(),
    call: new Backlog(),
    cleanup: new Backlog(),
  };
  #free: number;
  /**
   * How many more slots each priority may take. Some get only a share, so that other work rarely has to wait for them.
   */
  readonly #allowance: Record<Priority, number>;
  #lastReplyAt = -Infinity;

  /** @param timeoutError creates the error of a caller that got no slot within `timeout` ms */
  constructor(
    readonly size: number,
    private readonly timeoutError: (timeout: number) => Error,
  ) {
    this.#free = size;
    const [blocked, cleanup] = [Math.ceil(size / 5), Math.ceil(size / 2)];
    this.#allowance = { renewal: size, release: size, blocked, call: size, cleanup };
  }

  get hasWaiters(): boolean {
    return Object.values(this.#queues).some(({ length }) => length > 0);
  }

  /** Takes a slot if one is free. */
  tryTake(priority: Priority): boolean {
    if (this.#free === 0 || this.#allowance[priority] === 0) return false;
    this.#free -= 1;
    this.#allowance[priority] -= 1;
    return true;
  }

  /**
   * Waits for a slot, after {@link tryTake} has failed. Rejects when the server has replied to nobody for `timeout` ms:
   * a burst is no outage, and each call is limited by its own `wait`.
   */
  wait({ priority, signal }: Turn, timeout: number): Promise<void> {
    const queue = this.#queues[priority];
    if (signal?.aborted) return Promise.reject(droppedError());
    return new Promise((resolve, reject) => {
      const onLate = (): void => {
        const left = this.#lastReplyAt + timeout - performance.now();
        if (left > 0) waiter.deadline = new Deadline(left, onLate);
        else leave(queue, waiter).reject(this.timeoutError(timeout));
      };
      const waiter: SlotRequest = {
        since: performance.now(),
        deadline: new Deadline(timeout, onLate),
        resolve,
        reject,
      };
      queue.push(waiter);
      waiter.stopListening = signal && onAbort(signal, () => leave(queue, waiter).reject(droppedError()));
    });
  }

  /**
   * @param priority the priority with which the slot was taken
   * @param hasReplied whether the server has replied to a statement in the slot
   */
  free(priority: Priority, hasReplied: boolean): void {
    this.#free += 1;
    this.#allowance[priority] += 1;
    if (hasReplied) this.#lastReplyAt = performance.now();
    for (const next in this.#queues) {
      const queue = this.#queues[next as Priority];
      while (queue.head !== undefined && this.tryTake(next as Priority)) {
        // A batch whose callers have gone frees its slot without a reply, so the oldest are discarded in one go.
        const isOverloaded = next === 'call' && hasReplied && this.#lastReplyAt - queue.head.since > OVERLOAD_MS;
        leave(queue, isOverloaded ? (queue.next() as SlotRequest) : queue.head).resolve();
      }
    }
  }

  /** Rejects all callers that are waiting. */
  rejectWaiters(error: unknown): void {
    for (const queue of Object.values(this.#queues)) {
      while (queue.head !== undefined) leave(queue, queue.head).reject(error);
    }
  }
}

function leave(queue: Backlog<SlotRequest>, waiter: SlotRequest): SlotRequest {
  queue.remove(waiter);
  waiter.deadline.cancel();
  waiter.stopListening?.();
  return waiter;
}
