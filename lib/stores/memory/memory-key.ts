import type {
  AcquireRequest,
  Clock,
  HolderInfo,
  StoreHolder,
  StoreInspection,
  Timer,
} from '../../core/contract/index.js';
import { hasRoom } from '../common/holder-limit.js';
import { closedError } from '../common/store-errors.js';

interface Holder {
  readonly owner: string;
  readonly label: string;
  readonly since: number;
  readonly fence: bigint;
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

/** The state of one key: its holders and its queue of waiters. */
export class MemoryKey {
  #holders: Holder[] = [];
  #queue: QueuedOwner[] = [];
  #expiry: Timer | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly onEmpty: () => void,
  ) {}

  holdOf(owner: string): Holder | undefined {
    for (const holder of this.#live()) if (holder.owner === owner) return holder;
    return undefined;
  }

  grantable({ owner, mode }: AcquireRequest): boolean {
    return this.holdOf(owner) !== undefined || (this.#queue.length === 0 && hasRoom(this.#live(), mode.limit));
  }

  /** Adds a holder, or extends the owner's existing hold. */
  grantTo(holder: Holder): Holder {
    const held = this.holdOf(holder.owner);
    // push() would over-allocate for each of thousands of keys, and concat() is slow for the usual single holder.
    if (held === undefined) this.#holders = this.#holders.length === 0 ? [holder] : this.#holders.concat(holder);
    else held.expiresAt = holder.expiresAt;
    return held ?? holder;
  }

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
