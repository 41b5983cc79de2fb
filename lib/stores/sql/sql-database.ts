import type { LockError } from '../../core/errors/index.js';
import type { LockTables } from '../../sql-access/table-names.js';
import type { ServerDdl } from '../../sql-access/tables/declaration.js';
import type { TableUser } from '../../sql-access/tables/table-errors.js';
import type { DataLossOptions, LossySetting } from '../common/data-loss.js';
import type { ClientPool, PoolSettings } from './pool/client-pool.js';
import type { RunSql } from './statement.js';
import type { TextCodec } from './text-codec.js';

/** The server-specific parts that lock stores and record stores share. */
export interface SqlDatabase {
  readonly name: 'postgres' | 'mysql';
  readonly settings: PoolSettings & DataLossOptions & { readonly tables: LockTables; readonly createTable: boolean };
  readonly pool: ClientPool;
  /** Absent if waiters can only poll. */
  readonly listener?: SqlListener | undefined;
  readonly ddl: ServerDdl;
  /** Finds the schema of the tables. Rejects if the server is unsuitable. */
  locate(run: RunSql, user: TableUser): Promise<Location>;
  /** Whether the statement was rolled back, and can be retried. */
  isConflict(error: unknown): boolean;
  /** The result contains no credentials. */
  toLockError(error: unknown, address: string): LockError;
}

export interface Location {
  /** The PostgreSQL schema or the MySQL database. */
  readonly schema: string;
  readonly role: string;
  readonly lossySettings: readonly LossySetting[];
  /** Absent if the tables can hold every character. */
  readonly codec?: TextCodec | undefined;
}

export interface SqlListener {
  /** Whether notifications currently arrive. */
  readonly live: boolean;
  onWarning: ((warning: string) => void) | undefined;
  onNotification: ((payload: string) => void) | undefined;
  /** Listens at least until the matching {@link removeWaiter}. Never throws. */
  addWaiter(): void;
  removeWaiter(): void;
  close(): void;
}
