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
      const unsubscribed = new AbortController();
      subscriber.add(() => unsubscribed.abort());
      const body = () =>
        new Promise((resolve, reject) => {
          if (subscriber.closed) {
            resolve(RAN);
            return;
          }
          // A source that gives all at once cannot be unsubscribed from before it has ended.
          const values = run().pipe(takeWhile(() => !subscriber.closed));
          const subscription: Subscription = values.subscribe({
            next: (value) => subscriber.next(value),
            error: reject,
            complete: () => resolve(RAN),
          });
          subscriber.add(() => {
            subscription.unsubscribe();
            resolve(RAN);
          });
        });
      call.withLock(body, unsubscribed.signal).then(
        (answer) => {
          if (answer !== RAN && answer !== undefined) subscriber.next(answer);
          subscriber.complete();
        },
        (error: unknown) => subscriber.error(error),
      );
    });
  };
}
