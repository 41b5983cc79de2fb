import { isObject } from '../../../core/options/index.js';
import type { Members } from '../../../utils/members.js';
import type { Args, Around } from '../../../utils/method-wrappers.js';

/** Runs a listener's call outside a transaction that has ended, but that its library's async context still names. */
export type Exit = (call: () => Promise<unknown>) => unknown;

/** Runs a part of a listener with another exit from the sender's transaction of `library`, if it has inherited one. */
export type ReplacingExit = <T>(library: object, exit: Exit, run: () => T) => T;

/**
 * Returns the wrapper for a method that begins a transaction.
 *
 * @param defaultLevel returns the isolation level that the library sets unless the call has one
 * @param exit for a library that keeps its transaction in the async context. The method's object identifies it
 */
export type Begins = (defaultLevel?: () => unknown, exit?: Exit) => Around;

/** How a library's transactions are found. Both methods receive any provider or argument, and accept no mock. */
export interface Transactions {
  /** Whether `db` is a transaction of the library that says it is open. */
  isOpen(db: Members): boolean;
  /** Wraps the methods that begin a transaction, if `db` is an instance of the library. Returns whether it is. */
  follow?(db: Members, begins: Begins, replacingExit: ReplacingExit): boolean;
}

export function isolationLevelIn(options: Args): unknown {
  return options.find(isObject)?.['isolationLevel'];
}
