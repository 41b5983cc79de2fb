import type { LockError } from '../../core/errors/index.js';
import type { LockTables } from '../../sql-access/table-names.js';
import type { ServerDdl } from '../../sql-access/tables/declaration.js';
import type { TableUser } from '../../sql-access/tables/table-errors.js';
import type { DataLossOptions, LossySetting } from '../common/data-loss.js';
import type { ClientPool, PoolSettings } from './pool/client-pool.js';
import type { RunSql } from './statement.js';
import type { TextCodec } from './text-codec.js';

/** A PostgreSQL or MySQL database, as one lock store or one record store uses it. */
export interface SqlDatabase {
  readonly name: 'postgres' | 'mysql';
  readonly settings: PoolSettings & DataLossOptions & { readonly tables: LockTables; readonly createTable: boolean };
  readonly pool: ClientPool;
  /** Absent if waiters can only poll. */
  readonly listener?: SqlListener | undefined;
  readonly ddl: ServerDdl;
  /** Finds the schema of the tables, and checks the server's settings. Rejects if the server is unsuitable. */
  locate(run: RunSql, user: TableUser): Promise<Location>;
  /** Whether the statement was rolled back by a deadlock or a serialization failure, and can be retried. */
  isConflict(error: unknown): boolean;
  /** Converts a driver error to a `LockError` without credentials. A `LockError` is returned unchanged. */
  toLockError(error: unknown, address: string): LockError;
}

/** Where the tables are, who uses them, whether their writes are durable, and which text they can hold. */
export interface Location {
  /** The PostgreSQL schema or the MySQL database. */
  readonly schema: string;
  readonly role: string;
  readonly lossySettings: readonly LossySetting[];
  /** Absent if the tables can hold every character. */
  readonly codec?: TextCodec | undefined;
}

/** Receives the notifications that wake waiters. */
export interface SqlListener {
  /** Whether notifications currently arrive, so that waiters can poll rarely. */
  readonly live: boolean;
  /** Called when notifications stop although the server replies, and when they resume. */
  onWarning: ((warning: string) => void) | undefined;
  onNotification: ((payload: string) => void) | undefined;
  /** Listens at least until the matching {@link removeWaiter}. Never throws. */
  addWaiter(): void;
  removeWaiter(): void;
  close(): void;
}
