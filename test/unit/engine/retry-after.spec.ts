import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import type { LockRequest } from '../../../lib/core/engine/calls/lock-request.js';
import type { LockContendedError } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { TestEngine } from '../../support/test-engine.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';
import { memoryProcess } from '../../support/workers/memory-process.js';

useVirtualTime();

const COOL_DOWN = { minHold: 60_000, ttl: 30_000, wait: 0, handOff: false };

let holder: TestEngine;
let other: TestEngine;

beforeEach(() => {
  const server = memoryStore();
  holder = new TestEngine(memoryProcess(server));
  other = new TestEngine(memoryProcess(server));
});
afterEach(() => Promise.all([holder.close(), other.close()]));

async function retryAfter(engine: TestEngine, options: Partial<LockRequest>): Promise<number> {
  const error = (await engine.acquire('key', options).catch((error: unknown) => error)) as LockContendedError;
  expect(error).toMatchObject({ code: 'LOCK_CONTENDED' });
  return error.retryAfter;
}

describe.each([
  ['the same process', () => holder],
  ['another process', () => other],
])('retryAfter of a call from %s', (_, caller) => {
  it('is the rest of minHold, after which the call succeeds', async () => {
    await (await holder.acquire('key', COOL_DOWN)).release();
    await elapse(100);
    expect(await retryAfter(caller(), COOL_DOWN)).toBe(60);
    await elapse(44_800);
    expect(await retryAfter(caller(), COOL_DOWN)).toBe(16);
    await elapse(16_000);
    await (await caller().acquire('key', COOL_DOWN)).release();
  });

  it('does not include the time that the call has waited', async () => {
    await (await holder.acquire('key', COOL_DOWN)).release();
    await elapse(900);
    expect(await retryAfter(caller(), { ...COOL_DOWN, wait: 20_000 })).toBe(40);
  });

  it('is the time until the first permit is free', async () => {
    const options = { ...COOL_DOWN, mode: { kind: 'permits', limit: 2 } } as const;
    await (await holder.acquire('key', options)).release();
    await elapse(20_900);
    await (await holder.acquire('key', options)).release();
    expect(await retryAfter(caller(), options)).toBe(40);
  });

  it('does not exceed minHold while the holder runs with a longer ttl', async () => {
    const options = { ...COOL_DOWN, minHold: 3_000 };
    const hold = await holder.acquire('key', options);
    expect(await retryAfter(caller(), options)).toBe(3);
    await hold.release();
  });

  it('is 1 for a lock without minHold, however long its lease is', async () => {
    const hold = await holder.acquire('key', { ttl: 300_000 });
    expect(await retryAfter(caller(), { wait: 0 })).toBe(1);
    expect(await retryAfter(caller(), { wait: 2_000 })).toBe(1);
    await hold.release();
  });
});
