import { duplicable, type RecordState, type RecordStore } from '../../../core/contract/index.js';
import { DEFAULT_TABLES, type LockTables } from '../../../sql-access/table-names.js';
import {
  acquired,
  EXPIRED_LEASE_RETENTION_MS,
  readRecordOptions,
  recordState,
  type LiveRecord,
} from '../../common/records.js';
import { hostClock } from './host-clock.js';
import { prepareAll, SqliteConnection, type Transaction } from './sqlite-connection.js';
import type { SqliteDatabase, SqliteStatement } from './sqlite-driver.js';
import { describeTable, readSqliteOptions, type SqliteStoreOptions } from './sqlite-options.js';

/** The options of {@link sqliteRecords}. */
export type SqliteRecordsOptions = Pick<
  SqliteStoreOptions,
  'filename' | 'database' | 'driver' | 'table' | 'createTable' | 'commandTimeout' | 'journalMode' | 'allowDataLoss'
>;

interface Row {
  readonly owner: string | null;
  readonly fingerprint: string;
  readonly response: string | null;
}

type StatementName = keyof ReturnType<typeof recordStatements>;

/**
 * Creates a store for idempotency records in an SQLite file, by default in the table `idempotency_record`. Each
 * completed record is flushed so that it outlasts a power failure, which blocks the event loop meanwhile.
 *
 * @throws LockOptionsError when an option is invalid
 */
export function sqliteRecords(options: SqliteRecordsOptions): RecordStore {
  return duplicable(() => createRecords(options));
}

function createRecords(options: SqliteRecordsOptions): RecordStore {
  const settings = readRecordOptions(readSqliteOptions, options, 'sqliteRecords', { table: DEFAULT_TABLES.records });
  const connection = new SqliteConnection(settings, 'records', RecordTable, (warning) => records.onWarning?.(warning));
  const change = (name: StatementName, values: object) => connection.run((table) => table.change(name, values));
  const records: RecordStore = {
    name: 'sqlite',
    description: describeTable(settings),
    open: () => connection.open(),
    acquire: (key, owner, fingerprint, ttl) => connection.run((table) => table.acquire(key, owner, fingerprint, ttl)),
    complete: (key, owner, response, ttl) =>
      connection.run((table) => table.complete({ key, owner, response: JSON.stringify(response), ttl })),
    release: (key, owner) => change('release', { key, owner }),
    extend: (key, owner, ttl) => change('extend', { key, owner, ttl }),
    inspect: (key) => connection.run((table) => table.inspect(key)),
    forget: (key) => change('forget', { key }),
    close: () => connection.close(),
  };
  return records;
}

class RecordTable {
  readonly #now: () => number;
  readonly #statements: Record<StatementName, SqliteStatement>;

  constructor(
    private readonly database: SqliteDatabase,
    tables: LockTables,
    private readonly transaction: Transaction,
  ) {
    this.#now = hostClock(database, tables.clock);
    this.#statements = prepareAll(database, recordStatements(tables.lock));
  }

  acquire(key: string, owner: string, fingerprint: string, ttl: number): RecordState {
    // Most duplicate requests find a record, and need no write transaction.
    return (
      this.inspect(key, owner) ??
      this.transaction((): RecordState => {
        const state = this.inspect(key, owner);
        if (state) return state;
        const isTakeover = this.#statements.leaseOfOther.get({ key, owner }) !== undefined;
        this.change('sweep', {});
        this.change('take', { key, owner, fingerprint, ttl });
        return acquired(isTakeover);
      })
    );
  }

  /** Waits for the disk, or a power failure would let the call run again. A lease ends with its process in any case. */
  complete(values: object): boolean {
    const { synchronous } = this.database.prepare('PRAGMA synchronous').get({}) as { synchronous: number };
    this.database.exec('PRAGMA synchronous = FULL');
    try {
      return this.change('complete', values);
    } finally {
      this.database.exec(`PRAGMA synchronous = ${synchronous}`);
    }
  }

  change(name: StatementName, values: object): boolean {
    return this.#statements[name].run({ ...values, now: this.#now() }).changes > 0;
  }

  /** Ignores the lease of `owner`. */
  inspect(key: string, owner?: string): LiveRecord | undefined {
    const row = this.#statements.read.get({ key, now: this.#now() }) as Row | undefined;
    if (row === undefined || row.owner === owner) return undefined;
    return recordState(row.owner, row.fingerprint, row.response);
  }
}

function recordStatements(table: string) {
  const live = 'key = @key AND owner = @owner AND expires_at > @now';
  return {
    read: `SELECT owner, fingerprint, response FROM "${table}" WHERE key = @key AND expires_at > @now`,
    leaseOfOther: `SELECT 1 FROM "${table}" WHERE key = @key AND owner <> @owner`,
    take: `INSERT OR REPLACE INTO "${table}" (key, owner, fingerprint, response, expires_at) VALUES (@key, @owner, @fingerprint, NULL, @now + @ttl)`,
    complete: `UPDATE "${table}" SET owner = NULL, response = @response, expires_at = @now + @ttl WHERE ${live}`,
    release: `DELETE FROM "${table}" WHERE ${live}`,
    extend: `UPDATE "${table}" SET expires_at = @now + @ttl WHERE ${live}`,
    forget: `DELETE FROM "${table}" WHERE key = @key AND expires_at > @now AND owner IS NULL AND response IS NOT NULL`,
    // Every acquisition sweeps, so this examines only ten rows instead of searching past retained leases.
    sweep: `
      DELETE FROM "${table}" WHERE key IN (SELECT key FROM "${table}" WHERE expires_at <= @now LIMIT 10)
      AND (owner IS NULL OR expires_at + ${EXPIRED_LEASE_RETENTION_MS} <= @now)`,
  };
}
