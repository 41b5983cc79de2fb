import type { LockBody } from '../../core/engine/holding/lock.js';
import { AsyncContext } from '../../utils/async-context.js';
import { lockIdsOf } from '../lock-metadata.js';

/**
 * Passes a handler's outcome to its interceptors. Resolves when the lock is to be released, to whether the caller has
 * received a success.
 */
export type Deliver = (outcome: Promise<unknown>) => Promise<boolean>;

interface KeptLock {
  /** Whether the handler, and every interceptor that has finished since, has succeeded. */
  hasSucceeded: boolean;
  /** With `onLost: 'throw'`, it rejects if the lock was lost. */
  release(): Promise<unknown>;
}

const scopes = new AsyncContext<LockScope>();
const ignore = (): void => undefined;

/**
 * Acquires the locks of a handler, including the lease of its idempotency record, and keeps them after it has returned.
 *
 * Scopes nest like their interceptors. A closing scope passes its locks outwards, and the outermost releases them, so
 * they cover a transaction at any position. A retry opens a second scope in the same outer one. That releases the locks
 * of the first, for which it would otherwise wait.
 */
export class LockScope {
  readonly #locks: KeptLock[] = [];
  #latestInner: LockScope | undefined;
  #isClosed = false;

  /** @param lockIds the locks of the handler that no outer scope has acquired */
  private constructor(
    private readonly lockIds: readonly symbol[],
    private readonly outer: LockScope | undefined,
  ) {}

  static around(handler: object, outer?: LockScope): LockScope {
    return new LockScope(outer?.lockIds ?? lockIdsOf(handler), outer);
  }

  /** Returns the scope that acquires a lock. A service has none, and neither has a handler that calls itself. */
  static of(lockId: symbol): LockScope | undefined {
    const scope = scopes.get();
    return scope?.lockIds.includes(lockId) ? scope : undefined;
  }

  get hasLocks(): boolean {
    return this.lockIds.length > 0;
  }

  /** Whether a scope has been opened in this one, so that another would be a retry. */
  get hasInner(): boolean {
    return this.#latestInner !== undefined;
  }

  /** Calls `start` in this scope, after releasing the locks of the scope that it supersedes. */
  open(start: () => void): void {
    const { outer } = this;
    const enter = (): void => scopes.run(this, start);
    if (outer !== undefined) outer.#latestInner = this;
    const released = outer && releaseAll(markFailed(outer.#locks.splice(0)));
    if (released === undefined) enter();
    else released.then(enter, enter);
  }

  /** Runs the handler under one of its locks, and settles with it, while the scope keeps the lock. */
  acquire(
    lockId: symbol,
    underLock: (body: LockBody<unknown>) => Promise<unknown>,
    handler: LockBody<unknown>,
  ): Promise<unknown> {
    return this.hold(lockId, (deliver) =>
      underLock(async (lock) => {
        const outcome = Promise.try(handler, lock);
        await outcome.catch(ignore);
        // With `onLost: 'throw'`, the call must fail now, while an interceptor can still roll back.
        if (lock.held) await deliver(outcome);
        return outcome;
      }),
    );
  }

  /**
   * Settles with the outcome that `run` delivers, or else with its own.
   *
   * @param run acquires the lock, runs the handler, awaits `deliver()`, and releases the lock
   */
  async hold(lockId: symbol, run: (deliver: Deliver) => Promise<unknown>): Promise<unknown> {
    // The call has its own scope, because a decorator can retry it too.
    const scope = new LockScope(
      this.lockIds.filter((id) => id !== lockId),
      this,
    );
    let hasSucceeded = false;
    try {
      const result = await new Promise((resolve) => scope.open(() => scope.#start(run, resolve)));
      hasSucceeded = true;
      return result;
    } finally {
      await scope.close(hasSucceeded);
    }
  }

  /** Passes the locks to the outer scope, or releases them and returns the promise of that. Idempotent. */
  close(hasSucceeded: boolean): Promise<unknown> | undefined {
    this.#isClosed = true;
    const locks = this.#locks.splice(0);
    const keeper = this.#keeper;
    // After a timeout or a retry, the outer scope no longer awaits this outcome.
    if (!hasSucceeded || keeper !== this.outer) markFailed(locks);
    if (keeper === undefined) return releaseAll(locks);
    keeper.#locks.push(...locks);
    return undefined;
  }

  /** The nearest open scope, unless a retry has superseded one on the way there. */
  get #keeper(): LockScope | undefined {
    if (!this.#isClosed) return this;
    const { outer } = this;
    return outer !== undefined && outer.#latestInner === this ? outer.#keeper : undefined;
  }

  /** Reports the outcome of the handler, and suspends `run` until the lock is to be released. */
  #start(run: (deliver: Deliver) => Promise<unknown>, report: (outcome: Promise<unknown>) => void): void {
    const deliver: Deliver = (outcome) =>
      new Promise((resume) => {
        this.#locks.push({
          hasSucceeded: true,
          release() {
            resume(this.hasSucceeded);
            // Rejects only if the handler has succeeded, because its own error has been reported already.
            return call.catch(() => outcome.then(() => call, ignore));
          },
        });
        report(outcome);
      });
    const call: Promise<unknown> = run(deliver);
    // Takes effect if the lock was not acquired, or was lost.
    const reportCall = (): void => report(call);
    call.then(reportCall, reportCall);
  }
}

function markFailed(locks: KeptLock[]): KeptLock[] {
  for (const lock of locks) lock.hasSucceeded = false;
  return locks;
}

/** Releases locks from the inside out, like nested calls: a lost lock fails the call for the outer ones. */
function releaseAll([innermost, ...others]: KeptLock[]): Promise<unknown> | undefined {
  return innermost?.release().then(
    () => releaseAll(others),
    async (error: unknown) => {
      await releaseAll(markFailed(others));
      throw error;
    },
  );
}
