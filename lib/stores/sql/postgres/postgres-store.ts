import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { serverStore } from '../locks/server-store.js';
import { postgresDatabase } from './postgres-database.js';
import { PostgresLocks } from './postgres-locks.js';
import { readPostgresOptions, type PostgresSettings, type PostgresStoreOptions } from './postgres-options.js';

/**
 * Creates a lock store for PostgreSQL 12 or later. A lock is a lease in a table, which expires by the server's clock
 * unless it is renewed. It occupies no connection, works through a pooler, and survives a lost connection. Waiting
 * processes are served in order and woken by NOTIFY. If the work is one transaction, use `lockInTransaction()` instead.
 *
 * All keys of a table share one counter. A fencing token is the greater of the last token plus one and the server clock
 * in µs, so tokens also increase after a failover that has lost writes.
 *
 * The store detects a pooler by itself, and leaves no state on its shared connections. It reconnects when its server
 * has become a replica, or has `default_transaction_read_only` enabled.
 *
 * Keys are compared exactly, whatever the collation. The table and `list()` show their first 1,000 characters. Up to
 * 128 concurrent acquisitions share one statement and one commit, and so do releases. Do not edit the tables in an open
 * transaction, because calls for those keys fail until it ends.
 *
 * A release does not wait for the disk or a standby. After a crash of the server, its key can therefore stay held for
 * the rest of its `ttl`, but never gets two holders. `forceRelease()` and the release of a lease with more than a
 * minute left do wait.
 *
 * The default isolation level, the date and string formats and the session timeouts do not matter. These settings do:
 *
 * - `fsync = off` without a synchronous standby, or an `UNLOGGED` table, fails the start-up: see `allowDataLoss`. So
 *   does a read-only server, after `startupTimeout`.
 * - With `synchronous_commit = off`, the statements that grant, renew or complete a record commit as with `on`. Other
 *   statements and sessions are not affected.
 * - With `synchronous_standby_names`, each grant and renewal waits for a replica, so calls time out while that is down.
 *   Their rows can still be saved, so a key can appear to be held. Require only one of two replicas:
 *   `ANY 1 (replica1, replica2)`.
 * - A publication `FOR ALL TABLES` stops replicating if the receiving database lacks the tables. Create them there
 *   first.
 * - In an encoding other than `UTF8` and `SQL_ASCII`, a backslash and the characters outside ASCII are stored as
 *   escapes such as `\u8ba2`, except for letters such as `é` in `LATIN1` and `WIN1252`. Search the table for the
 *   escaped form, and double its backslashes for `LIKE`. Rows written by version 0.1.0 of this package have no escapes.
 *   The tables of `lockInTransaction()` and `onceInTransaction()` show the bytes of a key in octal.
 * - If the clock steps back, a crashed waiter can block a free key for the length of the step.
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
