import {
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
  type StoreInspection,
} from '../../core/contract/index.js';
import { LockOptionsError } from '../../core/errors/index.js';
import { readOptions, rules, type RulesFor } from '../../core/options/index.js';
import { KeyMap } from '../../utils/key-map.js';
import { extend, LeaseHold, type Releaser } from '../shared/lease.hold.js';
import { MemoryKey } from './memory.key.js';

export interface MemoryStoreOptions {
  /** Where time comes from. Default: the process's monotonic clock. */
  readonly clock?: Clock;
  /**
   * The service is a single process, now and later. Default `false`: with `NODE_ENV=production` the store does not open, since each
   * instance of a service would take "the" lock.
   */
  readonly singleProcess?: boolean;
}

const SHAPE = { place: 'memoryStore', example: '{ singleProcess: true }' };
const RULES = {
  clock: rules.withDefault(systemClock, rules.clock),
  singleProcess: rules.withDefault(false, rules.bool),
} satisfies RulesFor<MemoryStoreOptions>;

/**
 * Locks of one thread of one process: for tests, for a single instance, and as the reference for every other store.
 *
 * Leases expire, holders lose their keys and waiters queue exactly as they would on a server. Engines that share one
 * `memoryStore()` contend with one another as processes do.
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
  #lastFence = 0;

  constructor(options: MemoryStoreOptions = {}) {
    const { clock, singleProcess } = readOptions(SHAPE, RULES, options);
    this.#singleProcess = singleProcess;
    this.#clock = clock;
  }

  async open(): Promise<void> {
    if (this.#singleProcess || process.env['NODE_ENV'] !== 'production') return;
    throw new LockOptionsError(
      'memoryStore: it does not open with NODE_ENV=production, since it locks within this thread only: each instance of ' +
        'a service would take "the" lock. Use a store that all instances share, such as redisStore() or postgresStore(); or ' +
        'set memoryStore({ singleProcess: true }) if there is only ever one process.',
    );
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

  async inspect(key: string): Promise<StoreInspection | undefined> {
    return this.look(key);
  }

  /** What {@link inspect} answers, at once: tests look at a key in the middle of a synchronous call. */
  look(key: string): StoreInspection | undefined {
    return this.#keys.get(key)?.inspect();
  }

  async list({ prefix, limit }: ListRequest): Promise<ListedKey[]> {
    const found: ListedKey[] = [];
    for (const [key, state] of this.#keys) {
      const held = key.startsWith(prefix) ? state.inspect() : undefined;
      if (held !== undefined) found.push({ key, ...held });
      if (found.length === limit) break;
    }
    return found;
  }

  async forceRelease(key: string): Promise<boolean> {
    const found = this.look(key);
    const owners = (found?.holders ?? [found]).map((holder) => holder?.owner ?? '');
    return owners.map((owner) => this.#release(key, owner)).some(Boolean);
  }

  async close(): Promise<void> {
    for (const state of this.#keys.values()) state.close();
    this.#keys.clear();
  }

  #state(key: string): MemoryKey {
    let state = this.#keys.get(key);
    if (state === undefined) {
      state = new MemoryKey(this.#clock, () => this.#keys.delete(key));
      this.#keys.set(key, state);
    }
    return state;
  }

  #grant(state: MemoryKey, { key, owner, label, mode, ttl }: AcquireRequest): LeaseHold {
    const now = this.#clock.now();
    const holder = { owner, label, limit: mode.limit, since: now, fence: this.#nextFence(), expiresAt: now + ttl };
    const { fence } = state.grantTo(holder);
    return new LeaseHold(key, owner, fence, leaseDeadline(now, ttl), this.#releaser);
  }

  #release(key: string, owner: string): boolean {
    return this.#keys.get(key)?.release(owner) ?? false;
  }

  // A hybrid clock, as on Redis: a restarted process does not begin at 1 again.
  #nextFence(): bigint {
    this.#lastFence = Math.max(this.#lastFence + 1, Date.now() * 1000);
    return BigInt(this.#lastFence);
  }
}

/** Locks of one thread of one process, without a server. */
export function memoryStore(options?: MemoryStoreOptions): LockStore {
  return new MemoryStore(options);
}
