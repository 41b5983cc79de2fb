import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { serverTableStore } from '../table/server-table.js';
import { readMysqlOptions, type MysqlSettings, type MysqlStoreOptions } from './mysql-options.js';
import { MysqlClientPool } from './mysql-pool.js';
import { MysqlSetup } from './mysql-setup.js';
import { MysqlTableDialect } from './mysql-table-dialect.js';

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
  const pool = new MysqlClientPool(settings);
  const setup = new MysqlSetup(settings, pool, 'locks');
  return serverTableStore(new MysqlTableDialect(setup, pool), pool, {
    ...settings,
    fastPollInterval: settings.pollInterval,
  });
}
