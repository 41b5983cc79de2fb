import {
  EXCLUSIVE,
  holdersOf,
  isListed,
  leaseDeadline,
  systemClock,
  type AcquireRequest,
  type AcquireResult,
  type Clock,
  type HolderInfo,
  type ListedKey,
  type ListRequest,
  type LockStore,
  type RenewOutcome,
  type RenewRequest,
  type StoreGuarantees,
  type StoreHold,
  type StoreHolder,
  type StoreInspection,
  type Timer,
  type TransferRequest,
} from '../../core/contract/index.js';
import { readOptions, rules, type RulesFor } from '../../core/options/index.js';
import { KeyMap } from '../../utils/key-map.js';
import { isDevelopment, refuseUnlessDevelopment } from '../common/data-loss.js';
import { hasRoom } from '../common/holder-limit.js';
import { extend, LeaseHold, type Releaser } from '../common/lease-hold.js';
import { Pruner } from '../common/pruner.js';
import { closedError } from '../common/store-errors.js';

/** The options of {@link memoryStore}. */
export interface MemoryStoreOptions {
  /** The clock by which leases expire, such as `manualClock()` in tests. Default: the process's monotonic clock. */
  readonly clock?: Clock;
  /**
   * Declares that the application always runs as one process. Without it, the store opens only if `NODE_ENV` is
   * `development` or `test`, because each instance would have its own locks.
   * @default false
   */
  readonly singleProcess?: boolean;
}

const SHAPE = { callSite: 'memoryStore', example: '{ singleProcess: true }' };
const RULES = {
  clock: rules.withDefault(systemClock, rules.clock),
  singleProcess: rules.withDefault(false, rules.bool),
} satisfies RulesFor<MemoryStoreOptions>;

interface Holder {
  readonly owner: string;
  readonly label: string;
  readonly since: number;
  readonly fence: bigint;
  /** The maximum number of holders, including this one. */
  readonly limit: number;
  expiresAt: number;
}

interface QueuedOwner {
  readonly owner: string;
  readonly limit: number;
  grant(): void;
  refuse(reason: unknown): void;
  stopListening(): void;
}

/**
 * Creates a store that keeps locks in memory. They exclude only callers in the same thread of the same process. It
 * opens only if `singleProcess` is set, or `NODE_ENV` is `development` or `test`.
 * @throws LockOptionsError if an option is unknown or invalid
 */
export function memoryStore(options?: MemoryStoreOptions): LockStore {
  return new MemoryStore(options);
}

/**
 * Keeps locks in the memory of one thread. It serves tests and single instances, and is the reference for the other
 * stores.
 *
 * Leases expire, holders lose their keys and waiters queue exactly as they would on a server. Engines that share one
 * `memoryStore()` contend with one another as processes do.
 *
 * It has no `Lifecycle`, whose `close()` is final. Applications share this object instead of duplicating it, so that
 * they contend, and one that starts after the last has closed it must find it empty and usable.
 */
export class MemoryStore implements LockStore {
  readonly name = 'memory';
  readonly modes = ['exclusive', 'shared', 'permits'] as const;
  readonly guarantees: StoreGuarantees = {
    ownership: true,
    fencing: 'global',
    survivesFailover: false,
    fifo: true,
    reach: 'thread',
    expiry: 'lease',
    wakeUp: 'push',
  };

  readonly #clock: Clock;
  readonly #keys = new KeyMap<MemoryKey>();
  readonly #singleProcess: boolean;
  readonly #releaser: Releaser = { release: async (key, owner) => this.#release(key, owner) };
  readonly #pruner = new Pruner(() => this.#keys.values().filter((state) => state.prune()).length);
  #lastFence = 0;

  constructor(options: MemoryStoreOptions = {}) {
    const { clock, singleProcess } = readOptions(SHAPE, RULES, options);
    this.#singleProcess = singleProcess;
    this.#clock = clock;
  }

  get isVolatile(): boolean {
    return !isDevelopment();
  }

  async open(): Promise<void> {
    if (this.#singleProcess) return;
    const problem =
      'its locks are local to one thread, so each instance of a service could hold the same lock. ' +
      'Use a store that all instances share, such as redisStore() or postgresStore().';
    refuseUnlessDevelopment('memoryStore', problem, 'If there is only ever one process', 'singleProcess');
  }

  acquire(request: AcquireRequest): Promise<AcquireResult> {
    const state = this.#state(request.key);
    if (state.grantable(request)) {
      return Promise.resolve({ acquired: true, hold: this.#grant(state, request) });
    }
    if (!request.wait) return Promise.resolve({ acquired: false, holder: state.holder() });
    request.onStatus({ kind: 'contended', holder: state.holder() });
    return new Promise((resolve, reject) => {
      const grant = () => resolve({ acquired: true, hold: this.#grant(state, request) });
      state.enqueue(request, grant, reject);
    });
  }

  async abandon(key: string, owner: string): Promise<void> {
    this.#keys.get(key)?.leave(owner);
    this.#release(key, owner);
  }

  async renew(requests: readonly RenewRequest[]): Promise<RenewOutcome[]> {
    const now = this.#clock.now();
    return requests.map(({ hold, ttl }) => {
      if (!this.#keys.get(hold.key)?.renew(hold.owner, now + ttl)) return 'lost';
      extend(hold, now, ttl);
      return 'renewed';
    });
  }

  async transfer(request: TransferRequest): Promise<StoreHold | undefined> {
    const state = this.#keys.get(request.key);
    if (state?.holdOf(request.from)?.limit !== 1) return undefined;
    // In this order, the key is never free for a waiter.
    const hold = this.#grant(state, { ...request, mode: EXCLUSIVE });
    state.release(request.from);
    return hold;
  }

  async inspect(key: string): Promise<StoreInspection | undefined> {
    return this.inspectSync(key);
  }

  /** A synchronous {@link inspect}, for tests that check a key in the middle of a synchronous call. */
  inspectSync(key: string): StoreInspection | undefined {
    return this.#keys.get(key)?.inspect();
  }

  async list(request: ListRequest): Promise<ListedKey[]> {
    const found: ListedKey[] = [];
    for (const [key, state] of this.#keys.entries()) {
      const held = isListed(key, request) ? state.inspect() : undefined;
      if (held !== undefined) found.push({ key, ...held });
      if (found.length === request.limit) break;
    }
    return found;
  }

  async forceRelease(key: string, only?: string): Promise<boolean> {
    if (only !== undefined) return this.#release(key, only);
    const holders = holdersOf(this.inspectSync(key));
    return holders.map(({ owner = '' }) => this.#release(key, owner)).some(Boolean);
  }

  async close(): Promise<void> {
    for (const state of this.#keys.values()) state.close();
    this.#keys.clear();
  }

  #state(key: string): MemoryKey {
    let state = this.#keys.get(key);
    if (state === undefined) {
      this.#pruner.beforeAddition();
      state = new MemoryKey(this.#clock, () => this.#keys.delete(key));
      this.#keys.set(key, state);
    }
    return state;
  }

  #grant(
    state: MemoryKey,
    { key, owner, label, mode, ttl }: Omit<AcquireRequest, 'wait' | 'signal' | 'onStatus'>,
  ): LeaseHold {
    const now = this.#clock.now();
    const holder = { owner, label, limit: mode.limit, since: now, fence: this.#nextFence(), expiresAt: now + ttl };
    const { fence } = state.grantTo(holder);
    return new LeaseHold(key, owner, fence, leaseDeadline(now, ttl), this.#releaser);
  }

  #release(key: string, owner: string): boolean {
    return this.#keys.get(key)?.release(owner) ?? false;
  }

  // A hybrid clock, as on Redis, so that tokens keep increasing after a restart.
  #nextFence(): bigint {
    this.#lastFence = Math.max(this.#lastFence + 1, Date.now() * 1000);
    return BigInt(this.#lastFence);
  }
}

/** The state of one key: its holders and its queue of waiters. */
class MemoryKey {
  #holders: Holder[] = [];
  #queue: QueuedOwner[] = [];
  #expiry: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly onEmpty: () => void,
  ) {}

  /** Returns the owner's hold, unless it has expired. */
  holdOf(owner: string): Holder | undefined {
    for (const holder of this.#live()) if (holder.owner === owner) return holder;
    return undefined;
  }

  /** Whether a request can be granted now: its owner already holds the key, or the queue is empty and there is room. */
  grantable({ owner, mode }: AcquireRequest): boolean {
    return this.holdOf(owner) !== undefined || (this.#queue.length === 0 && hasRoom(this.#live(), mode.limit));
  }

  /** Adds a holder, or extends the owner's existing hold. Returns that hold. */
  grantTo(holder: Holder): Holder {
    const held = this.holdOf(holder.owner);
    // push() would over-allocate for each of thousands of keys, and concat() is slow for the usual single holder.
    if (held === undefined) this.#holders = this.#holders.length === 0 ? [holder] : this.#holders.concat(holder);
    else held.expiresAt = holder.expiresAt;
    return held ?? holder;
  }

  /** Sets the expiry of the owner's lease. Returns `false` if it has none. */
  renew(owner: string, expiresAt: number): boolean {
    const holder = this.holdOf(owner);
    if (holder === undefined) return false;
    holder.expiresAt = expiresAt;
    // Reschedules the queue's timer, because the lease may have become shorter.
    this.#grantNext();
    return true;
  }

  enqueue({ owner, mode, signal }: AcquireRequest, grant: () => void, refuse: (reason: unknown) => void): void {
    const abort = () => {
      this.leave(owner);
      refuse(signal.reason);
    };
    signal.addEventListener('abort', abort, { once: true });
    const stopListening = () => signal.removeEventListener('abort', abort);
    this.#queue.push({ owner, limit: mode.limit, grant, refuse, stopListening });
    if (signal.aborted) abort();
    else this.#watchExpiry();
  }

  leave(owner: string): void {
    const waiter = this.#queue.find((each) => each.owner === owner);
    if (waiter !== undefined) {
      waiter.stopListening();
      this.#queue.splice(this.#queue.indexOf(waiter), 1);
    }
    // This waiter may have been all that blocked those behind it.
    this.#grantNext();
  }

  release(owner: string): boolean {
    const held = this.holdOf(owner) !== undefined;
    this.#holders = this.#holders.filter((holder) => holder.owner !== owner);
    this.#grantNext();
    return held;
  }

  /** Removes the key if nobody holds or awaits it. Returns whether it remains. */
  prune(): boolean {
    const isUsed = this.#queue.length > 0 || this.#live().length > 0;
    if (!isUsed) this.onEmpty();
    return isUsed;
  }

  close(): void {
    this.#expiry?.cancel();
    for (const waiter of this.#queue.splice(0)) {
      waiter.stopListening();
      waiter.refuse(closedError('memory'));
    }
  }

  /** Returns the holder that is reported to a refused or waiting caller. */
  holder(): HolderInfo | undefined {
    const [first] = this.#live();
    return first && { label: first.label, remaining: first.expiresAt - this.clock.now() };
  }

  inspect(): StoreInspection | undefined {
    const now = this.clock.now();
    const holders = this.#live().map(({ owner, label, fence, since, expiresAt }): StoreHolder => {
      return { owner, label, fence, age: now - since, remaining: expiresAt - now };
    });
    if (holders.length === 0) return undefined;
    const limit = Math.min(...this.#holders.map((holder) => holder.limit));
    return { ...holders[0], waiters: this.#queue.length, ...(limit > 1 && { limit, holders }) };
  }

  /** Drops expired holders, and returns the rest. */
  #live(): readonly Holder[] {
    if (this.#holders.length === 0) return this.#holders;
    const now = this.clock.now();
    if (this.#holders.some(({ expiresAt }) => now >= expiresAt)) {
      this.#holders = this.#holders.filter(({ expiresAt }) => now < expiresAt);
    }
    return this.#holders;
  }

  #grantNext(): void {
    this.#expiry?.cancel();
    this.#expiry = undefined;
    for (let next = this.#queue[0]; next !== undefined && hasRoom(this.#live(), next.limit); next = this.#queue[0]) {
      this.#queue.shift();
      next.stopListening();
      next.grant();
    }
    if (this.#queue.length > 0) this.#watchExpiry();
    else if (this.#live().length === 0) this.onEmpty();
  }

  // Only waiters need a timer. Without them, the next request detects the expiry from the clock.
  #watchExpiry(): void {
    if (this.#expiry !== undefined || this.#queue.length === 0) return;
    const first = Math.min(...this.#holders.map(({ expiresAt }) => expiresAt));
    this.#expiry = this.clock.after(Math.max(0, first - this.clock.now()), () => this.#grantNext());
  }
}
