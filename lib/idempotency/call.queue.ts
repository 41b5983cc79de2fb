import type { Clock, RecordState, RecordStore, RecordWatch, Timer } from '../core/contract/index.js';
import { IdempotencyConflictError, IdempotencyMismatchError } from '../core/errors/index.js';
import { jitter } from '../utils/jitter.js';
import { WakeSignal } from '../utils/wake-signal.js';

/** A call that wants to run its body, or else the result of the one that has. */
export interface Call {
  readonly owner: string;
  readonly fingerprint: string;
  /** ms. */
  readonly lockTtl: number;
  /** ms; `0`: it does not wait for a run under way. */
  readonly wait: number;
  readonly signal?: AbortSignal | undefined;
  /** Whether it belongs to a run under way, which a shutdown waits for. */
  readonly nested: boolean;
}

export type Turn =
  /** The call is to run its body, and then to say that it is over: the next one asks. */
  { readonly state: 'acquired'; readonly end: () => void } | Extract<RecordState, { readonly state: 'completed' }>;

interface Waiter {
  readonly call: Call;
  readonly since: number;
  /** Until the end of its wait, once it is known that it has to wait. */
  timer?: Timer | undefined;
  readonly abort: () => void;
  resolve(turn: Turn): void;
  reject(reason: unknown): void;
}

const FIRST_PAUSE = 20;
const LONGEST_PAUSE = 250;
/** ms between two questions of somebody who is notified when the run ends: a message may be lost, and a dead process sends none. */
const PAUSE_WITH_PUSH = 1_000;

/**
 * The calls of one process with one key, in the order in which they came. Only the first asks the store; a result is for all of them. The one
 * that gets the key runs its body while the others wait, and if that gives no result, the next one asks.
 */
export class CallQueue {
  readonly #waiters = new Set<Waiter>();
  /** The fingerprint of the run under way; `undefined`: the store is being asked. */
  #running: string | undefined;
  /** Between two questions: until notified, or until nobody waits any more. */
  readonly #wakeSignal: WakeSignal;

  /** @param onEmpty called when nobody is left: later calls need a new queue */
  constructor(
    private readonly clock: Clock,
    private readonly records: RecordStore,
    private readonly key: string,
    private readonly onEmpty: () => void,
  ) {
    this.#wakeSignal = new WakeSignal({ clock, keepAlive: true });
  }

  /** @param first whether it goes before all others */
  join(call: Call, first: boolean): Promise<Turn> {
    return new Promise((resolve, reject) => {
      const abort = (): void => this.#reject(waiter, call.signal?.reason);
      const waiter: Waiter = { call, since: this.clock.now(), abort, resolve, reject };
      call.signal?.addEventListener('abort', abort);
      const others = first ? [...this.#waiters] : [];
      for (const other of others) this.#waiters.delete(other);
      for (const each of [waiter, ...others]) this.#waiters.add(each);
      this.#check(waiter);
    });
  }

  /** Gives all their turns. Never rejects. */
  async serve(): Promise<void> {
    let watch: RecordWatch | undefined;
    let pause = FIRST_PAUSE;
    try {
      for (let [next] = this.#waiters; next !== undefined; [next] = this.#waiters) {
        this.#wakeSignal.reset();
        this.#running = undefined;
        const isPushed = watch?.live ?? false;
        const found = await this.#ask(next.call);
        if (found.state === 'acquired') {
          await this.#run(next);
          pause = FIRST_PAUSE;
          continue;
        }
        if (found.state === 'completed') this.#answer(found);
        this.#setRunning(found.fingerprint);
        if (this.#waiters.size === 0) break;
        watch ??= this.records.watch?.(this.key, () => this.#wakeSignal.notify());
        await this.#wakeSignal.sleep(jitter(isPushed ? PAUSE_WITH_PUSH : pause));
        pause = Math.min(2 * pause, LONGEST_PAUSE);
      }
      this.onEmpty();
    } catch (error) {
      this.onEmpty();
      for (const waiter of this.#waiters) this.#reject(waiter, error);
    } finally {
      watch?.stop();
    }
  }

  /** Ends the waits with `reason`: the application shuts down. */
  refuse(reason: unknown): void {
    for (const waiter of this.#waiters) if (!waiter.call.nested) this.#reject(waiter, reason);
  }

  async #ask({ owner, fingerprint, lockTtl }: Call): Promise<RecordState> {
    try {
      return await this.records.acquire(this.key, owner, fingerprint, lockTtl);
    } catch (error) {
      // The lease may have been taken before the answer was lost.
      this.records.release(this.key, owner).catch(() => undefined);
      throw error;
    }
  }

  /** Until the waiter's run is over. */
  async #run(waiter: Waiter): Promise<void> {
    if (!this.#waiters.has(waiter)) {
      // It has been aborted meanwhile.
      await this.records.release(this.key, waiter.call.owner);
      return;
    }
    this.#remove(waiter);
    const ended = new Promise<void>((end) => waiter.resolve({ state: 'acquired', end }));
    this.#setRunning(waiter.call.fingerprint);
    await ended;
  }

  /** Gives the result to all who have asked for the same. */
  #answer(found: Exclude<Turn, { readonly state: 'acquired' }>): void {
    for (const waiter of this.#waiters) {
      if (waiter.call.fingerprint !== found.fingerprint) continue;
      this.#remove(waiter);
      waiter.resolve(found);
    }
  }

  #setRunning(fingerprint: string): void {
    this.#running = fingerprint;
    for (const waiter of this.#waiters) this.#check(waiter);
  }

  /** Refuses a call that may not wait for the run under way, or not any longer. While the store is being asked, the answer may be for that call. */
  #check(waiter: Waiter): void {
    if (this.#running === undefined) return;
    const { call, since } = waiter;
    const waited = this.clock.now() - since;
    if (call.fingerprint !== this.#running) this.#reject(waiter, new IdempotencyMismatchError(this.key));
    else if (waited >= call.wait) this.#reject(waiter, new IdempotencyConflictError(this.key, waited));
    else {
      const late = (): void => {
        waiter.timer = undefined;
        this.#check(waiter);
      };
      // Somebody waits for this: it keeps the process alive.
      waiter.timer ??= this.clock.after(call.wait - waited, late, true);
    }
  }

  #reject(waiter: Waiter, reason: unknown): void {
    this.#remove(waiter);
    waiter.reject(reason);
  }

  #remove(waiter: Waiter): void {
    this.#waiters.delete(waiter);
    waiter.timer?.cancel();
    waiter.call.signal?.removeEventListener('abort', waiter.abort);
    if (this.#waiters.size === 0) this.#wakeSignal.notify();
  }
}
