import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import Database from 'better-sqlite3';
import { sqliteRecords, sqliteSchema, sqliteStore } from '../../../../lib/stores/sql/sqlite/index.js';
import { documentedCleanUps, ROWS, sweepAll, useLocks, useOnceAndFence, useRecords } from '../sql/large-tables.js';
import { locks } from '../sql/sql-features.js';

const executed = new Set<string>();
class TracedDatabase extends Database {
  constructor(file: string, options?: object) {
    super(file, { ...options, verbose: (text) => executed.add(String(text)) });
  }
}

const folder = mkdtempSync(join(tmpdir(), 'sqlite-large-'));
const options = { filename: join(folder, 'locks.db'), driver: TracedDatabase };
const database = new TracedDatabase(options.filename);
afterAll(() => {
  database.close();
  rmSync(folder, { recursive: true });
});

const LIVE = '(unixepoch() + 86400 + n) * 1000';

function fill(table: string, values: string, rows = ROWS): void {
  database.exec(`WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers LIMIT ${rows})
    INSERT INTO ${table} SELECT ${values} FROM numbers; ANALYZE ${table}`);
}

beforeAll(() => {
  for (const feature of ['locks', 'records', 'once'] as const) database.exec(sqliteSchema({ feature }).join(';'));
  database.exec('CREATE TABLE account (id int PRIMARY KEY, balance int, fence bigint)');
  fill('account', 'n, 0, NULL');
  fill('distributed_lock', `n, n, '', NULL, n, 0, ${LIVE}`);
  fill('distributed_lock_waiter', 'n, n, n, 1, n');
  fill('idempotency_record', `n, NULL, '', '1', ${LIVE}`);
  fill('distributed_lock_once', `n, '-', ${LIVE}`);
});

/** Returns the statements of `work` whose plan scans anything but the clock, which has one row. */
async function scans(work: () => Promise<void>): Promise<string[]> {
  executed.clear();
  await work();
  const texts = [...executed].filter((text) => /^\s*(SELECT|INSERT|UPDATE|DELETE|WITH)/.test(text));
  expect(texts).not.toEqual([]);
  return texts.filter((text) =>
    database
      .prepare<[], { detail: string }>(`EXPLAIN QUERY PLAN ${text}`)
      .all()
      .some(({ detail }) => /^SCAN (?!CONSTANT ROW|\w*clock\b)|AUTOMATIC/.test(detail)),
  );
}

describe('no table is scanned by', () => {
  it('locks', async () => {
    // A ticket lasts for seconds, so only expired ones can accumulate, and they end this scan.
    const sweepsTickets = /FROM "distributed_lock_waiter" WHERE expires_at <= \S+ LIMIT/;
    const found = await scans(() => useLocks(sqliteStore(options)));
    expect(found.filter((text) => !sweepsTickets.test(text))).toEqual([]);
  });

  it('records', async () => {
    expect(await scans(() => useRecords(sqliteRecords(options)))).toEqual([]);
  });

  it('transactions, fences and the clean-up of the guides', async () => {
    const found = await scans(async () => {
      database.exec('BEGIN IMMEDIATE');
      await useOnceAndFence(database);
      database.exec('COMMIT');
      for (const text of documentedCleanUps('sqlite')) database.prepare(text).run();
    });
    expect(found).toEqual([]);
  });
});

it('the lock store sweeps a backlog, and keeps the live rows in it', async () => {
  const table = 'backlog';
  const count = (condition: string) => database.prepare(`SELECT 1 FROM ${table} WHERE ${condition}`).all().length;
  database.exec(sqliteSchema({ table }).join(';'));
  fill(table, `n, n, '', NULL, n, 0, IIF(n % 2 = 0, ${LIVE}, 0)`, 3_000);
  await sweepAll(locks(sqliteStore({ ...options, table })), () => count('expires_at = 0'));
  expect(count('expires_at > 0')).toBe(1_500);
});
