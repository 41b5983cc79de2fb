import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { EtcdServer } from '../../../tools/servers/etcd-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { SqliteBackend } from '../../support/stores/sqlite-backend.js';
import { TestEngine } from '../../support/test-engine.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands } from './dead-holder.worker.js';
import { createStore, type StoreConfig } from '../suite/stores.js';

const TTL = 3_000;

const SERVERS: Record<string, () => Promise<[{ stop(): unknown }, StoreConfig]>> = {
  async redis() {
    const server = await RedisServer.start();
    return [server, { kind: 'redis', url: server.url }];
  },
  async etcd() {
    const server = await EtcdServer.start();
    return [server, { kind: 'etcd', urls: [server.url] }];
  },
  async sqlite() {
    const file = new SqliteBackend();
    return [file, { kind: 'sqlite', filename: file.filename }];
  },
};

describe.each(Object.entries(SERVERS).filter(([name]) => hasServer(name)))('%s', (_, start) => {
  let server: { stop(): unknown };
  let store: StoreConfig;
  let survivor: TestEngine;
  let worker: WorkerProcess<Commands>;

  beforeAll(async () => {
    [server, store] = await start();
    survivor = new TestEngine(await createStore(store));
    await survivor.engine.open();
  });
  beforeEach(async () => {
    worker = await WorkerProcess.launch<Commands>('test/faults/locks/dead-holder.worker.ts', store);
  });
  afterEach(() => worker.kill());
  afterAll(async () => {
    await survivor.close();
    await server.stop();
  });

  test('the lock of a killed process becomes free, but not before its lease expires', async () => {
    const requestedAt = performance.now();
    await worker.remote.acquire('killed', TTL);
    await worker.kill();
    const hold = await survivor.acquire('killed', { wait: 20_000 });
    expect(performance.now() - requestedAt).toBeGreaterThanOrEqual(TTL);
    expect(await hold.release()).toBe(true);
  });

  test('a process that was suspended beyond its lease knows on its next line, and leaves the successor alone', async () => {
    await worker.remote.acquire('suspended', TTL);
    const resumed = worker.remote.suspendWhileHolding();
    const successor = await survivor.acquire('suspended', { wait: 20_000 });
    worker.resume();
    expect(await resumed).toEqual({ heldBefore: true, heldAfter: false, released: false });
    // Shutdown waits for any clean-up that is still in flight.
    await worker.stop();
    expect((await survivor.store.inspect('suspended'))?.owner).toBe(successor.lease.storeHold.owner);
    expect(await successor.release()).toBe(true);
  });
});
