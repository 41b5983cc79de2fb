import { Subscription, takeWhile, type Observable, type Subscriber } from 'rxjs';
import { deferErrors } from '../../utils/deferred-errors.js';
import { isThenable } from '../../utils/thenable.js';

export interface RelayOptions {
  /**
   * When the source is unsubscribed after its subscriber has left. An unsubscription does not stop a query or a commit
   * that is in flight, so work under a lock remains subscribed.
   */
  readonly unsubscribe: 'immediately' | 'at-next-value' | 'never';
  /** Called when the subscriber leaves before the source has ended. */
  readonly onAbandoned?: () => void;
  /** Called when the work has ended. The subscriber learns the outcome after the returned promise has settled. */
  readonly release: (hasSucceeded: boolean) => Promise<unknown> | undefined;
  /** Returns the error to pass on, or a promise of it. */
  readonly mapError: (error: unknown) => unknown;
  /** Receives the error instead if the subscriber has left. */
  readonly onUndelivered: (error: unknown) => void;
}

/** Passes the outcome of a handler on to a subscriber, with the release between the work and the response. */
export class Relay {
  readonly #subscription = new Subscription();
  /** The latest value, while it is held back. */
  #pending: { readonly value: unknown } | undefined;
  /** The latest value, if it is a promise. Nest awaits it, so it is a part of the work. */
  #promise: Promise<unknown> | undefined;
  #hasEnded = false;

  constructor(
    /** `undefined` once it is closed. It refers to the result, and the relay can outlive that in an async context. */
    private subscriber: Subscriber<unknown> | undefined,
    private readonly options: RelayOptions,
  ) {}

  start(source: Observable<unknown>): void {
    const { options } = this;
    this.subscriber?.add(() => {
      this.subscriber = undefined;
      if (this.#hasEnded) return;
      options.onAbandoned?.();
      if (options.unsubscribe === 'immediately') this.#complete();
    });
    if (this.#hasEnded) return;
    // A synchronous source emits before there is a subscription to cancel.
    const values = source.pipe(
      takeWhile((value) => {
        this.#next(value);
        return this.subscriber !== undefined || options.unsubscribe === 'never';
      }),
    );
    this.#subscription.add(
      values.subscribe({ error: (error: unknown) => this.fail(error), complete: () => this.#complete() }),
    );
  }

  /** Unsubscribes from the source, and ends with an error. */
  fail(error: unknown): void {
    if (!this.#end()) return;
    this.#releaseAndThrow(error).catch((mapped: unknown) => {
      this.#flush();
      this.#error(mapped);
    });
  }

  /**
   * Holds a value back for a completion that follows at once. The last value is then sent after the release, and
   * together with the completion, on which the clients of microservices depend.
   */
  #next(value: unknown): void {
    this.#flush();
    // A lazy query runs once for each call of its `then()`, so it is converted only here.
    this.#promise = isThenable(value) ? Promise.resolve(value) : undefined;
    this.#pending = { value: this.#promise ?? value };
    // A locked method completes several microtasks after its last value. This tick comes after all of them.
    queueMicrotask(() => process.nextTick(() => this.#hasEnded || this.#flush()));
  }

  #complete(): void {
    if (!this.#end()) return;
    const complete = (): void => {
      this.#flush();
      this.subscriber?.complete();
    };
    const released = this.#promise ? this.#releaseAfter(this.#promise) : this.#release(this.#pending?.value);
    if (this.#promise && this.#pending && this.subscriber) {
      // Outer interceptors receive a promise at once, as they do without a lock.
      this.#pending = { value: released };
      complete();
    } else if (released === undefined) complete();
    else released.then(complete, (error: unknown) => this.#error(error));
  }

  #error(error: unknown): void {
    if (this.subscriber) this.subscriber.error(error);
    else this.options.onUndelivered(error);
  }

  async #releaseAfter(promise: Promise<unknown>): Promise<unknown> {
    const result = await promise.catch((error: unknown) => this.#releaseAndThrow(error));
    await this.#release(result);
    return result;
  }

  /** The engine defers only the errors of the method's result. An Observable or an interceptor can emit another. */
  #release(result: unknown): Promise<unknown> | undefined {
    return deferErrors(result, this.options.release(true));
  }

  async #releaseAndThrow(error: unknown): Promise<never> {
    // A lost lock does not replace the error of the work.
    await this.options.release(false)?.catch(() => undefined);
    throw await this.options.mapError(error);
  }

  /** Returns `false` if the source had already ended. */
  #end(): boolean {
    if (this.#hasEnded) return false;
    this.#hasEnded = true;
    this.#subscription.unsubscribe();
    return true;
  }

  #flush(): void {
    const pending = this.#pending;
    this.#pending = undefined;
    if (pending !== undefined) this.subscriber?.next(pending.value);
  }
}
