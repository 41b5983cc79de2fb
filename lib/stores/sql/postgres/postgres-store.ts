import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { SessionStore } from '../session/session-store.js';
import { serverTableStore } from '../table/server-table.js';
import { AdvisoryDialect } from './advisory-dialect.js';
import { PgListener } from './postgres-listener.js';
import { readPostgresOptions, type PostgresSettings, type PostgresStoreOptions } from './postgres-options.js';
import { PgSessions } from './postgres-pool.js';
import { PostgresRowDialect } from './row-dialect.js';
import { PostgresTableDialect } from './table-dialect.js';

/**
 * Creates a lock store for PostgreSQL 12 or later, in one of three modes.
 *
 * - `table` (default): a row with an expiry, renewed while the lock is held. It needs no dedicated session, works
 *   through any pooler, and survives a lost connection. Waiting processes are served in order and woken by NOTIFY.
 * - `row`: a row locked by `SELECT … FOR UPDATE` on a dedicated session. It is released as soon as that session ends.
 * - `advisory`: `pg_advisory_lock`. Held locks share sessions; each wait uses its own.
 *
 * `row` and `advisory` are rejected behind transaction pooling. In all modes a fencing token is the greater of the last
 * token plus one and the server clock in µs, so tokens also increase after a failover that has lost writes.
 *
 * @example
 * ```ts
 * LockModule.forRoot({ store: postgresStore({ pool }) })
 * ```
 * @throws LockOptionsError when an option is missing, unknown or out of range
 */
export function postgresStore(options: PostgresStoreOptions): LockStore {
  return duplicable(() => storeOf(readPostgresOptions(options)));
}

export function storeOf(settings: PostgresSettings): LockStore {
  const sessions = new PgSessions(settings);
  if (settings.mode === 'table') {
    const push = settings.listens ? new PgListener(sessions, settings) : undefined;
    const timing = { ...settings, fastPollInterval: 20 };
    return serverTableStore(new PostgresTableDialect(settings), sessions, timing, push);
  }
  const Dialect = settings.mode === 'row' ? PostgresRowDialect : AdvisoryDialect;
  return new SessionStore(new Dialect(settings), sessions, settings);
}
