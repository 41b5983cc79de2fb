import { realpathSync, statSync } from 'node:fs';
import { detailOf, isLockError, LockErrorCode, LockOptionsError, LockStoreError } from '../../../core/errors/index.js';
import type { LockTables } from '../../../sql-access/table-names.js';
import { sqliteDdl, sqliteFault } from '../../../sql-access/tables/sqlite-ddl.js';
import { tableError } from '../../../sql-access/tables/table-errors.js';
import { unlessAborted } from '../../../utils/cancellation.js';
import { sleep, systemClock } from '../../../utils/clock.js';
import { Lifecycle } from '../../common/lifecycle.js';
import { checkRecreation } from '../dropped-tables.js';
import { Checkpoints, hasWalResetBug } from './checkpoints.js';
import {
  closeQuietly,
  loadDriver,
  type SqliteDatabase,
  type SqliteDriver,
  type SqliteStatement,
} from './sqlite-driver.js';
import { isBusy, resultCode, toLockError, whyNotOpened } from './sqlite-errors.js';
import type { SqliteSettings } from './sqlite-options.js';

/** Keeps a transaction from blocking other processes for more than about 2 ms. */
const MAX_BATCH_SIZE = 128;

/** A nested call joins the open transaction, so its error must not be caught within that one. */
export type Transaction = <T>(work: () => T) => T;

/** Instantiated for each new connection, within a transaction. */
type TableClass<Table> = new (database: SqliteDatabase, tables: LockTables, transaction: Transaction) => Table;

interface Connected<Table> {
  readonly database: SqliteDatabase;
  readonly checkpoints: Checkpoints | undefined;
  readonly file: string | undefined;
  readonly table: Table;
  readonly transaction: Transaction;
}

interface Batch<Table> {
  readonly operations: ((table: Table) => unknown)[];
  readonly results: Promise<unknown[]>;
}

/**
 * The store's own connection. It is reopened after a failure, or when the file was replaced, because the old file would
 * not exclude processes that open the new one.
 */
export class SqliteConnection<Table> {
  readonly #lifecycle = new Lifecycle<SqliteDriver>({
    name: 'sqlite',
    open: ({ signal }) => unlessAborted(this.#open(), signal),
    dispose: async () => this.#disconnect(),
  });
  #connected: Connected<Table> | undefined;
  #reconnecting: Promise<void> | undefined;
  /** The batch that has not started yet. */
  #batch: Batch<Table> | undefined;

  constructor(
    private readonly settings: SqliteSettings,
    private readonly feature: 'locks' | 'records',
    private readonly Table: TableClass<Table>,
    private readonly warn: (warning: string) => void,
  ) {}

  findWriteAheadLog(): string {
    return `${realpathSync(this.settings.filename)}-wal`;
  }

  open(): Promise<void> {
    return this.#lifecycle.open();
  }

  run<T>(work: (table: Table) => T): Promise<T> {
    return this.#runOrRestore(({ table }) => work(table));
  }

  /**
   * Shares one transaction with other writes of this tick, because a commit costs more than a lock's statements. SQLite
   * locks the whole file, so no key can hold up the others.
   */
  write<T>(work: (table: Table) => T): Promise<T> {
    const { operations, results } = (this.#batch ??= this.#openBatch());
    const index = operations.push(work) - 1;
    if (operations.length === MAX_BATCH_SIZE) this.#batch = undefined;
    return results.then((values) => values[index] as T);
  }

  /** Returns `undefined` if the database is busy or closed, or the operation fails. */
  tryNow<T>(work: (table: Table) => T): T | undefined {
    try {
      return this.#connected && work(this.#connected.table);
    } catch (error) {
      if (!isBusy(error)) this.#disconnect();
      return undefined;
    }
  }

  close(): Promise<void> {
    return this.#lifecycle.close();
  }

  async #open(): Promise<SqliteDriver> {
    const Driver = await loadDriver(this.settings.driver);
    await this.#connect(Driver);
    return Driver;
  }

  #openBatch(): Batch<Table> {
    const operations: Batch<Table>['operations'] = [];
    const close = (): void => {
      if (this.#batch?.operations === operations) this.#batch = undefined;
    };
    const results = this.#runOrRestore(({ table, transaction }) => {
      close();
      const runAll = (): unknown[] => operations.map((work) => work(table));
      return operations.length === 1 ? runAll() : transaction(runAll);
    });
    // Without a connection, the batch fails before it starts.
    results.catch(close);
    return { operations, results };
  }

  async #runOrRestore<T>(work: (connected: Connected<Table>) => T): Promise<T> {
    try {
      return await this.#run(work);
    } catch (error) {
      if (!isLockError(error, LockErrorCode.Store) || faultOf(error.cause) === undefined) throw error;
      // A new connection restores the tables, or explains why it cannot.
      return this.#run(work);
    }
  }

  async #run<T>(work: (connected: Connected<Table>) => T): Promise<T> {
    const { filename, commandTimeout } = this.settings;
    try {
      await this.#ensureConnected();
      // Before the operation, so that it takes no time from a new lease.
      this.#connected?.checkpoints?.runIfDue();
      const onTable = (): T => {
        // The connection may have been closed between retries.
        if (this.#connected === undefined)
          throw new LockStoreError('The SQLite lock store was closed during the operation');
        return work(this.#connected);
      };
      return await retryWhileBusy(onTable, commandTimeout, filename);
    } catch (error) {
      if (resultCode(error) !== undefined) this.#disconnect();
      // For a running application, a problem with the tables is an outage.
      if (isLockError(error, LockErrorCode.Options)) throw new LockStoreError(error.message, { retryable: false });
      throw toLockError(error, filename);
    }
  }

  async #ensureConnected(): Promise<void> {
    const Driver = this.#lifecycle.get();
    if (this.#connected && this.#connected.file !== identityOf(this.settings.filename)) this.#disconnect();
    if (this.#connected) return;
    await (this.#reconnecting ??= this.#connect(Driver).finally(() => (this.#reconnecting = undefined)));
  }

  async #connect(Driver: SqliteDriver): Promise<void> {
    const { filename, commandTimeout } = this.settings;
    const problem = whyNotOpened(filename);
    if (problem !== undefined) throw new LockStoreError(problem, { retryable: false });
    let database: SqliteDatabase | undefined;
    try {
      const connect = (): SqliteDatabase => new Driver(filename, { timeout: 0 });
      const opened = (database = connect());
      // Another process that is starting may lock the file at any step.
      const step = <T>(work: () => T) => retryWhileBusy(work, commandTimeout, filename);
      await step(() => this.#configure(opened));
      const checkpoints = await step(() =>
        hasWalResetBug(opened) ? new Checkpoints(opened, this.findWriteAheadLog(), connect) : undefined,
      );
      const transaction = await step(() => transactionsOf(opened));
      const table = await step(() => this.#prepare(opened, transaction));
      this.#lifecycle.signal.throwIfAborted();
      this.#connected = { database, checkpoints, file: identityOf(filename), table, transaction };
    } catch (error) {
      closeQuietly(database);
      throw toLockError(error, filename);
    }
  }

  #configure(database: SqliteDatabase): void {
    // SQLite's busy handler would block the event loop.
    database.exec('PRAGMA busy_timeout = 0');
    const { clock } = database.prepare(`SELECT unixepoch('subsec') AS clock`).get({}) as { clock: number | null };
    if (clock === null)
      throw new LockOptionsError(`sqliteStore: the driver's SQLite is older than 3.42. Upgrade the driver.`);
    const wanted = this.settings.journalMode === 'wal' ? ' = WAL' : '';
    const { journal_mode: mode } = database.prepare(`PRAGMA journal_mode${wanted}`).get({}) as { journal_mode: string };
    if (wanted && mode !== 'wal') {
      throw new LockOptionsError(
        `sqliteStore: ${this.settings.filename} cannot be switched to write-ahead logging (it stays in mode ` +
          `'${mode}'). Set journalMode: 'keep'.`,
      );
    }
    // Skips the fsync at each commit. A process crash loses nothing. A power failure may lose the last commits, but it
    // also ends all holders and waiters, and fencing tokens follow the clock. Outside WAL mode, this could corrupt the
    // file. A completed record has to outlast a power failure, and is flushed.
    if (mode === 'wal') database.exec('PRAGMA synchronous = NORMAL');
  }

  #prepare(database: SqliteDatabase, transaction: Transaction): Table {
    const { filename, tables, createTable } = this.settings;
    const set = { dialect: 'sqlite', feature: this.feature, tables } as const;
    const objects = sqliteDdl.objects(set);
    const user = { callSite: this.feature === 'locks' ? 'sqliteStore' : 'sqliteRecords', set };
    try {
      const prepared = transaction(() => {
        const isRunning = this.#lifecycle.current !== undefined;
        const names =
          isRunning && createTable ? objects.map(({ name }) => name).filter((name) => !hasTable(database, name)) : [];
        const description = `${names.map((name) => `"${name}"`).join(', ')} in ${filename}`;
        const warning = names.length > 0 && checkRecreation(user, { names, description }, this.settings);
        // In the same transaction, so that nothing is created if an unrelated table has the same name.
        if (createTable) for (const text of sqliteDdl.create(set, objects)) database.exec(text);
        for (const { name, columns } of objects)
          database.prepare(`SELECT ${Object.keys(columns).join()} FROM "${name}"`);
        return { table: new this.Table(database, tables, transaction), warning };
      });
      if (prepared.warning) this.warn(prepared.warning);
      return prepared.table;
    } catch (error) {
      if (resultCode(error) !== 'SQLITE_ERROR') throw error;
      const problem = `cannot use the tables of "${tables.lock}" in ${filename}: ${detailOf(error)}`;
      throw tableError(user, faultOf(error) ?? 'mismatch', problem, error);
    }
  }

  #disconnect(): void {
    this.#connected?.checkpoints?.close();
    closeQuietly(this.#connected?.database);
    this.#connected = undefined;
  }
}

export function prepareAll<Name extends string>(
  database: SqliteDatabase,
  texts: Readonly<Record<Name, string>>,
): Record<Name, SqliteStatement> {
  const statements = Object.entries<string>(texts).map(([name, text]) => {
    const statement = database.prepare(text);
    statement.safeIntegers?.(false);
    statement.setReadBigInts?.(false);
    statement.setReturnArrays?.(false);
    return [name, statement];
  });
  return Object.fromEntries(statements) as Record<Name, SqliteStatement>;
}

function transactionsOf(database: SqliteDatabase): Transaction {
  // IMMEDIATE, because upgrading a read transaction to a write transaction can fail.
  const begin = database.prepare('BEGIN IMMEDIATE');
  const commit = database.prepare('COMMIT');
  const rollback = database.prepare('ROLLBACK');
  let isOpen = false;
  return (work) => {
    if (isOpen) return work();
    begin.run({});
    isOpen = true;
    try {
      const result = work();
      commit.run({});
      return result;
    } catch (error) {
      try {
        rollback.run({});
      } catch {
        // Some errors roll back automatically.
      }
      throw error;
    } finally {
      isOpen = false;
    }
  };
}

function hasTable(database: SqliteDatabase, name: string): boolean {
  return database.prepare('SELECT 1 FROM pragma_table_info(@name)').get({ name }) !== undefined;
}

const faultOf = (error: unknown) => sqliteFault((text) => detailOf(error).includes(text));

// Uses stat only, because opening and closing the file would drop SQLite's POSIX locks on it.
function identityOf(filename: string): string | undefined {
  const stat = statSync(filename, { bigint: true, throwIfNoEntry: false });
  return stat && `${stat.dev}:${stat.ino}`;
}

/** Replaces SQLite's blocking busy handler. A write takes tens of microseconds, so the first retry usually succeeds. */
export async function retryWhileBusy<T>(work: () => T, timeout: number, filename: string): Promise<T> {
  const start = performance.now();
  for (let attempts = 0; ; attempts += 1) {
    try {
      return work();
    } catch (error) {
      if (!isBusy(error)) throw error;
      const waited = performance.now() - start;
      if (waited >= timeout) {
        throw new LockStoreError(
          `The lock database ${filename} is kept locked by another connection; gave up after ${Math.round(waited)} ms`,
          { cause: error },
        );
      }
      // This timer keeps the process alive, so that it cannot exit with a release pending.
      await (attempts < 2
        ? new Promise((resolve) => setImmediate(resolve))
        : sleep(systemClock, 1 + Math.random() * 4));
    }
  }
}
