import { leaseDeadline, type Clock, type Timer } from '../../core/contract/index.js';
import type { Activity } from '../../core/engine/calls/grace-period.js';
import { renewalTime } from '../../core/engine/holding/lease.js';
import type { DuplicateReason } from '../../core/engine/reporting/idempotency-events.js';
import { detailOf } from '../../core/errors/index.js';
import { backoff } from '../../utils/backoff.js';
import { sleep } from '../../utils/clock.js';
import { Throttle } from '../../utils/throttle.js';
import type { Call } from './call-queue.js';
import type { RecordBackend } from './record-backend.js';
import type { SealedOutcome } from './record-codec.js';

const COMPLETE_BACKOFF = { initial: 20, max: 500 };
/** Slower, because after an incident many late calls can poll for their successors, with two requests each. */
const TAKEN_OVER_BACKOFF = { initial: 20, max: 2_000 };
/** The length from which a store may refuse content for its size. */
const LARGE_CONTENT_LENGTH = 64_000;
const MAX_REFUSALS = 5;
/** A slower failure is probably a timeout, which congestion causes too. This is half the usual `commandTimeout`. */
const REFUSAL_MS = 500;
/** The fraction of `lockTtl` after which timeouts lead to the substitute too. It leaves time to retry that. */
const SUBSTITUTE_AFTER = 3 / 4;
/** The total length of the contents in flight. A client has each of them on the heap several times. */
const MAX_WRITE_LENGTH = 4_000_000;
const TAKEN_OVER = Symbol('taken over');

interface Completion {
  readonly content: SealedOutcome;
  /** Creates a small record without the outcome, for a store that refuses `content`. */
  readonly substitute: () => SealedOutcome;
  /** In ms. */
  readonly retain: number;
}

/** The content of this call, or that of another. */
type Recorded = SealedOutcome | { readonly response: unknown };

interface LeaseListener {
  /** Called at most once, when another call may run the callback too. Has no `warning` if `complete()` reports it. */
  onPossibleDuplicate(reason: DuplicateReason, warning?: string): void;
  /** Called when the lease no longer holds its key, and possibly again later. */
  onEnd(): void;
}

/** Limits the writes in flight to one store. Large ones, which it may refuse, do not hold up the small ones. */
export class RecordWrites {
  readonly #small = new Throttle(MAX_WRITE_LENGTH);
  readonly #large = new Throttle(MAX_WRITE_LENGTH);

  run({ length }: SealedOutcome, write: () => Promise<boolean>): Promise<boolean> {
    return (length < LARGE_CONTENT_LENGTH ? this.#small : this.#large).run(undefined, write, length);
  }
}

/** The in-flight record of one call. It is renewed until it is completed or released, or `maxHold` revokes it. */
export class RecordLease implements Activity {
  #renewal: Timer | undefined;
  readonly #maxHoldTimer: Timer | undefined;
  #isSettling = false;
  #ended = false;
  #hasReportedDuplicate = false;
  #validUntil: number;
  /** The contents whose write has failed, but may have succeeded on the server. */
  readonly #unconfirmed = new Set<SealedOutcome>();
  /** When the latest write was passed to the store, or `undefined` if it failed before its turn. */
  #sentAt: number | undefined;
  /** Whether `maxHold` has freed the key. The call can still complete its record, as after a loss. */
  isRevoked = false;
  /** A suffix for log lines. */
  failureNote = '';

  constructor(
    private readonly clock: Clock,
    private readonly records: RecordBackend,
    private readonly key: string,
    readonly call: Call,
    validUntil: number,
    private readonly listener: LeaseListener,
  ) {
    this.#validUntil = validUntil;
    this.#renewBefore(validUntil);
    if (call.maxHold !== Infinity) this.#maxHoldTimer = clock.after(call.maxHold, () => this.#revoke());
  }

  get description(): string {
    return `the idempotent call "${this.call.key}"`;
  }

  /**
   * Replaces the lease with a completed record, retrying for `lockTtl`. If another call has taken over, waits for it.
   * Resolves to the record's content, or `undefined` if there is none. Never rejects.
   *
   * Oversized content can fail in any way, even with a timeout, but unlike in an outage the lease can still be renewed.
   * The substitute is then written, so that the call does not run again: soon if the store refuses the content at once,
   * and otherwise near the end of the retries.
   */
  async complete(completion: Completion): Promise<Recorded | undefined> {
    this.#isSettling = true;
    const { lockTtl, wait } = this.call;
    const write = (content: SealedOutcome) =>
      this.#tryComplete(content, completion.retain).catch((error: unknown) => this.#onFailure('completion', error));
    const isLarge = completion.content.length >= LARGE_CONTENT_LENGTH;
    const start = this.clock.now();
    // The writes that failed although the store was available, and how many of the latest failed quickly.
    let [failures, refusals] = [0, 0];
    for (let retries = 0; ; retries += 1) {
      const elapsed = this.clock.now() - start;
      let recorded = await write(completion.content);
      const sentAt = this.#sentAt;
      const isQuick = sentAt !== undefined && this.clock.now() - sentAt < REFUSAL_MS;
      if (recorded === undefined && isLarge && !this.#ended && (await this.#isStoreAvailable())) {
        failures += 1;
        refusals = isQuick ? refusals + 1 : 0;
        // One failure proves nothing: an outage may have ended just after it.
        const isLate = failures > 1 && elapsed >= lockTtl * SUBSTITUTE_AFTER;
        if (refusals >= MAX_REFUSALS || isLate) recorded = await write(completion.substitute());
      }
      const timeout = recorded === TAKEN_OVER ? Math.max(lockTtl, wait) : lockTtl;
      if (recorded !== undefined && recorded !== TAKEN_OVER) {
        this.#end();
        return recorded;
      }
      if (this.#ended || elapsed >= timeout) {
        this.#end();
        this.#reportDuplicate('notRecorded');
        return undefined;
      }
      await sleep(this.clock, backoff(retries, recorded === TAKEN_OVER ? TAKEN_OVER_BACKOFF : COMPLETE_BACKOFF));
    }
  }

  async release(): Promise<void> {
    this.#isSettling = true;
    try {
      if (!(await this.records.release(this.key, this.call.owner))) this.#onLost();
    } catch (error) {
      this.#onFailure('release', error);
      this.#checkExpiry();
      this.call.abandon();
    }
    this.#end();
  }

  /** Leaves the lease to expire, because its store closes. Its callback may still be running. */
  close(): void {
    this.#end();
    this.#reportDuplicate(
      'leaseLost',
      'the shutdown did not wait for the end of the call, so a repeated call may run again. Raise shutdownTimeout of IdempotencyModule.',
    );
  }

  #end(): void {
    this.#ended = true;
    this.#renewal?.cancel();
    this.#maxHoldTimer?.cancel();
    this.listener.onEnd();
  }

  #revoke(): void {
    // The outcome is known, so freeing the key could only cause a second run.
    if (this.#isSettling) return;
    this.isRevoked = true;
    this.#renewal?.cancel();
    this.call.abandon();
    this.listener.onEnd();
    this.#reportDuplicate(
      'maxHold',
      `the call has not ended within maxHold (${this.call.maxHold} ms), so its key is free, and a repeated call may run too.`,
    );
  }

  async #tryComplete(content: SealedOutcome, retain: number): Promise<Recorded | typeof TAKEN_OVER | undefined> {
    const { records, key } = this;
    const { owner, fingerprint, lockTtl } = this.call;
    const send = (): Promise<boolean> => {
      this.#sentAt = this.clock.now();
      return records.complete(key, owner, content.text(), retain).catch((error: unknown) => {
        this.#unconfirmed.add(content);
        throw error;
      });
    };
    const complete = (): Promise<boolean> => records.writes.run(content, send);
    this.#sentAt = undefined;
    if (await complete()) return content;
    // Either an earlier write succeeded without a reply, or the lease is lost. Equal content alone does not tell which,
    // because another run can have the same result.
    this.#checkExpiry();
    const found = await records.acquire(key, owner, fingerprint, lockTtl);
    const own = found.state === 'completed' && [...this.#unconfirmed].find((each) => each.text() === found.response);
    if (own) return own;
    this.#onLost();
    if (found.state === 'acquired') return (await complete()) ? content : undefined;
    if (found.state === 'in-flight') return TAKEN_OVER;
    return found.fingerprint === fingerprint ? found : undefined;
  }

  /** Tests the store with a renewal, which writes to the same record. */
  async #isStoreAvailable(): Promise<boolean> {
    const { owner, lockTtl } = this.call;
    const renew = (): Promise<boolean> =>
      this.records.extend(this.key, owner, lockTtl).then(
        () => true,
        () => false,
      );
    const start = this.clock.now();
    // Retried after a quick failure: it may have got the connection that the server closes after a refusal.
    return (await renew()) || (this.clock.now() - start < REFUSAL_MS && renew());
  }

  #renewBefore(validUntil: number): void {
    this.#renewAfter(Math.max(0, renewalTime(validUntil, this.call.lockTtl) - this.clock.now()));
  }

  #renewAfter(delay: number): void {
    if (this.#ended || this.isRevoked) return;
    const { owner, lockTtl } = this.call;
    this.#renewal?.cancel();
    this.#renewal = this.clock.after(delay, () => {
      const validUntil = leaseDeadline(this.clock.now(), lockTtl);
      // Scheduled first, so that a request without a reply does not delay the next one.
      this.#renewBefore(validUntil);
      this.records.extend(this.key, owner, lockTtl).then(
        (isRenewed) => {
          if (isRenewed) this.#validUntil = Math.max(this.#validUntil, validUntil);
          // A renewal also finds no lease if the call's own completion or release has overtaken it.
          else if (!this.#isSettling) this.#onLost();
        },
        (error: unknown) => {
          this.#onFailure('renewal', error);
          if (!this.#isSettling) this.#checkExpiry();
          this.#renewAfter(lockTtl / 20);
        },
      );
    });
  }

  #checkExpiry(): void {
    if (this.clock.now() >= this.#validUntil) this.#onLost();
  }

  #onLost(): void {
    this.#reportDuplicate(
      'leaseLost',
      'the lease expired or was deleted, so another call with the same key may have run too.',
    );
  }

  #reportDuplicate(reason: DuplicateReason, warning?: string): void {
    if (this.#hasReportedDuplicate) return;
    this.#hasReportedDuplicate = true;
    this.listener.onPossibleDuplicate(reason, warning);
  }

  #onFailure(request: 'renewal' | 'completion' | 'release', error: unknown): undefined {
    this.failureNote = ` The store failed: ${detailOf(error)}`;
    if (!this.#ended) this.call.onRetry(request, error);
  }
}
