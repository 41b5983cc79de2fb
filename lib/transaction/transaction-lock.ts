import { systemClock } from '../core/contract/index.js';
import { bounded } from '../core/deadline.js';
import { LockContendedError, LockUnavailableError, type LockError } from '../core/errors/index.js';
import { isObject, optionError } from '../core/options/index.js';
import type { TransactionExecutor } from '../sql/executor.js';
import { keyHash, readableKey } from '../sql/key-hash.js';
import type { Row } from '../sql/tables/declaration.js';
import { findObject } from '../sql/tables/ensure-tables.js';
import { mysqlDdl } from '../sql/tables/mysql-ddl.js';
import { postgresDdl } from '../sql/tables/postgres-ddl.js';
import type { TransactionLockSettings } from './transaction-options.js';

/** The server-specific parts of a transaction lock. */
export interface LockingDialect {
  /** Statements that set the savepoint, and fail outside of a transaction. */
  readonly begin: readonly string[];
  /** Statements that remove the savepoint after a failed acquisition, and leave the transaction usable. */
  readonly recover: readonly string[];
  /** The error codes for which a retry cannot help. */
  readonly permanent: readonly unknown[];
  /** Explains why the savepoint could not be set, or returns `undefined` to report the server's error. */
  beginError(error: unknown, lock: TransactionLock): LockError | undefined;
  /** Acquires the lock, and returns whether that succeeded within the wait. */
  acquire(lock: TransactionLock): Promise<boolean>;
  /** Issues a fencing token, while the lock is held. */
  nextToken(lock: TransactionLock): Promise<bigint>;
  /** Explains why the acquisition failed, or returns `undefined` to report the server's error. */
  acquireError(error: unknown, lock: TransactionLock, recovery: Recovery): Promise<LockError | undefined>;
}

/** The failure of {@link LockingDialect.recover}, or `undefined` if it succeeded. */
type Recovery = { readonly failure: unknown } | undefined;

// The suffix avoids the caller's savepoint names, because MySQL replaces a savepoint of the same name. One name is
// enough, since calls on a connection are serialized.
const NAME = 'nestjs_distributed_lock_7c41e09ab25d';

export const SET_SAVEPOINT = `SAVEPOINT ${NAME}`;
export const UNDO_TO_SAVEPOINT = `ROLLBACK TO SAVEPOINT ${NAME}`;
export const RELEASE_SAVEPOINT = `RELEASE SAVEPOINT ${NAME}`;

/** The tables that have passed {@link TransactionLock.checkTables}, by pool. */
const checked = new WeakMap<object, Set<string>>();

/** The state of one `lockInTransaction()` call: its key, its remaining wait, and the session for its statements. */
export class TransactionLock {
  /** The key's SHA-256 in hexadecimal, which is safe to inline in SQL. */
  readonly hash: string;
  /** The key for display, also in hexadecimal. */
  readonly text: string;
  readonly #start = systemClock.now();
  /** Whether a statement has timed out and is still in flight. Any further statement would queue behind it. */
  #timedOut = false;

  constructor(
    readonly session: TransactionExecutor,
    readonly key: string,
    readonly settings: TransactionLockSettings,
  ) {
    this.hash = keyHash(key).toString('hex');
    this.text = Buffer.from(readableKey(key), 'utf8').toString('hex');
  }

  /** The time since the call began, in ms. */
  get waited(): number {
    return systemClock.now() - this.#start;
  }

  /** The remaining wait in ms; 0 or less once it has expired. */
  get remaining(): number {
    return this.settings.wait - this.waited;
  }

  contended(): LockContendedError {
    return new LockContendedError({ key: this.key, waited: this.waited });
  }

  /** Runs a statement that returns no rows. @param wait the time in ms for which it may wait for a lock */
  async execute(text: string, wait = 0): Promise<void> {
    await this.#bounded(this.session.execute(text), wait);
  }

  /** Runs a query, and returns its row, if any. */
  async find(text: string, wait = 0): Promise<Row | undefined> {
    return firstRow(await this.#bounded(this.session.query(text), wait), this.settings.callSite);
  }

  /** Runs a query that always has one row. */
  async one(text: string, wait?: number): Promise<Row> {
    const row = await this.find(text, wait);
    if (row !== undefined) return row;
    throw optionError(
      this.settings.callSite,
      'tx returned no rows for a SELECT. It must return the rows from the server',
    );
  }

  /**
   * Rejects tables that cannot exclude callers: those with another engine than InnoDB, or with row-level security. It
   * checks once per pool and table.
   *
   * It creates none. On MySQL, DDL would commit the caller's transaction. Elsewhere, the table would be invisible to
   * others until the commit, and vanish with a rollback.
   *
   * @param database the selected database, which can differ between the connections of a pool
   * @throws LockOptionsError naming the table and the fix
   */
  async checkTables(database = ''): Promise<void> {
    const { settings, session } = this;
    const { set, tables, mode, fencing } = settings;
    const isMysql = set.dialect === 'mysql';
    const names = [
      ...(mode === 'row' ? [tables.lock] : []),
      ...(fencing && isMysql ? [tables.fence] : []),
      ...(set.feature === 'once' ? [set.tables.lock] : []),
    ];
    for (const name of names) {
      const known = checked.get(session.origin) ?? new Set();
      const id = `${set.schema ?? database}.${name}`;
      if (known.has(id)) continue;
      const query = async (text: string) => [await this.one(text)];
      if (await findObject(isMysql ? mysqlDdl : postgresDdl, query, settings, { kind: 'TABLE', name }))
        checked.set(session.origin, known.add(id));
    }
  }

  /** Removes the savepoint of a call that has failed. */
  async recover(dialect: LockingDialect): Promise<Recovery> {
    if (this.#timedOut) return { failure: undefined };
    try {
      for (const text of dialect.recover) await this.execute(text);
      return undefined;
    } catch (failure) {
      return { failure };
    }
  }

  /** Rejects if there is no reply within `wait` plus `commandTimeout`. */
  #bounded(reply: Promise<unknown>, wait: number): Promise<unknown> {
    const timeout = wait + this.settings.commandTimeout;
    const late = (): LockUnavailableError => {
      this.#timedOut = true;
      return new LockUnavailableError(
        `"${this.key}": the database did not reply within ${Math.round(timeout)} ms. ` +
          'The state of the transaction is unknown: roll it back, or discard its connection.',
        { key: this.key },
      );
    };
    return bounded(() => reply, { timeout, late });
  }
}

/** @throws LockOptionsError when a result is not an array of objects */
export function firstRow(rows: unknown, callSite: string): Row | undefined {
  if (Array.isArray(rows) && rows.every((row) => isObject(row) && !Array.isArray(row)))
    return rows[0] as Row | undefined;
  throw optionError(
    callSite,
    'tx returned the result of a SELECT in another form than expected. It must return an array of rows as objects',
  );
}
