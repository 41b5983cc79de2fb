import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { serverStore } from '../locks/server-store.js';
import { PostgresLocks } from './postgres-locks.js';
import { readPostgresOptions, type PostgresSettings, type PostgresStoreOptions } from './postgres-options.js';
import { postgresDatabase } from './postgres-database.js';

/**
 * Creates a lock store for PostgreSQL 12 or later. A lock is a lease in a table, which expires by the server's clock
 * unless it is renewed. It occupies no connection, works through a pooler, and survives a lost connection. Waiting
 * processes are served in order and woken by NOTIFY. If the work is one transaction, use `lockInTransaction()` instead.
 *
 * A fencing token is the greater of the last token plus one and the server clock in µs, so tokens also increase after a
 * failover that has lost writes.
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

function createStore(settings: PostgresSettings): LockStore {
  return serverStore(postgresDatabase(settings), {
    dialectOf: (names) => new PostgresLocks(names, settings.channel),
    wakeUp: 'push',
    pollInterval: settings.pollInterval,
    fastPollInterval: 20,
  });
}
