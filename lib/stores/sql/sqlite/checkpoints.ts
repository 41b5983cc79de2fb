import { statSync } from 'node:fs';
import { closeQuietly, type SqliteDatabase } from './sqlite-driver.js';

/** About the size at which SQLite runs its automatic checkpoint: 1,000 pages. */
const MAX_LOG_BYTES = 4 * 2 ** 20;

export function hasWalResetBug(database: SqliteDatabase): boolean {
  const { version } = database.prepare('SELECT sqlite_version() AS version').get({}) as { version: string };
  const [major = 0, minor = 0, patch = 0] = version.split('.').map(Number);
  return major * 1_000_000 + minor * 1_000 + patch < 3_051_003;
}

/**
 * Replaces SQLite's automatic checkpoints, which copy the write-ahead log into the database.
 *
 * Before 3.51.3, a checkpoint does not notice that another connection restarts the log meanwhile, and marks that
 * connection's commits as copied. They are then lost: https://sqlite.org/wal.html#walresetbug. An open read
 * transaction rules this out, and blocks no writer. If it reads from the log, the log cannot restart. If it does not,
 * the checkpoint cannot copy anything.
 */
export class Checkpoints {
  /** A connection cannot run a checkpoint within its own read transaction. */
  #reader: SqliteDatabase | undefined;

  constructor(
    private readonly database: SqliteDatabase,
    private readonly logPath: string,
    private readonly connect: () => SqliteDatabase,
  ) {
    // With the limit, a restart of the log shrinks its file, whose size then tells when a checkpoint is due.
    database.exec(`PRAGMA wal_autocheckpoint = 0; PRAGMA journal_size_limit = ${MAX_LOG_BYTES}`);
  }

  /** Never throws: as in SQLite, the next operation retries a failed checkpoint. */
  runIfDue(): void {
    try {
      if ((statSync(this.logPath, { throwIfNoEntry: false })?.size ?? 0) <= MAX_LOG_BYTES) return;
      const reader = (this.#reader ??= this.connect());
      reader.exec('BEGIN; PRAGMA schema_version');
      this.database.exec('PRAGMA wal_checkpoint(PASSIVE)');
      reader.exec('COMMIT');
    } catch {
      this.close();
    }
  }

  close(): void {
    closeQuietly(this.#reader);
    this.#reader = undefined;
  }
}
