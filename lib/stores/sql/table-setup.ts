import type { StoreGuarantees } from '../../core/contract/index.js';
import type { RunSql, SqlPool } from './sql.connection.js';

/** The guarantees that all PostgreSQL and MySQL modes have in common. */
export const SERVER_GUARANTEES = {
  ownership: true,
  fencing: 'global',
  // A promoted replica has none of the old sessions, and lacks the writes that were not yet replicated.
  survivesFailover: false,
  reach: 'network',
} as const satisfies Partial<StoreGuarantees>;

/** Locates, creates and verifies the store's tables. The store's `open()` uses the members in this order. */
export interface TableSetup {
  /** Locates the tables. Rejects if the server is unsuitable. */
  find(pool: SqlPool): Promise<void>;
  /** The statements that create the tables. They are idempotent, and safe for several processes to run at once. */
  readonly schema: readonly string[];
  /** Verifies the tables. Rejects with LockOptionsError if an object or a privilege is missing. */
  probe(run: RunSql): Promise<void>;
}
