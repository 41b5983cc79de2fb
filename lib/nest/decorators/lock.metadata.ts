import 'reflect-metadata';
import type { LockOptions } from '../../core/options/index.js';
import type { ReturnShape } from './distributed-lock.options.js';

const LOCKS = Symbol.for('nestjs-distributed-lock:locks');

export interface LockMetadata {
  /** Identifies one use of the decorator. */
  readonly id: symbol;
  readonly place: string;
  readonly shape: ReturnShape;
  /** Without those that only a decorator has. */
  readonly options: LockOptions;
}

export function addLockMetadata(method: object, lock: LockMetadata): void {
  Reflect.defineMetadata(LOCKS, [...locksOf(method), lock], method);
}

/** The locks that a method runs under, the outermost last. */
export function locksOf(method: object): readonly LockMetadata[] {
  return (Reflect.getOwnMetadata(LOCKS, method) as readonly LockMetadata[] | undefined) ?? [];
}
