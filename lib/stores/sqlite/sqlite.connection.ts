import { realpathSync, statSync } from 'node:fs';
import { LockOptionsError, LockUnavailableError } from '../../core/errors/index.js';
import { closedError } from '../shared/store-state.js';
import { loadDriver, type SqliteDatabase } from './sqlite.driver.js';
import { isBusy, resultCode, toLockError, whyNotOpened } from './sqlite.errors.js';
import { SqliteOperations, transactionsOf } from './sqlite.operations.js';
import type { SqliteSettings } from './sqlite.options.js';
import { schemaOf } from './sqlite.schema.js';

/**
 * The store's own connection: opened at the first use, and again after it failed or after the file was replaced.
 * A process that went on with a file that has been moved or removed would share no lock with those that open the new one.
 */
export class SqliteConnection {
  #session: SqliteOperations | undefined;
  #file: string | undefined;
  #opening: Promise<void> | undefined;
  #closed = false;

  constructor(private readonly settings: SqliteSettings) {}

  async open(): Promise<void> {
    this.#closed = false;
    await this.#ready();
  }

  /** Runs one operation, past whatever other connections are doing, within the command timeout. */
  async run<T>(work: (session: SqliteOperations) => T): Promise<T> {
    const { filename, commandTimeout } = this.settings;
    try {
      await this.#ready();
      const onSession = (): T => {
        // It may have been closed while this waited for its turn.
        if (this.#session === undefined) throw new LockUnavailableError('The SQLite lock store was closed meanwhile');
        return work(this.#session);
      };
      return await retryWhileBusy(onSession, commandTimeout, filename);
    } catch (error) {
      if (resultCode(error) !== undefined) this.#drop();
      throw toLockError(error, filename);
    }
  }

  /** Runs one operation once, if that is possible at this moment. */
  tryNow<T>(work: (session: SqliteOperations) => T): T | undefined {
    try {
      return this.#session && work(this.#session);
    } catch (error) {
      if (!isBusy(error)) this.#drop();
      return undefined;
    }
  }

  close(): void {
    this.#closed = true;
    this.#drop();
  }

  /** Where writers log their changes; in another journal mode there is no such file. */
  get writeAheadLog(): string {
    return `${realpathSync(this.settings.filename)}-wal`;
  }

  async #ready(): Promise<void> {
    if (this.#closed) throw closedError('sqlite');
    if (this.#session !== undefined && this.#file !== identityOf(this.settings.filename)) this.#drop();
    if (this.#session !== undefined) return;
    this.#opening ??= this.#connect().finally(() => {
      this.#opening = undefined;
    });
    await this.#opening;
  }

  async #connect(): Promise<void> {
    const { filename, commandTimeout } = this.settings;
    const Driver = await loadDriver(this.settings.driver);
    const problem = whyNotOpened(filename);
    if (problem !== undefined) throw new LockUnavailableError(problem, { retryable: false });
    let database: SqliteDatabase | undefined;
    try {
      const opened = (database = new Driver(filename, { timeout: 0 }));
      // Each step may meet another process that is just doing the same.
      const step = <T>(work: () => T) => retryWhileBusy(work, commandTimeout, filename);
      await step(() => this.#configure(opened));
      const session = await step(() => this.#prepare(opened));
      if (this.#closed) throw closedError('sqlite');
      this.#file = identityOf(filename);
      this.#session = session;
    } catch (error) {
      closeQuietly(database);
      throw toLockError(error, filename);
    }
  }

  #configure(database: SqliteDatabase): void {
    // SQLite's own waiting blocks the thread, and with it the event loop.
    database.exec('PRAGMA busy_timeout = 0');
    const { clock } = database.prepare(`SELECT unixepoch('subsec') AS clock`).get({}) as { clock: number | null };
    if (clock === null) throw new LockOptionsError(`sqliteStore: the driver's SQLite is older than 3.42.`);
    const wanted = this.settings.journalMode === 'wal' ? ' = WAL' : '';
    const { journal_mode: mode } = database.prepare(`PRAGMA journal_mode${wanted}`).get({}) as { journal_mode: string };
    if (wanted && mode !== 'wal') {
      throw new LockOptionsError(
        `sqliteStore: ${this.settings.filename} cannot be switched to write-ahead logging (it stays in mode ` +
          `'${mode}'). Use a local disk, or set journalMode: 'keep'.`,
      );
    }
    // No flush to the disk at each commit. A crash of processes loses nothing; a power cut may lose the last commits, but
    // ends every process that held or waited, and the fence goes by the clock. Outside of WAL this could corrupt the file.
    if (mode === 'wal') database.exec('PRAGMA synchronous = NORMAL');
  }

  #prepare(database: SqliteDatabase): SqliteOperations {
    const { filename, tables, createTable } = this.settings;
    try {
      const transaction = transactionsOf(database);
      return transaction(() => {
        // In the same transaction: nothing is left behind where another table has the name.
        if (createTable) database.exec(schemaOf(tables));
        return new SqliteOperations(database, tables, transaction);
      });
    } catch (error) {
      if (resultCode(error) !== 'SQLITE_ERROR') throw error;
      throw new LockOptionsError(
        `sqliteStore: the table "${tables.lock}" in ${filename} is missing or is not a lock table ` +
          `(${(error as Error).message}). Create it by sqliteSchema(), set createTable: true, or name another table.`,
        error,
      );
    }
  }

  #drop(): void {
    closeQuietly(this.#session?.database);
    this.#session = undefined;
  }
}

// A look at the directory entry only: opening and closing the file here would drop SQLite's locks on it.
function identityOf(filename: string): string | undefined {
  const stat = statSync(filename, { bigint: true, throwIfNoEntry: false });
  return stat && `${stat.dev}:${stat.ino}`;
}

function closeQuietly(database: SqliteDatabase | undefined): void {
  try {
    database?.close();
  } catch {
    // Nothing that anybody could do about it.
  }
}

/**
 * Runs `work` until no other connection is in its way. SQLite's own busy handler is off, since it sleeps on the event
 * loop's thread; a write takes some ten microseconds, so that the next try mostly gets through.
 *
 * @param timeout ms after which the file counts as unavailable
 */
export async function retryWhileBusy<T>(work: () => T, timeout: number, filename: string): Promise<T> {
  const start = performance.now();
  for (let tries = 0; ; tries += 1) {
    try {
      return work();
    } catch (error) {
      if (!isBusy(error)) throw error;
      const waited = performance.now() - start;
      if (waited >= timeout) {
        throw new LockUnavailableError(
          `The lock database ${filename} is kept locked by another connection; gave up after ${Math.round(waited)} ms`,
          { cause: error },
        );
      }
      // Keeps the process alive: a release must not be forgotten because nothing else is left to do.
      await new Promise((resolve) => (tries < 2 ? setImmediate(resolve) : setTimeout(resolve, 1 + Math.random() * 4)));
    }
  }
}
