import type { Due } from '../due-queue.js';
import type { EngineContext } from './engine.context.js';
import type { Queued } from './fifo.js';
import type { Hold } from './hold.js';
import type { LockRequest } from './lock.request.js';
import type { WaitTrace } from './lock.telemetry.js';
import { onAbort } from './cancellation.js';
import { keepAlive } from './keep-alive.js';

// In shorter waits the last status is new enough.
const SHORTEST_REFRESHED = 600;
const LONGEST_REFRESH_AHEAD = 1_000;

/** The queue of a waiter. */
export interface WaiterQueue {
  /** Shortly before the wait ends. */
  onWaitEnding(): void;
  onTimeout(waiter: Waiter): void;
  onCancelled(waiter: Waiter, reason: unknown): void;
}

/** One call that waits for a key in this process. */
export class Waiter implements Queued<Waiter>, Due {
  before?: Waiter | undefined;
  behind?: Waiter | undefined;
  dueAt = Infinity;
  slot = 0;

  readonly since: number;
  readonly promise: Promise<Hold>;
  #resolve!: (hold: Hold) => void;
  #reject!: (reason: unknown) => void;
  #queue: WaiterQueue | undefined;
  /** Whether the next time that is due is the end of the wait. */
  #isLast = true;
  #stopListening: (() => void) | undefined;

  constructor(
    private readonly context: EngineContext,
    readonly request: LockRequest,
    /** Its caller runs under another lock already. */
    readonly nested: boolean,
    private readonly trace: WaitTrace | undefined,
  ) {
    this.since = context.clock.now();
    this.promise = new Promise(this.#keepResolvers.bind(this));
  }

  /** Exactly one try: the first status of the store decides. */
  get isProbe(): boolean {
    return this.request.wait === 0;
  }

  get waited(): number {
    return this.context.clock.now() - this.since;
  }

  /** Starts the clock on the wait, and listens to the caller's signal. */
  watch(queue: WaiterQueue): void {
    const { wait, signal } = this.request;
    this.#queue = queue;
    if (wait > 0 && wait !== Infinity) {
      const refreshAhead = wait >= SHORTEST_REFRESHED ? Math.min(wait / 2, LONGEST_REFRESH_AHEAD) : 0;
      this.#isLast = refreshAhead === 0;
      this.context.waits.set(this, this.since + wait - refreshAhead, this.since);
      // The caller waits for this.
      keepAlive.begin();
    }
    if (signal !== undefined) this.#stopListening = onAbort(signal, this.#onAborted.bind(this));
  }

  /** Its time is up, or soon will be. */
  onDue(): void {
    if (this.#isLast) {
      this.#queue?.onTimeout(this);
      return;
    }
    this.#isLast = true;
    this.context.waits.set(this, this.since + this.request.wait);
    this.#queue?.onWaitEnding();
  }

  grant(hold: Hold): void {
    this.#cleanUp();
    if (this.trace !== undefined) hold.trace = this.trace.granted(hold.grant.handOffs > 0);
    this.#resolve(hold);
  }

  refuse(reason: unknown): void {
    this.#cleanUp();
    this.trace?.refused(reason);
    this.#reject(reason);
  }

  #keepResolvers(resolve: (hold: Hold) => void, reject: (reason: unknown) => void): void {
    this.#resolve = resolve;
    this.#reject = reject;
  }

  #onAborted(): void {
    this.#queue?.onCancelled(this, this.request.signal?.reason);
  }

  #cleanUp(): void {
    if (this.dueAt !== Infinity) {
      this.dueAt = Infinity;
      this.context.waits.remove(this);
      keepAlive.end();
    }
    this.#stopListening?.();
  }
}
