import { rules, type Rule } from '../core/options/index.js';

/** The names of the lock table and its related objects. */
export interface LockTables {
  /** The table of the holders, or of the records. */
  readonly lock: string;
  readonly waiter: string;
  /** The sequence or table that generates fencing tokens. */
  readonly fence: string;
  /** PostgreSQL: the function that issues fencing tokens. */
  readonly nextToken: string;
  /** SQLite: the origin of the host clock. */
  readonly clock: string;
  /** MySQL: the table whose single row says until when any key may have waiters. */
  readonly queued: string;
}

export const DEFAULT_TABLES = {
  locks: 'distributed_lock',
  records: 'idempotency_record',
  transaction: 'distributed_lock_tx',
  once: 'distributed_lock_once',
} as const;

// PostgreSQL truncates identifiers to 63 bytes. The limit of 48 leaves room for the longest suffix.
const identifier = rules.text(
  'a plain identifier: a letter or underscore, then letters, digits or underscores, 48 characters at most',
  /^[A-Za-z_][A-Za-z0-9_]{0,47}$/,
);

/** Derives the related names. Statements must still quote them, because a name may be a keyword. */
export const lockTables: Rule<LockTables> = (value, name, callSite) => {
  const table = identifier(value, name, callSite);
  return {
    lock: table,
    waiter: `${table}_waiter`,
    fence: `${table}_fence`,
    nextToken: `${table}_next_token`,
    clock: `${table}_clock`,
    queued: `${table}_queued`,
  };
};

/** Characters that would need escaping in some statement. */
export const UNSAFE_SCHEMA_CHARACTERS = /["'\\$@\0]/;

// A dot usually means that a database or table name was included by mistake.
export const schemaName = rules.optional(
  rules.check<string>(
    'the name of one schema: at most 63 bytes, without a dot, a quote, a backslash, $ or @',
    (value) =>
      typeof value === 'string' &&
      value !== '' &&
      Buffer.byteLength(value) <= 63 &&
      !value.includes('.') &&
      !UNSAFE_SCHEMA_CHARACTERS.test(value),
  ),
);
