import type { Clock, LockStore, StoreGuarantees, StoreHold } from '../core/contract/index.js';
import { fencingToken } from '../core/engine/hand-off.js';
import { checkKey } from '../core/keys/index.js';
import { isObject, readOptions, rules, type RulesFor } from '../core/options/index.js';
import { MemoryStore } from '../stores/memory/memory-store.js';
import { rivalFor, type MeetableRival, type Rival } from './rival.js';
import { TestStore, type OutageOptions } from './test-store.js';

export interface TestLocksOptions {
  /** The time source, such as a {@link manualClock}. Default: the monotonic clock of the process. */
  readonly clock?: Clock;
  /**
   * The guarantees that the store reports, for code that requires `guarantee: 'correctness'`. Default: those of a
   * memory store.
   */
  readonly guarantees?: Partial<StoreGuarantees>;
}

const SHAPE = { place: 'testLocks()', example: '{ clock: manualClock() }' };
const RULES = {
  clock: rules.optional(rules.clock),
  guarantees: rules.optional(rules.secret<Partial<StoreGuarantees>>('an object', isObject)),
} satisfies RulesFor<TestLocksOptions>;

/** The `LockModule` options for a module under test. Spread them to add others. */
export interface TestLockOptions {
  readonly store: LockStore;
  readonly clock?: Clock;
  /** Zero, so that a failed test does not wait for its own locks at shutdown. */
  readonly shutdownTimeout: 0;
  /** Local hand-off is disabled, so that every acquisition reaches the store, where the test can observe it. */
  readonly handOff: { readonly max: 0 };
}

/** A lock that the code under test acquired. */
export interface TakenLock {
  readonly key: string;
  /** The `instance` option of the module that acquired it. */
  readonly holder: string;
  /** The value of `lock.fencingToken`. */
  readonly fencingToken: bigint;
}

/**
 * Creates an in-memory store that a unit or e2e test controls. Modules that share its {@link TestLocks.options} contend
 * with each other as separate processes would. Works with any test runner.
 *
 * @example
 * ```ts
 * const locks = testLocks();
 * // LockModule.forRoot(locks.options)
 * const rival = locks.contend('order:1'); // another owner holds the key
 * locks.lose('order:1'); // the holder loses its lock
 * locks.unavailable(); // the store stops responding
 * ```
 */
export function testLocks(options?: TestLocksOptions): TestLocks {
  return new TestLocks(options);
}

export class TestLocks {
  /** The options to pass to `LockModule.forRoot()`. */
  readonly options: TestLockOptions;

  readonly #memory: MemoryStore;
  readonly #store: TestStore;
  readonly #rivals = new Map<string, MeetableRival>();
  readonly #holds = new Map<string, StoreHold>();
  #taken: TakenLock[] = [];

  constructor(options: TestLocksOptions = {}) {
    const { clock, guarantees } = readOptions(SHAPE, RULES, options);
    this.#memory = new MemoryStore({ singleProcess: true, ...(clock && { clock }) });
    this.#store = new TestStore(
      this.#memory,
      {
        onRefused: (key) => this.#rivals.get(key)?.meet(),
        onGranted: (hold, label) => this.#granted(hold, label),
      },
      { ...this.#memory.guarantees, ...guarantees },
    );
    this.options = { store: this.#store, ...(clock && { clock }), shutdownTimeout: 0, handOff: { max: 0 } };
  }

  /** Returns whether the key is currently held, by the code under test or a rival. */
  held(key: string): boolean {
    return this.#memory.inspectSync(key) !== undefined;
  }

  /** Returns the current holder of the key (a module's `instance` or a rival's name), or `undefined` if it is free. */
  holder(key: string): string | undefined {
    return this.#memory.inspectSync(key)?.label;
  }

  /** The locks that the code under test has acquired, in order. Rivals are not included. */
  get taken(): readonly TakenLock[] {
    return this.#taken;
  }

  /**
   * Acquires the key as another owner, so that calls for it wait or fail until the rival is released.
   *
   * @param holder the holder name that the code under test sees. Default: `somebody else`
   * @throws Error when the key is already held
   */
  contend(key: string, holder = 'somebody else'): Rival {
    checkKey(key, 'contend()');
    const before = this.holder(key);
    if (before !== undefined) {
      throw new Error(
        `contend("${key}"): "${before}" holds it now. Call contend() before the code under test takes it, or lose("${key}") first.`,
      );
    }
    const rival = rivalFor(key, holder, this.#memory, () => {
      // After a forced release another rival may have the key.
      if (this.#rivals.get(key) === rival) this.#rivals.delete(key);
    });
    this.#rivals.set(key, rival);
    return rival;
  }

  /**
   * Takes the lock from the code under test: `held` becomes false, `signal` aborts and `lost` is emitted. The key goes
   * to the next waiter.
   *
   * @throws Error when the code under test does not hold it
   */
  lose(key: string): void {
    const now = this.#memory.inspectSync(key);
    const hold = this.#holds.get(key);
    if (hold?.onLost === undefined || hold.owner !== now?.owner) {
      const instead = now === undefined ? 'nobody holds it' : `"${now.label}" holds it, and no callback runs under it`;
      throw new Error(
        `lose("${key}"): ${instead} now. Call it inside the locked callback, or while the callback waits for the test.`,
      );
    }
    void this.#memory.forceRelease(key);
    hold.onLost(new Error('the test has taken the lock away'));
  }

  /**
   * Simulates an outage: acquisitions (including those that are waiting), renewals and releases fail until {@link
   * available} is called.
   */
  unavailable(options: OutageOptions = {}): void {
    const shape = { place: 'unavailable()', example: '{ retry: true }' };
    this.#store.beginOutage(readOptions(shape, { retry: rules.optional(rules.bool) }, options));
  }

  /** Ends the simulated outage. */
  available(): void {
    this.#store.endOutage();
  }

  /**
   * Frees every key (even one kept by `minHold`), ends any outage and clears {@link taken}. Call it after each test.
   */
  reset(): void {
    for (const rival of this.#rivals.values()) rival.release();
    for (const key of this.#holds.keys()) void this.#memory.forceRelease(key);
    this.#holds.clear();
    this.available();
    this.#taken = [];
  }

  #granted(hold: StoreHold, holder: string): void {
    const { key, owner, fence } = hold;
    const again = this.#holds.get(key)?.owner === owner;
    this.#holds.set(key, hold);
    if (!again && fence !== undefined) this.#taken.push({ key, holder, fencingToken: fencingToken(fence, 0) });
  }
}
