import { duplicable, type RecordState, type RecordStore } from '../../../core/contract/index.js';
import { recordState } from '../../common/record-state.js';
import { hostClock } from './host-clock.js';
import { SqliteConnection } from './sqlite-connection.js';
import type { SqliteStatement } from './sqlite-driver.js';
import { plain, transactionsOf, type SqliteOperations } from './sqlite-operations.js';
import { readSqliteOptions, type SqliteSettings, type SqliteStoreOptions } from './sqlite-options.js';

/** The options of {@link sqliteRecords}. */
export type SqliteRecordsOptions = Pick<
  SqliteStoreOptions,
  'filename' | 'database' | 'driver' | 'table' | 'createTable' | 'commandTimeout' | 'journalMode'
>;

interface Row {
  readonly owner: string | null;
  readonly fingerprint: string;
  readonly response: string | null;
}

type Run = (name: keyof ReturnType<typeof sqlOf>, values: object) => { changes: number | bigint };

/** The prepared operations on the record table of one connection. */
interface Opened {
  readonly read: (key: string) => Row | undefined;
  readonly run: Run;
  readonly transaction: <T>(work: () => T) => T;
}

class SqliteRecords implements RecordStore {
  readonly name = 'sqlite';
  readonly #connection: SqliteConnection;
  readonly #opened = new WeakMap<SqliteOperations, Opened>();

  constructor(private readonly settings: SqliteSettings) {
    this.#connection = new SqliteConnection(settings, 'records');
  }

  async open(): Promise<void> {
    await this.#connection.open();
    await this.#use(() => undefined);
  }

  acquire(key: string, owner: string, fingerprint: string, ttl: number): Promise<RecordState> {
    return this.#use(({ read, run, transaction }) => {
      const seen = read(key);
      // Most duplicate requests find a record, and need no write transaction.
      if (seen && seen.owner !== owner) return stateOf(seen);
      return transaction((): RecordState => {
        const row = read(key);
        if (row && row.owner !== owner) return stateOf(row);
        run('sweep', {});
        run('take', { key, owner, fingerprint, ttl });
        return { state: 'acquired' };
      });
    });
  }

  complete(key: string, owner: string, response: unknown, ttl: number): Promise<boolean> {
    return this.#change('complete', { key, owner, response: JSON.stringify(response), ttl });
  }

  release(key: string, owner: string): Promise<boolean> {
    return this.#change('release', { key, owner });
  }

  extend(key: string, owner: string, ttl: number): Promise<boolean> {
    return this.#change('extend', { key, owner, ttl });
  }

  async close(): Promise<void> {
    this.#connection.close();
  }

  #change(...change: Parameters<Run>): Promise<boolean> {
    return this.#use(({ run }) => Number(run(...change).changes) > 0);
  }

  #use<T>(work: (opened: Opened) => T): Promise<T> {
    return this.#connection.run((session) => {
      const opened = this.#opened.get(session) ?? this.#prepare(session);
      this.#opened.set(session, opened);
      return work(opened);
    });
  }

  #prepare({ database }: SqliteOperations): Opened {
    const { tables } = this.settings;
    const now = hostClock(database, tables);
    const prepared = Object.entries(sqlOf(tables.record)).map(([name, text]) => [name, plain(database.prepare(text))]);
    const statements = Object.fromEntries(prepared) as Record<keyof ReturnType<typeof sqlOf>, SqliteStatement>;
    return {
      read: (key) => statements.read.get({ key, now: now() }) as Row | undefined,
      run: (name, values) => statements[name].run({ ...values, now: now() }),
      transaction: transactionsOf(database),
    };
  }
}

function stateOf({ owner, fingerprint, response }: Row): RecordState {
  return recordState(owner, fingerprint, response ?? 'null');
}

function sqlOf(table: string) {
  const live = 'key = @key AND owner = @owner AND expires_at > @now';
  return {
    read: `SELECT owner, fingerprint, response FROM "${table}" WHERE key = @key AND expires_at > @now`,
    take: `INSERT OR REPLACE INTO "${table}" (key, owner, fingerprint, response, expires_at) VALUES (@key, @owner, @fingerprint, NULL, @now + @ttl)`,
    complete: `UPDATE "${table}" SET owner = NULL, response = @response, expires_at = @now + @ttl WHERE ${live}`,
    release: `DELETE FROM "${table}" WHERE ${live}`,
    extend: `UPDATE "${table}" SET expires_at = @now + @ttl WHERE ${live}`,
    sweep: `DELETE FROM "${table}" WHERE key IN (SELECT key FROM "${table}" WHERE expires_at <= @now LIMIT 10)`,
  };
}

/**
 * Creates a store for idempotency records in an SQLite file, for the processes of one host.
 *
 * @param options the same as for `sqliteStore()`; the records are in the table `<table>_record`
 * @throws LockOptionsError when an option is missing, unknown or out of range
 */
export function sqliteRecords(options: SqliteRecordsOptions): RecordStore {
  return duplicable(() => new SqliteRecords(readSqliteOptions(options, 'sqliteRecords')));
}
