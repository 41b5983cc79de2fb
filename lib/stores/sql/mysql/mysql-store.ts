import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { SessionStore } from '../session/session-store.js';
import { serverTableStore } from '../table/server-table.js';
import { MysqlNamedDialect } from './mysql-named-dialect.js';
import { readMysqlOptions, type MysqlSettings, type MysqlStoreOptions } from './mysql-options.js';
import { MysqlClientPool } from './mysql-pool.js';
import { MysqlRowDialect } from './mysql-row-dialect.js';
import { MysqlSetup } from './mysql-setup.js';
import { MysqlTableDialect } from './mysql-table-dialect.js';

/**
 * Creates a lock store for MySQL 8.0 or later, or MariaDB 10.6 or later. See {@link MysqlStoreOptions.mode} for the
 * modes.
 *
 * @throws LockOptionsError when an option is missing, unknown or out of range
 */
export function mysqlStore(options: MysqlStoreOptions): LockStore {
  return duplicable(() => createStore(readMysqlOptions(options)));
}

function createStore(settings: MysqlSettings): LockStore {
  const pool = new MysqlClientPool(settings);
  const setup = new MysqlSetup(settings, pool, 'locks');
  switch (settings.mode) {
    case 'table': {
      const timing = { ...settings, fastPollInterval: settings.pollInterval };
      return serverTableStore(new MysqlTableDialect(setup, pool), pool, timing);
    }
    case 'row':
      return new SessionStore(new MysqlRowDialect(setup, settings), pool, settings);
    case 'named':
      return new SessionStore(new MysqlNamedDialect(setup, settings), pool, settings);
  }
}
