import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { serverStore } from '../locks/server-store.js';
import { postgresDatabase } from './postgres-database.js';
import { PostgresLocks } from './postgres-locks.js';
import { readPostgresOptions, type PostgresStoreOptions } from './postgres-options.js';

/**
 * Creates a lock store for PostgreSQL 12 or later. A lock is a lease in a table, and occupies no connection. Waiting
 * processes are notified in order. For a single transaction, use `lockInTransaction()` instead.
 *
 * Keys are compared exactly, whatever the collation. The table and `list()` show their first 1,000 characters. In an
 * encoding other than `UTF8` and `SQL_ASCII`, the table has escapes such as `\u8ba2`.
 *
 * Grants and renewals wait for the disk, even with `synchronous_commit = off`. Most releases do not, so after a server
 * crash a key can stay held for up to another minute, but never gets two holders. If the server's clock steps back, a
 * crashed waiter blocks its key for that much longer.
 *
 * @throws LockOptionsError when an option is invalid
 */
export function postgresStore(options: PostgresStoreOptions): LockStore {
  return duplicable(() => {
    const settings = readPostgresOptions(options);
    return serverStore(postgresDatabase(settings), {
      dialectOf: (names) => new PostgresLocks(names, settings.channel),
      wakeUp: 'push',
      pollInterval: settings.pollInterval,
      fastPollInterval: 20,
    });
  });
}
