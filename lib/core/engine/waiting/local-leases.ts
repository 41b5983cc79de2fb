import type { Clock, Timer } from '../../contract/index.js';
import type { Lease } from '../holding/lease.js';

interface RetentionListener {
  /** Called when `minHold` ends, unless the lease has been removed. */
  readonly onDue: () => void;
  /** Called when the lease is lost before that. It then keeps no caller from asking the store. */
  readonly onLost: () => void;
}

/** The leases that this process has for one key, including those without a holder that are retained for `minHold`. */
export class LocalLeases {
  /** A retained lease has the timer of its release. */
  readonly #leases = new Map<Lease, Timer | undefined>();
  /** The retained leases that have been lost, and block no caller while they await their release. Created lazily. */
  #lost: Set<Lease> | undefined;
  #exclusive: Lease | undefined;
  /** The newest lease of readers for each ttl. Most keys never have one, so it is created for the first. */
  #newestShared: Map<number, Lease> | undefined;

  constructor(private readonly clock: Clock) {}

  get isEmpty(): boolean {
    return this.#leases.size === 0;
  }

  /** The number of leases, without the retained ones that have been lost. */
  get size(): number {
    return this.#leases.size - (this.#lost?.size ?? 0);
  }

  /** While it exists, no exclusive request or single attempt is sent, and the key counts as taken locally. */
  get exclusive(): Lease | undefined {
    return this.#exclusive;
  }

  /** The earliest time at which `minHold` lets one of the leases go. */
  get firstMinHoldEnd(): number {
    return Math.min(...this.#active().map(({ minHoldEnd }) => minHoldEnd));
  }

  toArray(): Lease[] {
    return [...this.#leases.keys()];
  }

  /** Returns the number of permits that this process has of a semaphore with `limit` permits. */
  permitsOf(limit: number): number {
    return this.#active().filter(({ mode }) => mode.limit === limit).length;
  }

  hasGrantSince(time: number): boolean {
    return this.#active().some(({ grantedAt }) => grantedAt >= time);
  }

  newestShared(ttl: number): Lease | undefined {
    return this.#newestShared?.get(ttl);
  }

  noteShared(lease: Lease): void {
    if (this.#leases.has(lease)) (this.#newestShared ??= new Map()).set(lease.ttl, lease);
  }

  /** Adds a lease, or keeps one that is handed off. */
  add(lease: Lease, { isExclusive }: { readonly isExclusive: boolean }): void {
    this.#leases.set(lease, undefined);
    if (isExclusive) this.#exclusive = lease;
  }

  /** Keeps a lease without a holder for `duration` ms. */
  retain(lease: Lease, duration: number, { onDue, onLost }: RetentionListener): void {
    this.#leases.set(lease, this.clock.after(duration, onDue));
    lease.retain(duration, {
      // The store may have kept the lease for all of `minHold`, so it stays listed, and is released at that time.
      onLost: () => {
        (this.#lost ??= new Set()).add(lease);
        if (this.#exclusive === lease) this.#exclusive = undefined;
        onLost();
      },
    });
  }

  /** Reports a lease as lost after a forced release. The caller must still remove it. */
  evict(lease: Lease): void {
    lease.lose('it was released by force');
    // A retained lease has no holder left to release it, and the store may keep local state for it.
    const isRetained = this.#leases.get(lease) !== undefined;
    if (isRetained) lease.abandon();
  }

  remove(lease: Lease): void {
    this.#leases.get(lease)?.cancel();
    this.#leases.delete(lease);
    this.#lost?.delete(lease);
    if (this.newestShared(lease.ttl) === lease) this.#newestShared?.delete(lease.ttl);
    if (this.#exclusive === lease) this.#exclusive = undefined;
  }

  #active(): Lease[] {
    return this.toArray().filter((lease) => !this.#lost?.has(lease));
  }
}
