import type { Clock, Timer } from '../../contract/index.js';
import type { LockLostError } from '../../errors/index.js';
import type { Backend } from '../backend/backend.js';
import type { CallerTransaction } from '../calls/caller.js';
import { awaitsRelease, limitOf, type LockCall } from '../calls/lock-request.js';
import type { Hold } from '../holding/hold.js';
import type { KeyQueue } from '../waiting/key-queue.js';
import type { Waiter } from '../waiting/waiter.js';

type OnLost = LockCall['options']['onLost'];

export interface Keeper extends CallerTransaction {
  readonly kept: Set<KeptKey>;
  readonly isOpen: boolean;
}

/** The keys that an outermost transaction and its inner ones keep, or wait for. */
export class KeptKeys {
  #stores: Map<Backend, Map<string, KeptKey>> | undefined;

  of(backend: Backend, key: string, clock: Clock): KeptKey {
    const keys = (this.#stores ??= new Map<Backend, Map<string, KeptKey>>()).get(backend) ?? new Map<string, KeptKey>();
    const kept = keys.get(key) ?? new KeptKey(clock, () => keys.get(key) === kept && keys.delete(key));
    this.#stores.set(backend, keys.set(key, kept));
    return kept;
  }

  find(backend: Backend, key: string): KeptKey | undefined {
    return this.#stores?.get(backend)?.get(key);
  }

  /** Must be called when a call has ended, with or without its keys. */
  serve(backend: Backend, keys: readonly string[]): void {
    for (const key of keys) this.find(backend, key)?.serve();
  }
}

/**
 * One key of a transaction. It keeps a hold after its call has ended, and lends the lease to the transaction's later
 * calls, which would otherwise wait for their own commit.
 *
 * Those calls also wait in the key's queue, which times them out, and serves them if the transaction ends first.
 */
export class KeptKey {
  #hold: Hold | undefined;
  /** The innermost transaction that has used the key. No call outside it may see its writes before it has ended. */
  #keeper: Keeper | undefined;
  /** The transactions that have worked under the key. Each hides its writes from all others while it is open. */
  readonly #writers = new Set<Keeper>();
  readonly #waiters = new Map<Waiter, KeyQueue>();
  #minHoldTimer: Timer | undefined;
  /** The strictest `onLost` of its calls. */
  #onLost: OnLost = 'report';
  #awaitsRelease = false;
  #earlierLoss: LockLostError | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly onIdle: () => void,
  ) {}

  get loss(): LockLostError | undefined {
    return this.#earlierLoss ?? this.#hold?.lossBeforeCommit(this.#onLost);
  }

  /** The loss of a lock that fails the call even after the commit. */
  get fatalLoss(): LockLostError | undefined {
    return this.#onLost === 'throw' ? this.loss : undefined;
  }

  enqueue(waiter: Waiter, queue: KeyQueue): void {
    if (this.#lendTo(waiter, queue)) return;
    this.#waiters.set(waiter, queue);
    waiter.isBehindOwnCaller = () => this.#isKeptAround(waiter) && !this.#mayBorrow(waiter);
    queue.enqueue(waiter);
    this.#watchMinHold();
  }

  /** Keeps the key for an exclusive call that starts. Of two holds, it keeps the one whose limits end later. */
  keep(hold: Hold, keeper: Keeper, options: LockCall['options']): void {
    const { onLost } = options;
    const earlier = this.#hold;
    this.#earlierLoss = this.loss;
    if (this.#onLost === 'report' || onLost === 'throw') this.#onLost = onLost;
    this.#awaitsRelease ||= awaitsRelease(options);
    this.addWriter(keeper);
    // A call that outlives the callback of an inner transaction must not take the key from it.
    if (!this.#keeper?.isWithin(keeper)) this.#setKeeper(keeper);
    if (earlier?.checkHeld() && earlier.limitEnd >= hold.limitEnd) return;
    this.#hold = hold;
    hold.keep();
    void earlier?.letGo();
  }

  addWriter(transaction: Keeper): void {
    this.#writers.add(transaction);
  }

  serve(): void {
    for (const [waiter, queue] of this.#waiters) {
      if (waiter.hasEnded || this.#lendTo(waiter, queue)) this.#waiters.delete(waiter);
      else if (this.#mayBorrow(waiter)) break;
    }
    this.#watchMinHold();
    if (this.#hold === undefined && this.#waiters.size === 0) this.onIdle();
  }

  passTo(keeper: Keeper): void {
    for (const writer of this.#writers) if (!writer.isOpen) this.#writers.delete(writer);
    this.#setKeeper(keeper);
    this.serve();
  }

  async release(): Promise<void> {
    const hold = this.#hold;
    this.#hold = undefined;
    this.#setKeeper(undefined);
    this.serve();
    if (this.#awaitsRelease) await hold?.letGo();
    else hold?.backend.noteBackgroundRelease(hold.key, hold.letGo());
  }

  #setKeeper(keeper: Keeper | undefined): void {
    this.#keeper?.kept.delete(this);
    this.#keeper = keeper;
    keeper?.kept.add(this);
  }

  #isKeptAround({ caller }: Waiter): boolean {
    return this.#keeper !== undefined && caller.transaction?.isWithin(this.#keeper) === true;
  }

  #mayBorrow(waiter: Waiter): boolean {
    const seesWritesOf = (writer: Keeper): boolean => !writer.isOpen || writer === waiter.caller.transaction;
    return (
      !waiter.request.ignoreTransaction && this.#isKeptAround(waiter) && this.#writers.values().every(seesWritesOf)
    );
  }

  #lendTo(waiter: Waiter, queue: KeyQueue): boolean {
    const hold = this.#hold;
    if (!hold?.checkHeld() || !this.#mayBorrow(waiter) || waiter.request.signal?.aborted) return false;
    // The calls of one transaction exclude each other like any others, and observe a cool-down.
    const limits = queue.holds.filter(({ isInUse }) => isInUse).map(({ request }) => limitOf(request));
    if (limits.length >= Math.min(limitOf(waiter.request), ...limits) || this.#coolDown > 0) return false;
    queue.lend(waiter, hold);
    return true;
  }

  /** The rest of `minHold`, in ms. */
  get #coolDown(): number {
    return (this.#hold?.lease.minHoldEnd ?? -Infinity) - this.clock.now();
  }

  #watchMinHold(): void {
    this.#minHoldTimer?.cancel();
    if (this.#waiters.size > 0 && this.#coolDown > 0)
      this.#minHoldTimer = this.clock.after(Math.max(1, this.#coolDown), () => this.serve());
  }
}
