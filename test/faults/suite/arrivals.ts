import type { IdempotencyService } from '../../../lib/idempotency/index.js';
import { isLockError, type Lock } from '../../../lib/index.js';
import { elapse } from '../../support/time.js';
import { Client, type ClientOptions } from './workloads.js';

/** The key whose row a nemesis blocks. */
export const BLOCKED_KEY = 'hot:0';
/** Followed by the worker's name. */
export const LONG_HELD_PREFIX = 'long-held:';

const HOT_KEYS = 3;
const HOT_HOLD_MS = 5;
/** Calls a second in each process. It is fixed, because one key serves only a few holders for each round trip. */
const HOT_RATE = 3;
const LONG_HELD_CHECK_RATE = 4;

export interface ArrivalsOptions extends ClientOptions {
  /** Only for a store that has idempotency records. */
  readonly records?: IdempotencyService | undefined;
}

/** The open-loop workload: calls arrive at a fixed rate, whether or not earlier ones have ended. */
export class Arrivals {
  readonly #client: Client;
  #calls = 0;
  #longHeld: Lock | undefined;

  constructor(private readonly options: ArrivalsOptions) {
    this.#client = new Client(options);
  }

  /**
   * Runs until the process is killed.
   * @param rate the calls a second for keys that no other call uses
   */
  async run(rate: number): Promise<void> {
    const { locks, records, random } = this.options;
    const nothing = () => undefined;
    await Promise.all([
      this.#holdForever(),
      this.#stream('distinct', rate, (id) => locks.withLock(id, nothing)),
      this.#stream('multi-key', rate / 20, (id) => locks.withLock([`${id}:a`, `${id}:b`, `${id}:c`], nothing)),
      this.#stream('hot', HOT_RATE, () => this.#hold(`hot:${Math.floor(random.next() * HOT_KEYS)}`, HOT_HOLD_MS)),
      records && this.#stream('record', rate / 5, (id) => records.run(id, nothing)),
      this.#stream('long-held', LONG_HELD_CHECK_RATE, async () => this.#longHeld?.held ?? false),
    ]);
  }

  /** @param call fails by returning `false`, or by throwing an error of the library */
  async #stream(kind: string, rate: number, call: (id: string) => Promise<unknown>): Promise<never> {
    const { worker, history } = this.options;
    for (let dueAt = history.now(); ; dueAt += 1_000 / rate) {
      if (dueAt > history.now()) await elapse(dueAt - history.now());
      const id = `${worker}:${(this.#calls += 1)}`;
      history.record({ type: 'arrived', id, worker, kind, at: history.now() });
      void call(id).then(
        (result) => result !== false && history.record({ type: 'succeeded', id, at: history.now() }),
        (error: unknown) => this.#refused(kind, error),
      );
    }
  }

  async #holdForever(): Promise<never> {
    const key = LONG_HELD_PREFIX + this.options.worker;
    for (;;) {
      await this.#hold(key, Infinity, (lock) => (this.#longHeld = lock)).catch((error: unknown) =>
        this.#refused(key, error),
      );
      await elapse(100);
    }
  }

  #hold(key: string, duration: number, onAcquired?: (lock: Lock) => unknown): Promise<void> {
    const { locks, history } = this.options;
    const requestedAt = history.now();
    return locks.withLock(key, (lock) => {
      onAcquired?.(lock);
      return this.#client.hold(lock, duration, { caller: 0, limit: 1, requestedAt });
    });
  }

  #refused(key: string, error: unknown): void {
    if (!isLockError(error)) throw error;
    const { worker, history } = this.options;
    history.record({ type: 'refused', worker, key, error: String(error), at: history.now() });
  }
}
