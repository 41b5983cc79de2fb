import { AsyncResource } from 'node:async_hooks';
import { Observable, takeWhile } from 'rxjs';
import { lockedCall, type LockedMethod, type Method } from './locked-method.js';

/** The result of `withLock()` when the stream has run. It distinguishes that case from an `onContended` result. */
const RAN = Symbol('ran');

/**
 * Wraps a method so that each subscription acquires the lock, and holds it until the stream completes or fails.
 *
 * An unsubscription does not stop a step that is in flight, such as a query. The stream therefore keeps its lock until that step has
 * produced a value, unless it is declared `endless`.
 */
export function lockedObservable(locked: LockedMethod): Method {
  return function (this: unknown, ...args: never[]): Observable<unknown> {
    const call = lockedCall(locked, this, args);
    const run = () => locked.method.apply(this, args) as Observable<unknown>;
    if (call === undefined) return run();
    // For a handler, LockInterceptor has already waited for the step in flight when it unsubscribes.
    const endsAtOnce = locked.endless || call.scope !== undefined;
    return new Observable((subscriber) => {
      // Subscribers must not inherit the lock, or their reentrant calls would run concurrently with the source.
      const outside = new AsyncResource('LockSubscriber');
      const unsubscribed = new AbortController();
      subscriber.add(() => unsubscribed.abort());
      const body = () =>
        new Promise((resolve, reject) => {
          if (endsAtOnce && subscriber.closed) {
            resolve(RAN);
            return;
          }
          const emit = (value: unknown): boolean => {
            outside.runInAsyncScope(() => subscriber.next(value));
            return !subscriber.closed;
          };
          const subscription = run()
            .pipe(takeWhile(emit))
            .subscribe({ error: reject, complete: () => resolve(RAN) });
          subscription.add(() => resolve(RAN));
          if (endsAtOnce) subscriber.add(subscription);
        });
      call.withLock(body, unsubscribed.signal).then(
        (result) => {
          if (result !== RAN && result !== undefined) subscriber.next(result);
          subscriber.complete();
        },
        (error: unknown) => subscriber.error(error),
      );
    });
  };
}
