import {
  optionError,
  readOptions,
  rules,
  show,
  type Duration,
  type RulesFor,
  type Values,
} from '../core/options/index.js';
import { lockTables, type LockTables } from '../stores/sql/table-names.js';
import { PLACE } from './transaction-session.js';
import { DEFAULT_TABLE } from './transaction.schema.js';

/**
 * What is locked.
 *
 * - `'advisory'`: a transaction-level advisory lock of PostgreSQL. Needs no table.
 * - `'row'`: a row of the lock table, which must exist: see `transactionSchema()`.
 */
export type TransactionLockMode = 'advisory' | 'row';

/** The options of `lockInTransaction()`. */
export interface TransactionLockOptions {
  /**
   * How long to queue. `0`: one try; `Infinity`: for ever. Counted by the server: to the millisecond on PostgreSQL and
   * MariaDB; MySQL counts whole seconds, so that it is rounded up there and even `0` may take a second. Default 5 s.
   */
  readonly wait?: Duration;
  /** Default `'advisory'` on PostgreSQL; `'row'` on MySQL and MariaDB, where there is nothing else. */
  readonly mode?: TransactionLockMode;
  /** Whether to draw a fencing token; needs what `transactionSchema()` creates, in either mode. Default `false`. */
  readonly fencing?: boolean;
  /** The table of `mode: 'row'`; `<table>_fence` is where tokens come from. Default `'distributed_lock_tx'`. */
  readonly table?: string;
  /**
   * How long the server may take to answer, besides the wait itself, until it counts as unavailable. The statement then
   * still runs, on a connection that is not ours to end: roll back, or let the connection go. Default 5 s.
   */
  readonly commandTimeout?: Duration;
}

const SHAPE = { place: PLACE, example: "{ wait: '5s' }" };
const RULES = {
  wait: rules.withDefault(5_000, rules.duration({ min: 0, infinite: true })),
  mode: rules.optional(rules.oneOf('advisory', 'row')),
  fencing: rules.withDefault(false, rules.bool),
  table: rules.withDefault(DEFAULT_TABLE, lockTables),
  commandTimeout: rules.durationOr(5_000, 1),
} satisfies RulesFor<TransactionLockOptions>;

export interface TransactionLockSettings extends Omit<Values<typeof RULES>, 'mode' | 'table'> {
  readonly mode: TransactionLockMode;
  readonly tables: LockTables;
}

/** @throws LockOptionsError naming the option that is wrong */
export function readTransactionOptions(
  options: TransactionLockOptions,
  dialect: 'postgres' | 'mysql',
): TransactionLockSettings {
  const {
    mode = dialect === 'postgres' ? 'advisory' : 'row',
    table: tables,
    ...settings
  } = readOptions(SHAPE, RULES, options);
  if (mode === 'row' || dialect === 'postgres') return { ...settings, mode, tables };
  throw optionError(
    PLACE,
    `mode is ${show(mode)}, but must be 'row' on MySQL and MariaDB: GET_LOCK() is tied to the session, and a commit would not release it`,
  );
}
