import 'reflect-metadata';
import type { LockOptions } from '../core/options/index.js';
import { isSseHandler, transportsOf } from './nest-internals.js';

export type ReturnShape = 'promise' | 'observable' | 'asyncIterable';

const LOCKS = Symbol.for('nestjs-distributed-lock:locks');
const OVERRIDDEN_LOCKS = Symbol.for('nestjs-distributed-lock:overridden-locks');
const RECORD_LEASE = Symbol.for('nestjs-distributed-lock:record-lease');

export interface LockMetadata {
  /** Identifies one use of the decorator. */
  readonly id: symbol;
  readonly callSite: string;
  readonly shape: ReturnShape;
  readonly endless: boolean;
  readonly abortOnDisconnect: boolean | undefined;
  readonly options: LockOptions;
}

/** Also records the lock on the prototype, in case another decorator replaces the function. */
export function addLockMetadata(prototype: object, name: string | symbol, method: object, lock: LockMetadata): void {
  const locks = [...declaredLocks(prototype, name), lock];
  Reflect.defineMetadata(LOCKS, locks, prototype, name);
  Reflect.defineMetadata(LOCKS, locks, method);
}

/** @param id identifies the use of `@Idempotent()`. Its description is the call site */
export function addRecordLease(prototype: object, name: string | symbol, method: object, id: symbol): void {
  Reflect.defineMetadata(RECORD_LEASE, id, prototype, name);
  Reflect.defineMetadata(RECORD_LEASE, id, method);
}

/** Copies the metadata to the final function, which a decorator may have replaced, and to generated handlers. */
export function restoreLockMetadata(prototype: object, name: string, method: object): void {
  for (const key of [LOCKS, RECORD_LEASE]) {
    const value: unknown = Reflect.getOwnMetadata(key, prototype, name);
    if (!value) continue;
    for (const each of [method, ...generatedHandlers(prototype, name)]) Reflect.defineMetadata(key, value, each);
  }
}

/** Records the locks of overridden methods, so that the handler's scope keeps them if it calls `super`. */
export function adoptOverriddenLocks(prototype: object, name: string, method: object): void {
  const locks = overriddenLocks(prototype, name);
  if (locks.length === 0) return;
  for (const each of [method, ...generatedHandlers(prototype, name)])
    Reflect.defineMetadata(OVERRIDDEN_LOCKS, locks, each);
}

function declaredLocks(prototype: object, name: string | symbol): readonly LockMetadata[] {
  return (Reflect.getOwnMetadata(LOCKS, prototype, name) as readonly LockMetadata[] | undefined) ?? [];
}

function overriddenLocks(prototype: object, name: string): LockMetadata[] {
  const base = Reflect.getPrototypeOf(prototype);
  return base === null ? [] : [...overriddenLocks(base, name), ...declaredLocks(base, name)];
}

/**
 * Returns the handlers that ts-rest or oRPC has generated from a method, one for each route of a router. They share the
 * very array of parameter types that the compiler has emitted for it.
 */
export function generatedHandlers(prototype: object | null, name: string | symbol): object[] {
  const owner = declaringPrototype(prototype, name);
  if (owner === null) return [];
  const typesOf = (method: string | symbol): unknown => Reflect.getOwnMetadata('design:paramtypes', owner, method);
  const types = typesOf(name);
  const valueOf = (key: string | symbol): unknown => Reflect.getOwnPropertyDescriptor(owner, key)?.value;
  // Generated routes also share that array with each other. Their source differs in two ways: it is not a handler
  // itself, and it was defined before them.
  if (types === undefined || isHandler(valueOf(name))) return [];
  const keys = Reflect.ownKeys(owner);
  const laterKeys = keys.slice(keys.indexOf(name) + 1);
  return laterKeys
    .filter((key) => typesOf(key) === types)
    .map(valueOf)
    .filter(isHandler);
}

function isHandler(value: unknown): value is object {
  return typeof value === 'function' && transportsOf(value).length > 0;
}

/** Returns the prototype that declares a method. An override does not inherit its decorators. */
export function declaringPrototype(prototype: object | null, name: string | symbol): object | null {
  if (prototype === null || Object.hasOwn(prototype, name)) return prototype;
  return declaringPrototype(Reflect.getPrototypeOf(prototype), name);
}

/** Returns the locks of a method, outermost last. */
export function locksOf(method: object): readonly LockMetadata[] {
  return (Reflect.getOwnMetadata(LOCKS, method) as readonly LockMetadata[] | undefined) ?? [];
}

/** Includes the locks of `super` that the handler's scope keeps. */
function handlerLocksOf(handler: object): readonly LockMetadata[] {
  const overridden = Reflect.getOwnMetadata(OVERRIDDEN_LOCKS, handler) as readonly LockMetadata[] | undefined;
  return overridden ? [...overridden, ...locksOf(handler)] : locksOf(handler);
}

export function hasHandlerLocks(handler: object): boolean {
  return handlerLocksOf(handler).length > 0;
}

export function isLockOfSuper(handler: object, lockId: symbol): boolean {
  const isThatLock = ({ id }: LockMetadata): boolean => id === lockId;
  return !locksOf(handler).some(isThatLock) && handlerLocksOf(handler).some(isThatLock);
}

export function declaredCallSites(prototype: object, name: string): string[] {
  const lease = Reflect.getOwnMetadata(RECORD_LEASE, prototype, name) as symbol | undefined;
  return [...declaredLocks(prototype, name).map(({ callSite }) => callSite), lease?.description ?? []].flat();
}

export function hasRecordLease(method: object): boolean {
  return Reflect.hasOwnMetadata(RECORD_LEASE, method);
}

export function inheritsRecordLease(prototype: object, name: string): boolean {
  return Reflect.hasMetadata(RECORD_LEASE, Reflect.getPrototypeOf(prototype) ?? {}, name);
}

/** Returns the ids of the locks and the record's lease that a handler's scope keeps. */
export function lockIdsOf(method: object): symbol[] {
  const ids = handlerLocksOf(method).map(({ id }) => id);
  const lease = Reflect.getOwnMetadata(RECORD_LEASE, method) as symbol | undefined;
  return lease === undefined ? ids : [...ids, lease];
}

export function isEndless(handler: object): boolean {
  return isSseHandler(handler) || handlerLocksOf(handler).some(({ endless }) => endless);
}
