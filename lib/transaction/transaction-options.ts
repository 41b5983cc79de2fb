import { optionError, readOptions, rules, type Duration, type RulesFor, type Values } from '../core/options/index.js';
import type { Executor } from '../sql-access/executor.js';
import { DEFAULT_TABLES, lockTables, schemaName, type LockTables } from '../sql-access/table-names.js';
import type { TableUser } from '../sql-access/tables/table-errors.js';
import { show } from '../utils/show.js';

/**
 * The locking mechanism of `lockInTransaction()`.
 *
 * - `'advisory'`: a transaction-level advisory lock of PostgreSQL. It needs no table.
 * - `'row'`: a row of the lock table, which must exist: see the feature `'transaction'` of `postgresSchema()` and
 *   `mysqlSchema()`.
 */
type TransactionLockMode = 'advisory' | 'row';

/** The options of `lockInTransaction()`. */
export interface TransactionLockOptions {
  /**
   * The maximum time to wait for the lock. `0` makes one attempt, and `Infinity` waits without limit. The server
   * measures it: in milliseconds on PostgreSQL and MariaDB, and rounded up to whole seconds on MySQL, where even `0`
   * may take a second, and where each key of a list can take that long.
   *
   * Keep it shorter than any timeout of the transaction. On PostgreSQL, a shorter `statement_timeout` ends the wait
   * earlier; on MariaDB, `max_statement_time` does not.
   *
   * A waiting call is a running statement. On PostgreSQL, it holds back `VACUUM`. On MySQL and MariaDB, it delays
   * `SET GLOBAL read_only = ON` and `FLUSH TABLES WITH READ LOCK`, which block all writes meanwhile.
   *
   * Your session's settings are restored after the call. The exception is Kysely on MySQL: after a rollback during the
   * call, the connection keeps `wait` as its `innodb_lock_wait_timeout`.
   *
   * @default '5s'
   */
  readonly wait?: Duration;
  /**
   * The locking mechanism. MySQL and MariaDB support only `'row'`.
   *
   * On PostgreSQL, both modes need `USAGE` on PL/pgSQL, which every role has by default.
   * `'advisory'` also works in a read-only transaction on the primary. Each of its keys takes one of the server's
   * `max_locks_per_transaction` × `max_connections` entries, and when they run out, statements fail with
   * `out of shared memory`. Choose `'row'` to see the keys as rows.
   *
   * @default 'advisory' on PostgreSQL, otherwise 'row'
   */
  readonly mode?: TransactionLockMode;
  /**
   * Whether to issue a fencing token. In either mode, this needs the objects that `postgresSchema()` or `mysqlSchema()`
   * creates for the feature `'transaction'`. On PostgreSQL, the role needs `UPDATE` on the sequence.
   *
   * Only writes outside the database need a token, because the database rejects those of a transaction that has ended.
   * Tokens follow the server's clock, so they also increase after a crash or a failover. On MySQL and MariaDB, issuing
   * one changes `LAST_INSERT_ID()`.
   *
   * @default false
   */
  readonly fencing?: boolean;
  /**
   * Whether to skip the check of the snapshot. On MySQL and MariaDB, that is safe if the transaction takes all of its
   * locks before its first read, or reads only with `FOR UPDATE`. On PostgreSQL, it is safe if the transaction also
   * updates each row that it reads under the lock, or if all that write those rows are `SERIALIZABLE`.
   *
   * @default false
   */
  readonly ignoreSnapshot?: boolean;
  /** The lock table for `mode: 'row'`. Fencing tokens come from `<table>_fence`. @default 'distributed_lock_tx' */
  readonly table?: string;
  /**
   * PostgreSQL: the schema of the tables. By default, the schema that the ORM was given, or else the
   * transaction's `search_path` decides.
   */
  readonly schema?: string;
  /**
   * The timeout for the server's reply, in addition to `wait`. After it, the call fails with `LockUnavailableError`
   * while the statement may still be running on your connection: roll back, or discard the connection.
   *
   * @default '5s'
   */
  readonly commandTimeout?: Duration;
}

const RULES = {
  wait: rules.withDefault(5_000, rules.duration({ min: 0, infinite: true })),
  mode: rules.optional(rules.oneOf('advisory', 'row')),
  fencing: rules.withDefault(false, rules.bool),
  ignoreSnapshot: rules.withDefault(false, rules.bool),
  table: rules.withDefault(DEFAULT_TABLES.transaction, lockTables),
  schema: schemaName,
  commandTimeout: rules.durationOr(5_000, 1),
} satisfies RulesFor<TransactionLockOptions>;

export interface TransactionLockSettings extends Omit<Values<typeof RULES>, 'mode' | 'table'>, TableUser {
  readonly mode: TransactionLockMode;
  readonly tables: LockTables;
}

/** @throws LockOptionsError naming the invalid option */
export function readTransactionOptions(
  options: TransactionLockOptions,
  { dialect, schema: librarySchema }: Pick<Executor, 'dialect' | 'schema'>,
  callSite: string,
): TransactionLockSettings {
  const {
    mode = dialect === 'postgres' ? 'advisory' : 'row',
    table: tables,
    schema = schemaName(librarySchema, 'the schema of tx', callSite),
    ...settings
  } = readOptions({ callSite, example: "{ wait: '5s' }", isCall: true }, RULES, options);
  if (schema !== undefined && dialect !== 'postgres')
    throw optionError(callSite, 'schema is for PostgreSQL. Leave it out');
  const set = { dialect, feature: 'transaction', tables, schema } as const;
  if (mode === 'row' || dialect === 'postgres') return { ...settings, mode, tables, schema, set, callSite };
  throw optionError(
    callSite,
    `mode is ${show(mode)}, but must be 'row' on MySQL and MariaDB: GET_LOCK() is tied to the session, and a commit would not release it`,
  );
}
