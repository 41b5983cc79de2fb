import { AsyncResource } from 'node:async_hooks';
import { Injectable, type CallHandler, type ExecutionContext, type NestInterceptor } from '@nestjs/common';
import { Observable, Subscription, takeWhile, type Subscriber } from 'rxjs';
import { isLockException } from '../../core/errors/index.js';
import { isEndless } from '../lock-metadata.js';
import { LockScope } from './lock-scope.js';
import { exceptionFor, sendsEveryValue } from './transports.js';

/**
 * Connects locks with the request that a handler serves:
 *
 * - The handler's own locks are held until the interceptors inside this one have finished, and are released before the
 *   response is sent.
 * - The methods that the handler calls can use `<ctx.…>` keys and `abortOnDisconnect`.
 * - A `LockException` gets its `Retry-After` header, or becomes the exception of a gateway or a microservice.
 *
 * `@DistributedLock` and `@Idempotent` bind it to their handler. Bind it to other handlers with `@UseInterceptors()`,
 * or to all with the `interceptor` option of `LockModule`.
 */
@Injectable()
export class LockInterceptor implements NestInterceptor {
  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    // Captures the async context now: an outer interceptor may have entered an AsyncLocalStorage only for its
    // `next.handle()` call, and the subscription happens later.
    const resource = new AsyncResource('LockScope');
    return new Observable((subscriber) =>
      resource.runInAsyncScope(() => {
        const scope = new LockScope(context, this);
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
 * Nest unsubscribes when a client disconnects, but that does not stop a query or a commit that is in flight. Work under
 * a lock therefore remains subscribed until it completes. A stream of messages may never do so, and ends with its next
 * value instead.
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
  // A value waits for a completion that follows at once. The last one is then sent after the release, and together with
  // the completion, on which the clients of microservices depend.
  const pending: unknown[] = [];
  const flush = (): void => {
    if (pending.length > 0) subscriber.next(pending.pop());
  };
  const emit = (value: unknown): void => {
    flush();
    pending.push(value);
    if (scope.hasWork) queueMicrotask(() => isSettled || flush());
    else flush();
  };
  const settle = (end: () => void, onLost: (error: unknown) => void): void => {
    isSettled = true;
    const deliver = (): void => {
      flush();
      end();
    };
    const released = scope.close();
    if (released === undefined) deliver();
    else released.then(deliver, onLost);
  };

  subscriber.add(() => {
    if (isSettled) return;
    scope.abandon();
    if (scope.hasWork && !isEndless(context.getHandler())) scope.onLateAttempt = stop;
    else stop();
  });
  if (work.closed) return;

  const values = source.pipe(
    takeWhile((value) => {
      emit(value);
      return !subscriber.closed || !sendsEveryValue(context);
    }),
  );
  work.add(
    values.subscribe({
      error: (error: unknown) => {
        const rethrow = (): void => fail(error);
        settle(rethrow, rethrow);
      },
      complete: () => settle(() => subscriber.complete(), fail),
    }),
  );
}
