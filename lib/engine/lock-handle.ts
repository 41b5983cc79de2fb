import type { StoreGuarantees } from '../contract/index.js';
import { LockOptionsError } from '../errors/index.js';
import type { Duration } from '../options/duration.js';
import type { Backend } from './backend.js';
import type { Hold } from './hold.js';
import type { HeldLock, Lock, LockJson } from './lock.js';

const INSPECT = Symbol.for('nodejs.util.inspect.custom');

/** Whether the holder is done with a lock, lost or not. Not a property, since it is not for users. */
export let isReleased: (lock: HeldLock) => boolean;

/** What users get of a lock: nothing of the engine or of the client, which knows passwords. */
export class LockHandle implements Lock {
  readonly key: string;
  readonly keys: readonly string[];
  readonly store: string;
  readonly guarantees: StoreGuarantees;
  readonly #lock: HeldLock;
  readonly #client: AbortSignal | undefined;
  #signal: AbortSignal | undefined;

  static {
    isReleased = (lock) =>
      #lock in lock ? isReleased(lock.#lock) : (lock as { readonly releaseCalled?: boolean }).releaseCalled === true;
  }

  /** @param client aborts when nobody waits for the body's answer any more; the lock is still held */
  constructor(lock: HeldLock, client?: AbortSignal) {
    this.#lock = lock;
    this.#client = client;
    this.key = lock.key;
    this.keys = lock.keys;
    this.store = lock.store;
    this.guarantees = lock.guarantees;
  }

  get signal(): AbortSignal {
    if (this.#client === undefined) return this.#lock.signal;
    this.#signal ??= AbortSignal.any([this.#lock.signal, this.#client]);
    return this.#signal;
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

/** The fencing token, or `undefined` where there is none. */
export function tokenOf(lock: Lock): bigint | undefined {
  try {
    return lock.fencingToken;
  } catch {
    return undefined;
  }
}

/** Holds of one store as one lock, lost as soon as one of them is. Without holds: the lock of a body where locking is switched off. */
export class HoldSet implements HeldLock {
  readonly key: string;
  readonly store: string;
  readonly guarantees: StoreGuarantees;
  #signal: AbortSignal | undefined;
  /** Where there are no holds that know it. */
  #released = false;

  constructor(
    { name, store }: Backend,
    private readonly holds: readonly Hold[],
    readonly keys: readonly string[] = holds.map(({ key }) => key),
  ) {
    this.key = keys.join(', ');
    this.store = name;
    this.guarantees = store.guarantees;
  }

  get fencingToken(): bigint {
    if (this.holds.length === 0) {
      throw new LockOptionsError(
        `There is no fencing token for "${this.key}": locking is switched off (enabled: false).`,
      );
    }
    if (this.guarantees.fencing === 'per-key') {
      throw new LockOptionsError(
        `The store "${this.store}" numbers each key by itself, so there is no one token for ${this.keys.length} keys. ` +
          'Lock the keys one inside the other and use the token of each.',
      );
    }
    return this.holds.map(({ fencingToken }) => fencingToken).reduce((a, b) => (a > b ? a : b));
  }

  get signal(): AbortSignal {
    this.#signal ??= AbortSignal.any(this.holds.map(({ signal }) => signal));
    return this.#signal;
  }

  get held(): boolean {
    return !this.#released && this.holds.every(({ held }) => held);
  }

  get releaseCalled(): boolean {
    return this.holds.length === 0 ? this.#released : this.holds.every(({ releaseCalled }) => releaseCalled);
  }

  remaining(): number {
    return Math.min(...this.holds.map((hold) => hold.remaining()));
  }

  throwIfLost(): void {
    for (const hold of this.holds) hold.throwIfLost();
  }

  async extend(duration?: Duration): Promise<number> {
    return Math.min(...(await Promise.all(this.holds.map((hold) => hold.extend(duration)))));
  }

  async release(): Promise<boolean> {
    this.#released = this.holds.length === 0;
    const released = await Promise.all(this.holds.map((hold) => hold.release()));
    return released.every(Boolean);
  }
}
