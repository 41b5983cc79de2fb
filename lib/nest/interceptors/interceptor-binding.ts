// Decides which handlers have `LockInterceptor`, and where it stands among their other interceptors.
import 'reflect-metadata';
import { UseInterceptors, type CallHandler, type ExecutionContext } from '@nestjs/common';
import type { Observable } from 'rxjs';
import { locksOf } from '../lock-metadata.js';
import { interceptorsOf, isHandler, setInterceptors } from '../nest-internals.js';
import { LockScope } from './lock-scope.js';
import { LockInterceptor } from './lock.interceptor.js';

const REQUIRES_SCOPE = Symbol.for('nestjs-distributed-lock:requires-scope');

/**
 * The interceptor that a decorator binds. Each position has an instance of its own, by which a scope recognizes a
 * retry.
 */
class MethodInterceptor extends LockInterceptor {}

/** Leaves the other handlers of its class as they are. */
class ClassInterceptor extends MethodInterceptor {
  override intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    return locksOf(context.getHandler()).length > 0 ? super.intercept(context, next) : next.handle();
  }
}

const isBoundByDecorator = (interceptor: unknown): boolean => interceptor instanceof MethodInterceptor;

/** Whether an interceptor is a `LockInterceptor` that no decorator of this package has bound. */
export function isBoundByApplication(interceptor: unknown): boolean {
  return (
    interceptor === LockInterceptor || (interceptor instanceof LockInterceptor && !isBoundByDecorator(interceptor))
  );
}

/** Binds the interceptor to a decorated method, once. It has an effect only if Nest calls the method as a handler. */
export function bindInterceptor(target: object, name: string | symbol, descriptor: PropertyDescriptor): void {
  if (!interceptorsOf(descriptor.value as object).some(isBoundByDecorator))
    UseInterceptors(new MethodInterceptor())(target, name, descriptor);
}

/** Records that a method works only within the {@link LockScope} of a request. */
export function requireScope(prototype: object, name: string | symbol, callSite: string): void {
  // Stored on the prototype, because another decorator may replace the function.
  Reflect.defineMetadata(REQUIRES_SCOPE, callSite, prototype, name);
  LockScope.retainContexts();
}

/**
 * Puts the interceptor before each interceptor of a locked handler, and before the handler. One at the outside would
 * not suffice: after a timeout in between, it could not tell when the transaction further in has committed.
 */
export function encloseInterceptors(type: object, methods: readonly object[]): void {
  const locked = methods.filter((method) => locksOf(method).length > 0);
  if (locked.length === 0) return;
  const interleaved = (target: object, Ours: typeof MethodInterceptor): unknown[] =>
    interceptorsOf(target).flatMap((each) => (isBoundByDecorator(each) ? [] : [new Ours(), each]));
  for (const method of locked)
    setInterceptors(method, [...interleaved(method, MethodInterceptor), new MethodInterceptor()]);
  if (interceptorsOf(type).length > 0) setInterceptors(type, interleaved(type, ClassInterceptor));
}

/** Returns the location of a method that requires a scope but does not open one, because it is not a handler. */
export function unmetScopeRequirement(prototype: object, name: string, method: object): string | undefined {
  const opensScope = interceptorsOf(method).some(isBoundByDecorator) && isHandler(method);
  return opensScope ? undefined : (Reflect.getMetadata(REQUIRES_SCOPE, prototype, name) as string | undefined);
}
