import { LockStoreError } from '../../core/errors/index.js';
import { attempt } from '../../utils/attempt.js';
import { clearDeadline, setDeadline, type Expirable } from './deadline.js';

export interface Bound<T, R = T> {
  /** The timeout, in ms. */
  readonly timeout: number;
  /**
   * Starts one retry after the call has failed. It is not called after the timeout, when a retry could overtake newer
   * requests.
   */
  readonly retry?: ((error: unknown) => Promise<T> | undefined) | undefined;
  /** Converts the reply to the result. Its errors bypass `failure`. Default: the reply itself. */
  readonly read?: ((reply: T) => R) | undefined;
  /** Creates the timeout error. It receives the pending call, which may still be executed. */
  readonly late: (call: Promise<T>) => unknown;
  /** Converts the call's error. Default: the error itself. */
  readonly failure?: (error: unknown) => unknown;
}

/**
 * A call with a timeout; a late reply is dropped. It is a class instead of closures to save allocations on the hot
 * path.
 */
export abstract class BoundedCall<T, R = T> implements Expirable {
  dueAt = Infinity;
  slot = 0;
  /** The pending request; `undefined` once the call has settled. */
  #sent: Promise<T> | undefined;
  #hasRetried = false;
  #resolve!: (result: R | Promise<R>) => void;
  #reject!: (error: unknown) => void;

  protected abstract send(): Promise<T>;
  /** @see Bound.retry */
  protected abstract retry(error: unknown): Promise<T> | undefined;
  /** @see Bound.read */
  protected abstract read(reply: T): R | Promise<R>;
  /** @see Bound.late */
  protected abstract late(call: Promise<T>): unknown;
  /** @see Bound.failure */
  protected abstract failure(error: unknown): unknown;

  /** Sends the call, and rejects if it has not settled within `timeout` ms. */
  run(timeout: number): Promise<R> {
    // A synchronous error is handled like a rejection.
    try {
      this.#follow(this.send());
    } catch (error) {
      this.#follow(Promise.reject(error));
    }
    // The request is sent first, so that this bookkeeping overlaps with the server's work.
    setDeadline(this, timeout);
    return new Promise(this.#keepResolvers.bind(this));
  }

  onLate(): void {
    const call = this.#sent;
    if (call === undefined) return;
    this.#sent = undefined;
    this.#reject(this.late(call));
  }

  #keepResolvers(resolve: (result: R | Promise<R>) => void, reject: (error: unknown) => void): void {
    this.#resolve = resolve;
    this.#reject = reject;
  }

  #follow(sent: Promise<T>): void {
    this.#sent = sent;
    // A bound method takes less memory than an arrow function and its scope.
    sent.then(this.#succeed.bind(this), this.#fail.bind(this));
  }

  #succeed(reply: T): void {
    if (this.#sent === undefined) return;
    this.#end();
    try {
      this.#resolve(this.read(reply));
    } catch (error) {
      this.#reject(error);
    }
  }

  #fail(error: unknown): void {
    if (this.#sent === undefined) return;
    const retry = this.#hasRetried ? undefined : attempt(() => this.retry(error));
    if (retry === undefined) {
      this.#end();
      this.#reject(this.failure(error));
    } else {
      this.#hasRetried = true;
      this.#follow(retry);
    }
  }

  #end(): void {
    this.#sent = undefined;
    clearDeadline(this);
  }
}

class BoundedFunction<T, R> extends BoundedCall<T, R> {
  constructor(
    protected readonly send: () => Promise<T>,
    private readonly bound: Bound<T, R>,
  ) {
    super();
  }

  protected retry(error: unknown): Promise<T> | undefined {
    return this.bound.retry?.(error);
  }

  protected read(reply: T): R {
    return this.bound.read ? this.bound.read(reply) : (reply as unknown as R);
  }

  protected late(call: Promise<T>): unknown {
    return this.bound.late(call);
  }

  protected failure(error: unknown): unknown {
    return this.bound.failure ? this.bound.failure(error) : error;
  }
}

/** Runs `call` with a timeout. A late result is dropped. */
export function bounded<T, R = T>(call: () => Promise<T>, bound: Bound<T, R>): Promise<R> {
  return new BoundedFunction(call, bound).run(bound.timeout);
}

/** Rejects if `promise` has not settled within `timeout` ms. The caller must clean up a late result. */
export function within<T>(promise: Promise<T>, timeout: number, what: string): Promise<T> {
  return bounded(() => promise, {
    timeout,
    late: () => new LockStoreError(`${what} got no reply within ${Math.round(timeout)} ms`),
  });
}
