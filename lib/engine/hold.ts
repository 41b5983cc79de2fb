import type { StoreGuarantees, StoreHold } from '../contract/index.js';
import { LockLostError, LockOptionsError, LockUnavailableError } from '../errors/index.js';
import { parseDuration, type Duration } from '../options/duration.js';
import { renewed } from './check-answers.js';
import type { Due } from '../due-queue.js';
import type { EngineContext } from './engine.context.js';
import type { Queued } from './fifo.js';
import type { Backend } from './backend.js';
import { fencingToken } from './hand-off.js';
import type { KeyQueue } from './key-queue.js';
import { about } from './lock.events.js';
import type { HeldLock } from './lock.js';
import type { LockRequest } from './lock.request.js';
import type { HoldTrace } from './lock.telemetry.js';
import { LeaseTiming } from './lease-timing.js';

/** What a hold is based on: the store's hold, and how often it has changed hands within the process. */
export interface Grant {
  readonly storeHold: StoreHold;
  readonly handOffs: number;
  /** When the store granted it. */
  readonly since: number;
}

/** One local hold of one key. */
export class Hold implements HeldLock, Due, Queued<Hold> {
  before: Hold | undefined;
  behind: Hold | undefined;
  dueAt = 0;
  slot = 0;
  renewing = false;
  trace: HoldTrace | undefined;
  /** How many bodies run under it. */
  users = 1;
  /** Why it was lost, if it was. */
  lostError: LockLostError | undefined;
  /** ms. What was asked for: without an answer, the store may have a lease of this length. */
  #longestLease: number;

  readonly #timing: LeaseTiming;
  #state: 'held' | 'lost' | 'released' = 'held';
  #controller: AbortController | undefined;
  #released: Promise<boolean> | undefined;

  constructor(
    private readonly context: EngineContext,
    readonly backend: Backend,
    private readonly queue: KeyQueue,
    readonly request: LockRequest,
    readonly grant: Grant,
  ) {
    this.#timing = new LeaseTiming(backend.store, grant.storeHold, request, context.clock.now());
    this.#longestLease = request.ttl;
    grant.storeHold.onLost = this.lose.bind(this, 'its store no longer has it');
    context.holds.push(this);
    context.watchdog.watch(this, this.acquiredAt);
  }

  get acquiredAt(): number {
    return this.#timing.start;
  }

  get key(): string {
    return this.request.key;
  }

  get keys(): readonly string[] {
    return [this.request.key];
  }

  get store(): string {
    return this.backend.name;
  }

  get guarantees(): StoreGuarantees {
    return this.backend.store.guarantees;
  }

  get fencingToken(): bigint {
    const { fence } = this.grant.storeHold;
    if (fence !== undefined) return fencingToken(fence, this.grant.handOffs);
    throw new LockOptionsError(
      `The store "${this.store}" (${this.backend.store.name}) has no fencing tokens. ` +
        'Check guarantees.fencing first, or use a store that has them.',
    );
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.lostError !== undefined) this.#controller.abort(this.lostError);
    }
    return this.#controller.signal;
  }

  get held(): boolean {
    this.expire(this.context.clock.now());
    return this.#state === 'held';
  }

  remaining(): number {
    return this.held ? this.#timing.end - this.context.clock.now() : 0;
  }

  throwIfLost(): void {
    if (this.held) return;
    throw this.lostError ?? new LockLostError(this.key, 'it was released');
  }

  async extend(duration?: Duration): Promise<number> {
    this.throwIfLost();
    const ttl = duration === undefined ? this.request.ttl : parseDuration(duration, { min: 1 }, 'duration', 'extend()');
    const { store } = this.backend;
    this.#timing.extend(this.context.clock.now(), ttl);
    this.#longestLease = Math.max(this.#longestLease, ttl);
    if (store.renew === undefined || this.remaining() >= ttl) return this.remaining();
    let cause: unknown;
    const [outcome] = await renewed(store, [{ hold: this.grant.storeHold, ttl }]).catch((error: unknown) => {
      cause = error;
      return ['unknown' as const];
    });
    if (outcome === 'lost') this.lose('its store no longer has it');
    this.throwIfLost();
    if (outcome === 'unknown') {
      const { key } = this;
      throw new LockUnavailableError(`No answer to the extension of the lock on "${key}"`, { key, cause });
    }
    this.renewalEnded();
    this.context.watchdog.watch(this);
    return this.remaining();
  }

  /** ms for which the store may keep the key, if it is not released. */
  get longestLease(): number {
    return Math.max(this.#longestLease, this.grant.storeHold.validUntil - this.context.clock.now());
  }

  release(): Promise<boolean> {
    this.#released ??= this.#release();
    return this.#released;
  }

  enter(): void {
    this.users += 1;
  }

  /** A body has ended; the last one releases the lock. */
  leave(): Promise<boolean> {
    this.users -= 1;
    return this.users > 0 ? Promise.resolve(this.held) : this.release();
  }

  /** Ends the hold when its time is up. */
  expire(now: number): boolean {
    if (this.#state !== 'held') return true;
    const cutBy = this.#timing.cutBy(now);
    if (now >= this.#timing.validUntil) this.lose('its lease ran out before it could be renewed');
    else if (cutBy !== undefined) this.cutShort(cutBy);
    return !this.watched;
  }

  /** Ends the hold, reports it, and lets others have the key. */
  lose(reason: string, cause?: unknown): void {
    if (this.#state !== 'held') return;
    const error = new LockLostError(this.key, reason, cause);
    this.#end('lost');
    this.lostError = error;
    this.queue.onLost(this);
    this.#reportLost(error, false);
    this.trace?.ended();
    this.#controller?.abort(error);
  }

  /** Ends the hold and frees the key in the store: a body that hangs never would, and a session does not run out. */
  cutShort(reason: string): void {
    this.lose(reason);
    this.#abandon();
  }

  /** The store has answered the release: the lock had been lost before. */
  lostAtRelease(): void {
    this.lostError = new LockLostError(this.key, 'at its release the store no longer had it');
    this.#reportLost(this.lostError, true);
  }

  /** Whether its holder is done with it, lost or not. */
  get releaseCalled(): boolean {
    return this.#released !== undefined;
  }

  get watched(): boolean {
    return this.#state === 'held';
  }

  renewalDue(now: number): boolean {
    return !this.renewing && this.#timing.renewalDue(now);
  }

  nextDue(): number {
    return this.#timing.nextDue(this.renewing);
  }

  /** A renewal has ended. @param failure why it got no answer */
  renewalEnded(failure?: { readonly cause: unknown }): void {
    if (this.#state !== 'held') return;
    const now = this.context.clock.now();
    this.#timing.renewalEnded(now);
    const event = { ...about(this.backend, this.request), remaining: this.#timing.validUntil - now };
    if (failure === undefined) this.context.events.emit('renewed', event);
    else this.context.events.emit('renewalFailed', { ...event, cause: failure.cause });
  }

  // The store may not know of the loss, as when it could not be reached.
  #abandon(): void {
    const { key, owner } = this.grant.storeHold;
    this.context.cleaner.abandon(this.backend, key, owner, this.longestLease);
  }

  #release(): Promise<boolean> {
    const now = this.context.clock.now();
    if (this.expire(now)) {
      this.#abandon();
      return Promise.resolve(false);
    }
    this.#end('released');
    const { events } = this.context;
    // At every single lock: field by field, which is several times faster than a spread.
    if (events.has('released')) {
      const { key, store, request } = this;
      events.emit('released', { key, store, template: request.template, held: now - this.acquiredAt });
    }
    const released = this.queue.release(this);
    // It ends with the store's answer, which may be that the lock was lost.
    if (this.trace !== undefined) void released.then(() => this.trace?.ended());
    return released;
  }

  #end(state: 'lost' | 'released'): void {
    this.#state = state;
    this.grant.storeHold.onLost = undefined;
    this.context.watchdog.forget(this);
    this.context.forget(this);
  }

  #reportLost(error: LockLostError, atRelease: boolean): void {
    this.trace?.lost(error.reason);
    const held = this.context.clock.now() - this.acquiredAt;
    this.context.events.emit('lost', { ...about(this.backend, this.request), held, error, atRelease });
  }
}
