import { systemClock } from '../core/contract/index.js';
import { bounded } from '../core/deadline.js';
import { isLockError, LockContendedError, LockErrorCode, LockUnavailableError } from '../core/errors/index.js';
import { isObject, optionError } from '../core/options/index.js';
import type { TransactionExecutor } from '../sql-access/executor.js';
import type { Row } from '../sql-access/tables/declaration.js';
import type { TransactionLockSettings } from './transaction-options.js';

/**
 * The server-specific parts of a transaction lock. A dialect never rolls back, not even to a savepoint, because the
 * application may have sent statements in between. Where the server allows it, no statement starts the snapshot before
 * the grant, and with `ignoreSnapshot` none at all, because the application may take another lock.
 */
export interface TransactionLockDialect {
  /** The error codes that are not retryable. */
  readonly permanent: readonly unknown[];
  /**
   * Acquires the keys in order, verifies that a transaction was open throughout, and returns any fencing token.
   * @param name an SQL identifier that no other running call has, for its state in the session
   */
  acquire(lock: TransactionLock, name: string): Promise<bigint | undefined>;
  /**
   * Returns a string that is the same throughout the open transaction, and differs for every other, even on the same
   * connection. It writes nothing, so it works on a read-only server.
   */
  identify(lock: TransactionLock): Promise<string>;
}

/** What a call does besides locking, at no further round trip. */
export interface PiggybackedWork {
  /** Receives the transaction's identifier after the first statement. `false` ends the call there, without its lock. */
  readonly onIdentified?: ((transaction: string) => Promise<boolean>) | undefined;
  /**
   * PostgreSQL: runs the call's last query within a larger one, which starts after the grant, and returns its rows. The
   * column `held` is true if the call has succeeded.
   */
  readonly runLast?: (query: string) => Promise<readonly Row[]>;
}

/** The calls on one connection, numbered in arrival order. */
interface CallQueue {
  count: number;
  settled: Promise<unknown>;
  /** The latest failure, and the number of the last call that shares it. */
  failure?: { readonly error: unknown; readonly upTo: number };
}

const queues = new WeakMap<object, CallQueue>();

/** By the `origin` of the session. */
const checked = new WeakMap<object, Set<string>>();

/** The state of one `lockInTransaction()` call. */
export class TransactionLock {
  /** For errors: the key, or the first and the last of a list. */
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
    readonly piggybacked: PiggybackedWork = {},
  ) {
    this.key = (keys.length > 1 ? [keys[0], keys.at(-1)] : keys).join(' … ');
    this.#queue = queues.getOrInsertComputed(session.connection, () => ({ count: 0, settled: Promise.resolve() }));
  }

  /** In ms. */
  get waited(): number {
    return systemClock.now() - this.#start;
  }

  /** In ms; 0 or less once the wait has expired. */
  get remaining(): number {
    return this.settings.wait - this.waited;
  }

  get hasReply(): boolean {
    return this.#callsAtFirstReply !== undefined;
  }

  /** Whether a statement has timed out and is still in flight. Any further statement would queue behind it. */
  get hasTimedOut(): boolean {
    return this.#hasTimedOut;
  }

  /**
   * Runs `work` after the earlier calls on the connection. They would release each other's savepoints, and pg
   * deprecates a query on a busy client.
   *
   * A failure other than contention also fails the queued calls: the transaction has ended or is about to, and they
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
   * Runs a statement that returns no rows. On MySQL, it resolves to the number of affected rows.
   * @param wait the time in ms for which the statement may wait for a lock
   */
  async execute(text: string, wait = 0): Promise<unknown> {
    return await this.#bounded(this.session.execute(text), wait);
  }

  async all(text: string): Promise<readonly Row[]> {
    return rowsOf(await this.#bounded(this.session.query(text), 0), this.settings.callSite);
  }

  async one(text: string): Promise<Row> {
    const [row] = await this.all(text);
    if (row !== undefined) return row;
    throw optionError(
      this.settings.callSite,
      'tx returned no rows for a SELECT. It must return the rows from the server',
    );
  }

  /**
   * Rejects tables that cannot exclude callers: those that are not InnoDB, or have row-level security. Each is checked
   * once per pool. None is created: on MySQL, DDL would commit the transaction, and elsewhere the table would be
   * invisible until the commit.
   * @param check rejects for such a table, and otherwise resolves to whether the table exists
   * @param database the selected database, which can differ between the connections of a pool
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

export function rowsOf(rows: unknown, callSite: string): readonly Row[] {
  if (Array.isArray(rows) && rows.every((row) => isObject(row) && !Array.isArray(row))) return rows as Row[];
  throw optionError(
    callSite,
    'tx returned the result of a SELECT in another form than expected. It must return an array of rows as objects',
  );
}
