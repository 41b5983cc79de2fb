import { systemClock } from '../core/contract/index.js';
import { bounded } from '../core/deadline.js';
import { isLockError, LockContendedError, LockErrorCode, LockUnavailableError } from '../core/errors/index.js';
import { isObject, optionError } from '../core/options/index.js';
import type { TransactionExecutor } from '../sql-access/executor.js';
import type { Row } from '../sql-access/tables/declaration.js';
import type { TransactionLockSettings } from './transaction-options.js';

/**
 * The server-specific parts of a transaction lock. A dialect never rolls back, not even to a savepoint: the application
 * may have sent statements of its own in between. Where the server allows it, no statement starts the transaction's
 * snapshot before the lock is granted, and with `ignoreSnapshot`, none at all: the application may take another lock.
 */
export interface TransactionLockDialect {
  /** The error codes for which a retry cannot help. */
  readonly permanent: readonly unknown[];
  /**
   * Acquires the keys in their order, and verifies that a transaction was open throughout.
   *
   * @param name an SQL identifier that no other running call has, for its state in the session
   * @returns the fencing token, if the settings ask for one
   * @throws the caller's error, or the server's if the dialect has no explanation for it
   */
  acquire(lock: TransactionLock, name: string): Promise<bigint | undefined>;
  /**
   * Returns a string that is the same throughout the open transaction, and differs for every other transaction, also
   * on the same connection. It writes nothing, so it works on a read-only server.
   *
   * @throws as {@link acquire} does
   */
  identify(lock: TransactionLock): Promise<string>;
}

/** What a call does besides locking, at no further round trip. */
export interface Extras {
  /**
   * Receives the result of {@link TransactionLockDialect.identify} after the first statement. If it resolves to
   * `false`, the call ends there, without its lock.
   */
  readonly onIdentified?: ((transaction: string) => Promise<boolean>) | undefined;
  /**
   * PostgreSQL: runs the last query of the call within a larger one, and returns its rows. That query starts after the
   * grant. Its row, if it has one, is true in the column `held` if the call has succeeded.
   */
  readonly runLast?: (query: string) => Promise<readonly Row[]>;
}

/** The calls on one connection, which are numbered in their order of arrival. */
interface CallQueue {
  /** The number of calls so far. */
  count: number;
  /** Resolves when the last call has settled. */
  settled: Promise<unknown>;
  /** The latest failure, and the number of the last call that shares it. */
  failure?: { readonly error: unknown; readonly upTo: number };
}

const queues = new WeakMap<object, CallQueue>();

/** The tables that have passed {@link TransactionLock.checkTables}, by the `origin` of the session. */
const checked = new WeakMap<object, Set<string>>();

/** The state of one `lockInTransaction()` call: its keys, its remaining wait, and the session for its statements. */
export class TransactionLock {
  /** What errors name: the key, or the first and the last of a list. */
  readonly key: string;
  readonly #start = systemClock.now();
  readonly #queue: CallQueue;
  /** The number of calls that the connection had received when this one got its first reply. */
  #callsAtFirstReply: number | undefined;
  #hasTimedOut = false;

  constructor(
    readonly session: TransactionExecutor,
    readonly keys: readonly string[],
    readonly settings: TransactionLockSettings,
    readonly extras: Extras = {},
  ) {
    this.key = (keys.length > 1 ? [keys[0], keys.at(-1)] : keys).join(' … ');
    this.#queue = queues.getOrInsertComputed(session.connection, () => ({ count: 0, settled: Promise.resolve() }));
  }

  /** The time since the call began, in ms. */
  get waited(): number {
    return systemClock.now() - this.#start;
  }

  /** The remaining wait in ms; 0 or less once it has expired. */
  get remaining(): number {
    return this.settings.wait - this.waited;
  }

  /** Whether a statement of the call has succeeded. */
  get hasReply(): boolean {
    return this.#callsAtFirstReply !== undefined;
  }

  /** Whether a statement has timed out and is still in flight. Any further statement would queue behind it. */
  get hasTimedOut(): boolean {
    return this.#hasTimedOut;
  }

  /**
   * Runs `work` after the earlier calls on the connection. They would release each other's savepoints, and
   * pg deprecates a query on a busy client.
   *
   * A failure other than contention also fails the queued calls. The transaction has ended or is about to, and they
   * would continue in that of the connection's next user. Calls that arrived after the first reply are spared, because
   * they may come from that user.
   */
  afterOthers<T>(work: () => Promise<T>): Promise<T> {
    const queue = this.#queue;
    const number = (queue.count += 1);
    const call = queue.settled.then(async () => {
      if (queue.failure !== undefined && number <= queue.failure.upTo) throw queue.failure.error;
      try {
        return await work();
      } catch (error) {
        const upTo = this.#callsAtFirstReply ?? queue.count;
        if (!isLockError(error, LockErrorCode.Contended)) queue.failure = { error, upTo };
        throw error;
      }
    });
    queue.settled = call.catch(() => undefined);
    return call;
  }

  contended(key = this.key): LockContendedError {
    return new LockContendedError({ key, waited: this.waited });
  }

  /**
   * Runs a statement that returns no rows.
   *
   * @param wait the time in ms for which it may wait for a lock
   * @returns for an `UPDATE` on MySQL, the number of affected rows
   */
  async execute(text: string, wait = 0): Promise<unknown> {
    return await this.#bounded(this.session.execute(text), wait);
  }

  /** Runs a query, and returns its rows. */
  async all(text: string): Promise<readonly Row[]> {
    return rowsOf(await this.#bounded(this.session.query(text), 0), this.settings.callSite);
  }

  /** Runs a query that always has one row. */
  async one(text: string): Promise<Row> {
    const [row] = await this.all(text);
    if (row !== undefined) return row;
    throw optionError(
      this.settings.callSite,
      'tx returned no rows for a SELECT. It must return the rows from the server',
    );
  }

  /**
   * Rejects tables that cannot exclude callers: those with another engine than InnoDB, or with row-level security. It
   * checks each table once for a pool, or for a connection or an adapter whose pool is unknown.
   *
   * It creates none. On MySQL, DDL would commit the caller's transaction. Elsewhere, the table would be invisible to
   * others until the commit, and vanish with a rollback.
   *
   * @param check rejects for such a table, and otherwise resolves to whether the table exists
   * @param database the selected database, which can differ between the connections of a pool
   * @throws LockOptionsError naming the table and the fix
   */
  async checkTables(check: (name: string) => Promise<boolean>, database = ''): Promise<void> {
    const { settings, session } = this;
    const { set, tables, mode, fencing } = settings;
    const names = [
      ...(mode === 'row' ? [tables.lock] : []),
      ...(fencing && set.dialect === 'mysql' ? [tables.fence] : []),
      ...(set.feature === 'once' ? [set.tables.lock] : []),
    ];
    const known = checked.getOrInsertComputed(session.origin, () => new Set());
    for (const name of names) {
      const id = `${set.schema ?? database}.${name}`;
      if (!known.has(id) && (await check(name))) known.add(id);
    }
  }

  /** Rejects if there is no reply within `wait` plus `commandTimeout`. */
  async #bounded(reply: Promise<unknown>, wait: number): Promise<unknown> {
    const timeout = wait + this.settings.commandTimeout;
    const late = (): LockUnavailableError => {
      this.#hasTimedOut = true;
      return new LockUnavailableError(
        `"${this.key}": the database did not reply within ${Math.round(timeout)} ms. ` +
          'The state of the transaction is unknown: roll it back, or discard its connection.',
        { key: this.key },
      );
    };
    const result = await bounded(() => reply, { timeout, late });
    this.#callsAtFirstReply ??= this.#queue.count;
    return result;
  }
}

/** @throws LockOptionsError when a result is not an array of objects */
export function rowsOf(rows: unknown, callSite: string): readonly Row[] {
  if (Array.isArray(rows) && rows.every((row) => isObject(row) && !Array.isArray(row))) return rows as Row[];
  throw optionError(
    callSite,
    'tx returned the result of a SELECT in another form than expected. It must return an array of rows as objects',
  );
}
