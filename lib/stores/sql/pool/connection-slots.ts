import { Deadline } from '../../../core/deadline.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { onAbort } from '../../../utils/cancellation.js';
import { keepAliveUntil } from '../../../utils/clock.js';
import { Backlog, type Queued } from '../../../utils/fifo.js';

/**
 * The order in which callers get a connection: the termination of sessions, which needs no slot and frees some;
 * renewals, whose leases would expire; releases, which free a key; statements that will probably wait for a locked row,
 * and get few connections; calls that somebody waits for; and clean-up.
 */
export type Priority = 'termination' | 'renewal' | 'release' | 'blocked' | 'call' | 'cleanup';

/** How a caller waits for a connection. */
export interface Turn {
  readonly priority: Priority;
  /** Aborts when the caller has gone, which ends the wait. */
  readonly signal?: AbortSignal | undefined;
}

/** Creates the error of a request that is not sent, because its caller has gone. */
export function droppedError(): LockStoreError {
  return new LockStoreError('the request was still waiting behind earlier ones');
}

/** Calls are served in the order of arrival until one has waited this long. */
const OVERLOAD_MS = 100;

interface SlotRequest extends Queued<SlotRequest> {
  readonly since: number;
  deadline: Deadline;
  stopListening?: (() => void) | undefined;
  readonly serve: () => void;
  readonly reject: (error: unknown) => void;
}

/** The pool whose connections the slots stand for. */
interface SlotHost {
  /** Whether a checkout would get an open connection. */
  hasIdle(): boolean;
  /** Called when a caller starts to wait or a slot is freed, so that the pool can open a connection if it needs one. */
  onShortage(): void;
  /** Creates the error of a caller that got no connection within `timeout` ms. */
  timeoutError(timeout: number): Error;
}

/**
 * Counts the sessions that a store may have on the server, and gives a free slot with an idle connection to the most
 * urgent caller. It is the only place where statements queue.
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
  /**
   * How many more slots each priority may take. Some get only a share, so that other work rarely has to wait for them.
   */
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

  /** The number of waiting callers, not counting those that exceed the share of their priority. */
  get demand(): number {
    return this.#priorities.reduce((sum, each) => sum + Math.min(this.#queues[each].length, this.#allowance[each]), 0);
  }

  /** Takes a slot if one is free. */
  tryTake(priority: Priority): boolean {
    if (priority === 'termination') return true;
    if (this.#free === 0 || this.#allowance[priority] === 0) return false;
    this.#free -= 1;
    this.#allowance[priority] -= 1;
    return true;
  }

  /**
   * Takes a slot as soon as a connection is idle. Rejects when the server has replied to nobody for `timeout` ms: a
   * burst is no outage, and each call is limited by its own `wait`.
   *
   * @param checkOut called as the slot is taken, so that no other caller counts on the same connection
   */
  take<T>(turn: Turn, timeout: number, checkOut: () => Promise<T>): Promise<T> {
    if (this.host.hasIdle() && this.tryTake(turn.priority)) return checkOut();
    const served = this.#wait(turn, timeout, checkOut);
    this.host.onShortage();
    // Between two attempts to connect, no socket keeps the process alive for its caller.
    return turn.priority === 'termination' ? served : keepAliveUntil(served);
  }

  /**
   * Takes a slot for a new connection, unless those that are being opened are enough for the waiting callers.
   *
   * @param opening the number of connections that are being opened
   * @returns the priority with which the slot was taken
   */
  takeForNewConnection(opening: number): Priority | undefined {
    if (this.demand <= opening) return undefined;
    if (this.tryTake('release')) return 'release';
    return opening === 0 && this.#queues.termination.length > 0 ? 'termination' : undefined;
  }

  /**
   * @param priority the priority with which the slot was taken
   * @param hasReplied whether the server has replied to a caller's statement in the slot
   * @param isReturned whether a working connection was returned. That admits the next caller even if the driver reports
   *   no idle connection, as with pg's `maxUses`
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
        // A batch whose callers have gone frees its slot without a reply, so the oldest are discarded in one go.
        const isOverloaded = next === 'call' && hasReplied && this.#lastReplyAt - queue.head.since > OVERLOAD_MS;
        leave(queue, isOverloaded ? (queue.next() as SlotRequest) : queue.head).serve();
      }
    }
    this.host.onShortage();
  }

  /** Rejects the callers that are waiting, except those with the priority `spared`. */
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
