import 'reflect-metadata';
import type { LockOptions } from '../../core/options/index.js';
import type { ReturnShape } from './distributed-lock.options.js';

const LOCKS = Symbol.for('nestjs-distributed-lock:locks');

export interface LockMetadata {
  /** Identifies one use of the decorator. */
  readonly id: symbol;
  readonly place: string;
  readonly shape: ReturnShape;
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
