import { afterAll } from '@jest/globals';
import Database from 'better-sqlite3';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { sqliteRecords, sqliteSchema, sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { applicationTables, everyLibrary } from './features.js';

const folder = mkdtempSync(join(tmpdir(), 'lock-libraries-'));
const filename = join(folder, 'shop.db');
afterAll(() => rmSync(folder, { recursive: true }));

const database = new Database(filename);
for (const text of ['PRAGMA journal_mode = WAL', ...sqliteSchema({ feature: 'once' }), ...applicationTables('BLOB')])
  database.exec(text);
database.close();

everyLibrary({
  dialect: 'sqlite',
  address: () => ({ host: '', port: 0, user: '', password: '', database: filename }),
  // Two copies of SQLite in one process would cancel each other's file locks.
  direct: (library) => ({ filename, driver: library.includes('node:sqlite') ? DatabaseSync : Database }),
  store: sqliteStore,
  records: sqliteRecords,
});
