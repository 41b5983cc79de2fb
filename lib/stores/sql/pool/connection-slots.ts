import { Deadline } from '../../../core/deadline.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { onAbort } from '../../../utils/cancellation.js';
import { keepAliveUntil } from '../../../utils/clock.js';
import { Backlog, type Queued } from '../../../utils/fifo.js';

/**
 * The order in which callers get a connection. A termination needs no slot and frees some, a late renewal loses its
 * lease, and a release frees a key. `blocked` statements will probably wait for a locked row.
 */
export type Priority = 'termination' | 'renewal' | 'release' | 'blocked' | 'call' | 'cleanup';

export interface Turn {
  readonly priority: Priority;
  readonly signal?: AbortSignal | undefined;
}

/** The error of a request that is not sent, because its caller has given up. */
export function droppedError(): LockStoreError {
  return new LockStoreError('the request was still waiting behind earlier ones');
}

/** Calls are served oldest first until one has waited this long, and then mostly newest first. */
const OVERLOAD_MS = 100;

interface SlotRequest extends Queued<SlotRequest> {
  readonly since: number;
  deadline: Deadline;
  stopListening?: (() => void) | undefined;
  readonly serve: () => void;
  readonly reject: (error: unknown) => void;
}

interface SlotHost {
  hasIdle(): boolean;
  /** Called when the pool may need to open a connection. */
  onShortage(): void;
  timeoutError(timeout: number): Error;
}

/**
 * Limits a store's sessions, and gives a free slot with an idle connection to the most urgent caller. It is the only
 * place where statements queue.
 */
export class ConnectionSlots {
  /** In the order of priority. */
  readonly #queues: Readonly<Record<Priority, Backlog<SlotRequest>>> = {
    termination: new Backlog(),
    renewal: new Backlog(),
    release: new Backlog(),
    blocked: new Backlog(),
    call: new Backlog(),
    cleanup: new Backlog(),
  };
  readonly #priorities = Object.keys(this.#queues) as Priority[];
  #free: number;
  /** The slots left to each priority. Some get only a share, so that they rarely delay other work. */
  readonly #allowance: Record<Priority, number>;
  #lastReplyAt = -Infinity;

  constructor(
    readonly size: number,
    private readonly host: SlotHost,
  ) {
    this.#free = size;
    const [blocked, cleanup] = [Math.ceil(size / 5), Math.ceil(size / 2)];
    this.#allowance = { termination: Infinity, renewal: size, release: size, blocked, call: size, cleanup };
  }

  /** The number of waiting callers that are within their priority's share. */
  get demand(): number {
    return this.#priorities.reduce((sum, each) => sum + Math.min(this.#queues[each].length, this.#allowance[each]), 0);
  }

  tryTake(priority: Priority): boolean {
    if (priority === 'termination') return true;
    if (this.#free === 0 || this.#allowance[priority] === 0) return false;
    this.#free -= 1;
    this.#allowance[priority] -= 1;
    return true;
  }

  /**
   * Takes a slot as soon as a connection is idle. A burst is no outage, so it rejects only when the server has replied
   * to nobody for `timeout` ms. `checkOut` runs synchronously, so that no other caller counts on the same connection.
   */
  take<T>(turn: Turn, timeout: number, checkOut: () => Promise<T>): Promise<T> {
    if (this.host.hasIdle() && this.tryTake(turn.priority)) return checkOut();
    const served = this.#wait(turn, timeout, checkOut);
    this.host.onShortage();
    // Between two attempts to connect, no socket keeps the process alive for its caller.
    return turn.priority === 'termination' ? served : keepAliveUntil(served);
  }

  /** Returns the priority of the slot that it takes, or `undefined` if the `opening` connections meet the demand. */
  takeForNewConnection(opening: number): Priority | undefined {
    if (this.demand <= opening) return undefined;
    if (this.tryTake('release')) return 'release';
    return opening === 0 && this.#queues.termination.length > 0 ? 'termination' : undefined;
  }

  /**
   * @param hasReplied whether the server has replied to a caller's statement in the slot
   * @param isReturned admits the next caller even if the driver reports no idle connection, as with pg's `maxUses`
   */
  free(priority: Priority, hasReplied: boolean, isReturned = hasReplied): void {
    if (priority !== 'termination') {
      this.#free += 1;
      this.#allowance[priority] += 1;
    }
    if (hasReplied) this.#lastReplyAt = performance.now();
    let isAvailable = isReturned;
    for (const next of this.#priorities) {
      const queue = this.#queues[next];
      while (queue.head !== undefined && (isAvailable || this.host.hasIdle()) && this.tryTake(next)) {
        isAvailable = false;
        // A batch whose callers have gone frees its slot without a reply. Serving the oldest then clears such batches.
        const isOverloaded = next === 'call' && hasReplied && this.#lastReplyAt - queue.head.since > OVERLOAD_MS;
        leave(queue, isOverloaded ? (queue.next() as SlotRequest) : queue.head).serve();
      }
    }
    this.host.onShortage();
  }

  rejectWaiters(error: unknown, spared?: Priority): void {
    for (const priority of this.#priorities) {
      const queue = this.#queues[priority];
      while (priority !== spared && queue.head !== undefined) leave(queue, queue.head).reject(error);
    }
  }

  #wait<T>({ priority, signal }: Turn, timeout: number, checkOut: () => Promise<T>): Promise<T> {
    const queue = this.#queues[priority];
    if (signal?.aborted) return Promise.reject(droppedError());
    return new Promise((resolve, reject) => {
      const onLate = (): void => {
        const left = this.#lastReplyAt + timeout - performance.now();
        if (left > 0) waiter.deadline = new Deadline(left, onLate);
        else leave(queue, waiter).reject(this.host.timeoutError(timeout));
      };
      const waiter: SlotRequest = {
        since: performance.now(),
        deadline: new Deadline(timeout, onLate),
        serve: () => resolve(checkOut()),
        reject,
      };
      queue.push(waiter);
      waiter.stopListening = signal && onAbort(signal, () => leave(queue, waiter).reject(droppedError()));
    });
  }
}

function leave(queue: Backlog<SlotRequest>, waiter: SlotRequest): SlotRequest {
  queue.remove(waiter);
  waiter.deadline.cancel();
  waiter.stopListening?.();
  return waiter;
}
