import { backoff } from '../../../utils/backoff.js';
import { onAbort } from '../../../utils/cancellation.js';
import { WakeSignal } from '../../../utils/wake-signal.js';
import {
  EXCLUSIVE,
  type AcquireRequest,
  type AcquireResult,
  type HolderInfo,
  type QueueStatus,
} from '../../contract/index.js';
import { MAX_SILENCE_MS } from '../../deadline.js';
import { detailOf, isUnsent } from '../../errors/index.js';
import type { Backend } from '../backend/backend.js';
import { ownerToken } from '../backend/owner-token.js';
import { checkAcquired, checkedInspect } from '../backend/reply-validation.js';
import type { LockRequest } from '../calls/lock-request.js';
import type { EngineContext } from '../holding/engine-context.js';
import { Lease } from '../holding/lease.js';

const MIN_POLL_MS = 1;
const POLL_BACKOFF = { initial: 50, max: 500 };
export const RETRY_BACKOFF = { initial: 20, max: 500 };
const SINGLE_ATTEMPT_CONNECT_MS = 1_000;

interface AcquirerListener {
  /** Returns the request of the next holder. Not called after {@link Acquirer.stop}. */
  nextRequest(): LockRequest;
  mayQueue(): boolean;
  onStatus(status: QueueStatus): void;
  onInspected(): void;
  onGranted(lease: Lease, ttl: number): void;
  onStopped(): void;
}

/** Retries reuse the owner, to keep its position in the queue and to find a grant whose reply was lost. */
interface Owner {
  readonly token: string;
  /** Fixed, so that the order in which this owner's requests arrive does not matter. */
  readonly ttl: number;
  /** Whether the store may have a queue entry or a lease for it. */
  needsCleanup: boolean;
  hasUnconfirmedRequest: boolean;
}

/** Acquires one key in the store: polls and retries until the key is granted or no caller waits for it. */
export class Acquirer {
  readonly #controller = new AbortController();
  readonly #wakeSignal: WakeSignal;
  #stopped = false;
  #owner: Owner | undefined;
  #status: QueueStatus | undefined;
  #updatedAt: number;
  #wasBlocked = false;
  #refreshingSince: number | undefined;

  constructor(
    private readonly context: EngineContext,
    private readonly backend: Backend,
    private readonly key: string,
    private readonly listener: AcquirerListener,
  ) {
    this.#wakeSignal = new WakeSignal({ clock: context.clock, keepAlive: true });
    this.#updatedAt = context.clock.now();
  }

  get stopped(): boolean {
    return this.#stopped;
  }

  get status(): QueueStatus | undefined {
    return this.#status;
  }

  /** The time of the last status, or of the start if there is none. */
  get updatedAt(): number {
    return this.#updatedAt;
  }

  /**
   * Whether the store has failed, or has found no room for the request. A status with `queued: false` does not count:
   * SQL stores also report it while they are granting free permits.
   */
  get wasBlocked(): boolean {
    return this.#wasBlocked;
  }

  get holder(): HolderInfo | undefined {
    return this.#status?.kind === 'contended' ? this.#status.holder : undefined;
  }

  get holderExpiresAt(): number {
    return this.#updatedAt + (this.holder?.remaining ?? Infinity);
  }

  get silentFor(): number {
    return this.#refreshingSince === undefined ? 0 : this.context.clock.now() - this.#refreshingSince;
  }

  get isContended(): boolean {
    return this.#status?.kind === 'contended' && this.silentFor < MAX_SILENCE_MS;
  }

  /** Never rejects. */
  async run(): Promise<void> {
    this.context.pending.add();
    let granted: { readonly lease: Lease; readonly ttl: number } | undefined;
    let polls = 0;
    let failures = 0;
    let ownRelease = this.backend.backgroundReleases.get(this.key);

    while (granted === undefined && this.#isWanted()) {
      this.#wakeSignal.reset();
      try {
        const request = this.listener.nextRequest();
        if (!this.backend.isOpen) {
          await this.#open(request);
          continue;
        }
        const owner = (this.#owner ??= newOwner(request.ttl));
        const wait = ownRelease === undefined && this.listener.mayQueue();
        const result = await this.#attempt(owner, request, wait);
        if (!result.acquired && ownRelease !== undefined) {
          // The attempt may have overtaken the release of a call that has already returned.
          await ownRelease;
          ownRelease = undefined;
          continue;
        }
        if (!result.acquired) {
          failures = 0;
          this.#report({ kind: 'contended', holder: result.holder });
          // No pause after a single attempt, so that new callers join the store's queue at once.
          if (wait) await this.#wakeSignal.sleep(pollDelay(result, polls++));
          continue;
        }

        const lease = new Lease(this.context, this.backend, result.hold, owner, request.mode ?? EXCLUSIVE);
        this.#owner = undefined;
        // The waiter that the request was sent for may have left, and the next one may have another ttl.
        let { ttl } = owner;
        if (this.#isWanted() && ttl !== this.listener.nextRequest().ttl) {
          ({ ttl } = this.listener.nextRequest());
          // The key is no longer contended, so a missing reply from here on is an outage.
          this.#refreshingSince = this.context.clock.now();
          await changeTtl(lease, ttl);
        }
        if (this.#stopped) lease.release().catch(() => undefined);
        else granted = { lease: requireValid(lease, ttl), ttl };
      } catch (cause) {
        this.#report({ kind: 'unreachable', cause });
        // A single failure is routine, as when the server has closed an idle connection.
        if (failures > 0 && this.#isWanted() && hidesOutage(this.listener.nextRequest())) {
          this.backend.warnOfRetries(this.key, cause);
        }
        await this.#wakeSignal.sleep(backoff(failures++, RETRY_BACKOFF));
      }
    }

    if (this.#owner?.needsCleanup) {
      this.context.cleaner.abandon(this.backend, this.key, this.#owner.token, this.#owner.ttl);
    }
    this.#stopped = true;
    if (granted === undefined) this.listener.onStopped();
    else this.listener.onGranted(granted.lease, granted.ttl);
    this.context.pending.done();
  }

  stop(): void {
    this.#stopped = true;
    this.#controller.abort();
    this.#wakeSignal.notify();
  }

  /** Skips the rest of the poll interval. Returns whether the acquirer was pausing. */
  pollNow(): boolean {
    const { isSleeping } = this.#wakeSignal;
    this.#wakeSignal.notify();
    return isSleeping;
  }

  /** Verifies the last status. A store that pushes is silent both while the key is held and while it is down. */
  refreshStatus(): void {
    const last = this.#status;
    if (last === undefined || this.#refreshingSince !== undefined) return;
    const since = (this.#refreshingSince = this.context.clock.now());
    if (this.pollNow()) return;
    void this.#inspect(last).then((status) => {
      // A status that has arrived meanwhile is newer.
      if (this.#stopped || this.#refreshingSince !== since) return;
      this.#setStatus(status);
      this.listener.onInspected();
    });
  }

  #isWanted(): boolean {
    return !this.#stopped;
  }

  async #attempt(owner: Owner, { mode = EXCLUSIVE }: LockRequest, wait: boolean): Promise<AcquireResult> {
    const { store } = this.backend;
    const request: AcquireRequest = {
      key: this.key,
      owner: owner.token,
      label: this.context.label,
      mode,
      ttl: owner.ttl,
      wait,
      signal: this.#controller.signal,
      onStatus: (status) => this.#report(status),
    };
    const wasKnown = owner.needsCleanup;
    owner.needsCleanup = true;
    try {
      const result = checkAcquired(store, request, await store.acquire(request));
      // A refused single attempt leaves nothing in the store.
      if (!result.acquired && !request.wait) owner.needsCleanup = wasKnown;
      return result;
    } catch (error) {
      if (isUnsent(error)) owner.needsCleanup = wasKnown;
      throw error;
    }
  }

  async #open({ wait }: LockRequest): Promise<void> {
    const { backend } = this;
    const { promise: givenUp, reject: giveUp } = Promise.withResolvers<never>();
    const onTimeout = (): void => {
      const { lastOpenError: cause } = backend;
      const detail = cause instanceof Error ? `: ${detailOf(cause)}` : '';
      giveUp(new Error(`it was not open within ${SINGLE_ATTEMPT_CONNECT_MS} ms${detail}`, { cause }));
    };
    const timer = wait > 0 ? undefined : this.context.clock.after(SINGLE_ATTEMPT_CONNECT_MS, onTimeout);
    const stopListening = onAbort(this.#controller.signal, () => giveUp(new Error('the acquisition was cancelled')));
    try {
      await Promise.race([backend.open(), givenUp]);
    } finally {
      timer?.cancel();
      stopListening();
    }
  }

  async #inspect(last: QueueStatus): Promise<QueueStatus> {
    try {
      const holder = await checkedInspect(this.backend.store, this.key);
      if (holder === undefined) return last;
      // The holder may be this acquirer, if the reply to its grant was lost. That is not contention.
      const mayBeOwn =
        holder.owner === undefined ? holder.label === this.context.label : holder.owner === this.#owner?.token;
      return mayBeOwn ? last : { kind: 'contended', holder };
    } catch (cause) {
      return { kind: 'unreachable', cause };
    }
  }

  #report(status: QueueStatus): void {
    if (this.#stopped) return;
    if (status.kind === 'unreachable' || status.queued !== false) this.#wasBlocked = true;
    if (status.kind === 'unreachable' && this.#owner !== undefined) this.#owner.hasUnconfirmedRequest = true;
    this.#setStatus(status);
    this.listener.onStatus(status);
  }

  #setStatus(status: QueueStatus): void {
    this.#status = status;
    this.#updatedAt = this.context.clock.now();
    this.#refreshingSince = undefined;
  }
}

function newOwner(ttl: number): Owner {
  return { token: ownerToken(), ttl, needsCleanup: false, hasUnconfirmedRequest: false };
}

async function changeTtl(lease: Lease, ttl: number): Promise<void> {
  const { outcome, cause } = await lease.renew(ttl);
  if (outcome === 'renewed') return;
  lease.abandon();
  throw new Error(`it did not confirm the ttl (${ttl} ms) of a granted lease`, { cause });
}

function requireValid(lease: Lease, ttl: number): Lease {
  if (lease.check()) return lease;
  lease.abandon();
  throw new Error(`the store took longer than the ttl (${ttl} ms) to respond, or lost the key immediately`);
}

function pollDelay({ retryIn, holder }: Extract<AcquireResult, { acquired: false }>, polls: number): number {
  const delay = Number.isFinite(retryIn) ? (retryIn as number) : backoff(polls, POLL_BACKOFF);
  const { remaining = Infinity } = holder ?? {};
  return Math.max(MIN_POLL_MS, Math.min(delay, remaining > 0 ? remaining : Infinity));
}

/** Whether a request waits so long that its own error would report an outage too late. */
function hidesOutage({ wait, currentWait }: LockRequest): boolean {
  return wait === Infinity || currentWait !== undefined;
}
