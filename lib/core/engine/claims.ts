import { backoff } from '../../utils/backoff.js';
import { sleep } from '../../utils/clock.js';
import { EXCLUSIVE, type AcquireRequest, type StoreHold, type Timer } from '../contract/index.js';
import { isRetryable, LockShutdownError, LockUnavailableError } from '../errors/index.js';
import type { Backend } from './backend/backend.js';
import { ownerToken } from './backend/owner-token.js';
import { checkAcquired, checkedInspect } from './backend/reply-validation.js';
import type { EngineContext } from './engine-context.js';

const RETRY_BACKOFF = { initial: 50, max: 1_000 };

/** The start of the owner token of a claim that was extended. The other half is that of its winner. */
const EXTENDED_OWNER = 'e87e0dede87e0ded';

/** Returns the owner token under which any process extends a claim, and by which its winner still recognizes it. */
export function extendedOwner(owner: string): string {
  return EXTENDED_OWNER + owner.slice(EXTENDED_OWNER.length);
}

interface ClaimRequest {
  readonly key: string;
  /** Default: a random token. */
  readonly owner?: string;
  /** Whether other processes may act on the claim, so that it must stay when this one gives up. */
  readonly isShared?: boolean;
  readonly template: string | undefined;
  /** How long the store keeps the claim, in ms. */
  readonly ttl: number;
  /** Whether it is too late to retry. */
  readonly isOverdue: () => boolean;
  /** Whether a shutdown has stopped waiting for the claim. The job would then run after its providers are destroyed. */
  readonly isInterrupted: () => boolean;
}

type ClaimResult =
  | { readonly won: true }
  | { readonly won: false; readonly holder: string | undefined; readonly owner: string | undefined };

/**
 * Decides which process was the first to request a key. Unlike a lock, a claim is neither renewed nor released at
 * shutdown.
 *
 * Processes that lose do not retry. A request with an unknown outcome is therefore repeated with the same owner token,
 * because withdrawing it could leave no winner.
 */
export class Claims {
  readonly #expiries = new Set<Timer>();
  #closed = false;

  constructor(private readonly context: EngineContext) {}

  /**
   * @throws LockUnavailableError if the store fails until the claim is overdue; LockShutdownError if a shutdown ends it
   *   first
   */
  async claim(
    backend: Backend,
    { key, owner = ownerToken(), isShared = false, template, ttl, isOverdue, isInterrupted }: ClaimRequest,
  ): Promise<ClaimResult> {
    const { clock, label, cleaner, events } = this.context;
    const startedAt = clock.now();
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
          events.emit('unavailable', { key, template, store: backend.name, waited: clock.now() - startedAt, cause });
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
    // A refusal does not prove that there is a winner: the competitor may have withdrawn, for example after missing a
    // quorum.
    const winner = await checkedInspect(store, request.key);
    if (winner?.owner === extendedOwner(request.owner)) return { won: true };
    if (winner === undefined || winner.owner === request.owner) {
      throw new Error('it refused a key that no other owner holds');
    }
    return { won: false, holder: winner.label, owner: winner.owner };
  }

  /**
   * Releases a claim when its ttl has elapsed. A session store would keep the key indefinitely, and a lease store may
   * keep local state for it.
   */
  #expireAfter(ttl: number, backend: Backend, hold: StoreHold): void {
    const timer = this.context.clock.after(ttl, () => {
      this.#expiries.delete(timer);
      hold.release().catch(() => this.context.cleaner.abandon(backend, hold.key, hold.owner, ttl));
    });
    this.#expiries.add(timer);
  }
}
