import { AsyncResource } from 'node:async_hooks';
import { EMPTY, from, Observable, takeWhile, type Subscriber } from 'rxjs';
import { deferErrors } from '../../utils/deferred-errors.js';
import { RequestAbandoned } from '../interceptors/current-request.js';
import { isObservableInstance, type Method } from '../method-decorator.js';
import { lockedCall, type LockedCall, type LockedMethod } from './locked-method.js';

/** Distinguishes a stream that has run from the result of `onContended`. */
const RAN = Symbol('ran');

/**
 * Holds the lock for each subscription, until the stream completes or fails.
 *
 * Unless the stream is `endless`, an unsubscription releases the lock only at the next value, because it cannot stop a
 * query in flight. Nor does it cancel the wait: without a lock, the first step would already have started.
 */
export function lockedObservable(locked: LockedMethod): Method {
  return function (this: unknown, ...args: never[]): Observable<unknown> {
    const call = lockedCall(locked, this, args);
    const method = () => locked.method.apply(this, args) as Observable<unknown>;
    if (call === undefined) return method();
    const { endsAtOnce } = call;
    return new Observable((subscriber) => {
      const emitter = new Emitter(subscriber, call);
      const unsubscribed = new AbortController();
      if (call.isCancellable) subscriber.add(() => unsubscribed.abort(new RequestAbandoned('the subscriber has left')));
      const body = () =>
        new Promise((resolve, reject) => {
          if (endsAtOnce && subscriber.closed) {
            resolve(RAN);
            return;
          }
          const subscription = method()
            .pipe(takeWhile((value) => emitter.next(value)))
            .subscribe({ error: reject, complete: () => emitter.onSourceCompleted() });
          // Runs on completion too.
          subscription.add(() => {
            // With lastValueFrom(), the caller receives the value only after the release.
            void deferErrors(emitter.latest, outcome);
            resolve(RAN);
          });
          if (endsAtOnce) subscriber.add(subscription);
        });
      const outcome = call.run(body, unsubscribed.signal);
      outcome.then(
        (result) => {
          emitter.flush();
          (result === RAN ? EMPTY : fallbackStream(result, call)).subscribe(subscriber);
        },
        (error: unknown) => (subscriber.closed ? call.logUndelivered(error) : subscriber.error(error)),
      );
    });
  };
}

/**
 * Passes the values of a locked Observable on. A microservice sends a final `undefined` as a value unless the
 * completion follows at once, so a service holds it back until its release. For a handler, `LockInterceptor` does that.
 */
class Emitter {
  /** Subscribers must not inherit the lock, or their reentrant calls would run concurrently with the source. */
  readonly #outside = new AsyncResource('LockSubscriber');
  #isHoldingBack = false;
  #hasSourceCompleted = false;
  latest: unknown;

  constructor(
    private readonly subscriber: Subscriber<unknown>,
    private readonly call: LockedCall,
  ) {}

  /** Returns whether the subscriber is still there. */
  next(value: unknown): boolean {
    this.flush();
    this.latest = value;
    this.#isHoldingBack = value === undefined && !this.call.isHandler;
    if (this.#isHoldingBack) queueMicrotask(() => this.#hasSourceCompleted || this.flush());
    else this.#emit(value);
    return !this.subscriber.closed;
  }

  onSourceCompleted(): void {
    this.#hasSourceCompleted = true;
  }

  flush(): void {
    if (!this.#isHoldingBack) return;
    this.#isHoldingBack = false;
    this.#emit(undefined);
  }

  #emit(value: unknown): void {
    this.#outside.runInAsyncScope(() => this.subscriber.next(value));
  }
}

/** A skipped handler emits `undefined`, because Nest waits for a value. */
function fallbackStream(result: unknown, { isHandler }: LockedCall): Observable<unknown> {
  if (isObservableInstance(result)) return result;
  // Not of(), which takes any object with a `schedule()` method for a scheduler.
  return result === undefined && !isHandler ? EMPTY : from([result]);
}
