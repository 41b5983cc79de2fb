import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { SessionStore } from '../session/session-store.js';
import { serverTableStore } from '../table/server-table.js';
import { PostgresAdvisoryDialect } from './postgres-advisory-dialect.js';
import { PostgresListener } from './postgres-listener.js';
import { readPostgresOptions, type PostgresSettings, type PostgresStoreOptions } from './postgres-options.js';
import { PostgresClientPool } from './postgres-pool.js';
import { PostgresRowDialect } from './postgres-row-dialect.js';
import { PostgresSetup } from './postgres-setup.js';
import { PostgresTableDialect } from './postgres-table-dialect.js';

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
  return duplicable(() => createStore(readPostgresOptions(options)));
}

export function createStore(settings: PostgresSettings): LockStore {
  const pool = new PostgresClientPool(settings);
  const setup = new PostgresSetup(settings, 'locks');
  switch (settings.mode) {
    case 'table': {
      const push = settings.listens ? new PostgresListener(pool, settings) : undefined;
      const timing = { ...settings, fastPollInterval: 20 };
      return serverTableStore(new PostgresTableDialect(setup, settings), pool, timing, push);
    }
    case 'row':
      return new SessionStore(new PostgresRowDialect(setup, settings), pool, settings);
    case 'advisory':
      return new SessionStore(new PostgresAdvisoryDialect(setup, settings), pool, settings);
  }
}
