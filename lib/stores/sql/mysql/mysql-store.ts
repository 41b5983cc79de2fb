import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { serverStore } from '../locks/server-store.js';
import { MysqlLocks } from './mysql-locks.js';
import { readMysqlOptions, type MysqlSettings, type MysqlStoreOptions } from './mysql-options.js';
import { mysqlDatabase } from './mysql-database.js';

/**
 * Creates a lock store for MySQL 8.0 or later, or MariaDB 10.6 or later. A lock is a lease in a table, which expires by
 * the server's clock unless it is renewed. It occupies no connection, and survives a lost one. Waiting processes poll,
 * and are served in order. If the work is one transaction, use `lockInTransaction()` instead.
 *
 * @throws LockOptionsError when an option is missing, unknown or out of range
 */
export function mysqlStore(options: MysqlStoreOptions): LockStore {
  return duplicable(() => createStore(readMysqlOptions(options)));
}

function createStore(settings: MysqlSettings): LockStore {
  const database = mysqlDatabase(settings);
  return serverStore(database, {
    dialectOf: (names) => new MysqlLocks(names, database.pool.prepared),
    wakeUp: 'poll',
    pollInterval: settings.pollInterval,
    fastPollInterval: settings.pollInterval,
  });
}
