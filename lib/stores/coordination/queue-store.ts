import {
  duplicable,
  HAND_OFF_BITS,
  type AcquireRequest,
  type AcquireResult,
  type ListedKey,
  type ListRequest,
  type LockStore,
  type RetryListener,
  type StoreGuarantees,
  type StoreInspection,
} from '../../core/contract/index.js';
import { LockLostError, LockOptionsError } from '../../core/errors/index.js';
import { jitter } from '../../utils/backoff.js';
import { show } from '../../utils/show.js';
import { WakeSignal } from '../../utils/wake-signal.js';
import { Lifecycle } from '../common/lifecycle.js';
import { closedError } from '../common/store-errors.js';
import { Throttle } from '../../utils/throttle.js';
import { EntryWatches } from './entry-watches.js';
import { EntryHold, type LiveSession } from './live-session.js';
import type { Entered, QueueDialect, QueuePosition } from './queue-dialect.js';
import type { Entry } from './queue-entry.js';

const GUARANTEES: StoreGuarantees = Object.freeze({
  ownership: true,
  // An entry gets its token when it joins its queue, so a later grant of another key may have a smaller one.
  fencing: 'per-key',
  survivesFailover: true,
  fifo: true,
  reach: 'network',
  expiry: 'session',
  wakeUp: 'push',
});

/** With a round trip of 20 ms, this allows 3,200 acquisitions a second. */
const MAX_ENTERING = 64;

/** The part of a lock that `guardTxn()` reads. */
export interface GuardedLock {
  readonly keys: readonly string[];
  readonly fencingToken: bigint;
  throwIfLost(): void;
}

/** A store whose server can itself reject the writes of a stale holder. */
export interface GuardingLockStore<Clause> extends LockStore {
  /**
   * Returns one condition for each key of the lock. With them, a transaction on the store's server succeeds only while
   * the lock is held, even if the holder has not noticed its loss.
   *
   * @throws LockLostError if the lock is known to be lost
   * @throws LockOptionsError if `lock` is not a lock of this store
   */
  guardTxn(lock: GuardedLock): readonly [Clause, ...Clause[]];
}

interface QueueSettings {
  readonly pollInterval: number;
  readonly allowDataLoss: boolean;
}

/**
 * Implements locks as queues of entries. The first entry holds the key. Each waiter watches only the entries that block
 * it (for an exclusive lock, its predecessor), so that a release wakes few processes.
 * @see https://zookeeper.apache.org/doc/current/recipes.html#sc_recipes_Locks
 */
export class QueueStore<S extends LiveSession, C = unknown> implements GuardingLockStore<C> {
  readonly name: string;
  readonly description: string;
  readonly guarantees = GUARANTEES;
  readonly modes = ['exclusive', 'shared', 'permits'] as const;
  readonly notifiesHolders = true;
  onWarning?: ((warning: string) => void) | undefined;

  readonly #sessions = new Set<S>();
  readonly #watches = new WeakMap<S, EntryWatches>();
  readonly #wakeSignals = new Set<WakeSignal>();
  readonly #throttle = new Throttle(MAX_ENTERING);
  readonly #lifecycle: Lifecycle<QueueDialect<S, C>>;
  #keepHolds = false;

  constructor(
    private readonly dialect: QueueDialect<S, C>,
    private readonly settings: QueueSettings,
    /** The live sessions of this store and its duplicates, whose locks `guardTxn()` accepts. */
    private readonly guardedSessions = new Set<S>(),
  ) {
    this.name = dialect.name;
    this.description = dialect.description;
    dialect.onWarning = (warning) => this.onWarning?.(warning);
    this.#lifecycle = new Lifecycle({
      name: dialect.name,
      open: (opening) => dialect.open(opening).then(() => dialect),
      close: (_opened, closed) => dialect.close(closed, this.#keepHolds),
    });
  }

  get allowDataLoss(): boolean {
    return this.settings.allowDataLoss;
  }

  get warnings(): readonly string[] {
    return this.dialect.warnings ?? [];
  }

  open(onRetry?: RetryListener): Promise<void> {
    return this.#lifecycle.open(onRetry);
  }

  acquire(request: AcquireRequest): Promise<AcquireResult> {
    return this.#request(() => this.#acquire(request));
  }

  abandon(_key: string, owner: string): Promise<void> {
    return this.#request(() => this.#leave(owner).then(() => undefined));
  }

  inspect(key: string): Promise<StoreInspection | undefined> {
    return this.#request((dialect) => dialect.inspect(key));
  }

  list(request: ListRequest): Promise<ListedKey[]> {
    return this.#request((dialect) => dialect.list(request));
  }

  forceRelease(key: string, owner?: string): Promise<boolean> {
    return this.#request((dialect) => dialect.forceRelease(key, owner));
  }

  guardTxn(lock: GuardedLock): readonly [C, ...C[]] {
    const { keys, throwIfLost } = Object(lock) as Partial<Record<keyof GuardedLock, unknown>>;
    if (!Array.isArray(keys) || typeof throwIfLost !== 'function') {
      throw new LockOptionsError(
        `guardTxn(): the lock is ${show(lock)}, but must be the lock that the callback receives.`,
      );
    }
    lock.throwIfLost();
    const [first, ...rest] = lock.keys.map((key) => this.#clauseOf(key, lock));
    if (first === undefined) throw new LockOptionsError('guardTxn(): the lock has no key.');
    return [first, ...rest];
  }

  close({ keepHolds = false } = {}): Promise<void> {
    this.#keepHolds ||= keepHolds;
    for (const wakeSignal of this.#wakeSignals) wakeSignal.fail(closedError(this.name));
    return this.#lifecycle.close();
  }

  async #acquire(request: AcquireRequest): Promise<AcquireResult> {
    const { key, owner, wait, signal } = request;
    for (const { holds } of this.#sessions) {
      const hold = holds.get(owner);
      if (hold && performance.now() < hold.validUntil) return { acquired: true, hold };
    }
    for (;;) {
      const [session, entered] = await this.#throttle.run(signal, () => this.#enter(request));
      const { entry } = entered;
      if (entry === undefined) return { acquired: false, holder: entered.holder };
      let { position } = entered;
      if (position.kind === 'behind') {
        if (!wait) {
          await this.#leave(owner);
          return { acquired: false, holder: position.holder };
        }
        position = await this.#wait(request, session, entry, position);
      }
      // If the entry or the session is gone, the loop joins the queue again.
      if (position.kind === 'first' && session.alive) {
        const hold: EntryHold = new EntryHold(key, owner, entry, session, () => this.#release(hold));
        return { acquired: true, hold };
      }
      signal.throwIfAborted();
    }
  }

  async #enter(request: AcquireRequest): Promise<[S, Entered]> {
    const session = await this.#lifecycle.get().session(request.ttl);
    if (!this.#sessions.has(session)) {
      this.#sessions.add(session);
      this.guardedSessions.add(session);
      session.onEnd(() => {
        this.#sessions.delete(session);
        this.guardedSessions.delete(session);
      });
    }
    return [session, await this.#lifecycle.get().enter(session, request)];
  }

  async #wait(request: AcquireRequest, session: S, entry: Entry, position: QueuePosition): Promise<QueuePosition> {
    const wakeSignal = new WakeSignal();
    const notify = (): void => wakeSignal.notify();
    const stopListening = session.onEnd(notify);
    this.#wakeSignals.add(wakeSignal);
    const watches = this.#watches.getOrInsertComputed(
      session,
      () => new EntryWatches((...target) => this.#lifecycle.get().watch(session, ...target)),
    );
    try {
      while (position.kind === 'behind') {
        if (!session.alive) return { kind: 'gone' };
        request.onStatus({ kind: 'contended', holder: position.holder });
        await watches.set(notify, request.key, position.ahead, position.seen);
        await wakeSignal.sleep(jitter(this.settings.pollInterval), request.signal);
        position = await this.#lifecycle.get().poll(session, request, entry);
      }
      return position;
    } finally {
      watches.clear(notify);
      stopListening();
      this.#wakeSignals.delete(wakeSignal);
    }
  }

  #release(hold: EntryHold): Promise<boolean> {
    return this.#request(async () => {
      // A lost hold counts as not released, even if its entry still existed.
      const live = performance.now() < hold.validUntil;
      return (await this.#leave(hold.owner)) && live;
    });
  }

  async #leave(owner: string): Promise<boolean> {
    const existed = await this.#lifecycle.get().leave(owner);
    for (const { holds } of this.#sessions) holds.delete(owner);
    return existed;
  }

  /** The lock is not lost, so a lock without a hold here belongs to another store. */
  #clauseOf(key: string, lock: GuardedLock): C {
    const holds = [...this.guardedSessions].flatMap((session) => [...session.holds.values()]);
    // Reading `fencingToken` throws for a lock with several keys.
    const ofLock = ({ fence }: EntryHold): boolean =>
      lock.keys.length > 1 || fence === lock.fencingToken >> HAND_OFF_BITS;
    const own = holds.filter((hold) => hold.key === key && ofLock(hold));
    if (own.length === 0) {
      throw new LockOptionsError(`guardTxn(): the lock on "${key}" belongs to another store, or locking is disabled.`);
    }
    const live = own.filter(({ validUntil }) => performance.now() < validUntil);
    // An earlier hold may not have been released yet.
    const [latest] = live.sort((a, b) => (a.fence < b.fence ? 1 : -1));
    if (latest === undefined) throw new LockLostError(key, 'its store no longer has it');
    return this.dialect.clauseOf(key, latest.entry);
  }

  async #request<T>(work: (dialect: QueueDialect<S, C>) => Promise<T>): Promise<T> {
    const dialect = this.#lifecycle.get();
    try {
      return await work(dialect);
    } catch (error) {
      throw dialect.toLockError(error);
    }
  }
}

export function queueStore<S extends LiveSession, C>(
  createDialect: () => QueueDialect<S, C>,
  settings: QueueSettings,
): GuardingLockStore<C> {
  const guardedSessions = new Set<S>();
  return duplicable(() => new QueueStore(createDialect(), settings, guardedSessions));
}
