import type { StoreGuarantees } from '../contract/index.js';
import type { Duration } from '../options/duration.js';
import type { HeldLock, Lock, LockJson } from './lock.js';

const INSPECT = Symbol.for('nodejs.util.inspect.custom');

/**
 * The {@link Lock} that application code receives. It hides the engine and the store's client, whose credentials must
 * not reach a log.
 */
export class LockHandle implements Lock {
  readonly key: string;
  readonly keys: readonly string[];
  readonly store: string;
  readonly guarantees: StoreGuarantees;
  readonly #lock: HeldLock;

  constructor(lock: HeldLock) {
    this.#lock = lock;
    this.key = lock.key;
    this.keys = lock.keys;
    this.store = lock.store;
    this.guarantees = lock.guarantees;
  }

  get signal(): AbortSignal {
    return this.#lock.signal;
  }

  get fencingToken(): bigint {
    return this.#lock.fencingToken;
  }

  get held(): boolean {
    return this.#lock.held;
  }

  remaining(): number {
    return this.#lock.remaining();
  }

  throwIfLost(): void {
    this.#lock.throwIfLost();
  }

  extend(duration?: Duration): Promise<number> {
    return this.#lock.extend(duration);
  }

  release(): Promise<boolean> {
    return this.#lock.release();
  }

  detach(ttl?: Duration): Promise<string> {
    return this.#lock.detach(ttl);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }

  toJSON(): LockJson {
    const { keys, store, held } = this;
    return { keys, store, held, fencingToken: tokenOf(this)?.toString() };
  }

  [INSPECT](): LockJson {
    return this.toJSON();
  }
}

/** Returns a lock's fencing token, or `undefined` if it has none. */
export function tokenOf(lock: Lock): bigint | undefined {
  try {
    return lock.fencingToken;
  } catch {
    return undefined;
  }
}
