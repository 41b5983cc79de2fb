import { afterEach, beforeEach } from '@jest/globals';
import Database from 'better-sqlite3';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { AcquireRequest, LockStore, StoreHold } from '../../../../lib/core/contract/index.js';
import { sqliteStore, type SqliteStoreOptions } from '../../../../lib/stores/sql/sqlite/index.js';
import { HOUR } from '../sql/sql-fixture.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';

export let folder: string;
export let filename: string;
let stores: LockStore[];
let connections: Database.Database[];

/** Gives each test a new folder, and closes what it has opened. */
export function useSqliteFile(): void {
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'lock-sqlite-'));
    filename = join(folder, 'locks.db');
    stores = [];
    connections = [];
  });

  afterEach(async () => {
    for (const connection of connections) connection.close();
    await Promise.all(stores.map((store) => store.close()));
    rmSync(folder, { recursive: true, force: true });
  });
}

export function make(options: Partial<SqliteStoreOptions> = {}): LockStore {
  const store = sqliteStore({ filename, commandTimeout: TIMEOUTS.commandTimeout, ...options });
  stores.push(store);
  return store;
}

export async function opened(options?: Partial<SqliteStoreOptions>): Promise<LockStore> {
  const store = make(options);
  await store.open();
  return store;
}

export function request(key: string, more: Partial<AcquireRequest> = {}): AcquireRequest {
  return {
    key,
    owner: randomBytes(16).toString('hex'),
    label: 'spec',
    mode: { kind: 'exclusive', limit: 1 },
    ttl: HOUR,
    wait: false,
    signal: new AbortController().signal,
    onStatus: () => undefined,
    ...more,
  };
}

export async function hold(store: LockStore, key: string, more?: Partial<AcquireRequest>): Promise<StoreHold> {
  const result = await store.acquire(request(key, more));
  if (!result.acquired) throw new Error(`"${key}" is held`);
  return result.hold;
}

/** Another program's connection to the file. */
export function stranger(): Database.Database {
  const connection = new Database(filename);
  connections.push(connection);
  return connection;
}

export const count = (table: string) =>
  (stranger().prepare(`SELECT COUNT(*) AS rows FROM ${table}`).get() as { rows: number }).rows;

/** Makes every lease `ms` older. Fake timers do not affect the host clock that the store reads. */
export function ageLeases(ms: number): void {
  stranger().exec(`UPDATE distributed_lock SET acquired_at = acquired_at - ${ms}, expires_at = expires_at - ${ms}`);
}
