import {
  EXCLUSIVE,
  holdersOf,
  type AcquireRequest,
  type AcquireResult,
  type Clock,
  type LockStore,
  type StoreGuarantees,
  type StoreHold,
  type TransferRequest,
} from '../core/contract/index.js';
import { ownerToken } from '../core/engine/backend/owner-token.js';
import { fencingToken } from '../core/engine/holding/hand-off.js';
import { canonicalKey, checkKey } from '../core/keys/index.js';
import { isObject, readOptions, rules, type RulesFor } from '../core/options/index.js';
import { MemoryStore } from '../stores/memory/memory-store.js';

const SHAPE = { callSite: 'testLocks()', example: '{ clock: manualClock() }' };
const RULES = {
  clock: rules.optional(rules.clock),
  guarantees: rules.optional(rules.secret<Partial<StoreGuarantees>>('an object', isObject)),
} satisfies RulesFor<TestLocksOptions>;

/** The options of {@link testLocks}. */
export interface TestLocksOptions {
  /** The time source, such as a {@link manualClock}. Default: the monotonic clock of the process. */
  readonly clock?: Clock;
  /**
   * The guarantees that the store reports. Default: those of a memory store.
   *
   * To satisfy `guarantee: 'correctness'`, pass `{ reach: 'network', survivesFailover: true }`.
   */
  readonly guarantees?: Partial<StoreGuarantees>;
}

/** The `LockModule` options for a module under test. Spread them to add others. */
export interface TestModuleOptions {
  readonly store: LockStore;
  readonly clock?: Clock;
  /** Zero, so that a failed test does not wait for its own locks at shutdown. */
  readonly shutdownTimeout: 0;
  /** No hand-off, so that every acquisition reaches the store, where the test can observe it. */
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

/** A simulated owner that holds a key until the test releases or disposes of it. */
export interface Rival extends Disposable {
  readonly key: string;
  /** Resolves when the code under test first finds the key held by this rival. */
  met(): Promise<void>;
  /** Releases the key to the next waiter. Later calls have no effect. */
  release(): void;
}

/** The options of a simulated outage. */
export interface OutageOptions {
  /** Whether calls retry until their `wait` ends, as in a real outage, instead of failing at once. Default `false`. */
  readonly retry?: boolean;
}

/**
 * Creates an in-memory store that a test controls. Modules that share its {@link TestLocks.options} contend like
 * separate processes.
 *
 * For named stores, create a `testLocks()` for each, with the same `clock`, and replace `store` in the options with
 * `stores: { default: locks.options.store, archive: archive.options.store }`. Each has its own `reset()`.
 */
export function testLocks(options?: TestLocksOptions): TestLocks {
  return new TestLocks(options);
}

/** The controls of a test's in-memory store. Create it with {@link testLocks}. */
export class TestLocks {
  /** The options to pass to `LockModule.forRoot()`. */
  readonly options: TestModuleOptions;

  readonly #memory: MemoryStore;
  readonly #store: TestStore;
  readonly #rivals = new Map<string, MeetableRival>();
  /** The holds of the code under test since the last reset, by owner. */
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
    return this.#memory.inspectSync(canonicalKey(key)) !== undefined;
  }

  /** Returns the holder of the key: a module's `instance` or a rival's name. */
  holder(key: string): string | undefined {
    return this.#memory.inspectSync(canonicalKey(key))?.label;
  }

  /** The locks that the code under test has acquired, in order. Rivals are not included. */
  get taken(): readonly TakenLock[] {
    return this.#taken;
  }

  /** Acquires a free key as another owner, named `holder`, so that calls for it wait or fail until its release. */
  contend(key: string, holder = 'somebody else'): Rival {
    key = canonicalKey(checkKey(key, 'contend()'));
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

  /** Makes every holder of the key lose its lock. Throws unless the code under test holds it. */
  lose(key: string): void {
    const now = this.#memory.inspectSync(canonicalKey(key));
    const holds = holdersOf(now).flatMap(({ owner = '' }) => this.#holds.get(owner) ?? []);
    if (holds.every(({ onLost }) => onLost === undefined)) {
      const instead = now === undefined ? 'nobody holds it' : `"${now.label}" holds it, and no callback runs under it`;
      throw new Error(
        `lose("${key}"): ${instead} now. Call it inside the locked callback, or while the callback waits for the test.`,
      );
    }
    this.#revoke(holds, 'the test has taken the lock away');
  }

  /** Simulates an outage: acquisitions, even waiting ones, renewals and releases fail until {@link available}. */
  unavailable(options: OutageOptions = {}): void {
    const shape = { callSite: 'unavailable()', example: '{ retry: true }' };
    this.#store.beginOutage(readOptions(shape, { retry: rules.optional(rules.bool) }, options));
  }

  /** Ends the simulated outage. */
  available(): void {
    this.#store.endOutage();
  }

  /**
   * Frees every key, even one kept by `minHold`, ends any outage and clears {@link taken}. Holders lose their locks,
   * and waiting calls get theirs. A leader logs its loss and campaigns again. After an outage, it first pauses for a
   * third of its `ttl`, so give a test of a leader its own application.
   */
  reset(): void {
    const holds = [...this.#holds.values()];
    this.#holds.clear();
    this.#taken = [];
    this.available();
    for (const rival of this.#rivals.values()) rival.release();
    this.#revoke(holds, 'the test has called reset()');
  }

  /** An engine that was not told would keep refusing the key's callers, without asking the store. */
  #revoke(holds: readonly StoreHold[], reason: string): void {
    for (const { key, owner } of holds) void this.#memory.abandon(key, owner);
    for (const hold of holds) hold.onLost?.(new Error(reason));
  }

  #granted(hold: StoreHold, holder: string): void {
    const { key, owner, fence } = hold;
    const again = this.#holds.has(owner);
    this.#holds.set(owner, hold);
    if (!again && fence !== undefined) this.#taken.push({ key, holder, fencingToken: fencingToken(fence, 0) });
  }
}

interface StoreObserver {
  onRefused(key: string): void;
  onGranted(hold: StoreHold, label: string): void;
}

/** A wrapper around the memory store that can simulate outages. */
class TestStore implements LockStore {
  readonly name;
  readonly modes;

  /** Aborted for the duration of an outage. */
  #outage = new AbortController();

  constructor(
    private readonly memory: MemoryStore,
    private readonly observer: StoreObserver,
    readonly guarantees: StoreGuarantees,
  ) {
    this.name = memory.name;
    this.modes = memory.modes;
  }

  readonly open: LockStore['open'] = () => this.#ifAvailable(() => this.memory.open());
  readonly abandon: LockStore['abandon'] = (...args) => this.#ifAvailable(() => this.memory.abandon(...args));
  readonly renew: NonNullable<LockStore['renew']> = (requests) => this.#ifAvailable(() => this.memory.renew(requests));
  readonly inspect: LockStore['inspect'] = (key) => this.#ifAvailable(() => this.memory.inspect(key));
  readonly list: NonNullable<LockStore['list']> = (request) => this.#ifAvailable(() => this.memory.list(request));
  readonly forceRelease: LockStore['forceRelease'] = (...args) =>
    this.#ifAvailable(() => this.memory.forceRelease(...args));
  /** Does nothing, because other modules may share the store. */
  readonly close: LockStore['close'] = () => Promise.resolve();

  acquire(request: AcquireRequest): Promise<AcquireResult> {
    return this.#ifAvailable(async () => {
      const { key, owner, label, mode, ttl, wait } = request;
      const holder = this.memory.inspectSync(key)?.owner;
      const pending = this.memory.acquire({
        ...{ key, owner, label, mode, ttl, wait },
        // A request that does not wait completes synchronously, so no outage can interrupt it.
        signal: wait ? AbortSignal.any([request.signal, this.#outage.signal]) : request.signal,
        onStatus: (status) => request.onStatus(status),
      });
      if (holder !== undefined && holder !== owner) this.observer.onRefused(key);
      const result = await pending;
      if (result.acquired) this.#observe(result.hold, label);
      return result;
    });
  }

  async transfer(request: TransferRequest): Promise<StoreHold | undefined> {
    const hold = await this.#ifAvailable(() => this.memory.transfer(request));
    if (hold !== undefined) this.#observe(hold, request.label);
    return hold;
  }

  beginOutage({ retry = false }: OutageOptions): void {
    this.endOutage();
    this.#outage.abort(Object.assign(new Error('the test has made the store unavailable'), { retryable: retry }));
  }

  endOutage(): void {
    if (this.#outage.signal.aborted) this.#outage = new AbortController();
  }

  #observe(hold: StoreHold, label: string): void {
    const release = hold.release.bind(hold);
    hold.release = () => this.#ifAvailable(release);
    this.observer.onGranted(hold, label);
  }

  async #ifAvailable<T>(work: () => Promise<T>): Promise<T> {
    this.#outage.signal.throwIfAborted();
    return work();
  }
}

interface MeetableRival extends Rival {
  meet(): void;
}

function rivalFor(key: string, label: string, memory: MemoryStore, onReleased: () => void): MeetableRival {
  const owner = ownerToken();
  const { promise: met, resolve: meet }: PromiseWithResolvers<void> = Promise.withResolvers();
  let released = false;
  const release = (): void => {
    if (released) return;
    released = true;
    onReleased();
    void memory.abandon(key, owner);
  };
  // No need to await: the memory store grants a free key synchronously.
  void memory.acquire({
    ...{ key, owner, label, mode: EXCLUSIVE, ttl: Infinity, wait: false },
    signal: new AbortController().signal,
    onStatus: () => undefined,
  });
  return { key, met: () => met, meet, release, [Symbol.dispose]: release };
}
