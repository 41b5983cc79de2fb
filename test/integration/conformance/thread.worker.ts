// Tries to take one key in a worker thread, and tells whether it could.
import { parentPort, workerData } from 'node:worker_threads';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';

const { filename, index } = workerData as { readonly filename?: string; readonly index: number };
const store = filename === undefined ? memoryStore() : sqliteStore({ filename });
await store.open();
const { acquired } = await store.acquire({
  key: 'k',
  owner: String(index).padStart(32, '0'),
  label: 'thread',
  mode: { kind: 'exclusive', limit: 1 },
  // The other thread compiles its modules first, which can take many seconds on a busy machine.
  ttl: 600_000,
  wait: false,
  signal: new AbortController().signal,
  onStatus: () => undefined,
});
parentPort?.postMessage(acquired);
