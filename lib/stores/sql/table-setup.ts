import type { StoreGuarantees } from '../../core/contract/index.js';
import type { RunSql, SqlPool } from './sql.connection.js';

/** What all locks in a server promise. */
export const SERVER_GUARANTEES = {
  ownership: true,
  fencing: 'global',
  // A replica that is promoted lacks what an asynchronous primary had not sent, and has no sessions.
  survivesFailover: false,
  reach: 'network',
} as const satisfies Partial<StoreGuarantees>;

/** Where the tables of a server are. The store's open() calls the methods, in this order. */
export interface TableSetup {
  /** Rejects where the store cannot work. */
  find(pool: SqlPool): Promise<void>;
  /** What creates what the store needs, one statement each. Repeatable, also by many processes at once. */
  readonly schema: readonly string[];
  /** Once all is made. Rejects with LockOptionsError when something is missing or may not be used. */
  probe(run: RunSql): Promise<void>;
}
