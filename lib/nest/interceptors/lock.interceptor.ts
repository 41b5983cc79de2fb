import { AsyncResource } from 'node:async_hooks';
import {
  Inject,
  Injectable,
  Optional,
  type CallHandler,
  type ExecutionContext,
  type NestInterceptor,
} from '@nestjs/common';
import { Observable } from 'rxjs';
import { LOCK_HANDLING, type LockHandling } from './lock.handling.js';
import { LockScope } from './lock.scope.js';
import { raiseTransportError } from './transport.errors.js';

/**
 * Opens a scope around a handler. The handler's lock lasts until its stream has completed, failed or been unsubscribed, and is released
 * before the response is sent. Methods that the handler calls can use `<ctx.…>` keys and `abortOnDisconnect`. A lock error becomes the
 * exception of the handler's transport.
 *
 * `@DistributedLock` and `@Idempotent` bind it to their handler. For other handlers, see the `interceptor` option of `LockModule`.
 */
@Injectable()
export class LockInterceptor implements NestInterceptor {
  /** @param handling the options of `LockModule`; their defaults apply if omitted */
  constructor(@Optional() @Inject(LOCK_HANDLING) private readonly handling?: LockHandling) {}

  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    // Captures the async context now: an outer interceptor may have entered an AsyncLocalStorage only for its
    // `next.handle()` call, and the subscription happens later.
    const resource = new AsyncResource('LockScope');
    return new Observable((subscriber) => {
      const scope = new LockScope(context, this.handling?.abortOnDisconnect);
      let ended = false;
      const raise = (error: unknown) => {
        void raiseTransportError(error, context, this.handling?.errors, (raised) => subscriber.error(raised));
      };
      const subscription = resource.runInAsyncScope(() =>
        scope.run(() =>
          next.handle().subscribe({
            next: (value) => subscriber.next(value),
            error: (error: unknown) => {
              ended = true;
              const fail = () => raise(error);
              Promise.resolve(scope.end()).then(fail, fail);
            },
            complete: () => {
              ended = true;
              const released = scope.end();
              if (released === undefined) subscriber.complete();
              else released.then(() => subscriber.complete(), raise);
            },
          }),
        ),
      );
      return () => {
        subscription.unsubscribe();
        if (!ended) scope.leave();
      };
    });
  }
}
