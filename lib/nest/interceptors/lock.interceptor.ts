import { AsyncResource } from 'node:async_hooks';
import {
  Inject,
  Injectable,
  Optional,
  type CallHandler,
  type ExecutionContext,
  type NestInterceptor,
} from '@nestjs/common';
import { catchError, Observable } from 'rxjs';
import { LOCK_HANDLING, type LockHandling } from './lock.handling.js';
import { LockScope } from './lock.scope.js';
import { adviseRetry, raisedFor } from './transport.errors.js';

/**
 * Opens a scope around a handler: its lock lasts until its stream has completed, failed or been unsubscribed, and is released before the
 * answer is sent. Turns a lock error into the exception of the handler's transport. `@DistributedLock` binds it to its handler, and the
 * module to all handlers (unless `interceptor: false`), for `<ctx.…>` keys and lock errors of what they call.
 */
@Injectable()
export class LockInterceptor implements NestInterceptor {
  /** @param handling that of the module; default: that of a module without options */
  constructor(@Optional() @Inject(LOCK_HANDLING) protected readonly handling?: LockHandling) {}

  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    // The stream is subscribed to elsewhere: an interceptor around this one may have set an AsyncLocalStorage for `next.handle()` only.
    const resource = new AsyncResource('LockScope');
    return new Observable((subscriber) => {
      const scope = new LockScope(context, this.handling?.abortOnDisconnect);
      let ended = false;
      const raise = (error: unknown) => {
        this.raise(error, context).catch((raised: unknown) => subscriber.error(raised));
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

  /** Rejects with what the handler raises for an error. */
  protected async raise(error: unknown, context: ExecutionContext): Promise<never> {
    adviseRetry(context, error);
    throw await raisedFor(error, context, this.handling?.errors);
  }
}

/** That of the module, for all handlers. Those with a lock have one of their own within it. */
@Injectable()
export class ModuleInterceptor extends LockInterceptor {
  override intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    if (LockScope.isAskedFor) return super.intercept(context, next);
    // Without a scope, which most requests do not need. It would make a handler that does nothing a tenth slower.
    return next.handle().pipe(catchError((error: unknown) => this.raise(error, context)));
  }
}
