import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockStore } from '../../lib/core/contract/index.js';
import { request, take, until } from './servers/redis/redis-requests.js';

/** How long after the release of `holder` a waiter on `other` has the key, in ms. Both stores tell how many wait. */
export async function handOver(holder: LockStore, other: LockStore, key: string): Promise<number> {
  const hold = await take(holder, key, { ttl: 30_000 });
  const waiting = other.acquire(request(key, { wait: true, ttl: 30_000 }));
  await until(async () => (await holder.inspect(key))?.waiters === 1);
  // It listens by now as well.
  await sleep(200);
  const start = performance.now();
  assert.equal(await hold.release(), true);
  const next = await waiting;
  const took = performance.now() - start;
  if (next.acquired) await next.hold.release();
  return took;
}
