import 'reflect-metadata';
import type { LockOptions } from '../core/options/index.js';
import { isSseHandler } from './nest-internals.js';

/** The kind of value that a locked method returns. */
export type ReturnShape = 'promise' | 'observable' | 'asyncIterable';

const LOCKS = Symbol.for('nestjs-distributed-lock:locks');

export interface LockMetadata {
  /** Identifies one use of the decorator. */
  readonly id: symbol;
  readonly callSite: string;
  readonly shape: ReturnShape;
  readonly endless: boolean;
  /** The lock options, excluding those that only the decorator accepts. */
  readonly options: LockOptions;
}

/** Records a lock on the method's function, and on its prototype in case another decorator replaces that function. */
export function addLockMetadata(prototype: object, name: string | symbol, method: object, lock: LockMetadata): void {
  const locks = [...((Reflect.getOwnMetadata(LOCKS, prototype, name) ?? []) as LockMetadata[]), lock];
  Reflect.defineMetadata(LOCKS, locks, prototype, name);
  Reflect.defineMetadata(LOCKS, locks, method);
}

/**
 * Records the locks of a method on its final function, which a decorator may have replaced without copying its
 * metadata.
 */
export function restoreLockMetadata(prototype: object | null, name: string, method: object): void {
  let owner = prototype;
  // An override is not locked, so the search ends at the class that declares the method.
  while (owner !== null && !Object.hasOwn(owner, name)) owner = Reflect.getPrototypeOf(owner);
  const locks: unknown = owner && Reflect.getOwnMetadata(LOCKS, owner, name);
  if (locks) Reflect.defineMetadata(LOCKS, locks, method);
}

/** Returns the locks that a method runs under, outermost last. */
export function locksOf(method: object): readonly LockMetadata[] {
  return (Reflect.getOwnMetadata(LOCKS, method) as readonly LockMetadata[] | undefined) ?? [];
}

/** Whether the stream of a handler is declared to end only with its client, by `@Sse()` or by the option `endless`. */
export function isEndless(handler: object): boolean {
  return isSseHandler(handler) || locksOf(handler).some(({ endless }) => endless);
}
