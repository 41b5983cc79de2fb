import { rules, type Rule } from '../../core/options/index.js';

/** What the lock table and its companions are called. */
export interface LockTables {
  /** Who holds which key. */
  readonly lock: string;
  /** Who queues for which key. */
  readonly waiter: string;
  /** The index over the queue. */
  readonly waiterIndex: string;
  /** Where fencing tokens come from, or what keeps them in order. */
  readonly fence: string;
  /** The function that draws fencing tokens on PostgreSQL. */
  readonly nextToken: string;
  /** Since when the processes of a host count their time. */
  readonly clock: string;
  /** The rows that row locks are taken on. */
  readonly row: string;
}

// PostgreSQL cuts names off after 63 bytes: what is left here is room for the longest suffix.
const identifier = rules.text(
  'a plain identifier: a letter or underscore, then letters, digits or underscores, 48 characters at most',
  /^[A-Za-z_][A-Za-z0-9_]{0,47}$/,
);

/**
 * The names that belong to a table. They need no quoting on any server, but are quoted all the same: any of them may be
 * a keyword somewhere.
 */
export const lockTables: Rule<LockTables> = (value, name, place) => {
  const table = identifier(value, name, place);
  return {
    lock: table,
    waiter: `${table}_waiter`,
    waiterIndex: `${table}_waiter_key`,
    fence: `${table}_fence`,
    nextToken: `${table}_next_token`,
    clock: `${table}_clock`,
    row: `${table}_row`,
  };
};
