import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { TestEngine } from '../support/test-engine.js';
import { FaultRun } from '../support/workers/fault-run.js';
import { FAULT_STORES } from '../support/workers/fault-stores.js';
import { openStore } from '../support/workers/fault-worker.config.js';

const TTL = 3_000;

describe.each(FAULT_STORES.filter(([name]) => ['redis', 'sqlite'].includes(name)))('%s', (_, start) => {
  let server: Awaited<ReturnType<typeof start>>;
  let run: FaultRun;
  let survivor: TestEngine;

  beforeAll(async () => {
    server = await start();
    run = new FaultRun(server.location);
    survivor = new TestEngine(await openStore(server.location));
    await survivor.engine.open();
  });
  afterAll(async () => {
    await run.end();
    await survivor.close();
    await server.stop();
  });

  test('the lock of a killed process becomes free, but not before its lease expires', async () => {
    const [worker] = await run.start();
    const requestedAt = performance.now();
    await worker!.acquire('killed', TTL);
    await run.kill(worker!);
    const hold = await survivor.acquire('killed', { wait: 20_000 });
    expect(performance.now() - requestedAt).toBeGreaterThanOrEqual(TTL);
    expect(await hold.release()).toBe(true);
  });

  test('a process that was suspended beyond its lease knows on its next line, and leaves the successor alone', async () => {
    const [worker] = await run.start();
    await worker!.acquire('suspended', TTL);
    const resumed = worker!.suspendWhileHolding();
    const successor = await survivor.acquire('suspended', { wait: 20_000 });
    worker!.resume();
    expect(await resumed).toEqual({ heldBefore: true, heldAfter: false, released: false });
    // Shutdown waits for any clean-up that is still in flight.
    await worker!.stop();
    expect((await survivor.store.inspect('suspended'))?.owner).toBe(successor.lease.storeHold.owner);
    expect(await successor.release()).toBe(true);
  });
});
