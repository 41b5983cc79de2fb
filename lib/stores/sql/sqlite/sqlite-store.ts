import { duplicable, type LockStore, type StoreGuarantees } from '../../../core/contract/index.js';
import type { LockTable } from '../table/lock-table.js';
import { TableStore } from '../table/table-store.js';
import { SqliteConnection } from './sqlite-connection.js';
import { readSqliteOptions, type SqliteStoreOptions } from './sqlite-options.js';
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
 * Creates a lock store in an SQLite file, for the processes of one host. It needs no server. Leases are measured on a
 * clock that all processes of the host share.
 *
 * @throws LockOptionsError when an option is missing, unknown or out of range
 */
export function sqliteStore(options: SqliteStoreOptions): LockStore {
  return duplicable(() => createStore(options));
}

function createStore(options: SqliteStoreOptions): LockStore {
  const settings = readSqliteOptions(options);
  const connection = new SqliteConnection(settings);
  const table: LockTable = {
    name: 'sqlite',
    guarantees: GUARANTEES,
    description: settings.filename,
    open: () => connection.open(),
    claim: (claim, ticketLife) => connection.run((session) => session.claim(claim, ticketLife)),
    poll: (claim, ticketLife) => connection.run((session) => session.poll(claim, ticketLife)),
    release: (key, owner) => connection.run((session) => session.release(key, owner)),
    abandon: (key, owner) => connection.run((session) => session.abandon(key, owner)),
    renew: (leases) => connection.run((session) => session.renew(leases)),
    snapshot: (key) => connection.run((session) => session.snapshot(key)),
    enqueue: (key, tickets, life) => connection.run((session) => session.enqueue(key, tickets, life)),
    dequeue: (_key, owners) => connection.run((session) => session.dequeue(owners)),
    replace: (swap) => connection.run((session) => session.replace(swap)),
    list: (request) => connection.run((session) => session.list(request)),
    inspect: (key) => connection.run((session) => session.inspect(key)),
    forceRelease: (key) => connection.run((session) => session.forceRelease(key)),
    sweep: async () => connection.tryNow((session) => session.sweep()) ?? true,
    close: () => connection.close(),
  };
  const ticketLife = Math.max(1_000, 10 * settings.pollInterval);
  return new TableStore(table, new WalWatcher(connection, settings.pollInterval), ticketLife);
}
