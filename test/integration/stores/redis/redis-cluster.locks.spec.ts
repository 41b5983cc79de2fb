import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import type { StoreHold } from '../../../../lib/core/contract/index.js';
import { wakeChannels } from '../../../support/stores/redis/channels.js';
import type { ClusterFamily } from '../../../support/stores/redis/redis-cluster-clients.js';
import { RedisClusterFixture } from '../../../support/stores/redis/redis-cluster-fixture.js';
import { RedisCluster } from '../../../../tools/servers/redis/redis-cluster.js';
import { NEVER, take } from '../../../support/stores/requests.js';
import { until } from '../../../support/time.js';

const cluster = await RedisCluster.start();
afterAll(() => cluster.stop());

const families: ClusterFamily[] = ['ioredis6', 'redis6'];

describe.each(families)('a cluster with %s', (family) => {
  const fixture = new RedisClusterFixture(cluster, family);
  afterEach(() => fixture.end());

  it('keeps working after all nodes flush their scripts', async () => {
    const store = await fixture.open({ pollInterval: NEVER });
    const flush = () => cluster.onMasters('SCRIPT', 'FLUSH');
    await flush();
    const hold = await take(store, fixture.key);
    await flush();
    const waiter = await fixture.queue(store, fixture.key);
    await flush();
    expect(await store.renew!([{ hold, ttl: 10_000 }])).toEqual(['renewed']);
    await flush();
    expect((await store.inspect(fixture.key))?.owner).toBe(hold.owner);
    await flush();
    expect(await hold.release()).toBe(true);
    await waiter.done;
    await flush();
    expect(await store.forceRelease(fixture.key)).toBe(true);
    expect(await waiter.settled.hold!.release()).toBe(false);
  });

  it('keeps the lock, queue and counter of a key in one slot', async () => {
    const store = await fixture.open();
    const hold = await take(store, fixture.key);
    const waiter = await fixture.queue(store, fixture.key);
    const names = (await cluster.keys(`*${fixture.prefix}*`)).filter(
      (name) => cluster.slotOf(name) === fixture.slotOf(),
    );
    const [fence, ...others] = names.sort((one, other) => Number(isFence(other)) - Number(isFence(one)));
    expect(others.sort()).toEqual([fixture.lockName(), `${fixture.lockName()}:queue`]);
    expect(isFence(fence)).toBe(true);
    await hold.release();
    await waiter.done;
    await waiter.settled.hold!.release();
  });

  it('leaves at most one counter per slot and nothing else, however many keys were used', async () => {
    const stores = [await fixture.open(), await fixture.open()];
    const slots = [100, 8_000, 16_000];
    // The start-up probe uses a key of its own.
    const atStart = (await cluster.keys(`*${fixture.prefix}*`)).filter((name) => !slots.includes(cluster.slotOf(name)));
    for (const round of [0, 400_000]) {
      const keys = slots.flatMap((slot) => fixture.keysInSlot(slot, 10, round));
      await Promise.all(keys.map(async (key, index) => (await take(stores[index % 2]!, key)).release()));
      const left = await cluster.keys(`*${fixture.prefix}*`);
      expect(left.filter(isFence)).toEqual(left);
      expect(left.filter((name) => slots.includes(cluster.slotOf(name)))).toHaveLength(slots.length);
      expect(left.length).toBeLessThanOrEqual(atStart.length + slots.length);
    }
  });

  it('uses the same counter for a slot in every process', async () => {
    const stores = await Promise.all([fixture.open(), fixture.open(), fixture.open()]);
    let last = 0n;
    for (const [index, key] of fixture.keysInSlot(4_321, 12).entries()) {
      const hold = await take(stores[index % stores.length]!, key);
      expect(hold.fence! > last).toBe(true);
      last = hold.fence!;
      await hold.release();
    }
  });

  it('renews holds with at most one request per slot', async () => {
    const store = await fixture.open();
    const sameSlot: StoreHold[] = [];
    for (const key of fixture.keysInSlot(12_345, 20)) sameSlot.push(await take(store, key));
    expect(await countScripts(() => renewAll(sameSlot))).toBeLessThanOrEqual(2);

    const keys = Array.from({ length: 200 }, (_, index) => `${fixture.key}-${index}`);
    const holds = await Promise.all(keys.map((key) => take(store, key)));
    // A node that has not cached the script receives it again for each request in flight.
    await renewAll(holds);
    const slots = new Set(keys.map((key) => fixture.slotOf(key))).size;
    expect(await countScripts(() => renewAll(holds))).toBeLessThanOrEqual(slots);
    const masters = await Promise.all(keys.map((key) => cluster.masterOfSlot(fixture.slotOf(key))));
    expect(new Set(masters).size).toBe(3);
    for (const [index, key] of keys.entries()) {
      if (index % 20 === 0) expect((await store.inspect(key))!.remaining).toBeGreaterThan(50_000);
    }
    await Promise.all([...holds, ...sameSlot].map((hold) => hold.release()));

    async function renewAll(all: readonly StoreHold[]): Promise<void> {
      const outcomes = await store.renew!(all.map((hold) => ({ hold, ttl: 60_000 })));
      expect(outcomes.filter((outcome) => outcome !== 'renewed')).toEqual([]);
    }
  });

  it('acquires keys in different slots all or none', async () => {
    const [holder, other] = [await fixture.engine(), await fixture.engine()];
    // In the order of their names, one on each master.
    const keys = ['a', 'b', 'c'].map((name, index) => {
      const slot = (key: string) => Math.floor(fixture.slotOf(key) / 5_462);
      return Array.from({ length: 1_000 }, (_, tried) => `${name}${tried}`).find((key) => slot(key) === index)!;
    });
    const last = await holder.acquire(keys[2]!);
    await assert.rejects(
      other.run(keys, () => assert.fail('the body ran'), { wait: 2_000 }),
      { code: 'LOCK_CONTENDED' },
    );
    for (const key of keys.slice(0, 2)) expect(await holder.store.inspect(key)).toBeUndefined();
    const waiting = other.run(keys, (lock) => [...lock.keys], { wait: 5_000 });
    await last.release();
    expect(await waiting).toEqual(keys);
    for (const key of keys) expect(await holder.store.inspect(key)).toBeUndefined();
  });

  it('hands the lock over in order, through messages instead of polls', async () => {
    const stores = await Promise.all(
      Array.from({ length: 4 }, () => fixture.open({ pollInterval: NEVER, reservationTtl: NEVER })),
    );
    for (let round = 0; round < 2; round += 1) {
      let current = await take(stores[0]!, fixture.key, { ttl: NEVER });
      const waiters = [];
      for (const store of [...stores.slice(1), ...stores]) waiters.push(await fixture.queue(store, fixture.key));
      for (const [index, waiter] of waiters.entries()) {
        expect(await current.release()).toBe(true);
        await waiter.done;
        expect(waiters.filter(({ settled }) => settled.hold)).toHaveLength(index + 1);
        expect(waiter.settled.hold!.fence! > current.fence!).toBe(true);
        current = waiter.settled.hold!;
      }
      await current.release();
    }
  });

  it('skips a waiting process that has died', async () => {
    const reservationTtl = 1_500;
    const options = { reservationTtl, pollInterval: '100ms' };
    const [holding, dead, alive] = [
      await fixture.open(options),
      await fixture.open(options),
      await fixture.open(options),
    ];
    const hold = await take(holding, fixture.key);
    const lost = await fixture.queue(dead, fixture.key);
    const waiter = await fixture.queue(alive, fixture.key);
    await dead.close();
    await lost.done;
    expect(lost.settled.error).toMatchObject({ code: 'LOCK_STORE' });
    await hold.release();
    await waiter.done;
    expect(await waiter.settled.hold!.release()).toBe(true);
  });

  it('backs off while the cluster refuses connections, and receives messages again afterwards', async () => {
    const [a, b] = [await fixture.open({ pollInterval: NEVER }), await fixture.open({ pollInterval: NEVER })];
    let attempts = 0;
    const count = () => void (attempts += 1);
    for (const { proxy } of cluster.members) proxy.cut();
    subscribe('net.client.socket', count);
    await sleep(1_500);
    unsubscribe('net.client.socket', count);
    for (const { proxy } of cluster.members) proxy.heal();
    // A client that does not pause between its attempts makes thousands.
    expect(attempts).toBeLessThan(500);
    // Subscribers reconnect separately from commands. Without polls, a wake-up that is sent earlier is lost for good.
    await until(async () => {
      const channels = cluster.members.map((node) => node.send('PUBSUB', 'CHANNELS', wakeChannels(fixture.prefix)));
      return new Set((await Promise.all(channels)).flat()).size === 2;
    });
    await until(() => Promise.all([a, b].map((store) => store.inspect(fixture.key))).then(Boolean, () => false));
    const hold = await take(a, fixture.key, { ttl: NEVER });
    const waiter = await fixture.queue(b, fixture.key);
    await hold.release();
    await waiter.done;
    await waiter.settled.hold!.release();
  });
});

function isFence(name: string | undefined): boolean {
  return name?.endsWith(':fence') ?? false;
}

/** Counts the script calls that all masters receive in the meantime. */
async function countScripts(run: () => Promise<unknown>): Promise<number> {
  await cluster.onMasters('CONFIG', 'RESETSTAT');
  await run();
  const stats = await Promise.all((await cluster.masters()).map((master) => master.send('INFO', 'commandstats')));
  const calls = stats.flatMap((text) => [...String(text).matchAll(/cmdstat_eval(?:sha)?:calls=(\d+)/g)]);
  return calls.reduce((sum, [, each]) => sum + Number(each), 0);
}
