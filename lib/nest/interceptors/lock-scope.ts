import type { LockBody } from '../../core/engine/lock.js';
import { AsyncContext } from '../../utils/async-context.js';
import { attempt } from '../../utils/attempt.js';
import { locksOf } from '../lock-metadata.js';

/** Releases one lock. With `onLost: 'throw'`, it rejects if the lock was lost. */
type Release = () => Promise<unknown>;

const scopes = new AsyncContext<LockScope>();
const ignore = (): void => undefined;

/**
 * Acquires the locks of a handler, and holds them after the handler has returned.
 *
 * Scopes nest like the interceptors that they surround. A scope that closes passes its locks to the next one out, and
 * the outermost releases them, so they cover a transaction at any position. A retry opens a second scope in the same
 * outer one. It supersedes the first, whose locks are no longer kept, because the retry would wait for them.
 */
export class LockScope {
  readonly #releases: Release[] = [];
  #latestInner: LockScope | undefined;
  #isClosed = false;

  /** @param lockIds the locks of the handler that no outer scope has acquired */
  private constructor(
    private readonly lockIds: readonly symbol[],
    private readonly outer: LockScope | undefined,
  ) {}

  /** Creates a scope for a call of a handler. */
  static around(handler: object, outer?: LockScope): LockScope {
    return new LockScope(outer?.lockIds ?? locksOf(handler).map(({ id }) => id), outer);
  }

  /** Returns the scope that is to acquire a lock. There is none for a service, or for a handler that calls itself. */
  static of(lockId: symbol): LockScope | undefined {
    const scope = scopes.get();
    return scope?.lockIds.includes(lockId) ? scope : undefined;
  }

  get hasLocks(): boolean {
    return this.lockIds.length > 0;
  }

  /** Whether a scope has been opened in this one, so that another one would be a retry. */
  get hasInner(): boolean {
    return this.#latestInner !== undefined;
  }

  /** Calls `start` in this scope, after releasing the locks of the scope that it supersedes. */
  open(start: () => void): void {
    const { outer } = this;
    const enter = (): void => scopes.run(this, start);
    if (outer !== undefined) outer.#latestInner = this;
    const released = outer && outer.#releaseAll();
    if (released === undefined) enter();
    else released.then(enter, enter);
  }

  /**
   * Runs the handler under one of its locks. Settles as soon as the handler has, while the scope keeps the lock.
   *
   * @param withLock runs a callback under that lock, with the keys that the handler's arguments give
   */
  async acquire(
    lockId: symbol,
    withLock: (body: LockBody<unknown>) => Promise<unknown>,
    handler: () => unknown,
  ): Promise<unknown> {
    // The call has a scope of its own, because a decorator can retry it just as an interceptor can.
    const scope = new LockScope(
      this.lockIds.filter((id) => id !== lockId),
      this,
    );
    try {
      return await new Promise((resolve) => scope.open(() => scope.#hold(withLock, handler, resolve)));
    } finally {
      await scope.close();
    }
  }

  /**
   * Passes the locks to the outer scope, or releases them. Idempotent.
   *
   * @returns the release, or `undefined` if there is nothing to wait for
   */
  close(): Promise<unknown> | undefined {
    this.#isClosed = true;
    const keeper = this.#keeper;
    if (keeper === undefined) return this.#releaseAll();
    keeper.#releases.push(...this.#releases.splice(0));
    return undefined;
  }

  /** The nearest scope that is open, unless a scope on the way there has been superseded. */
  get #keeper(): LockScope | undefined {
    if (!this.#isClosed) return this;
    const { outer } = this;
    return outer !== undefined && outer.#latestInner === this ? outer.#keeper : undefined;
  }

  /** Reports the outcome of the handler, and suspends the callback of `withLock` until the lock is to be released. */
  #hold(
    withLock: (body: LockBody<unknown>) => Promise<unknown>,
    handler: () => unknown,
    report: (outcome: Promise<unknown>) => void,
  ): void {
    const call: Promise<unknown> = withLock(async (lock) => {
      const outcome = attempt(() => Promise.resolve(handler()));
      const [{ status }] = await Promise.allSettled([outcome]);
      // With `onLost: 'throw'`, the call must fail now, while an interceptor can still roll back.
      if (!lock.held) return outcome;
      await new Promise<void>((resume) => {
        this.#releases.push(() => {
          resume();
          return status === 'fulfilled' ? call : call.catch(ignore);
        });
        report(outcome);
      });
      return outcome;
    });
    // Takes effect if the lock was not acquired, or was lost.
    const reportCall = (): void => report(call);
    call.then(reportCall, reportCall);
  }

  #releaseAll(): Promise<unknown> | undefined {
    return this.#releases.length > 0 ? Promise.all(this.#releases.splice(0).map((release) => release())) : undefined;
  }
}
