import { AsyncResource } from 'node:async_hooks';
import { EMPTY, from, Observable, takeWhile, type Subscriber } from 'rxjs';
import { deferErrors } from '../../utils/deferred-errors.js';
import { RequestAbandoned } from '../interceptors/current-request.js';
import { isObservableInstance, type Method } from '../method-decorator.js';
import { lockedCall, type LockedCall, type LockedMethod } from './locked-method.js';

/** The result of a call when the stream has run. It distinguishes that case from an `onContended` result. */
const RAN = Symbol('ran');

/**
 * Wraps a method so that each subscription acquires the lock, and holds it until the stream completes or fails.
 *
 * An unsubscription does not stop a step that is in flight, such as a query. The stream therefore keeps its lock until
 * that step has produced a value, unless it is declared `endless`. Without a lock, the first step would have started
 * with the subscription, so an unsubscription does not cancel the wait either.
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
 * Passes the values of a locked Observable on to its subscriber.
 *
 * A microservice sends a final `undefined` as a value unless the completion follows at once. A service completes only
 * after its release, so that value is held back until then. For a handler, `LockInterceptor` holds back the last value.
 */
class Emitter {
  /** Subscribers must not inherit the lock, or their reentrant calls would run concurrently with the source. */
  readonly #outside = new AsyncResource('LockSubscriber');
  #isHoldingBack = false;
  #hasSourceCompleted = false;
  /** The latest value of the source. */
  latest: unknown;

  constructor(
    private readonly subscriber: Subscriber<unknown>,
    private readonly call: LockedCall,
  ) {}

  /** @returns whether the subscriber is still there */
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

/** Converts the result of `onContended`. A skipped handler emits `undefined`, because Nest waits for a value. */
function fallbackStream(result: unknown, { isHandler }: LockedCall): Observable<unknown> {
  if (isObservableInstance(result)) return result;
  // Not of(), which takes any object with a `schedule()` method for a scheduler.
  return result === undefined && !isHandler ? EMPTY : from([result]);
}
