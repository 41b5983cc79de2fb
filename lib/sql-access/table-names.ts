import { rules, type Rule } from '../core/options/index.js';

/** The names of the lock table and its related objects. */
export interface LockTables {
  /** The table that the `table` option names: that of the holders, or of the records. */
  readonly lock: string;
  /** The table of waiters. */
  readonly waiter: string;
  /** The sequence or table that generates fencing tokens. */
  readonly fence: string;
  /** The function that issues fencing tokens on PostgreSQL. */
  readonly nextToken: string;
  /** SQLite: the table that stores the origin of the host clock. */
  readonly clock: string;
  /** MySQL: the table whose single row says until when any key may have waiters. */
  readonly queued: string;
}

/** The default of the `table` option, by feature. */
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

/**
 * Validates a table name and derives the related names. Statements still quote them, because a name may be a keyword.
 */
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

/** Characters that would need escaping somewhere in the SQL that contains a schema name. */
export const UNSAFE_SCHEMA_CHARACTERS = /["'\\$@\0]/;

// The name is always quoted. A dot is rejected because it usually means that a database or table name was included.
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
