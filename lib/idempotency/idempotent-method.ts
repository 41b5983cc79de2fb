// What a method with `@Idempotent()` does when it is called.
import type { ExecutionContext } from '@nestjs/common';
import { lastValueFrom, tap } from 'rxjs';
import { property } from '../core/keys/parameters.js';
import { optionError } from '../core/options/index.js';
import type { BodyProbe } from '../nest/decorators/body-probe.js';
import { CurrentRequest, RequestAbandoned } from '../nest/interceptors/current-request.js';
import { warnIfHung } from '../nest/interceptors/hung-holder.js';
import { LockScope } from '../nest/interceptors/lock-scope.js';
import { sendsEveryValue } from '../nest/interceptors/transports.js';
import { declaringPrototype } from '../nest/lock-metadata.js';
import { isObservableInstance, type Method } from '../nest/method-decorator.js';
import { isEventHandler, isFieldResolver, transportsOf } from '../nest/nest-internals.js';
import { injectedRef } from '../nest/runtime-ref.js';
import type { HttpResponse } from './http/http-internals.js';
import { isInsideAnyHandler, isInsideHandler, runRequest, type RouteCall } from './http/route-handler.js';
import type { IdempotencyOptions } from './idempotency-options.js';
import type { CallIdentity } from './identity/call-identity.js';
import { omissionError, serviceOmissions, type Declaration } from './identity/declaration.js';
import { replyingTransportsOf, type ReadIncoming } from './identity/incoming.js';
import type { Identify } from './identity/key-strategies.js';
import { contextInServiceError, type Operation } from './identity/operation.js';
import { IDEMPOTENCY_RUNTIME, type IdempotencyRuntimeRef } from './records/idempotency-runtime.js';
import type { IdempotentCall, LeaseState } from './records/idempotent-call.js';
import { execute, type Execution } from './records/outcome.js';

/** One use of `@Idempotent()`. */
interface IdempotentMethod extends Declaration {
  readonly id: symbol;
  readonly name: string | symbol;
  /** `undefined` for a `header()` key, which belongs to its route. */
  readonly operation: Operation | undefined;
  readonly options: IdempotencyOptions;
  /** The parameters that neither its template nor a fingerprint covers. */
  readonly uncompared: readonly string[];
  readonly needsRequest: boolean;
  /** Returns the method with all of its decorators, once the class is defined. */
  readonly declared: () => object;
  readonly readIncoming: ReadIncoming;
}

/** The identity of each request, by response: an interceptor can retry a handler that has modified the request. */
const identities = new WeakMap<object, CallIdentity>();

const METADATA = Symbol.for('nestjs-distributed-lock:idempotent');

export function markIdempotent(prototype: object, name: string | symbol, method: Method, use: IdempotentMethod): void {
  Reflect.defineMetadata(METADATA, use, method);
  Reflect.defineMetadata(METADATA, use, prototype, name);
}

export const idempotentMethodOf = (method: object): IdempotentMethod | undefined =>
  Reflect.getMetadata(METADATA, method) as IdempotentMethod | undefined;

/** Also finds a use below a decorator that replaces the function without copying its metadata. */
export function idempotentMethodIn(prototype: object | null, name: string): IdempotentMethod | undefined {
  const owner = declaringPrototype(prototype, name);
  return owner ? (Reflect.getOwnMetadata(METADATA, owner, name) as IdempotentMethod | undefined) : undefined;
}

export function wrap(
  method: Method,
  idempotent: IdempotentMethod,
  identify: Identify,
  probe: BodyProbe | undefined,
): Method {
  const { id, name, headerKey, webhook, options, callSite, needsRequest, declared } = idempotent;
  const recordsRefusals = headerKey !== undefined && !webhook;
  let isReplyingHandler: boolean | undefined;
  return async function (...args) {
    const ref = injectedRef(this, IDEMPOTENCY_RUNTIME, callSite) as IdempotencyRuntimeRef;
    const runtime = ref.current ?? (await ref.started(callSite));
    const current = CurrentRequest.get();
    // The current request may be that of another handler, which calls this method.
    const isHandler = current !== undefined && idempotentMethodOf(current.context.getHandler()) === idempotent;
    const isRoute = isHandler && current.routeHandler !== undefined;
    // Nest calls a handler even if an interceptor responded while its pipes ran. That run could not be replayed.
    if (isRoute && current.state !== 'active' && !isInsideAnyHandler()) throw new RequestAbandoned();
    if (needsRequest && current === undefined && runtime.settings.allowDirectCalls) return method.apply(this, args);
    const request = isRoute ? requestOf(current) : undefined;
    const response = request?.getArgByIndex<HttpResponse>(1);
    const lockScope = isRoute ? undefined : LockScope.of(id);
    const handler = current?.context.getHandler();
    // Nest calls an override, or the function of a later decorator, in place of this one.
    const isReplaced = !isHandler && handler === property(Reflect.getPrototypeOf(this as object), name as string);
    const context = request ?? ((lockScope && isHandler) || isReplaced ? current?.context : undefined);
    const incoming = (context ?? lockScope) ? idempotent.readIncoming(context, args) : undefined;
    if (incoming === undefined) checkDirectCall(idempotent, this as object, runtime.settings.allowDirectCalls);
    const bypassesHandler =
      incoming === undefined && (isReplyingHandler ??= replyingTransportsOf(declared()).length > 0);
    const identity =
      (response && identities.get(response)) ??
      (await identify({ self: this, args, runtime, request, incoming, bypassesHandler }));
    if (identity === undefined) return method.apply(this, args);
    if (response) identities.set(response, identity);

    let emitted = 0;
    const run = async (): Promise<unknown> => {
      const result: unknown = await method.apply(this, args);
      if (!isObservableInstance(result)) return result;
      // An Observable has its effect on subscription, which must happen under the lease.
      return lastValueFrom(result.pipe(tap(() => (emitted += 1))), { defaultValue: undefined });
    };
    // A route is recorded with its response, and so after any transaction around it.
    const body = isRoute ? run : () => runtime.watch(idempotent, lockScope && current, run);
    const refuseLostValues = (): void => {
      if (emitted <= 1 || (isHandler && !sendsEveryValue(current.context)) || isEventHandler(declared())) return;
      throw optionError(
        callSite,
        `the method has run, and its Observable emitted ${emitted} values, but a record holds one. End it with toArray() or last()`,
      );
    };
    const watchedBody = (lease: LeaseState): Promise<unknown> =>
      current
        ? warnIfHung({ request: current, callSite, key: identity.key, clock: runtime.settings.clock, ...lease }, body)
        : body();
    const call: RouteCall = {
      recordsRefusals,
      options,
      callSite,
      args,
      hasClientLeft: current && isAwaitedOverHttp(current) ? () => current.hasLostCaller : undefined,
      execute: (lease) => execute(() => watchedBody(lease), refuseLostValues, probe),
      // Last, because V8 is much slower at adding properties after a spread.
      ...identity,
    };
    if (current && response) return runRequest(runtime, call, current, response);
    if (lockScope === undefined) return runtime.run(call);
    return lockScope.hold(id, (deliver) => runtime.run(isHandler ? unlessFailed(call, current) : call, deliver));
  };
}

/** Checks a call that has no request, because the start-up checks do not see lazily loaded modules. */
function checkDirectCall(idempotent: IdempotentMethod, self: object, allowDirectCalls: boolean): void {
  const { name, headerKey, needsRequest, callSite } = idempotent;
  const method = idempotent.declared();
  if (needsRequest && headerKey === undefined && transportsOf(method).length === 0)
    throw contextInServiceError(callSite);
  const omissions = serviceOmissions(idempotent, self.constructor, name, method);
  if (omissions.length > 0) throw omissionError(omissions);
  if (allowDirectCalls || !isFieldResolver(method)) return;
  throw optionError(
    callSite,
    "the field resolver has no interceptors, so its caller and its arguments cannot be compared. Set fieldResolverEnhancers: ['interceptors'] in GraphQLModule",
  );
}

/** A finished request is only the lingering async context of other work, such as a consumer. */
function isAwaitedOverHttp({ hasFinished, routeHandler, context }: CurrentRequest): boolean {
  return !hasFinished && (routeHandler !== undefined || context.getType<string>() === 'graphql');
}

/**
 * Skips a handler whose caller has received an error during the wait, because that run could not be replayed. An event
 * still runs: its sender receives no error, and may never retry.
 */
function unlessFailed(call: IdempotentCall, request: CurrentRequest): IdempotentCall {
  if (isEventHandler(request.context.getHandler())) return call;
  const skipped = (): Execution => ({ state: 'skipped', outcome: { error: new RequestAbandoned() } });
  return {
    ...call,
    cancellation: (cancel) => request.onChange(() => request.outcome === 'error' && cancel(new RequestAbandoned())),
    execute: (lease) => (request.outcome === 'error' ? Promise.resolve(skipped()) : call.execute(lease)),
  };
}

/** Returns nothing if the handler is calling itself. */
function requestOf({ context }: CurrentRequest): ExecutionContext | undefined {
  return isInsideHandler(context.getArgByIndex(1)) ? undefined : context;
}
