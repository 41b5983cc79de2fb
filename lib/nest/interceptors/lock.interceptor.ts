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
 * Holds a handler's locks until its other interceptors have finished, so that a transaction commits under them. It also
 * provides the request for `<ctx.…>` keys and `abortOnDisconnect`, and converts a `LockException` for the handler's
 * transport, with `Retry-After`. For that conversion, a bundle must include `@nestjs/websockets` or
 * `@nestjs/microservices`.
 *
 * `@DistributedLock` and `@Idempotent` bind it to their handler where needed. For a handler that calls a locked
 * service, use `@UseInterceptors()`, or the `interceptor` option of `LockModule`.
 *
 * The decorator also wraps the method, because Nest intercepts no service calls, and runs the pipes, whose results make
 * the key, after the interceptors. In a handler, that wrapper passes its lock to this interceptor.
 */
@Injectable()
export class LockInterceptor implements NestInterceptor {
  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    // Captured now, because an outer interceptor may have entered an AsyncLocalStorage only for `next.handle()`.
    const resource = new AsyncResource('LockInterceptor');
    return new Observable((subscriber) => resource.runInAsyncScope(() => handle(this, context, next, subscriber)));
  }
}

/** One pass of a request through the interceptor. */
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
 * A property of the `ExecutionContext`. A pass refers to its context, so a `WeakMap` would keep every request in memory
 * until a major garbage collection.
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
    // A retry after a disconnect or a timeout, which happens only because the relay has kept its interceptor
    // subscribed.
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
