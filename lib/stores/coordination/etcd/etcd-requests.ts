import { systemClock, type RetryListener } from '../../../core/contract/index.js';
import { bounded } from '../../../core/deadline.js';
import type { LockError, LockStoreError } from '../../../core/errors/index.js';
import { backoff } from '../../../utils/backoff.js';
import { sleep } from '../../../utils/clock.js';
import { inChunks } from '../../../utils/in-chunks.js';
import type { EtcdEndpoints, Send } from './etcd-client.js';
import type { EtcdCall, EtcdCallOptions } from './etcd-driver.js';
import { failureOf, isDeadline, isStaleLogin, timeoutError, toLockError } from './etcd-errors.js';
import {
  created,
  found,
  hasRemoved,
  MAX_TXN_OPERATIONS,
  remove,
  txnReply,
  type EtcdKeyValue,
  type EtcdTxn,
  type EtcdTxnReply,
} from './etcd-protocol.js';

const MIN_ATTEMPT_TIMEOUT_MS = 200;
const ATTEMPTS_PER_TIMEOUT = 3;
const BACKOFF = { initial: 20, max: 200 };
/** Lets the deadline error of the user's client arrive before the store's timeout. */
const DEADLINE_GRACE_MS = 50;

export interface TimedReply<T> {
  readonly reply: T;
  /** The time of the first attempt, on the monotonic clock. */
  readonly start: number;
  /** Whether the request was sent, and possibly applied, more than once. */
  readonly repeated: boolean;
}

const maybeApplied = new WeakSet<object>();

export function mayHaveBeenApplied(error: unknown): boolean {
  return maybeApplied.has(error as object);
}

/** Sends requests with a timeout, of which a silent member uses up only a part. */
export class EtcdRequests {
  closed: LockStoreError | undefined;

  constructor(
    readonly endpoints: EtcdEndpoints,
    readonly commandTimeout: number,
  ) {}

  /** Sends a request, and retries transient failures for up to `timeout` ms, so `send` must be idempotent. */
  request<T>(send: Send<T>, timeout = this.commandTimeout, onRetry?: RetryListener): Promise<TimedReply<T>> {
    if (this.closed) return Promise.reject(this.closed);
    return new Request(this, send, timeout, onRetry).run();
  }

  txn(txn: EtcdTxn, timeout?: number): Promise<TimedReply<EtcdTxnReply>> {
    return this.request((rpc, options) => rpc.txn(txn, options).then((reply) => txnReply(txn, reply)), timeout);
  }

  /** Splits operations into transactions, and returns the first key that each operation has read. */
  each(operations: readonly object[]): Promise<(EtcdKeyValue | undefined)[]> {
    return inChunks(operations, MAX_TXN_OPERATIONS, async (success) => {
      const { reply } = await this.txn({ success });
      return success.map((_, index) => found(reply, index));
    });
  }

  remove(name: string): Promise<TimedReply<boolean>> {
    const key = Buffer.from(name);
    return this.request((rpc, options) => rpc.deleteRange({ key }, options).then(hasRemoved));
  }

  /** Deletes the entry, unless it has been recreated under the same name. */
  removeExactly({ key, create_revision }: EtcdKeyValue): Promise<TimedReply<EtcdTxnReply>> {
    const name = String(key);
    return this.txn({ compare: [created(name, create_revision)], success: [remove(name)] });
  }

  /** `TTL` is in seconds. The caller chooses `ID`, so that a retry does not create a second lease. */
  grantLease(ID: string, TTL: number, timeout?: number, onRetry?: RetryListener): Promise<TimedReply<{ TTL: string }>> {
    return this.request((rpc, options) => rpc.leaseGrant({ TTL, ID }, options), timeout, onRetry);
  }

  revokeLease(ID: string, timeout?: number): Promise<unknown> {
    return this.request((rpc, options) => rpc.leaseRevoke({ ID }, options), timeout);
  }
}

class Request<T> {
  readonly #start = systemClock.now();
  #sent = 0;
  #maybeApplied = false;
  /** The last failure that was more specific than a timeout. */
  #reason: Error | undefined;

  constructor(
    private readonly requests: EtcdRequests,
    private readonly send: Send<T>,
    private readonly timeout: number,
    private readonly onRetry?: RetryListener,
  ) {}

  async run(): Promise<TimedReply<T>> {
    const { endpoints } = this.requests;
    for (let failures = 0; ; failures += 1) {
      const host = endpoints.current;
      try {
        const reply = await this.#once(host);
        return { reply, start: this.#start, repeated: this.#sent > 1 };
      } catch (error) {
        const failure = failureOf(error);
        this.#maybeApplied ||= failure.maybeApplied;
        if (isStaleLogin(error)) {
          // The member is healthy, and has not applied this attempt.
          this.#sent -= 1;
        } else {
          endpoints.failed(host);
          if (failure.transient && !isDeadline(error)) this.#reason = error as Error;
        }
        const reported = this.#reported(error);
        if (this.requests.closed || !failure.transient || this.#left() <= 0) throw reported;
        this.onRetry?.(reported, { tentative: failures < endpoints.hosts.length });
      }
      // Back off after each round through the members.
      const rounds = (failures + 1) / endpoints.hosts.length;
      if (!Number.isInteger(rounds)) continue;
      await sleep(systemClock, Math.min(backoff(rounds - 1, BACKOFF), Math.max(1, this.#left())));
    }
  }

  #once(host: string): Promise<T> {
    const { endpoints } = this.requests;
    const send = (options: EtcdCallOptions) => endpoints.send(host, this.send, options);
    const late = (): Error => timeoutError(this.timeout);
    if (endpoints.given) {
      return bounded(() => send(this.#deadlines()), { timeout: this.#left() + DEADLINE_GRACE_MS, late });
    }
    // Cancelled manually, because a gRPC deadline costs a timer here and another in etcd.
    let call: EtcdCall | undefined;
    let isTimedOut = false;
    const started = (begun: EtcdCall): void => {
      call = begun;
      // A login delayed the call past its timeout. Only a started call can be cancelled.
      if (isTimedOut) queueMicrotask(() => begun.cancel());
    };
    this.#sent += 1;
    return bounded(() => send({ started }), {
      timeout: this.#attemptTimeout(Math.min(ATTEMPTS_PER_TIMEOUT, endpoints.hosts.length)),
      late: () => {
        isTimedOut = true;
        call?.cancel();
        return late();
      },
    });
  }

  /**
   * Gives each attempt its own deadline, and counts the attempts. It needs a getter, because the only sign that the
   * user's client retries is that it reads the options again.
   */
  #deadlines(): EtcdCallOptions {
    let reading = false;
    const next = (): number => {
      if (!reading) this.#sent += 1;
      reading = true;
      queueMicrotask(() => (reading = false));
      return Date.now() + this.#attemptTimeout(ATTEMPTS_PER_TIMEOUT);
    };
    return {
      get deadline() {
        return next();
      },
    };
  }

  #attemptTimeout(attempts: number): number {
    return Math.max(1, Math.min(Math.max(MIN_ATTEMPT_TIMEOUT_MS, this.timeout / attempts), this.#left()));
  }

  #left(): number {
    return this.#start + this.timeout - systemClock.now();
  }

  /** If the last attempt only timed out, an earlier failure is the more useful reason. */
  #reported(last: unknown): LockError {
    const reason = isDeadline(last) ? (this.#reason ?? last) : last;
    const reported = this.requests.closed ?? toLockError(reason, this.requests.endpoints.address);
    if (this.#maybeApplied) maybeApplied.add(reported);
    return reported;
  }
}
