import type { Due } from '../../../utils/due-queue.js';
import {
  leaseDeadline,
  type LockMode,
  type RenewOutcome,
  type RenewRequest,
  type StoreHold,
} from '../../contract/index.js';
import type { Backend } from '../backend/backend.js';
import { checkedRenew, checkBoolean, isTime } from '../backend/reply-validation.js';
import type { EngineContext } from './engine-context.js';

/** Renewals that are due within this fraction of the ttl are sent in one batch. */
const BATCH_WINDOW = 1 / 30;
/** The minimum pause between two renewals, as a fraction of the ttl. */
const RETRY_AFTER = 1 / 6;
/** A retained lease outlasts `minHold` by this margin, so that it is released before it expires. */
const RETENTION_MARGIN_MS = 500;

const GONE = 'its store no longer has it';

/** Returns when to renew a lease. Two thirds of its ttl are then left for retries. */
export const renewalTime = (validUntil: number, ttl: number): number => validUntil - ttl * (2 / 3);

export interface Renewal {
  readonly outcome: RenewOutcome;
  readonly cause?: unknown;
}

export interface LeaseListener {
  readonly isKept?: boolean;
  onLost(reason: string, cause?: unknown): void;
  onRenewal?(renewal: Renewal): void;
}

/**
 * One grant of the store, from acquisition to release. With hand-off it serves several holds in turn, and a group of
 * readers together.
 *
 * Only this class changes a lease in the store. A renewal *sets* the expiry and can therefore shorten it, so three
 * rules keep {@link validUntil} at or below the store's expiry:
 *
 * 1. At most one renewal is in flight.
 * 2. A shorter lease counts from when it is sent, a longer one from when it is confirmed.
 * 3. A request without a reply may still arrive, even after newer ones. Its ttl limits every later renewal.
 */
export class Lease implements Due {
  dueAt = Infinity;
  slot = 0;
  readonly grantedAt: number;
  holderCount = 0;
  /** The `nextMoment()` at which its latest holder got it. */
  assignedAt = 0;
  minHoldEnd = -Infinity;
  /** Its holder's token from another key of the call. A hand-off would give the next holder a smaller one. */
  raisedToken: bigint | undefined;

  #ended = false;
  #loss: { readonly reason: string; readonly cause: unknown } | undefined;
  #listeners: readonly LeaseListener[] = [];
  #ttl: number;
  #autoRenew = false;
  #isRetained = false;
  /** The time promised by `extend()` or `minHold`. */
  #promisedUntil = -Infinity;
  #reportedUntil = -Infinity;
  /** The earliest expiry that an unconfirmed request can cause. */
  #worstCaseExpiry = Infinity;
  #shortestUnconfirmedTtl = Infinity;
  /** For an inherited lease, it can be far below the holder's ttl. */
  #confirmedTtl: number;
  #longestTtl: number;
  #renewal: Promise<Renewal> | undefined;
  #lastRenewalEndedAt = -Infinity;
  #renewalError: unknown;

  constructor(
    private readonly context: EngineContext,
    readonly backend: Backend,
    readonly storeHold: StoreHold,
    { ttl, hasUnconfirmedRequest }: { readonly ttl: number; readonly hasUnconfirmedRequest: boolean },
    readonly mode: LockMode,
  ) {
    this.grantedAt = context.clock.now();
    this.#ttl = this.#longestTtl = this.#confirmedTtl = ttl;
    if (hasUnconfirmedRequest) this.#shortestUnconfirmedTtl = ttl;
    storeHold.onLost = (cause) => this.lose(GONE, cause);
  }

  /** Renews leases in one request. None of them may have a renewal in flight. */
  static renewAll(backend: Backend, leases: readonly Lease[]): void {
    const requests = leases.map((lease) => ({ hold: lease.storeHold, ttl: lease.#renewalTtl }));
    const sentAt = leases[0]?.context.clock.now() ?? 0;
    const replies = sendRenewals(backend, requests);
    leases.forEach((lease, index) => {
      const reply = replies.then((renewals) => renewals[index] as Renewal);
      void lease.#trackRenewal((requests[index] as RenewRequest).ttl, sentAt, reply);
    });
  }

  get ttl(): number {
    return this.#ttl;
  }

  get listeners(): readonly LeaseListener[] {
    return this.#listeners;
  }

  get isRenewable(): boolean {
    return this.backend.store.renew !== undefined;
  }

  get mayExceedTtl(): boolean {
    return this.isRenewable && this.#longestTtl > this.#ttl;
  }

  /** The time until which the store certainly keeps the lease, on the engine's clock. */
  get validUntil(): number {
    const { validUntil } = this.storeHold;
    if (isTime(validUntil)) this.#reportedUntil = validUntil;
    return Math.min(this.#reportedUntil, this.#worstCaseExpiry);
  }

  get renewalError(): unknown {
    return this.#renewalError ?? this.storeHold.renewalError;
  }

  get renewAt(): number {
    const isNeeded = this.#autoRenew || this.#worstCaseExpiry < this.#promisedUntil;
    if (!isNeeded || this.#ended || !this.isRenewable || this.#renewal !== undefined) return Infinity;
    const window = this.#reliableTtl * BATCH_WINDOW;
    const due = renewalTime(this.validUntil, this.#reliableTtl);
    const pause = Math.min(this.#reliableTtl, this.#confirmedTtl) * RETRY_AFTER;
    return Math.max(Math.floor(due / window) * window, this.#lastRenewalEndedAt + pause);
  }

  /** Adds a holder. Concurrent holders must have the same options. */
  assign(listener: LeaseListener, { ttl, renew }: { readonly ttl: number; readonly renew: boolean }): void {
    this.#listeners = [...this.#listeners, listener];
    this.#ttl = ttl;
    this.#autoRenew = renew;
    this.schedule();
  }

  /** Adds a holder with options of its own. It must not weaken the lease for the others, so it limits itself. */
  join(listener: LeaseListener, ttl: number): void {
    this.assign(listener, { ttl: Math.max(this.#ttl, ttl), renew: true });
  }

  unassign(listener: LeaseListener): void {
    this.#listeners = this.#listeners.filter((other) => other !== listener);
  }

  schedule(): void {
    if (!this.#ended) this.context.watchdog.watch(this, Math.min(this.renewAt, this.validUntil));
  }

  check(now = this.context.clock.now()): boolean {
    if (now >= this.validUntil) this.lose('its lease has expired', this.renewalError);
    // The abort listener of one reader can ask before the others have been notified.
    this.#notifyOfLoss();
    return !this.#ended;
  }

  /** Sets the lease to `ttl` ms from now, after any renewal in flight. Never rejects. */
  renew(ttl: number): Promise<Renewal> {
    return this.#renewInTurn(() => ttl);
  }

  /**
   * Handles an inspection that has not shown the lease. A renewal decides if possible, because Redlock's inspection can
   * miss a holder while a node is down. Never rejects.
   */
  async onMissing(): Promise<void> {
    if (!this.isRenewable) {
      this.lose(GONE, new Error('an inspection found that the key is gone or has another owner'));
      return;
    }
    const remaining = (): number => Math.ceil(this.validUntil - this.context.clock.now());
    await this.#renewInTurn(() => (this.#autoRenew || this.#isRetained ? this.#renewalTtl : Math.max(1, remaining())));
  }

  /** Makes the lease last for at least `duration` ms. Never rejects. */
  async extend(duration: number): Promise<Renewal> {
    const { clock } = this.context;
    this.#longestTtl = Math.max(this.#longestTtl, duration);
    const until = leaseDeadline(clock.now(), duration);
    const renewal = await this.#renewInTurn(() =>
      Math.max(duration, Math.ceil(Math.max(this.validUntil, this.#promisedUntil) - clock.now())),
    );
    if (renewal.outcome === 'renewed') this.#promisedUntil = Math.max(this.#promisedUntil, until);
    this.schedule();
    return renewal;
  }

  /** Keeps the lease for `duration` ms without a holder. It then expires, even if this process is gone. */
  retain(duration: number, listener: LeaseListener): void {
    const { clock, pending } = this.context;
    this.#isRetained = true;
    this.#promisedUntil = clock.now() + duration;
    this.assign(listener, { ttl: this.#ttl, renew: false });
    const renewal = this.renew(Math.ceil(duration) + RETENTION_MARGIN_MS);
    pending.add();
    void renewal.then(() => pending.done());
  }

  /** Ends the lease and notifies its listeners. The store may still have it: see {@link abandon}. */
  lose(reason: string, cause?: unknown): void {
    if (this.#ended) return;
    this.forget();
    this.#loss = { reason, cause };
    this.#notifyOfLoss();
  }

  /** Returns whether the store still had the lease. A failed release throws, and is retried in the background. */
  async release(): Promise<boolean> {
    this.forget();
    this.context.pending.add();
    try {
      return checkBoolean(this.backend.store, 'release()', await this.storeHold.release());
    } catch (error) {
      this.abandon();
      throw error;
    } finally {
      this.context.pending.done();
    }
  }

  /** Removes the lease from the store in the background. */
  abandon(): void {
    this.forget();
    this.context.cleaner.abandon(this.backend, this.storeHold.key, this.storeHold.owner, this.#longestTtl, true);
  }

  /** Stops watching the lease, and leaves the store as it is. */
  forget(): void {
    this.#ended = true;
    this.storeHold.onLost = undefined;
    this.context.watchdog.forget(this);
  }

  /** An automatic renewal neither undoes an extension nor prolongs a retained lease by a whole ttl. */
  get #renewalTtl(): number {
    const promised = Math.ceil(this.#promisedUntil - this.context.clock.now());
    return this.#isRetained ? Math.max(0, promised) + RETENTION_MARGIN_MS : Math.max(this.#ttl, promised);
  }

  get #reliableTtl(): number {
    return Math.min(this.#ttl, this.#shortestUnconfirmedTtl);
  }

  #notifyOfLoss(): void {
    if (this.#loss === undefined) return;
    for (let [listener] = this.#listeners; listener !== undefined; [listener] = this.#listeners) {
      this.unassign(listener);
      listener.onLost(this.#loss.reason, this.#loss.cause);
    }
  }

  async #renewInTurn(getTtl: () => number): Promise<Renewal> {
    while (this.#renewal !== undefined) await this.#renewal;
    if (!this.check()) return { outcome: 'lost' };
    if (!this.isRenewable) return { outcome: 'renewed' };
    const ttl = getTtl();
    const sentAt = this.context.clock.now();
    const reply = sendRenewals(this.backend, [{ hold: this.storeHold, ttl }]).then(([renewal]) => renewal as Renewal);
    return this.#trackRenewal(ttl, sentAt, reply);
  }

  #trackRenewal(ttl: number, sentAt: number, reply: Promise<Renewal>): Promise<Renewal> {
    this.#longestTtl = Math.max(this.#longestTtl, ttl);
    this.#worstCaseExpiry = Math.min(
      this.validUntil,
      leaseDeadline(sentAt, Math.min(ttl, this.#shortestUnconfirmedTtl)),
    );
    this.#renewal = reply.then((renewal) => {
      this.#renewal = undefined;
      this.#renewalError = renewal.cause;
      if (this.check()) this.#applyRenewal(renewal, ttl, sentAt);
      return renewal;
    });
    this.schedule();
    return this.#renewal;
  }

  #applyRenewal(renewal: Renewal, ttl: number, sentAt: number): void {
    if (renewal.outcome === 'lost') {
      this.lose(GONE, new Error('a renewal found that the key is gone or has another owner'));
      return;
    }
    const shortestTtl = Math.min(ttl, this.#shortestUnconfirmedTtl);
    if (renewal.outcome === 'renewed') {
      this.#worstCaseExpiry = leaseDeadline(sentAt, shortestTtl);
      this.#confirmedTtl = ttl;
    } else {
      this.#shortestUnconfirmedTtl = shortestTtl;
    }
    this.#lastRenewalEndedAt = this.context.clock.now();
    this.schedule();
    for (const listener of this.#listeners) listener.onRenewal?.(renewal);
  }
}

async function sendRenewals({ store }: Backend, requests: readonly RenewRequest[]): Promise<Renewal[]> {
  try {
    return (await checkedRenew(store, requests)).map((outcome, index) =>
      outcome === 'unknown' ? { outcome, cause: requests[index]?.hold.renewalError } : { outcome },
    );
  } catch (cause) {
    return requests.map(() => ({ outcome: 'unknown', cause }));
  }
}
