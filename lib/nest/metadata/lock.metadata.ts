import 'reflect-metadata';
import type { LockOptions } from '../../core/options/index.js';

/** The kind of value that a locked method returns. */
export type ReturnShape = 'promise' | 'observable' | 'asyncIterable';

const LOCKS = Symbol.for('nestjs-distributed-lock:locks');

export interface LockMetadata {
  /** Identifies one use of the decorator. */
  readonly id: symbol;
  readonly place: string;
  readonly shape: ReturnShape;
  readonly endless: boolean;
  /** The lock options, excluding those that only the decorator accepts. */
  readonly options: LockOptions;
}

export function addLockMetadata(method: object, lock: LockMetadata): void {
  Reflect.defineMetadata(LOCKS, [...locksOf(method), lock], method);
}

/** Returns the locks that a method runs under, outermost last. */
export function locksOf(method: object): readonly LockMetadata[] {
  return (Reflect.getOwnMetadata(LOCKS, method) as readonly LockMetadata[] | undefined) ?? [];
}

/** Whether the stream of a handler is declared to end only with its client, by `@Sse()` or by the option `endless`. */
export function isEndless(handler: object): boolean {
  return Reflect.hasMetadata('__sse__', handler) || locksOf(handler).some(({ endless }) => endless);
}
