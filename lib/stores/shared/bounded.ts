import { LockUnavailableError } from '../../core/errors/index.js';
import { attempt } from '../../utils/attempt.js';
import { clearDeadline, setDeadline, type Limited } from './deadline.js';

export interface Bound<T, R = T> {
  /** ms. */
  readonly timeout: number;
  /** What to try where the first call failed. Not asked once the time is up: it must not overtake what was sent since then. */
  readonly second?: ((error: unknown) => Promise<T> | undefined) | undefined;
  /** What the answer means. An error that it throws is reported as it is. Default: the answer itself. */
  readonly read?: ((answer: T) => R) | undefined;
  /** The error when there was no answer in time. It is handed the call, which may still be executed. */
  readonly late: (call: Promise<T>) => unknown;
  /** The error to report; default: as it is. */
  readonly failure?: (error: unknown) => unknown;
}

/** A call that must be answered in time; what comes later is dropped. One object, since every lock makes two of them. */
export abstract class BoundedCall<T, R = T> implements Limited {
  dueAt = Infinity;
  slot = 0;
  /** What is waited for; `undefined` once it is settled. */
  #sent: Promise<T> | undefined;
  #isSecond = false;
  #resolve!: (result: R | Promise<R>) => void;
  #reject!: (error: unknown) => void;

  protected abstract send(): Promise<T>;
  /** @see Bound.second */
  protected abstract second(error: unknown): Promise<T> | undefined;
  /** @see Bound.read */
  protected abstract read(answer: T): R | Promise<R>;
  /** @see Bound.late */
  protected abstract late(call: Promise<T>): unknown;
  /** @see Bound.failure */
  protected abstract failure(error: unknown): unknown;

  /** @param timeout ms */
  run(timeout: number): Promise<R> {
    // An error that is thrown at once is a rejection like any other.
    try {
      this.#follow(this.send());
    } catch (error) {
      this.#follow(Promise.reject(error));
    }
    // The rest is done while the server works.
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

  #succeed(answer: T): void {
    if (this.#sent === undefined) return;
    this.#end();
    try {
      this.#resolve(this.read(answer));
    } catch (error) {
      this.#reject(error);
    }
  }

  #fail(error: unknown): void {
    if (this.#sent === undefined) return;
    const second = this.#isSecond ? undefined : attempt(() => this.second(error));
    if (second === undefined) {
      this.#end();
      this.#reject(this.failure(error));
    } else {
      this.#isSecond = true;
      this.#follow(second);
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

  protected second(error: unknown): Promise<T> | undefined {
    return this.bound.second?.(error);
  }

  protected read(answer: T): R {
    return this.bound.read ? this.bound.read(answer) : (answer as unknown as R);
  }

  protected late(call: Promise<T>): unknown {
    return this.bound.late(call);
  }

  protected failure(error: unknown): unknown {
    return this.bound.failure ? this.bound.failure(error) : error;
  }
}

/** What a call gives, or an error once its time is up; what comes after that is dropped. */
export function bounded<T, R = T>(call: () => Promise<T>, bound: Bound<T, R>): Promise<R> {
  return new BoundedFunction(call, bound).run(bound.timeout);
}

/** What `promise` gives, or a rejection after `timeout` ms. What becomes of it later is for its maker to see to. */
export function within<T>(promise: Promise<T>, timeout: number, what: string): Promise<T> {
  return bounded(() => promise, {
    timeout,
    late: () => new LockUnavailableError(`${what} got no answer within ${Math.round(timeout)} ms`),
  });
}
