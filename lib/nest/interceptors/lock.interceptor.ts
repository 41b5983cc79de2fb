import { AsyncResource } from 'node:async_hooks';
import { Injectable, type CallHandler, type ExecutionContext, type NestInterceptor } from '@nestjs/common';
import { Observable, Subscription, takeWhile, type Subscriber } from 'rxjs';
import { isLockException } from '../../core/errors/lock.error.js';
import { isEndless } from '../metadata/lock.metadata.js';
import { LockScope } from './lock.scope.js';
import { exceptionFor, sendsEveryValue } from './transports.js';

/**
 * Connects locks with the request that a handler serves:
 *
 * - The handler's own locks are held until the interceptors inside this one have finished, and are released before the response is sent.
 * - The methods that the handler calls can use `<ctx.…>` keys and `abortOnDisconnect`.
 * - A `LockException` gets its `Retry-After` header, or becomes the exception of a gateway or a microservice.
 *
 * `@DistributedLock` and `@Idempotent` bind it to their handler. Bind it to other handlers with `@UseInterceptors()`, or to all with the
 * `interceptor` option of `LockModule`.
 */
@Injectable()
export class LockInterceptor implements NestInterceptor {
  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    // Captures the async context now: an outer interceptor may have entered an AsyncLocalStorage only for its
    // `next.handle()` call, and the subscription happens later.
    const resource = new AsyncResource('LockScope');
    return new Observable((subscriber) =>
      resource.runInAsyncScope(() => {
        const scope = new LockScope(context);
        const start = (): void => scope.run(() => relay(scope, context, next.handle(), subscriber));
        const released = scope.outer?.releaseEarlierAttempt();
        if (released === undefined) start();
        else void released.then(start);
      }),
    );
  }
}

/**
 * Passes the outcome of the inner interceptors on to `subscriber`, and closes the scope when their work has ended.
 *
 * Nest unsubscribes when a client disconnects, but that does not stop a query or a commit that is in flight. Work under a lock therefore
 * remains subscribed until it completes. A stream of messages may never do so, and ends with its next value instead.
 */
function relay(
  scope: LockScope,
  context: ExecutionContext,
  source: Observable<unknown>,
  subscriber: Subscriber<unknown>,
): void {
  const work = new Subscription();
  const stop = (): void => {
    work.unsubscribe();
    scope.close()?.catch(() => undefined);
  };
  const fail = (error: unknown): void => {
    if (scope.outer !== undefined || !isLockException(error)) subscriber.error(error);
    else void exceptionFor(context, error).then((exception) => subscriber.error(exception));
  };
  let isSettled = false;

  subscriber.add(() => {
    if (isSettled) return;
    scope.abandon();
    if (scope.hasWork && !isEndless(context.getHandler())) scope.onLateAttempt = stop;
    else stop();
  });
  if (work.closed) return;

  const values = source.pipe(
    takeWhile((value) => {
      subscriber.next(value);
      return !subscriber.closed || !sendsEveryValue(context);
    }),
  );
  work.add(
    values.subscribe({
      error: (error: unknown) => {
        isSettled = true;
        const rethrow = (): void => fail(error);
        const released = scope.close();
        if (released === undefined) rethrow();
        else released.then(rethrow, rethrow);
      },
      complete: () => {
        isSettled = true;
        const released = scope.close();
        if (released === undefined) subscriber.complete();
        else released.then(() => subscriber.complete(), fail);
      },
    }),
  );
}
