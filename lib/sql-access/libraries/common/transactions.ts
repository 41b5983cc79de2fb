import { isObject } from '../../../core/options/index.js';
import type { Members } from '../../../utils/members.js';
import type { Args, Around } from '../../../utils/method-wrappers.js';

/** Runs an event listener outside a transaction that has ended, but is still in its library's async context. */
export type Exit = (call: () => Promise<unknown>) => unknown;

/** Overrides the exit from an inherited transaction of `library` while `run` executes. */
export type ReplacingExit = <T>(library: object, exit: Exit, run: () => T) => T;

/**
 * Returns the wrapper for a method that begins a transaction.
 *
 * @param exit for a library that keeps its transaction in the async context. The method's `this` identifies it
 */
export type Begins = (defaultLevel?: () => unknown, exit?: Exit) => Around;

/** Detects a library's transactions. Both methods receive arbitrary objects, and must not match a mock. */
export interface Transactions {
  isOpen(db: Members): boolean;
  /** Wraps the methods that begin a transaction, if `db` is an instance of the library. Returns whether it is. */
  follow?(db: Members, begins: Begins, replacingExit: ReplacingExit): boolean;
}

export function isolationLevelIn(options: Args): unknown {
  return options.find(isObject)?.['isolationLevel'];
}
