import { isObject } from '../../../core/options/index.js';
import type { Members } from '../../../utils/members.js';
import type { Args, Around } from '../../../utils/method-wrappers.js';

/**
 * Returns the wrapper for a method that begins a transaction.
 *
 * @param defaultLevel returns the isolation level that the library sets unless the call has one
 */
export type Begins = (defaultLevel?: () => unknown) => Around;

/** How a library's transactions are found. Both methods receive any provider or argument, and accept no mock. */
export interface Transactions {
  /** Whether `db` is a transaction of the library that says it is open. */
  isOpen(db: Members): boolean;
  /** Wraps the methods that begin a transaction, if `db` is an instance of the library. Returns whether it is. */
  follow?(db: Members, begins: Begins): boolean;
}

export function isolationLevelIn(options: Args): unknown {
  return options.find(isObject)?.['isolationLevel'];
}
