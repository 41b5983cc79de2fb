import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { serverStore } from '../locks/server-store.js';
import { mysqlDatabase } from './mysql-database.js';
import { MysqlLocks } from './mysql-locks.js';
import { readMysqlOptions, type MysqlStoreOptions } from './mysql-options.js';

/**
 * Creates a lock store for MySQL 8.0 or MariaDB 10.6, or later. A lock is a lease in a table, and occupies no
 * connection. Waiting processes poll, and are served in order. If the work is one transaction, use
 * `lockInTransaction()` instead.
 *
 * Keys are compared exactly, whatever the collation. The table and `list()` show their first 1,000 characters. A server
 * with `read_only` or `innodb_read_only` counts as demoted, even if the store's user may write there.
 *
 * If the server's clock steps back, a crashed holder or waiter blocks its key for that much longer. Until the clock
 * catches up, the fencing tokens of shared locks and permits increase only within each key.
 *
 * @throws LockOptionsError when an option is invalid
 */
export function mysqlStore(options: MysqlStoreOptions): LockStore {
  return duplicable(() => {
    const settings = readMysqlOptions(options);
    const database = mysqlDatabase(settings);
    return serverStore(database, {
      dialectOf: (names) => new MysqlLocks(names, database.pool.prepared),
      wakeUp: 'poll',
      pollInterval: settings.pollInterval,
      fastPollInterval: settings.pollInterval,
    });
  });
}
