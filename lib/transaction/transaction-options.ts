import { optionError, readOptions, rules, type Duration, type RulesFor, type Values } from '../core/options/index.js';
import type { Executor } from '../sql-access/executor.js';
import { DEFAULT_TABLES, lockTables, schemaName, type LockTables } from '../sql-access/table-names.js';
import type { TableUser } from '../sql-access/tables/table-errors.js';
import { show } from '../utils/show.js';

type TransactionLockMode = 'advisory' | 'row';

/** The options of `lockInTransaction()`. */
export interface TransactionLockOptions {
  /**
   * How long to wait for the lock. `0` makes one attempt, and `Infinity` has no limit. MySQL rounds it up to whole
   * seconds, so even `0` can take a second there. Keep it shorter than any timeout of the transaction. On PostgreSQL, a
   * shorter `statement_timeout` ends the wait earlier.
   * @default '5s'
   */
  readonly wait?: Duration;
  /**
   * The locking mechanism. `'row'` needs the tables of the feature `'transaction'`. `'advisory'` needs PostgreSQL, and
   * also works in a read-only transaction on the primary, but each key takes an entry of the server's limited lock
   * table. On PostgreSQL, both need `USAGE` on PL/pgSQL, which every role has by default.
   * @default 'advisory' on PostgreSQL, otherwise 'row'
   */
  readonly mode?: TransactionLockMode;
  /**
   * Whether to issue a fencing token. Only writes outside the database need one, because the database rejects those of
   * a transaction that has ended. It needs the migration for the feature `'transaction'`, and on PostgreSQL `UPDATE` on
   * its sequence. Tokens follow the server's clock, so they also increase after a failover. On MySQL and MariaDB,
   * issuing one changes `LAST_INSERT_ID()`.
   * @default false
   */
  readonly fencing?: boolean;
  /**
   * Whether to skip the check of the snapshot. On MySQL and MariaDB, that is safe if the transaction takes all of its
   * locks before its first read, or reads only with `FOR UPDATE`. On PostgreSQL, it is safe if the transaction also
   * updates each row that it reads under the lock, or if all writers of those rows are `SERIALIZABLE`.
   * @default false
   */
  readonly ignoreSnapshot?: boolean;
  /** The lock table for `mode: 'row'`. Fencing tokens come from `<table>_fence`. @default 'distributed_lock_tx' */
  readonly table?: string;
  /** PostgreSQL: the schema of the tables. Default: that of the ORM, or else the `search_path`. */
  readonly schema?: string;
  /**
   * How long the server may take, in addition to `wait`. After that, the call fails with `LockUnavailableError` while
   * its statement may still be running: roll back, or discard the connection.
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
