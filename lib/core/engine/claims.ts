import { backoff } from '../../utils/backoff.js';
import { sleep } from '../../utils/clock.js';
import { EXCLUSIVE, type AcquireRequest, type StoreHold, type Timer } from '../contract/index.js';
import { isRetryable, LockShutdownError, LockUnavailableError } from '../errors/index.js';
import type { Backend } from './backend/backend.js';
import { identityOf, marksOf, withMarks, type ClaimMarks } from './backend/claim-owner.js';
import { checkAcquired, checkedInspect, checkedTransfer } from './backend/reply-validation.js';
import type { EngineContext } from './holding/engine-context.js';

const RETRY_BACKOFF = { initial: 50, max: 1_000 };

export interface ClaimRequest {
  readonly key: string;
  readonly marks: Partial<ClaimMarks>;
  readonly template: string | undefined;
  /** In ms. */
  readonly ttl: number;
  readonly isOverdue: () => boolean;
  /** Whether a shutdown has stopped waiting, so that the job would run after its providers are destroyed. */
  readonly isInterrupted: () => boolean;
  /** Whether a failure emits no event, because it is not that of the application's work. */
  readonly isSilent?: boolean;
}

export type ClaimResult =
  { readonly won: true } | { readonly won: false; readonly holder: string | undefined; readonly marks: ClaimMarks };

/**
 * Decides which process was the first to request a key. A claim is neither renewed nor released at shutdown.
 *
 * Losers do not retry, so withdrawing a request with an unknown outcome could leave no winner. It is repeated with the
 * same owner token instead.
 */
export class Claims {
  readonly #expiries = new Set<Timer>();
  #closed = false;

  constructor(private readonly context: EngineContext) {}

  async claim(
    backend: Backend,
    { key, marks, template, ttl, isOverdue, isInterrupted, isSilent }: ClaimRequest,
  ): Promise<ClaimResult> {
    const { clock, label, cleaner, events } = this.context;
    const startedAt = clock.now();
    const owner = withMarks(marks);
    // Another process may already have acted on a durable claim, so that stays when this one gives up.
    const isShared = marks.isDurable === true;
    const { signal } = new AbortController();
    const request = { key, owner, label, ttl, signal, mode: EXCLUSIVE, wait: false, onStatus: () => undefined };

    for (let failures = 0; !this.#closed && !isInterrupted(); failures += 1) {
      try {
        const result = await this.#attempt(backend, request);
        if (result.won && isInterrupted()) break;
        return result;
      } catch (cause) {
        if (cause instanceof LockShutdownError) throw cause;
        const retryable = isRetryable(cause);
        if (!retryable || isOverdue()) {
          if (!isShared) cleaner.abandon(backend, key, owner, ttl);
          const waited = clock.now() - startedAt;
          if (!isSilent) events.emit('unavailable', { key, template, store: backend.name, waited, cause });
          throw new LockUnavailableError(`Could not claim "${key}": ${backend.failure(cause)}`, {
            key,
            cause,
            retryable,
          });
        }
      }
      await sleep(clock, backoff(failures, RETRY_BACKOFF));
    }
    // An instance that is still retrying can then win the claim.
    if (!this.#closed && !isShared) cleaner.abandon(backend, key, owner, ttl);
    throw new LockShutdownError(key);
  }

  /**
   * Changes the marks of a claim, if the store can transfer it. Its winner then no longer releases it.
   *
   * @param ttl its minimum remaining time, in ms. Only the end of an extension shortens it
   */
  async mark({ store }: Backend, key: string, change: Partial<ClaimMarks>, ttl: number): Promise<void> {
    for (let refused: string | undefined; ;) {
      const { owner: from, label = '', remaining = 0 } = (await checkedInspect(store, key)) ?? {};
      if (from === undefined || from === refused || withMarks(change, from) === from) return;
      const owner = withMarks(change, from);
      const kept = change.isExtended === false ? 0 : remaining;
      if (await checkedTransfer(store, { key, from, owner, label, ttl: Math.ceil(Math.max(ttl, kept)) })) return;
      refused = from;
    }
  }

  /** Leaves the claims to expire in their stores. */
  close(): void {
    this.#closed = true;
    for (const timer of this.#expiries) timer.cancel();
    this.#expiries.clear();
  }

  async #attempt(backend: Backend, request: AcquireRequest): Promise<ClaimResult> {
    const { store } = backend;
    if (!backend.isOpen) await backend.open();
    const result = checkAcquired(store, request, await store.acquire(request));
    if (this.#closed) throw new LockShutdownError(request.key);
    if (result.acquired) {
      this.#expireAfter(request.ttl, backend, result.hold);
      return { won: true };
    }
    // A refusal does not prove that there is a winner: the competitor may have missed a quorum, and withdrawn.
    const winner = result.holder?.owner === undefined ? await checkedInspect(store, request.key) : result.holder;
    if (winner === undefined || winner.owner === request.owner) {
      throw new Error('it refused a key that no other owner holds');
    }
    if (identityOf(winner.owner) === identityOf(request.owner)) return { won: true };
    return { won: false, holder: winner.label, marks: marksOf(winner.owner) };
  }

  /** A session store would keep the claim indefinitely, and a lease store may keep local state for it. */
  #expireAfter(ttl: number, backend: Backend, hold: StoreHold): void {
    const timer = this.context.clock.after(ttl, () => {
      this.#expiries.delete(timer);
      hold.release().catch(() => this.context.cleaner.abandon(backend, hold.key, hold.owner, ttl));
    });
    this.#expiries.add(timer);
  }
}
