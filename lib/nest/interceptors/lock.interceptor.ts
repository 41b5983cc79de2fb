import { Injectable, type CallHandler, type ExecutionContext, type NestInterceptor } from '@nestjs/common';
import { AsyncResource } from 'node:async_hooks';
import { Observable, type Subscriber } from 'rxjs';
import { isEndless } from '../lock-metadata.js';
import { CurrentRequest } from './current-request.js';
import { exceptionFor } from './handler-errors.js';
import { logUndelivered, nameOf } from './handler-log.js';
import { LockScope } from './lock-scope.js';
import { Relay, type RelayOptions } from './relay.js';
import { sendsEveryValue } from './transports.js';

/**
 * Holds the locks of a handler until the interceptors inside this one have finished, and releases them before the
 * response is sent. It also provides the request for `<ctx.…>` keys and `abortOnDisconnect`, and gives a
 * `LockException` its `Retry-After` header, or the exception class of a gateway or a microservice.
 *
 * An interceptor alone could not implement `@DistributedLock`: Nest intercepts no service calls, and runs pipes after
 * interceptors, so the arguments for the key do not exist yet. The decorator therefore also wraps the method. In a
 * service, that wrapper acquires and releases the lock. In a handler, it hands the call over to this interceptor's
 * scope, because a wrapper alone would release the lock before a transaction interceptor has committed. Work that an
 * interceptor does not await, such as a commit in `tap(async …)`, is not covered.
 *
 * `@DistributedLock` and `@Idempotent` bind it to their handler, but to that of a gateway or a microservice only if it
 * is needed there. Bind it to other handlers with `@UseInterceptors()`, or to all with the `interceptor` option of
 * `LockModule`.
 *
 * With any interceptor, Nest calls a message handler only when the transport subscribes to its result. The handler then
 * never runs if a custom transport awaits the result instead, or if the client of a gateway disconnects while a guard
 * runs. A message handler therefore gets this interceptor only in these cases:
 *
 * - It already has an interceptor, of its own, of its class or of the application.
 * - Its key uses `<ctx.…>`, or `@Idempotent()` has a `scope` function.
 * - It is idempotent and sends a reply, and has a custom parameter decorator or overrides the idempotent method.
 * - It has `abortOnDisconnect`, which a gateway can also get from the module.
 * - It is declared to return an Observable or an async iterable.
 * - It is a `@GrpcMethod()`, or also the handler of another transport.
 *
 * On a custom transport that does not subscribe, return a promise, and take the key from a `@Payload()` or `@Ctx()`
 * parameter.
 *
 * If the handler that calls a locked service lacks the interceptor, a `<ctx.…>` key fails with `LockKeyError`,
 * `abortOnDisconnect` has no effect, and a method that hangs logs no warning. The start-up warns of the first two if
 * the application binds it nowhere. Guards and middleware run before it, so the services that they call always have
 * these limits. A GraphQL field resolver has it only with `fieldResolverEnhancers: ['interceptors']`.
 *
 * If the client has left, or an outer interceptor has timed out, an interceptor's `retry()` of a locked handler is
 * refused. That is logged, as is any other error that no client receives. Such warnings appear at most every ten
 * seconds for each handler and class of error.
 *
 * The lock errors of a gateway or a microservice are logged in the same way, and those of an `@EventPattern()` every
 * time. Without the interceptor, Nest 11 and 12 do not log an event's error from a locked service. To convert an error,
 * a bundle must include `@nestjs/websockets` or `@nestjs/microservices`. With `@nestjs/platform-ws`, Nest 10 and 11
 * send the client no `WsException`, so send it from a filter, with `client.send()`.
 */
@Injectable()
export class LockInterceptor implements NestInterceptor {
  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    // Captures the async context now: an outer interceptor may have entered an AsyncLocalStorage only for its
    // `next.handle()` call, and the subscription happens later.
    const resource = new AsyncResource('LockInterceptor');
    return new Observable((subscriber) => resource.runInAsyncScope(() => handle(this, context, next, subscriber)));
  }
}

/** One pass of a request through the interceptor. A locked handler has one before each of its other interceptors. */
class Pass extends CurrentRequest {
  declare readonly outer: Pass | undefined;
  readonly scope: LockScope;
  readonly relay: Relay;

  constructor(
    readonly interceptor: LockInterceptor,
    context: ExecutionContext,
    outer: Pass | undefined,
    subscriber: Subscriber<unknown>,
  ) {
    super(context, outer);
    this.scope = LockScope.around(context.getHandler(), outer?.scope);
    this.relay = new Relay(subscriber, {
      unsubscribe: whenToUnsubscribe(this.scope, context),
      onAbandoned: () => this.abandon(),
      release: (hasSucceeded) => {
        this.finish(hasSucceeded);
        return this.scope.close(hasSucceeded);
      },
      mapError: (error) =>
        outer === undefined && this.state !== 'abandoned' ? exceptionFor(interceptor, context, error) : error,
      onUndelivered: (error) => logUndelivered(interceptor, nameOf(context), error),
    });
  }
}

/**
 * The hidden property of an `ExecutionContext` that has its latest pass. A pass refers to its context, so a `WeakMap`
 * would keep every request in memory until a major garbage collection.
 */
const LATEST_PASS = Symbol('latest pass');

function handle(
  interceptor: LockInterceptor,
  context: ExecutionContext,
  next: CallHandler,
  subscriber: Subscriber<unknown>,
): void {
  const outer = outerPass(interceptor, context);
  if (outer?.scope.hasLocks && outer.scope.hasInner && outer.state === 'abandoned') {
    // This is a retry after a disconnect or a timeout. Without a lock, the unsubscription would have prevented it, but
    // the relay has kept the retrying interceptor subscribed.
    const error = new Error('it was not retried, because its caller had gone');
    outer.relay.fail(error);
    subscriber.error(error);
    return;
  }

  const pass = new Pass(interceptor, context, outer, subscriber);
  Reflect.defineProperty(context, LATEST_PASS, { value: pass, configurable: true });
  pass.run(() => pass.scope.open(() => pass.relay.start(next.handle())));
}

function whenToUnsubscribe(scope: LockScope, context: ExecutionContext): RelayOptions['unsubscribe'] {
  if (!scope.hasLocks || isEndless(context.getHandler())) return 'immediately';
  // A stream of messages may never complete.
  return sendsEveryValue(context) ? 'at-next-value' : 'never';
}

/** Returns the pass in which a new pass through `interceptor` is nested, if any. */
function outerPass(interceptor: LockInterceptor, context: ExecutionContext): Pass | undefined {
  const current = CurrentRequest.get() as Pass | undefined;
  // An interceptor with callbacks can lose the async context.
  const isCurrent = current?.context === context;
  const nearest = isCurrent
    ? current
    : (Object.getOwnPropertyDescriptor(context, LATEST_PASS)?.value as Pass | undefined);
  // A retry takes the place of the earlier pass, even if it starts in the async context of that pass.
  for (let pass = nearest; pass !== undefined; pass = pass.outer)
    if (pass.interceptor === interceptor && (pass.state !== 'active' || !isCurrent)) return pass.outer;
  return nearest;
}
