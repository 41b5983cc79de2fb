import type { SqlDatabase } from '../sql-database.js';
import { ServerTable, type ServerTableOptions } from './server-table.js';
import { SqlStore } from './sql-store.js';
import { ServerWaiters, type ServerPace } from './sql-waiters.js';

export function serverStore(database: SqlDatabase, options: ServerTableOptions & ServerPace): SqlStore {
  const { pollInterval, fastPollInterval } = options;
  const ticketLife = Math.max(1_000, 4 * pollInterval, 10 * fastPollInterval);
  const table = new ServerTable(database, options);
  return new SqlStore(table, new ServerWaiters(table, options, database.listener), ticketLife);
}
