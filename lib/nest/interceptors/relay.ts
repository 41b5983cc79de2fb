import { Subscription, takeWhile, type Observable, type Subscriber } from 'rxjs';
import { deferErrors } from '../../utils/deferred-errors.js';
import { isThenable } from '../../utils/thenable.js';

export interface RelayOptions {
  /**
   * When to unsubscribe from the source after the subscriber has left. An unsubscription stops no query or commit in
   * flight, so work under a lock remains subscribed.
   */
  readonly unsubscribe: 'immediately' | 'at-next-value' | 'never';
  /** Called when the subscriber leaves before the source has ended. */
  readonly onAbandoned?: () => void;
  /** Called when the work has ended. The subscriber's outcome waits for the returned promise. */
  readonly release: (hasSucceeded: boolean) => Promise<unknown> | undefined;
  readonly mapError: (error: unknown) => unknown;
  readonly onUndelivered: (error: unknown) => void;
}

/** Passes a handler's outcome to a subscriber, with the release between the work and the response. */
export class Relay {
  readonly #subscription = new Subscription();
  /** The value that is held back. */
  #pending: { readonly value: unknown } | undefined;
  /** The latest value, if it is a promise. Nest awaits it, so it is part of the work. */
  #promise: Promise<unknown> | undefined;
  #hasEnded = false;

  constructor(
    /** Cleared once it is closed, because it refers to the result, and an async context can keep the relay alive. */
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

  fail(error: unknown): void {
    if (!this.#end()) return;
    this.#releaseAndThrow(error).catch((mapped: unknown) => {
      this.#flush();
      this.#error(mapped);
    });
  }

  /**
   * Holds a value back in case the completion follows at once. The last value is then sent after the release, together
   * with the completion, as the clients of microservices require.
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
