import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';

const folder = mkdtempSync(join(tmpdir(), 'lock-threads-'));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const LOAD = `import('tsx/esm/api').then(({ register }) => {
  register();
  return import(${JSON.stringify(new URL('./thread.worker.ts', import.meta.url).href)});
})`;

/** How many of two worker threads hold one key at once. */
async function holders(filename?: string): Promise<number> {
  let acquired = 0;
  const workers = [];
  for (const index of [1, 2]) {
    const started = new Worker(LOAD, { eval: true, workerData: { filename, index } });
    workers.push(started);
    const [reply] = (await once(started, 'message')) as [boolean];
    acquired += Number(reply);
  }
  await Promise.all(workers.map((started) => started.terminate()));
  return acquired;
}

test('a memory store excludes only its own thread, and declares that', async () => {
  expect(memoryStore().guarantees.reach).toBe('thread');
  expect(await holders()).toBe(2);
});

test('a store that declares a wider reach excludes other threads too', async () => {
  const filename = join(folder, 'locks.db');
  expect(sqliteStore({ filename }).guarantees.reach).toBe('host');
  expect(await holders(filename)).toBe(1);
});
