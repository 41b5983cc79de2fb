import type { Clock, LockStore, StoreGuarantees, StoreHold } from '../core/contract/index.js';
import { fencingToken } from '../core/engine/hand-off.js';
import { checkKey } from '../core/keys/index.js';
import { isObject, readOptions, rules, type RulesFor } from '../core/options/index.js';
import { MemoryStore } from '../stores/memory/memory.store.js';
import { rivalFor, type MeetableRival, type Rival } from './rival.js';
import { TestStore, type OutageOptions } from './test-store.js';

export interface TestLocksOptions {
  /** Where time comes from, such as {@link manualClock}. Default: the process's monotonic clock. */
  readonly clock?: Clock;
  /** What the store promises, for code that requires `guarantee: 'correctness'`. Default: those of a memory store. */
  readonly guarantees?: Partial<StoreGuarantees>;
}

const SHAPE = { place: 'testLocks()', example: '{ clock: manualClock() }' };
const RULES = {
  clock: rules.optional(rules.clock),
  guarantees: rules.optional(rules.secret<Partial<StoreGuarantees>>('an object', isObject)),
} satisfies RulesFor<TestLocksOptions>;

/** What a module under test is configured with; spread it to set more. */
export interface TestLockOptions {
  readonly store: LockStore;
  readonly clock?: Clock;
  /** A test that fails does not wait for its own locks. */
  readonly shutdownTimeout: 0;
  /** Every lock is taken in the store, where the test sees it. */
  readonly handOff: { readonly max: 0 };
}

/** A lock that the code under test was granted. */
export interface TakenLock {
  readonly key: string;
  /** The `instance` of the module that took it. */
  readonly holder: string;
  /** What `lock.fencingToken` gives. */
  readonly fencingToken: bigint;
}

/**
 * Locks that a test controls, for unit and e2e tests. They are real ones of one thread: modules with the same {@link TestLocks.options}
 * contend with one another as processes do. No test runner is needed.
 *
 * @example
 * ```ts
 * const locks = testLocks();
 * // LockModule.forRoot(locks.options)
 * const rival = locks.contend('order:1'); // another owner has it
 * locks.lose('order:1'); // its holder has lost it
 * locks.unavailable(); // the store does not answer
 * ```
 */
export function testLocks(options?: TestLocksOptions): TestLocks {
  return new TestLocks(options);
}

export class TestLocks {
  /** For `LockModule.forRoot()`. */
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

  /** Whether the key is held at this moment, by the code under test or a rival. */
  held(key: string): boolean {
    return this.#memory.look(key) !== undefined;
  }

  /** Who holds the key at this moment: the `instance` of a module, or a rival's name; `undefined` when it is free. */
  holder(key: string): string | undefined {
    return this.#memory.look(key)?.label;
  }

  /** Every lock that the code under test was granted, in that order; rivals do not count. */
  get taken(): readonly TakenLock[] {
    return this.#taken;
  }

  /**
   * From now on another owner holds the key: other calls are refused or wait.
   *
   * @param holder the name that the code under test sees. Default: `somebody else`
   * @throws Error when the key is held already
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
   * The code under test loses the key: `held` is false, `signal` aborts, the event `lost` is emitted. The key is free for the next waiter.
   *
   * @throws Error when the code under test does not hold it
   */
  lose(key: string): void {
    const now = this.#memory.look(key);
    const hold = this.#holds.get(key);
    if (hold?.onLost === undefined || hold.owner !== now?.owner) {
      const instead = now === undefined ? 'nobody holds it' : `"${now.label}" holds it, and no body runs under it`;
      throw new Error(
        `lose("${key}"): ${instead} now. Call it from within the body, or while the body waits for the test.`,
      );
    }
    void this.#memory.forceRelease(key);
    hold.onLost(new Error('the test has taken the lock away'));
  }

  /** From now on the store does not answer: no waiting call, no renewal and no release either. */
  unavailable(options: OutageOptions = {}): void {
    const shape = { place: 'unavailable()', example: '{ retry: true }' };
    this.#store.beginOutage(readOptions(shape, { retry: rules.optional(rules.bool) }, options));
  }

  /** The store answers again. */
  available(): void {
    this.#store.endOutage();
  }

  /** For the end of a test: every key is free, also one that `minHold` keeps, the store answers, and {@link taken} is empty. */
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
