import { EXCLUSIVE, type LockMode, type QueueStatus, type StoreHold } from '../contract/index.js';
import { LockShutdownError } from '../errors/index.js';
import type { Backend } from './backend.js';
import { Acquirer } from './acquirer.js';
import type { EngineContext } from './engine.context.js';
import { Fifo } from './fifo.js';
import { canHandOff } from './hand-off.js';
import { Hold, type Grant } from './hold.js';
import { about } from './lock.events.js';
import type { LockRequest } from './lock.request.js';
import { ContentionStatus } from './contention-status.js';
import { keepForMinHold } from './min-hold.js';
import { StoreRelease } from './store-release.js';
import { Waiter, type WaiterQueue } from './waiter.js';

/**
 * One key in one process: its holder, its queue, and the acquirer that asks the store for all of them. In a mode that allows several
 * holders each caller has a queue of its own, so that the store decides who gets the key together.
 */
export class KeyQueue implements WaiterQueue {
  readonly #queue = new Fifo<Waiter>();
  /** Whether a single try may be in the queue. Without one, a long queue need not be read at each answer of the store. */
  #hasProbes = false;
  #current: Hold | undefined;
  #acquirer: Acquirer | undefined;
  #knownStatus: ContentionStatus | undefined;

  constructor(
    private readonly context: EngineContext,
    private readonly backend: Backend,
    readonly key: string,
    /** Where the engine finds it. It leaves when nobody holds the key or waits for it. */
    private readonly queues: { delete(key: string): void },
    private readonly mode: LockMode = EXCLUSIVE,
    /** How many callers of this process wait for the key in other queues. */
    private readonly ahead = 0,
  ) {}

  get waiters(): number {
    return this.#queue.length;
  }

  get storeHold(): StoreHold | undefined {
    return this.#current?.grant.storeHold;
  }

  acquire(request: LockRequest, nested: boolean): Promise<Hold> {
    const trace = this.context.tracer?.wait({ store: this.backend.name, template: request.template });
    const waiter = new Waiter(this.context, request, nested, trace);
    if (request.signal?.aborted) {
      waiter.refuse(request.signal.reason);
    } else if (this.#waiting >= request.maxWaiters) {
      waiter.refuse(this.#status.contended(waiter, request.maxWaiters));
    } else if (waiter.isProbe && this.#isTaken) {
      waiter.refuse(this.#status.contended(waiter));
    } else {
      this.#queue.push(waiter);
      this.#hasProbes ||= waiter.isProbe;
      waiter.watch(this);
      this.#contend();
    }
    this.#dropIfIdle();
    return waiter.promise;
  }

  /** Refuses all waiters, or, with `nested: false`, all that hold no other lock. */
  refuseAll({ nested = true } = {}): void {
    this.#queue.forEach((waiter) => {
      if (nested || !waiter.nested) this.#drop(waiter, new LockShutdownError(this.key));
    });
  }

  /** Called by a hold that its holder is done with. */
  release(hold: Hold): Promise<boolean> {
    const { minHold } = hold.request;
    const left = minHold === 0 ? 0 : hold.acquiredAt + minHold - this.context.clock.now();
    if (left > 0) return this.#keepFor(left, hold);
    this.#free();
    return this.#handOff(hold) ? Promise.resolve(true) : this.#releaseInStore(hold.grant.storeHold, hold);
  }

  onReleased(): void {
    // A try that was sent right behind the release may have come before it.
    this.#acquirer?.askNow();
  }

  onLost(hold: Hold): void {
    if (this.#current !== hold) return;
    this.#free();
    this.#contend();
    this.#dropIfIdle();
  }

  /** @param before what was held when the store was asked to take the key away: its answer may come after the next holder has it */
  onForceRelease(before: ReadonlySet<StoreHold | undefined>): void {
    const hold = this.#current;
    if (hold === undefined) this.#acquirer?.askNow();
    else if (!before.has(hold.grant.storeHold)) hold.extend().catch(() => undefined);
    else if (hold.watched) hold.lose('it was released by force');
    else this.onLost(hold);
  }

  // What follows is called by the waiters.

  onWaitEnding(): void {
    if (this.#current === undefined) this.#status.refresh(() => this.#acquirer?.askNow() === true);
  }

  onTimeout(waiter: Waiter): void {
    this.#drop(waiter, this.#status.verdict(waiter));
  }

  onCancelled(waiter: Waiter, reason: unknown): void {
    this.#drop(waiter, reason);
  }

  // What follows is called by the acquirer.

  /** What the first caller asks for; `undefined` when nobody is left. */
  first(): LockRequest | undefined {
    return this.#queue.head?.request;
  }

  onStatus(status: QueueStatus): void {
    this.#status.update(status);
    const final =
      status.kind === 'unreachable' && (status.cause as { retryable?: boolean } | null)?.retryable === false;
    if (final || this.#hasProbes) this.#refuseProbes(this.#status.verdict.bind(this.#status), final);
  }

  /** The store has granted the key: the acquirer has ended. */
  onGranted(storeHold: StoreHold, since: number): void {
    this.#acquirer = undefined;
    const next = this.#queue.shift();
    if (next === undefined) {
      void this.#releaseInStore(storeHold);
    } else {
      this.#give(next, { storeHold, handOffs: 0, since });
      if (this.#hasProbes) this.#refuseProbes(this.#status.contended.bind(this.#status));
    }
    this.context.pending.end();
  }

  /** The acquirer has ended without the key, since nobody waited any more. */
  onStopped(): void {
    this.#acquirer = undefined;
    // Callers may have come while it was on its way out.
    this.#contend();
    this.#dropIfIdle();
    this.context.pending.end();
  }

  /** A free key needs none. */
  get #status(): ContentionStatus {
    return (this.#knownStatus ??= new ContentionStatus(this.context, this.backend, this.key, this));
  }

  /** How many callers wait behind the one that holds the key or is the first to get it. */
  get #waiting(): number {
    const waiting = this.#queue.length + this.ahead;
    return this.#current === undefined ? waiting - 1 : waiting;
  }

  /** Whether it is known that another owner has the key. */
  get #isTaken(): boolean {
    return this.#current !== undefined || (this.#acquirer?.stopped === false && this.#status.isContended);
  }

  #contend(): void {
    if (this.#acquirer !== undefined || this.#current !== undefined || this.#queue.length === 0) return;
    this.#knownStatus?.reset();
    this.#acquirer = new Acquirer(this.context, this.backend, this.key, this.mode, this);
    this.context.pending.begin();
    this.#acquirer.run();
  }

  #keepFor(duration: number, hold: Hold): Promise<boolean> {
    const { storeHold } = hold.grant;
    keepForMinHold(this.context, this.backend.store, storeHold, duration, {
      isTaken: () => this.#current === hold,
      end: () => {
        this.#free();
        void this.#releaseInStore(storeHold);
      },
    });
    return Promise.resolve(true);
  }

  #free(): void {
    this.#current = undefined;
    if (this.#queue.length > 0) this.#status.freed();
  }

  #give(waiter: Waiter, grant: Grant): void {
    const hold = (this.#current = new Hold(this.context, this.backend, this, waiter.request, grant));
    const { events } = this.context;
    if (events.has('acquired')) {
      const { key, template } = waiter.request;
      const waited = hold.acquiredAt - waiter.since;
      events.emit('acquired', { key, store: hold.store, template, waited, handedOff: grant.handOffs > 0 });
    }
    waiter.grant(hold);
  }

  #refuseProbes(errorFor: (waiter: Waiter) => Error, othersToo = false): void {
    this.#hasProbes = false;
    this.#queue.forEach((waiter) => {
      if (othersToo || waiter.isProbe) this.#drop(waiter, errorFor(waiter));
    });
  }

  #drop(waiter: Waiter, reason: unknown): void {
    // A listener of its last event may have ended the wait, or the waiter has the key by now.
    if (!this.#queue.remove(waiter)) return;
    waiter.refuse(reason);
    if (this.#queue.length === 0) this.#acquirer?.stop();
  }

  /** Passes the lease on to the next caller without asking the store. */
  #handOff(hold: Hold): boolean {
    const next = this.#queue.head;
    const { clock, events, handOff } = this.context;
    if (next === undefined || !canHandOff(hold, next.request, handOff, clock.now())) return false;
    const { storeHold, handOffs, since } = hold.grant;
    this.#queue.remove(next);
    if (events.has('handedOff'))
      events.emit('handedOff', { ...about(this.backend, next.request), handOffs: handOffs + 1 });
    this.#give(next, { storeHold, handOffs: handOffs + 1, since });
    return true;
  }

  /** @param hold absent where no caller of this process has had the key */
  #releaseInStore(storeHold: StoreHold, hold?: Hold): Promise<boolean> {
    const released = new StoreRelease(this.context, this.backend, this, storeHold, hold).send();
    // Sent right behind the release: the next caller gets its turn one round trip sooner.
    this.#contend();
    this.#dropIfIdle();
    return released;
  }

  #dropIfIdle(): void {
    if (this.#current === undefined && this.#acquirer === undefined && this.#queue.length === 0)
      this.queues.delete(this.key);
  }
}
