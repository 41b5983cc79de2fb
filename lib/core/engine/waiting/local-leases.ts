import type { Clock, Timer } from '../../contract/index.js';
import type { Lease } from '../holding/lease.js';

interface RetentionListener {
  readonly onDue: () => void;
  readonly onLost: () => void;
}

/** This process's leases of one key, including those that are retained for `minHold`. */
export class LocalLeases {
  /** A retained lease has the timer of its release. */
  readonly #leases = new Map<Lease, Timer | undefined>();
  /** Retained leases that are lost, and block no caller while they await their release. */
  #lost: Set<Lease> | undefined;
  #exclusive: Lease | undefined;
  /** The newest shared lease for each ttl. Created lazily, because most keys have none. */
  #newestShared: Map<number, Lease> | undefined;

  constructor(private readonly clock: Clock) {}

  get isEmpty(): boolean {
    return this.#leases.size === 0;
  }

  get size(): number {
    return this.#leases.size - (this.#lost?.size ?? 0);
  }

  /** While it exists, no exclusive request or single attempt is sent. */
  get exclusive(): Lease | undefined {
    return this.#exclusive;
  }

  get firstMinHoldEnd(): number {
    return Math.min(...this.#active().map(({ minHoldEnd }) => minHoldEnd));
  }

  toArray(): Lease[] {
    return [...this.#leases.keys()];
  }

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

  add(lease: Lease, { isExclusive }: { readonly isExclusive: boolean }): void {
    this.#leases.set(lease, undefined);
    if (isExclusive) this.#exclusive = lease;
  }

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

  /** The caller must still remove the lease. */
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
