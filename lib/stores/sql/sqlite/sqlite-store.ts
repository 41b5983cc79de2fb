import { duplicable, type LockStore, type StoreGuarantees } from '../../../core/contract/index.js';
import type { LockTable } from '../locks/lock-table.js';
import { SqlStore } from '../locks/sql-store.js';
import { SqliteConnection } from './sqlite-connection.js';
import { describeTable, readSqliteOptions, type SqliteSettings, type SqliteStoreOptions } from './sqlite-options.js';
import { SqliteTable } from './sqlite-table.js';
import { WalWatcher } from './wal-watcher.js';

const GUARANTEES: StoreGuarantees = {
  ownership: true,
  fencing: 'global',
  survivesFailover: false,
  fifo: true,
  reach: 'host',
  expiry: 'lease',
  wakeUp: 'poll',
};

/**
 * Creates a lock store in an SQLite file, for the processes of one host. It needs no server. A lock costs two short
 * transactions, and a waiter whose process has died is skipped within two seconds.
 *
 * @throws LockOptionsError when an option is invalid
 */
export function sqliteStore(options: SqliteStoreOptions): LockStore {
  return duplicable(() => createStore(readSqliteOptions(options)));
}

function createStore(settings: SqliteSettings): LockStore {
  const connection = new SqliteConnection(settings, 'locks', SqliteTable, (warning) => lockTable.onWarning?.(warning));
  const lockTable: LockTable = {
    name: 'sqlite',
    guarantees: GUARANTEES,
    description: describeTable(settings),
    open: () => connection.open(),
    acquire: (acquisition, ticketLife) => connection.write((table) => table.acquire(acquisition, ticketLife)),
    poll: (acquisition, ticketLife) => connection.run((table) => table.poll(acquisition, ticketLife)),
    release: (key, owner) => connection.write((table) => table.release(key, owner)),
    abandon: (key, owner) => connection.run((table) => table.abandon(key, owner)),
    renew: (leases) => connection.run((table) => table.renew(leases)),
    snapshot: (key) => connection.run((table) => table.snapshot(key)),
    enqueue: (key, tickets, life) => connection.run((table) => table.enqueue(key, tickets, life)),
    dequeue: (_key, owners) => connection.run((table) => table.dequeue(owners)),
    transfer: (before, next) => connection.run((table) => table.transfer(before, next)),
    join: (key, joiners) => connection.run((table) => table.join(key, joiners)),
    update: (key, updates) => connection.run((table) => table.update(key, updates)),
    list: (request) => connection.run((table) => table.list(request)),
    inspect: (key) => connection.run((table) => table.inspect(key)),
    forceRelease: (key) => connection.run((table) => table.forceRelease(key)),
    sweep: async () => connection.tryNow((table) => table.sweep()) ?? true,
    close: () => connection.close(),
  };
  const ticketLife = Math.max(1_000, 10 * settings.pollInterval);
  return new SqlStore(lockTable, new WalWatcher(connection, settings.pollInterval), ticketLife);
}
