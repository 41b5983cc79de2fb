import { systemClock, type Clock, type RecordStore } from '../core/contract/index.js';
import { LockShutdownError } from '../core/errors/index.js';
import { AsyncContext } from '../utils/async-context.js';
import { WakeSignal } from '../utils/wake-signal.js';
import { CallQueue, type Call, type Turn } from './call.queue.js';

/** The queues of a process: one for each key that a call runs or waits for, and none for any other. */
export class CallQueues {
  readonly #queues = new Map<RecordStore, Map<string, CallQueue>>();
  /** Whose calls belong to a run under way. */
  readonly #running = new AsyncContext<true>();
  #draining = false;
  /** Uses the system clock, because an injected clock does not advance while its application closes. */
  readonly #drain = new WakeSignal({ clock: systemClock, keepAlive: true });

  constructor(private readonly clock: Clock) {}

  /**
   * Resolves when the call may run its body, or has a result.
   *
   * @param first whether it goes before all others: its body has run
   */
  join(records: RecordStore, key: string, call: Omit<Call, 'nested'>, first: boolean): Promise<Turn> {
    const nested = first || this.#running.get() === true;
    if (this.#draining && !nested) return Promise.reject(new LockShutdownError(key));
    const queues = this.#queues.get(records) ?? new Map<string, CallQueue>();
    this.#queues.set(records, queues);
    const known = queues.get(key);
    const queue = known ?? new CallQueue(this.clock, records, key, () => this.#delete(queues, key));
    queues.set(key, queue);
    const turn = queue.join({ ...call, nested }, first);
    if (known === undefined) void queue.serve();
    return turn;
  }

  run<T>(body: () => T): Promise<Awaited<T>> {
    return this.#running.run(true, () => Promise.resolve(body()));
  }

  /** Refuses the calls that wait, and lets those that run finish for `timeout` ms. */
  async drain(timeout: number): Promise<void> {
    this.#draining = true;
    for (const queues of this.#queues.values()) {
      for (const [key, queue] of queues) queue.refuse(new LockShutdownError(key));
    }
    if (!this.#isEmpty && timeout > 0) await this.#drain.sleep(timeout);
  }

  get #isEmpty(): boolean {
    return [...this.#queues.values()].every(({ size }) => size === 0);
  }

  #delete(queues: Map<string, CallQueue>, key: string): void {
    queues.delete(key);
    if (this.#draining && this.#isEmpty) this.#drain.notify();
  }
}
