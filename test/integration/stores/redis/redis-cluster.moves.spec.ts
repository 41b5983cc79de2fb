import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import type { LockStore, StoreHold } from '../../../../lib/core/contract/index.js';
import { RedisClusterFixture } from '../../../support/stores/redis/redis-cluster-fixture.js';
import type { ClusterFamily } from '../../../support/stores/redis/redis-cluster-clients.js';
import type { RedisClusterNode } from '../../../../tools/servers/redis/redis-cluster-node.js';
import { RedisCluster } from '../../../../tools/servers/redis/redis-cluster.js';
import { NEVER, newOwner, take } from '../../../support/stores/requests.js';
import { until } from '../../../support/time.js';

const cluster = await RedisCluster.start();
afterAll(() => cluster.stop());

const families: ClusterFamily[] = ['ioredis6', 'redis6'];

describe.each(families)('a changing cluster with %s', (family) => {
  const fixture = new RedisClusterFixture(cluster, family);
  afterEach(async () => {
    await fixture.end();
    await cluster.waitUntilHealthy();
  });

  it('issues larger tokens after a release, an expiry, a slot migration and a failover', async () => {
    const [a, b] = [await fixture.open(), await fixture.open()];
    const fences: bigint[] = [];
    for (const happens of [
      async () => undefined,
      () => cluster.moveSlotOf(fixture.lockName()),
      () => cluster.failover(fixture.lockName()),
      () => cluster.moveSlotOf(fixture.lockName()),
    ]) {
      const released = await patiently(() => take(a, fixture.key));
      expect(await released.release()).toBe(true);
      const expiring = await take(b, fixture.key, { ttl: 150 });
      const next = await take(a, fixture.key, { wait: true });
      await patiently(() => next.release());
      fences.push(released.fence!, expiring.fence!, next.fence!);
      await happens();
    }
    const last = await patiently(() => take(b, fixture.key));
    fences.push(last.fence!);
    await last.release();
    expect(fences).toEqual([...new Set(fences)].sort((one, other) => (one < other ? -1 : 1)));
  });

  it('finds a slot that was moved before the call, with no error', async () => {
    const store = await fixture.open();
    for (let round = 0; round < 3; round += 1) {
      const hold = await take(store, fixture.key);
      await cluster.moveSlotOf(fixture.lockName());
      expect(await store.renew!([{ hold, ttl: 10_000 }])).toEqual(['renewed']);
      await cluster.moveSlotOf(fixture.lockName());
      expect((await store.inspect(fixture.key))?.owner).toBe(hold.owner);
      await cluster.moveSlotOf(fixture.lockName());
      expect(await hold.release()).toBe(true);
      await cluster.moveSlotOf(fixture.lockName());
    }
  });

  it('renews and releases a lock whose slot moves while it is held, and wakes its waiter', async () => {
    const options = { pollInterval: NEVER, reservationTtl: '10s' };
    const [holder, waiter] = [await fixture.engine(options), await fixture.engine(options)];
    const hold = await holder.acquire(fixture.key, { ttl: 3_000 });
    const waiting = waiter.acquire(fixture.key, { wait: 20_000 });
    await until(async () => (await holder.store.inspect(fixture.key))?.waiters === 1);
    await cluster.moveSlotOf(fixture.lockName());
    await sleep(3_200);
    expect(hold.checkHeld()).toBe(true);
    expect(holder.lost).toEqual([]);
    expect(await hold.release()).toBe(true);
    const next = await waiting;
    expect(next.fencingToken > hold.fencingToken).toBe(true);
    expect(await next.release()).toBe(true);
  });

  it('follows a moved slot with waitReplicas', async () => {
    const store = await fixture.open({ waitReplicas: { count: 1 } });
    const hold = await take(store, fixture.key);
    for (let round = 0; round < 3; round += 1) {
      await cluster.moveSlotOf(fixture.lockName());
      await patiently(() => renewed(store, hold));
      expect(await (await patiently(() => take(store, `${fixture.key}-${round}`))).release()).toBe(true);
    }
    expect(await patiently(() => hold.release())).toBe(true);
  });

  it('follows a new master with waitReplicas', async () => {
    const store = await fixture.open({ waitReplicas: { count: 1 } });
    const hold = await take(store, fixture.key, { ttl: 30_000 });
    await cluster.failover(fixture.lockName());
    await patiently(() => renewed(store, hold));
    expect(await patiently(() => hold.release())).toBe(true);
  });

  it('renews many holds while their slots move one after the other', async () => {
    const process = await fixture.engine();
    const keys = Array.from({ length: 40 }, (_, index) => `${fixture.key}-${index}`);
    const holds = await Promise.all(keys.map((key) => process.acquire(key, { ttl: 3_000 })));
    for (const key of keys.slice(0, 20)) await cluster.moveSlotOf(fixture.lockName(key));
    await sleep(3_200);
    expect(holds.filter((hold) => !hold.checkHeld())).toEqual([]);
    expect(await Promise.all(holds.map((hold) => hold.release()))).toEqual(keys.map(() => true));
    expect(process.lost).toEqual([]);
  });

  // With no key moved, with some of those that a call needs, and with all of them.
  it.each([0, 1, 10])('waits or reports an outage while a slot stays half moved, %i keys moved', async (moved) => {
    const commandTimeout = 1_500;
    const [holder, other] = [await fixture.engine({ commandTimeout }), await fixture.open({ commandTimeout })];
    const [held, ...free] = fixture.keysInSlot(fixture.slotOf(), 4, 1_000_000) as [string, string, string, string];
    const hold = await holder.acquire(held, { ttl: 3_000 });
    const waiting = holder.acquire(free[2], { wait: 15_000 });
    await (await waiting).release();
    const from = await cluster.masterOfSlot(fixture.slotOf());
    const to = (await cluster.masters()).find((master) => master !== from)!;
    await cluster.startMoving(fixture.slotOf(), to, moved);
    const end = performance.now() + 2_000;
    while (performance.now() < end) {
      for (const call of [
        () => takeAndLeave(free[0]),
        () => other.inspect(held),
        () => other.forceRelease(free[1]),
        () => takeAndLeave(held).catch(contended),
      ]) {
        await call().catch((error: unknown) => {
          expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: true });
        });
      }
      await sleep(50);
    }
    // Like the engine, abandon an attempt whose outcome is unknown.
    async function takeAndLeave(key: string): Promise<void> {
      const owner = newOwner();
      try {
        await (await take(other, key, { owner, ttl: 1_000 })).release();
      } catch (error) {
        await other.abandon(key, owner).catch(() => undefined);
        throw error;
      }
    }

    const waits = holder.acquire(free[0], { wait: 15_000 });
    await sleep(1_500);
    await cluster.finishMoving(fixture.slotOf());
    expect(await (await waits).release()).toBe(true);
    expect(hold.checkHeld()).toBe(true);
    expect(holder.lost).toEqual([]);
    expect(await hold.release()).toBe(true);
    for (const key of [held, ...free]) {
      expect(await (await patiently(() => take(other, key, { wait: true }))).release()).toBe(true);
    }
  });

  it('keeps a hold through a manual failover, and serves its waiters', async () => {
    await goesOn(() => cluster.failover(fixture.lockName()));
  }, 60_000);

  it('keeps a replicated hold through the crash of its master, and serves its waiters', async () => {
    let dead: RedisClusterNode | undefined;
    try {
      await goesOn(async () => {
        dead = await cluster.killMasterOf(fixture.lockName());
        await cluster.waitUntilHealthy();
      });
    } finally {
      if (dead) await cluster.restart(dead);
    }
  }, 60_000);

  async function goesOn(happens: () => Promise<unknown>): Promise<void> {
    const [holder, ...others] = [await fixture.engine(), await fixture.engine(), await fixture.engine()];
    const hold = await holder.acquire(fixture.key, { ttl: 12_000 });
    const waiting = [];
    for (const [index, process] of others.entries()) {
      waiting.push(process.acquire(fixture.key, { wait: 50_000 }));
      await until(async () => (await holder.store.inspect(fixture.key))?.waiters === index + 1);
    }
    await happens();
    // Renewed by the new master: more is left than the last renewal before the change could have given.
    const changed = performance.now();
    const renewedSince = async (): Promise<boolean> => {
      const { remaining = 0 } = (await holder.store.inspect(fixture.key).catch(() => undefined)) ?? {};
      return performance.now() + remaining > changed + 12_000;
    };
    await until(renewedSince, 12_000);
    expect(hold.checkHeld()).toBe(true);
    expect(await hold.release()).toBe(true);
    const fences = [hold.fencingToken];
    // In any order: a queue expires while nobody can poll it, and its waiters then queue again.
    const served = waiting.map(async (next) => {
      const granted = await next;
      fences.push(granted.fencingToken);
      expect(await granted.release()).toBe(true);
    });
    await Promise.all(served);
    expect(fences).toEqual([...fences].sort((one, other) => (one < other ? -1 : 1)));
    for (const process of [holder, ...others]) expect(process.lost).toEqual([]);
  }
});

async function renewed(store: LockStore, hold: StoreHold): Promise<void> {
  const [outcome] = await store.renew!([{ hold, ttl: 30_000 }]);
  expect(outcome).not.toBe('lost');
  if (outcome === 'unknown') throw Object.assign(new Error('whether it was renewed is unknown'), { retryable: true });
}

function contended(error: Error): void {
  if (!/is held by/.test(error.message)) throw error;
}

/** Retries while the cluster is unreachable, as the engine does. */
async function patiently<T>(ask: () => Promise<T>): Promise<T> {
  const end = performance.now() + 10_000;
  for (;;) {
    try {
      return await ask();
    } catch (error) {
      if ((error as { retryable?: boolean }).retryable !== true || performance.now() > end) throw error;
      await sleep(50);
    }
  }
}
