import 'reflect-metadata';
import { Inject, Logger, UseInterceptors, type Type } from '@nestjs/common';
import type { Observable } from 'rxjs';
import { LockOptionsError } from '../../core/errors/index.js';
import { keepParameters, keyResolver, type KeySource } from '../../core/keys/index.js';
import { LockRuntime } from '../../core/lock.runtime.js';
import { checkTemplates, show, unitSlips } from '../../core/options/index.js';
import { LockInterceptor } from '../interceptors/lock.interceptor.js';
import { LockScope } from '../interceptors/lock.scope.js';
import { readsRequest, requireScope } from '../interceptors/scope.requirements.js';
import { BodyProbe } from './body-probe.js';
import { checkDecoratorOptions, decoratedMethod, refuseBareUse } from './check-use.js';
import type { DistributedLockOptions, ReturnShape } from './distributed-lock.options.js';
import { namedParameters } from './lock-key.decorator.js';
import { addLockMetadata } from './lock.metadata.js';
import { lockedAsyncIterable } from './locked-async-iterable.js';
import { LOCK_RUNTIME, type Method } from './locked-method.js';
import { lockedObservable } from './locked-observable.js';
import { lockedPromise } from './locked-promise.js';

/** What a locked method may return: a lock takes time, so that nothing can be answered at once. */
// eslint-disable-next-line @typescript-eslint/no-invalid-void-type -- a job that answers nothing may stay as it is
export type Lockable = PromiseLike<unknown> | Observable<unknown> | AsyncIterable<unknown> | void;

/** The arguments of a method whose first arguments are `A`. */
type StartingWith<A extends readonly unknown[]> = readonly [...A, ...unknown[]];

/** With `skip`, a call may answer `undefined`: the method has to say so. */
type Skippable<M extends (...args: never[]) => Lockable> =
  ReturnType<M> extends PromiseLike<infer R>
    ? undefined extends R
      ? unknown
      : // eslint-disable-next-line @typescript-eslint/no-invalid-void-type -- a promise of nothing
        void extends R
        ? unknown
        : "with onContended: 'skip' a call may answer undefined: declare Promise<… | undefined>"
    : unknown;

/** A decorator for methods that can be called with what the key function takes, and may answer what `onContended` does. */
export type LockedMethodDecorator<A extends readonly unknown[], C = 'throw'> = <
  M extends (...args: never[]) => Lockable,
>(
  target: object,
  method: string | symbol,
  descriptor: TypedPropertyDescriptor<M> &
    (Parameters<M> extends StartingWith<A> ? ([C] extends ['skip'] ? Skippable<M> : unknown) : never),
) => void;

const logger = new Logger('DistributedLock');
const LOCKED = { promise: lockedPromise, observable: lockedObservable, asyncIterable: lockedAsyncIterable } as const;

/**
 * Runs the method under a lock: no two calls with one key run at the same time, in whichever process.
 *
 * The key is a template (`'order:<orderId>'`), several (taken together, all or none), or a function of the method's
 * arguments. `<…>` is a parameter's name and path (`<dto.items.0.id>`), a position (`<0.id>`), `<this.tenant>`, or, in a
 * request, `<ctx.user.id>`. Values are read from the arguments that the method really gets, after pipes. The lock is
 * held until the returned promise has settled, the Observable or the async iterable has ended, or the handler's stream has.
 *
 * @throws LockKeyError, LockOptionsError when the class is defined, for whatever can be known then
 */
export function DistributedLock<A extends readonly unknown[], C extends 'throw' | 'skip' = 'throw'>(
  key: string | readonly string[] | ((...args: A) => string | readonly string[]),
  options: DistributedLockOptions<A, C> = {},
): LockedMethodDecorator<A, C> {
  refuseBareUse("@DistributedLock('order:<orderId>')", key);
  return lockedBy(key as KeySource, options) as unknown as LockedMethodDecorator<A, C>;
}

function lockedBy(key: KeySource, options: object) {
  return (target: object, name: string | symbol, descriptor: TypedPropertyDescriptor<Method>) => {
    const use = `@DistributedLock(${typeof key === 'function' ? '…' : show(key)})`;
    const method = decoratedMethod(use, target, name, descriptor);
    const place = `${use} on ${target.constructor.name}.${String(name)}`;
    const { condition, returns, abortOnDisconnect, onContended, ...rest } = checkDecoratorOptions(options, place);
    const info = { method, named: namedParameters(target, name), place };
    const keysOf = keyResolver(key, info);
    const given = {
      ...rest,
      template: rest.template ?? (typeof key === 'function' ? undefined : key),
      ...(typeof onContended === 'string' && { onContended }),
    };
    if (typeof key !== 'function') checkTemplates(given.template, [key].flat(), place);
    for (const slip of unitSlips(given, place)) logger.warn(slip);
    const shape = returns ?? returnShape(target, name, method, place);
    refuseAsync(method, shape, place);
    if (abortOnDisconnect || readsRequest(key, info)) requireScope(target, name, place);
    if (typeof onContended === 'function') LockScope.retainContexts();
    const id = Symbol(place);
    const probe = BodyProbe.for(target, name);
    const locked = LOCKED[shape]({
      id,
      place,
      method: probe.passingOnTo(method),
      probe,
      condition,
      abortOnDisconnect,
      onContended: typeof onContended === 'function' ? onContended : undefined,
      // Frozen, so that they are validated only once.
      options: Object.freeze(given),
      keysOf,
    });
    descriptor.value = keepIdentity(locked, method);
    addLockMetadata(locked, { id, place, shape, options: given });
    injectService(target);
    UseInterceptors(LockInterceptor)(target, name, descriptor);
  };
}

/** An async function gives a promise of it, which nobody would subscribe to or iterate over: the body would never run. */
function refuseAsync(method: Method, shape: ReturnShape, place: string): void {
  if (shape === 'promise' || Object.prototype.toString.call(method) !== '[object AsyncFunction]') return;
  throw new LockOptionsError(
    `${place}: returns is '${shape}', but the method is async and returns a promise. Leave one out.`,
  );
}

/** Returns what a method is declared to return. @throws LockOptionsError for a synchronous generator */
export function returnShape(target: object, name: string | symbol, method: Method, place: string): ReturnShape {
  const kind = Object.prototype.toString.call(method);
  if (kind === '[object AsyncGeneratorFunction]') return 'asyncIterable';
  if (kind === '[object GeneratorFunction]') {
    throw new LockOptionsError(
      `${place}: a generator answers at once, but a lock takes time. Make it an async generator.`,
    );
  }
  const declared = Reflect.getMetadata('design:returntype', target, name) as
    { prototype?: { subscribe?: unknown } } | undefined;
  return typeof declared?.prototype?.subscribe === 'function' ? 'observable' : 'promise';
}

const wrappedMethods = new WeakMap<object, Method>();

/** Returns a method and the functions below it, outermost first, as far as this package's decorators wrapped them. */
export function layersOf(method: object): object[] {
  const inner = wrappedMethods.get(method);
  return inner ? [method, ...layersOf(inner)] : [method];
}

/** Name, length and metadata stay those of the method, whichever side of this decorator the others are on. */
export function keepIdentity(locked: Method, method: Method): Method {
  keepParameters(locked, method);
  wrappedMethods.set(locked, method);
  for (const property of ['name', 'length'] as const) {
    Object.defineProperty(locked, property, { value: method[property], configurable: true });
  }
  for (const key of Reflect.getOwnMetadataKeys(method) as unknown[]) {
    Reflect.defineMetadata(key, Reflect.getOwnMetadata(key, method), locked);
  }
  return locked;
}

const injected = new WeakMap<object, Set<symbol>>();

/** Lets Nest inject a service into the class of a method that needs it, under a property; once, however many methods do. */
export function injectService(target: object, service: Type = LockRuntime, property = LOCK_RUNTIME): void {
  const properties = injected.get(target) ?? new Set();
  if (properties.has(property)) return;
  injected.set(target, properties.add(property));
  Inject(service)(target, property);
}
