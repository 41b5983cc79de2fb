import { duplicable, type LockStore } from '../../../core/contract/index.js';
import { serverStore } from '../locks/server-store.js';
import { mysqlDatabase } from './mysql-database.js';
import { MysqlLocks } from './mysql-locks.js';
import { readMysqlOptions, type MysqlSettings, type MysqlStoreOptions } from './mysql-options.js';

/**
 * Creates a lock store for MySQL 8.0 or later, or MariaDB 10.6 or later. A lock is a lease in a table, which expires by
 * the server's clock unless it is renewed. It occupies no connection, and survives a lost one. Waiting processes poll,
 * and are served in order. If the work is one transaction, use `lockInTransaction()` instead.
 *
 * Keys are compared exactly, whatever the collation. The table and `list()` show their first 1,000 characters. Up to
 * 128 concurrent releases share one statement. From 16 acquisitions on, up to 128 share three statements and one
 * commit. A row or a range that your own transaction has locked can delay other keys by up to `commandTimeout`.
 *
 * A server with `read_only` or `innodb_read_only` counts as demoted, even if the store's user may write there. It fails
 * the start-up after `startupTimeout`. After a switchover, waiters and new calls continue on the new primary. If a NAT
 * gateway drops every connection, one request fails, which a lease survives if its `ttl` is at least 3 ×
 * `commandTimeout`.
 *
 * The character set, the default engine, `auto_increment_increment` and `sql_safe_updates` do not matter.
 * `binlog_format` is checked only at start-up, so do not change it to `STATEMENT` while a store runs.
 *
 * If the clock steps back, a crashed holder or waiter blocks its key for longer, by the length of the step. Until the
 * clock has caught up, the fencing tokens of shared locks and permits increase only within each key.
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
