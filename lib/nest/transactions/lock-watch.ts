import { limitOf, type LockCall } from '../../core/engine/calls/lock-request.js';
import type { Lock, LockBody } from '../../core/engine/holding/lock.js';
import { enclosingTransactions, type Transaction } from '../../core/engine/transactions/transaction.js';
import { optionError } from '../../core/options/index.js';
import type { LockRuntime } from '../../core/runtime/lock-runtime.js';
import { keepsSnapshot } from '../../instrumentation/transactions/isolation.js';
import { OLD_SNAPSHOT } from '../../instrumentation/transactions/refusals.js';
import type { DriverTransaction } from '../../instrumentation/transactions/statement-checks.js';
import { WatchedCall } from '../../instrumentation/transactions/watched-call.js';
import { connectionsOf, driverTransactionsOf } from '../../instrumentation/transactions/watched-connection.js';
import { sleep, systemClock } from '../../utils/clock.js';
import type { LockUse } from './unsafe-calls.js';

/** An interceptor can skip both the commit and the rollback, and a failed connection reports neither. */
const COMMIT_TIMEOUT_MS = 5_000;
const POLL_INTERVAL_MS = 2;

/** Checks one locked call against what the drivers show of its transactions. */
export class LockWatch {
  /** Stays `false` for an exempt call, and for a reentrant one, which is checked with its holder. */
  #isWatched = false;
  #stale: Set<DriverTransaction> | undefined;

  constructor(
    private readonly runtime: LockRuntime,
    private readonly use: LockUse,
  ) {}

  /** Refuses the call if its innermost transaction has an older snapshot. An outer one fails it only if it is used. */
  readonly onGranted = (grantedAt: number, options: LockCall['options']): Promise<void> | undefined => {
    this.#isWatched = !options.ignoreTransaction && limitOf(options) === 1;
    if (!this.#isWatched || options.ignoreSnapshot) return undefined;
    const owners = [...enclosingTransactions(), this.use.handler?.context];
    const nested = owners.map(driverTransactionsOf).filter(({ length }) => length > 0);
    const older = nested.flat().filter(({ snapshotAt = Infinity }) => snapshotAt < grantedAt);
    return older.length === 0 ? undefined : this.#checkLevels(older, nested[0] ?? []);
  };

  run<T>(body: LockBody<T>, lock: Lock): ReturnType<LockBody<T>> {
    if (!this.#isWatched) return body(lock);
    const { callSite, handler } = this.use;
    // A call in an inner transaction may also write through an outer one, whose keys must then not be lent.
    const onWorkIn = enclosingTransactions().length > 1 ? this.#addWriter.bind(this, lock) : undefined;
    const outcome = WatchedCall.runWatchedBody({ kind: 'lock', callSite, handler, stale: this.#stale, onWorkIn }, () =>
      body(lock),
    );
    const context = handler?.context;
    if (connectionsOf(context).length === 0) return outcome;
    const isUnfinished = (): boolean =>
      connectionsOf(context).some(({ open, isCommitting }) => isCommitting || open?.owner === context);
    return outcome.finally(() => void this.#keepWhile(isUnfinished, lock));
  }

  #addWriter({ store, keys }: Lock, transaction: Transaction): void {
    const backend = this.runtime.engine.backend(store, this.use.callSite);
    for (const key of keys) transaction.keys.find(backend, key)?.addWriter(transaction);
  }

  /** Keeps a handler's lock for a commit that its interceptor does not await, without delaying the response. */
  async #keepWhile(isUnfinished: () => boolean, { store, keys }: Lock): Promise<void> {
    if (!isUnfinished()) return;
    const { engine } = this.runtime;
    const backend = engine.backend(store, this.use.callSite);
    const holds = keys.flatMap((key) => engine.chain.holdsOf(backend, key).slice(0, 1));
    for (const hold of holds) hold.keep();
    const deadline = systemClock.now() + COMMIT_TIMEOUT_MS;
    while (isUnfinished() && systemClock.now() < deadline) await sleep(systemClock, POLL_INTERVAL_MS);
    for (const hold of holds) void hold.letGo();
  }

  async #checkLevels(older: readonly DriverTransaction[], innermost: readonly DriverTransaction[]): Promise<void> {
    for (const transaction of older) {
      if (!(await keepsSnapshot(transaction))) continue;
      if (innermost.includes(transaction)) throw optionError(this.use.callSite, OLD_SNAPSHOT);
      (this.#stale ??= new Set()).add(transaction);
    }
  }
}
