import { afterAll } from '@jest/globals';
import Database from 'better-sqlite3';
import type { LockStore } from '../../lib/core/contract/index.js';
import { sqliteStore, type SqliteDriver } from '../../lib/stores/sql/sqlite/index.js';
import { storeConformance } from '../../lib/testing/index.js';
import { SqliteBackend } from '../support/stores/sqlite-backend.js';

const backend = new SqliteBackend();
afterAll(() => backend.stop());

function withDriver(timeout: number, setUp: (database: Database.Database) => unknown): LockStore {
  class Configured extends Database {
    constructor(filename: string, options?: Database.Options) {
      super(filename, options);
      setUp(this);
    }
  }
  return sqliteStore({
    filename: backend.filename,
    driver: Configured as unknown as SqliteDriver,
    commandTimeout: timeout,
  });
}

storeConformance('sqlite', {
  createStore: (timeout) =>
    sqliteStore({ filename: backend.filename, driver: 'better-sqlite3', commandTimeout: timeout }),
  guarantees: {
    ownership: true,
    fencing: 'global',
    survivesFailover: false,
    fifo: true,
    reach: 'host',
    expiry: 'lease',
    wakeUp: 'poll',
  },
  modes: ['exclusive', 'shared', 'permits'],
  clientSettings: {
    'safe integers': (timeout) => withDriver(timeout, (database) => database.defaultSafeIntegers(true)),
  },
  createRefused: 'not applicable: it is a file',
  hooks: backend.hooks(),
});
