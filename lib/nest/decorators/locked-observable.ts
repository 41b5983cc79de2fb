import { AsyncResource } from 'node:async_hooks';
import { Observable, takeWhile, type Subscription } from 'rxjs';
import { lockedCall, type LockedMethod, type Method } from './locked-method.js';

/** What `withLock` answers when the stream has run, as opposed to what `onContended` answers instead. */
const RAN = Symbol('ran');

/** Takes the lock again at every subscription and holds it until the stream completes, fails or is unsubscribed. */
export function lockedObservable(locked: LockedMethod): Method {
  return function (this: unknown, ...args: never[]): Observable<unknown> {
    const call = lockedCall(locked, this, args);
    const run = () => locked.method.apply(this, args) as Observable<unknown>;
    if (call === undefined) return run();
    return new Observable((subscriber) => {
      // Subscribers must not inherit the lock: a reentrant call of theirs would run beside the source.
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
        (answer) => {
          if (answer !== RAN && answer !== undefined) subscriber.next(answer);
          subscriber.complete();
        },
        (error: unknown) => subscriber.error(error),
      );
    });
  };
}
