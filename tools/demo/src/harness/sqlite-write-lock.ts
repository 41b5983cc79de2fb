import { DatabaseSync } from 'node:sqlite';

const BUSY_TIMEOUT_MS = 30_000;

/**
 * Runs `callback` while no other process is writing to any of the SQLite `files`. It is synchronous, because another
 * connection of this process would otherwise block the event loop while it waits for the lock.
 */
export function withWriteLocks(files: readonly string[], callback: () => void): void {
  const connections = files.map((file) => new DatabaseSync(file, { timeout: BUSY_TIMEOUT_MS }));
  try {
    for (const connection of connections) connection.exec('BEGIN IMMEDIATE');
    callback();
  } finally {
    for (const connection of connections) connection.close();
  }
}
