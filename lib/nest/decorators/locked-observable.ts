import { AsyncResource } from 'node:async_hooks';
import { Observable, takeWhile, type Subscription } from 'rxjs';
import { lockedCall, type LockedMethod, type Method } from './locked-method.js';

/** The result of `withLock()` when the stream has run. It distinguishes that case from an `onContended` result. */
const RAN = Symbol('ran');

/**
 * Wraps a method so that each subscription acquires the lock, and holds it until the stream completes, fails or is
 * unsubscribed.
 */
export function lockedObservable(locked: LockedMethod): Method {
  return function (this: unknown, ...args: never[]): Observable<unknown> {
    const call = lockedCall(locked, this, args);
    const run = () => locked.method.apply(this, args) as Observable<unknown>;
    if (call === undefined) return run();
    return new Observable((subscriber) => {
      // Subscribers must not inherit the lock, or their reentrant calls would run concurrently with the source.
      const outside = new AsyncResource('LockSubscriber');
      const unsubscribed = new AbortController();
      subscriber.add(() => unsubscribed.abort());
      const body = () =>
        new Promise((resolve, reject) => {
          if (subscriber.closed) {
            resolve(RAN);
            return;
          }
          // A synchronous source emits before there is a subscription to cancel.
          const values = run().pipe(takeWhile(() => !subscriber.closed));
          const subscription: Subscription = values.subscribe({
            next: (value) => outside.runInAsyncScope(() => subscriber.next(value)),
            error: reject,
            complete: () => resolve(RAN),
          });
          subscriber.add(() => {
            subscription.unsubscribe();
            resolve(RAN);
          });
        });
      call.withLock(body, { signal: unsubscribed.signal }).then(
        (result) => {
          if (result !== RAN && result !== undefined) subscriber.next(result);
          subscriber.complete();
        },
        (error: unknown) => subscriber.error(error),
      );
    });
  };
}
