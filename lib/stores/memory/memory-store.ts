import {
  EXCLUSIVE,
  holdersOf,
  isListed,
  leaseDeadline,
  systemClock,
  type AcquireRequest,
  type AcquireResult,
  type Clock,
  type ListedKey,
  type ListRequest,
  type LockStore,
  type RenewOutcome,
  type RenewRequest,
  type StoreGuarantees,
  type StoreHold,
  type StoreInspection,
  type TransferRequest,
} from '../../core/contract/index.js';
import { readOptions, rules, type RulesFor } from '../../core/options/index.js';
import { isDevelopment } from '../../utils/environment.js';
import { KeyMap } from '../../utils/key-map.js';
import { refuseUnlessDevelopment } from '../common/data-loss.js';
import { extend, LeaseHold, type Releaser } from '../common/lease-hold.js';
import { Pruner } from '../common/pruner.js';
import { MemoryKey } from './memory-key.js';

/** The options of {@link memoryStore}. */
export interface MemoryStoreOptions {
  /**
   * The clock by which leases expire, such as `manualClock()` in tests. Pass the same one to the module. Default: the
   * process's monotonic clock.
   */
  readonly clock?: Clock;
  /**
   * Whether the application always runs as one process. Required unless `NODE_ENV` is `development` or `test`, because
   * each instance would have its own locks.
   * @default false
   */
  readonly singleProcess?: boolean;
}

const SHAPE = { callSite: 'memoryStore', example: '{ singleProcess: true }' };
const RULES = {
  clock: rules.withDefault(systemClock, rules.clock),
  singleProcess: rules.withDefault(false, rules.bool),
} satisfies RulesFor<MemoryStoreOptions>;

/**
 * Creates a store that keeps locks in the memory of one thread. In production, it needs `singleProcess`.
 *
 * Locks queue and expire as on a server, and modules that share the store contend as separate processes would.
 *
 * @throws LockOptionsError if an option is unknown or invalid
 */
export function memoryStore(options?: MemoryStoreOptions): LockStore {
  return new MemoryStore(options);
}

/**
 * The reference implementation of a lock store. It has no `Lifecycle`, whose `close()` is final: applications share
 * this object, and one that starts after another has closed it must find it usable.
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

  /** A synchronous {@link inspect}, for tests. */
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
