// What the method decorators for locks, jobs and idempotency have in common.
import 'reflect-metadata';
import { types } from 'node:util';
import { isObservable, type Observable } from 'rxjs';
import { LockOptionsError } from '../core/errors/index.js';
import { keepParameters } from '../core/keys/index.js';
import { optionError } from '../core/options/index.js';
import { generatedHandlers, type ReturnShape } from './lock-metadata.js';
import { isContractHandler } from './nest-internals.js';

export type Method = (this: unknown, ...args: never[]) => unknown;

/** A decorator without parentheses would receive the class prototype as its first argument, and do nothing. */
export function refuseBareUse(use: string, first: unknown): void {
  if (typeof first !== 'object' || first === null || !Object.hasOwn(first, 'constructor')) return;
  throw new LockOptionsError(
    `A method of ${first.constructor.name} has the decorator without parentheses. Write ${use}.`,
  );
}

/** Returns the instance method that a decorator is on. `use` is the decorator as written in the source. */
export function decoratedMethod(
  use: string,
  target: object,
  name: string | symbol | undefined,
  descriptor: unknown,
): Method {
  const fix = 'Put it on a method of a class that Nest creates.';
  if (typeof name === 'object') {
    throw new LockOptionsError(
      `${use} was compiled as a standard decorator. Nest needs "experimentalDecorators": true in tsconfig.json.`,
    );
  }
  if (name === undefined) throw new LockOptionsError(`${use} is on the class ${(target as Method).name}. ${fix}`);
  const owner = typeof target === 'function' ? (target as Method).name : target.constructor.name;
  const where = `${use} is on ${owner}.${String(name)}`;
  if (typeof descriptor === 'number') throw new LockOptionsError(`${where}, on a parameter. ${fix}`);
  if (typeof target === 'function') throw new LockOptionsError(`${where}, which is static. ${fix}`);
  if (descriptor === undefined) throw new LockOptionsError(`${where}, which is a property. ${fix}`);
  const given = descriptor as { get?: unknown; set?: unknown; value?: unknown };
  // The prototype keeps the method until all decorators have been applied.
  const onPrototype: unknown = Reflect.getOwnPropertyDescriptor(target, name)?.value;
  if (given.get !== undefined || given.set !== undefined) {
    throw new LockOptionsError(
      typeof onPrototype === 'function'
        ? `${where}, above a decorator such as @autobind, which has turned the method into an accessor. Swap the two decorators.`
        : `${where}, which is an accessor. ${fix}`,
    );
  }
  // An empty descriptor, which the usual mock of @Transactional() returns, leaves the method in place.
  given.value ??= onPrototype;
  if (typeof given.value !== 'function') throw new LockOptionsError(`${where}, which is not a method. ${fix}`);
  return given.value as Method;
}

/** A handler of ts-rest or oRPC only returns its implementation, which the library runs later. */
export function refuseContractHandler(prototype: object | null, name: string, method: object, callSite: string): void {
  if (!isContractHandler(method) && generatedHandlers(prototype, name).length === 0) return;
  throw optionError(
    callSite,
    'with a decorator such as @TsRestHandler() of ts-rest or @Implement() of oRPC, the method returns before its work has started. Move the decorator to the service method that does the work',
  );
}

export function returnShape(target: object, name: string | symbol, method: Method, callSite: string): ReturnShape {
  const kind = Object.prototype.toString.call(method);
  if (kind === '[object AsyncGeneratorFunction]') return 'asyncIterable';
  if (kind === '[object GeneratorFunction]') {
    throw new LockOptionsError(
      `${callSite}: a synchronous generator cannot wait for a lock. Make it an async generator.`,
    );
  }
  const declared = Reflect.getMetadata('design:returntype', target, name) as { prototype?: unknown } | undefined;
  return isObservable(declared?.prototype) ? 'observable' : 'promise';
}

/** Accepts any copy of RxJS. `isObservable(result)` would also accept a deep mock, which has every method. */
export function isObservableInstance(result: unknown): result is Observable<unknown> {
  return isObservable(Object.getPrototypeOf(Object(result)));
}

/** Recognizes the streams whose code runs only when the caller consumes them. A `Readable` counts as a value. */
export function streamShapeOf(result: unknown): Exclude<ReturnShape, 'promise'> | undefined {
  if (isObservableInstance(result)) return 'observable';
  return types.isGeneratorObject(result) && Symbol.asyncIterator in result ? 'asyncIterable' : undefined;
}

const wrappedMethods = new WeakMap<object, Method>();

/** Returns a method and the functions that this package's decorators have wrapped in it, outermost first. */
export function layersOf(method: object): object[] {
  const inner = wrappedMethods.get(method);
  return inner ? [method, ...layersOf(inner)] : [method];
}

/**
 * Also puts the wrapper on the prototype, which the compiler would do only after the last decorator. Some decorators
 * read the method from there, such as `@Override()` of `@dataui/crud`.
 */
export function replaceMethod(
  prototype: object,
  name: string | symbol,
  descriptor: PropertyDescriptor,
  wrapper: Method,
): void {
  descriptor.value = keepIdentity(wrapper, descriptor.value as Method);
  Reflect.defineProperty(prototype, name, { value: wrapper, configurable: true, writable: true });
}

/** Copies a method's properties and metadata to its wrapper, so that the order of decorators does not matter. */
export function keepIdentity(wrapper: Method, method: Method): Method {
  keepParameters(wrapper, method);
  wrappedMethods.set(wrapper, method);
  // Besides the name and the length, these are the marks of other decorators: Sentry would wrap an unmarked method
  // again.
  for (const [property, descriptor] of propertiesOf(method)) {
    if (property === 'prototype' || property === 'arguments' || property === 'caller') continue;
    Object.defineProperty(wrapper, property, descriptor);
  }
  // Includes inherited metadata, because a wrapper of @toss/nestjs-aop inherits from the function that it wraps.
  for (const key of Reflect.getMetadataKeys(method) as unknown[]) {
    Reflect.defineMetadata(key, Reflect.getMetadata(key, method), wrapper);
  }
  return wrapper;
}

/** Includes the properties that are inherited from other functions. */
function propertiesOf(method: object | null): Map<string | symbol, PropertyDescriptor> {
  if (typeof method !== 'function' || method === Function.prototype) return new Map();
  const properties = propertiesOf(Reflect.getPrototypeOf(method));
  for (const property of Reflect.ownKeys(method))
    properties.set(property, Object.getOwnPropertyDescriptor(method, property) as PropertyDescriptor);
  return properties;
}
