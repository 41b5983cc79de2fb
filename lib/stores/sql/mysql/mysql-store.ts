import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { SessionStore } from '../session/session-store.js';
import { serverTableStore } from '../table/server-table.js';
import { MysqlDriver } from './mysql-driver.js';
import { readMysqlOptions, type MysqlStoreOptions } from './mysql-options.js';
import { MysqlSetup } from './mysql-setup.js';
import { NamedDialect } from './named-dialect.js';
import { MysqlRowDialect } from './row-dialect.js';
import { LeaseDialect } from './table-dialect.js';

/**
 * Creates a lock store for MySQL 8.0 or later, or MariaDB 10.6 or later. See {@link MysqlStoreOptions.mode} for the
 * modes.
 *
 * @throws LockOptionsError when an option is missing, unknown or out of range
 */
export function mysqlStore(options: MysqlStoreOptions): LockStore {
  return duplicable(() => createStore(options));
}

function createStore(options: MysqlStoreOptions): LockStore {
  const settings = readMysqlOptions(options);
  const driver = new MysqlDriver(settings);
  const setup = new MysqlSetup(settings, driver);
  switch (settings.mode) {
    case 'table': {
      const timing = { ...settings, fastPollInterval: settings.pollInterval };
      return serverTableStore(new LeaseDialect(setup, driver), driver, timing);
    }
    case 'row':
      return new SessionStore(new MysqlRowDialect(setup, settings), driver, settings);
    case 'named':
      return new SessionStore(new NamedDialect(setup, settings), driver, settings);
  }
}
