// Decides which handlers have `LockInterceptor`, and where it stands among their other interceptors.
import 'reflect-metadata';
import { UseInterceptors, type CallHandler, type ExecutionContext, type NestInterceptor } from '@nestjs/common';
import type { ApplicationConfig } from '@nestjs/core';
import { defer, mergeAll, type Observable } from 'rxjs';
import { hasMethod } from '../../core/options/index.js';
import {
  adoptOverriddenLocks,
  declaringPrototype,
  generatedHandlers,
  hasHandlerLocks,
  hasRecordLease,
  inheritsRecordLease,
  lockIdsOf,
  locksOf,
  restoreLockMetadata,
} from '../lock-metadata.js';
import {
  hasCustomParameter,
  interceptorsOf,
  isEventHandler,
  isGrpcHandler,
  replaceGlobalInterceptors,
  setInterceptors,
  transportsOf,
} from '../nest-internals.js';
import { LockInterceptor } from './lock.interceptor.js';
import { wrapMessageHandler } from './message-handler.js';

const REQUIRES_REQUEST = Symbol.for('nestjs-distributed-lock:requires-request');

/** Each position has its own instance, by which a retry is recognized. */
class MethodInterceptor extends LockInterceptor {}

/** Leaves the unlocked handlers of its class alone. */
class ClassInterceptor extends MethodInterceptor {
  override intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    return lockIdsOf(context.getHandler()).length > 0 ? super.intercept(context, next) : next.handle();
  }
}

const isBoundByDecorator = (interceptor: unknown): boolean => interceptor instanceof MethodInterceptor;

export function isBoundByApplication(interceptor: unknown): boolean {
  return (
    interceptor === LockInterceptor || (interceptor instanceof LockInterceptor && !isBoundByDecorator(interceptor))
  );
}

/** Has an effect only if Nest calls the method as a handler. */
export function bindInterceptor(target: object, name: string | symbol, descriptor: PropertyDescriptor): void {
  if (!interceptorsOf(descriptor.value as object).some(isBoundByDecorator))
    UseInterceptors(new MethodInterceptor())(target, name, descriptor);
}

export function requireRequest(prototype: object, name: string | symbol, callSite: string): void {
  // Stored on the prototype, because another decorator may replace the function.
  Reflect.defineMetadata(REQUIRES_REQUEST, callSite, prototype, name);
}

/** Returns the call site of a method that reads the request, but has no interceptor to provide it. */
export function unmetRequirement(prototype: object, name: string, method: object): string | undefined {
  const callSite = Reflect.getMetadata(REQUIRES_REQUEST, prototype, name) as string | undefined;
  if (callSite === undefined) return undefined;
  const isIntercepted = (each: object): boolean =>
    interceptorsOf(each).some(isBoundByDecorator) && transportsOf(each).length > 0;
  return [method, ...generatedHandlers(prototype, name)].some(isIntercepted) ? undefined : callSite;
}

/**
 * Puts the interceptor before each interceptor of a decorated handler, and before the handler. One at the outside would
 * not suffice: after a timeout in between, it could not tell when the transaction further in has committed.
 *
 * Removes it from the message handlers that do not need it.
 */
export function positionInterceptors(
  type: { readonly name: string; readonly prototype: object | null },
  name: string,
  method: object,
  abortOnDisconnect: boolean,
  hasGlobalInterceptors: boolean,
): void {
  const prototype = declaringPrototype(type.prototype, name);
  if (prototype === null) return;
  restoreLockMetadata(prototype, name, method);
  const hasOtherInterceptors = [type, method].flatMap(interceptorsOf).some((each) => !isBoundByDecorator(each));
  // The lock of `super` is kept only if an interceptor may still commit, because the override cannot lock that key
  // again while it is held.
  if (hasOtherInterceptors || hasGlobalInterceptors) adoptOverriddenLocks(prototype, name, method);
  // The record of `super` needs the request, to compare its caller and its content.
  const overridesRecord = !hasRecordLease(method) && !isEventHandler(method) && inheritsRecordLease(prototype, name);
  if (lockIdsOf(method).length === 0 && !overridesRecord) return;
  const locks = locksOf(method);
  const [transport, ...otherTransports] = transportsOf(method);
  const isNeeded =
    otherTransports.length > 0 ||
    hasOtherInterceptors ||
    overridesRecord ||
    Reflect.hasMetadata(REQUIRES_REQUEST, prototype, name) ||
    // Only the context shows whether a skipped gRPC call is to send a message or an empty stream.
    isGrpcHandler(method) ||
    locks.some((lock) => lock.shape !== 'promise') ||
    // Only the context shows what a custom parameter reads, which a repeat must match.
    (hasRecordLease(method) && !isEventHandler(method) && hasCustomParameter(type, name)) ||
    (transport === 'ws' && locks.some((lock) => lock.abortOnDisconnect ?? abortOnDisconnect));

  if ((transport === 'ws' || transport === 'rpc') && !isNeeded) {
    setInterceptors(method, []);
    wrapMessageHandler(prototype, name, { transport, method, name: `${type.name}.${name}` });
  } else {
    setInterceptors(method, [...interleaved(method, MethodInterceptor), new MethodInterceptor()]);
    if (interceptorsOf(type).length > 0) setInterceptors(type, interleaved(type, ClassInterceptor));
  }
}

export function bindBeforeGlobalInterceptors(config: ApplicationConfig): void {
  replaceGlobalInterceptors(config, (interceptors) => {
    const beforeRequestScoped = config.getGlobalRequestInterceptors().length > 0 ? [PASS_THROUGH] : [];
    return [...interceptors, ...beforeRequestScoped].map(preceded);
  });
}

const PASS_THROUGH: NestInterceptor = { intercept: (_context, next) => next.handle() };

/** Combines the two interceptors, so that other handlers get no further step. */
function preceded(interceptor: NestInterceptor): NestInterceptor {
  if (isBoundByApplication(interceptor) || !hasMethod(interceptor, 'intercept')) return interceptor;
  const ours = new MethodInterceptor();
  const intercept: NestInterceptor['intercept'] = (context, next) => {
    if (!coversGlobalInterceptors(context)) return interceptor.intercept(context, next);
    const handle = () => defer(async () => interceptor.intercept(context, next)).pipe(mergeAll());
    return ours.intercept(context, { handle });
  };
  return new Proxy(interceptor, {
    get: (target, name) => (name === 'intercept' ? intercept : (Reflect.get(target, name) as unknown)),
  });
}

/**
 * A lock must cover a global interceptor's commit. A record must learn if that commit fails, which only a route can see
 * in its response.
 */
function coversGlobalInterceptors(context: ExecutionContext): boolean {
  const handler = context.getHandler();
  return hasHandlerLocks(handler) || (context.getType() !== 'http' && hasRecordLease(handler));
}

function interleaved(target: object, Ours: typeof MethodInterceptor): unknown[] {
  return interceptorsOf(target).flatMap((each) => (isBoundByDecorator(each) ? [] : [new Ours(), each]));
}
