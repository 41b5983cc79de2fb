import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Redis } from 'ioredis';
import { EXCLUSIVE, modeOf, SHARED, type LockStore, type StoreHold } from '../../../../lib/core/contract/index.js';
import { RedisConnection } from '../../../../lib/stores/redis/client/redis-connection.js';
import { redisStore, type RedisStoreOptions } from '../../../../lib/stores/redis/store/index.js';
import { RedisLocks } from '../../../../lib/stores/redis/store/redis-locks.js';
import { NO_CHANNEL } from '../../../../lib/stores/redis/store/script-includes.js';
import { wakeChannels } from '../../../support/stores/redis/channels.js';
import { NEVER, newOwner, request, take } from '../../../support/stores/requests.js';
import { sharedRedis } from '../../../../tools/servers/redis/redis-server.js';
import { until } from '../../../support/time.js';

const MODES = [EXCLUSIVE, SHARED, modeOf(2)];

const server = await sharedRedis();
let redis: Redis;
const stores: LockStore[] = [];
let count = 0;
let key: string;
let prefix: string;

beforeAll(() => {
  redis = new Redis(server.url);
});
afterAll(async () => {
  redis.disconnect();
  await server.stop();
});
afterEach(async () => {
  jest.restoreAllMocks();
  await Promise.all(stores.splice(0).map((store) => store.close()));
});

/** Each store represents a process, and has its own channel. */
async function open(options: Partial<RedisStoreOptions> = {}): Promise<LockStore> {
  const store = redisStore({
    url: server.url,
    prefix,
    pollInterval: NEVER,
    reservationTtl: NEVER,
    commandTimeout: '10s',
    ...options,
  });
  stores.push(store);
  await store.open();
  return store;
}

/** Waits until the server has noticed that one of the stores was closed. */
function unsubscribed(): Promise<void> {
  return until(async () => (await redis.pubsub('CHANNELS', wakeChannels(prefix))).length < stores.length);
}

function fresh(): void {
  key = `key-${(count += 1)}`;
  prefix = `test-${process.pid}-${count}`;
}

/** A waiting acquisition that is in the queue when this resolves. */
async function queue(store: LockStore, changes: Parameters<typeof request>[1] = {}) {
  const asked = request(key, { wait: true, ttl: NEVER, ...changes });
  const before = await redis.llen(`{${prefix}::${key}}:queue`);
  const settled: { hold?: StoreHold; at?: number; error?: unknown } = {};
  const done = store.acquire(asked).then(
    (result) => {
      settled.at = performance.now();
      if (result.acquired) settled.hold = result.hold;
    },
    (error: unknown) => {
      settled.error = error;
    },
  );
  await until(async () => (await redis.llen(`{${prefix}::${key}}:queue`)) > before);
  return { asked, settled, done };
}

describe('names in Redis', () => {
  it('do not collide with an application key of the same name', async () => {
    fresh();
    const store = await open();
    await redis.hset(key, 'field', 'value');
    const hold = await take(store, key);
    expect(await hold.release()).toBe(true);
    expect(await redis.hget(key, 'field')).toBe('value');
    await redis.del(key);
  });

  it('leaves nothing but one counter behind, however many keys there were', async () => {
    fresh();
    const store = await open();
    for (let each = 0; each < 200; each += 1) await (await take(store, `${key}-${each}`)).release();
    expect(await redis.keys(`*${prefix}*`)).toEqual([`{${prefix}}::fence`]);
    expect(await redis.ttl(`{${prefix}}::fence`)).toBe(-1);
  });

  it('reports a value of another type under the name of the lock', async () => {
    fresh();
    const store = await open();
    await redis.rpush(`{${prefix}::${key}}`, 'x');
    await expect(store.acquire(request(key))).rejects.toMatchObject({
      code: 'LOCK_STORE',
      retryable: false,
      message: expect.stringContaining('WRONGTYPE'),
    });
  });
});

describe('fencing tokens', () => {
  it('increase across all keys, and approximate the time in µs', async () => {
    fresh();
    const store = await open();
    let last = BigInt(Date.now() - 60_000) * 1_000n;
    for (let each = 0; each < 50; each += 1) {
      const hold = await take(store, `${key}-${each % 3}`);
      expect(hold.fence! > last).toBe(true);
      last = hold.fence!;
      await hold.release();
    }
    expect(last < BigInt(Date.now() + 60_000) * 1_000n).toBe(true);
  });

  it('keep increasing after the server clock is set back', async () => {
    fresh();
    const store = await open();
    const future = BigInt(Date.now() + 3_600_000) * 1_000n;
    await redis.set(`{${prefix}}::fence`, String(future));
    const first = await take(store, key);
    expect(first.fence).toBe(future + 1n);
    expect((await take(store, `${key}-2`)).fence).toBe(future + 2n);
    expect((await store.inspect(key))?.age).toBe(0);
  });

  it('keep increasing through batches, transfers, hand-offs and all modes while the server clock is behind', async () => {
    fresh();
    const store = await open();
    const future = BigInt(Date.now() + 3_600_000) * 1_000n;
    await redis.set(`{${prefix}}::fence`, String(future));
    const holds = [await take(store, key)];
    for (const calls of [3, 10]) {
      holds.push(...(await Promise.all(Array.from({ length: calls }, () => take(store, newOwner())))));
    }
    for (const mode of MODES) holds.push(await take(store, newOwner(), { mode }));
    holds.push((await store.transfer!({ key, from: holds[0]!.owner, owner: newOwner(), label: '', ttl: NEVER }))!);
    const waiter = await queue(store);
    await holds.at(-1)!.release();
    await waiter.done;
    holds.push(waiter.settled.hold!, await take(store, newOwner()));
    const tokens = [0, ...holds.map(({ fence }) => Number(fence! - future))];
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b));
  });

  it('do not fall back to 1 when the counter is lost', async () => {
    fresh();
    const store = await open();
    const first = await take(store, key);
    await first.release();
    await redis.del(`{${prefix}}::fence`);
    expect((await take(store, key)).fence! > first.fence!).toBe(true);
  });
});

describe('the hand-off', () => {
  it('serves waiting processes in arrival order, through messages', async () => {
    fresh();
    const all = await Promise.all([open(), open(), open()]);
    const held = await take(all[0], key, { ttl: NEVER });
    const waiters = [];
    for (const store of [all[1], all[2], all[0], all[2]]) waiters.push(await queue(store));
    const order: number[] = [];
    let current = held;
    for (const [index, waiter] of waiters.entries()) {
      expect(await current.release()).toBe(true);
      await waiter.done;
      expect(waiters.filter((each) => each.settled.hold)).toHaveLength(index + 1);
      expect(waiter.settled.hold!.fence! > current.fence!).toBe(true);
      order.push(index);
      current = waiter.settled.hold!;
    }
    expect(order).toEqual([0, 1, 2, 3]);
    expect(await current.release()).toBe(true);
    expect(await all[0].inspect(key)).toBeUndefined();
  });

  it('reports the holder to the waiter', async () => {
    fresh();
    const store = await open();
    const hold = await take(store, key, { label: 'a:b:c 1' });
    const waiter = await queue(store);
    await until(() => waiter.asked.statuses.length > 0);
    expect(waiter.asked.statuses[0]).toMatchObject({
      kind: 'contended',
      holder: { label: 'a:b:c 1', remaining: expect.any(Number) },
    });
    await hold.release();
    await waiter.done;
  });

  it('is not overtaken by a newcomer, with or without wait', async () => {
    fresh();
    const [a, b] = await Promise.all([open(), open()]);
    const hold = await take(a, key, { ttl: NEVER });
    // The waiter's process is alive, but will not receive a message or poll for a long time.
    const waiter = await queue(b, { ttl: 10_000 });
    // The lease expires before anyone polls.
    await redis.del(`{${prefix}::${key}}`);
    const newcomer = await a.acquire(request(key));
    expect(newcomer.acquired).toBe(false);
    await waiter.done;
    expect(waiter.settled.hold).toBeDefined();
    expect(await hold.release()).toBe(false);
  });

  it('writes nothing for a refused attempt that does not wait', async () => {
    fresh();
    const store = await open();
    const hold = await take(store, key);
    expect(await store.acquire(request(key))).toMatchObject({ acquired: false });
    expect(await redis.get(`{${prefix}}::fence`)).toBe(String(hold.fence));
  });

  it('skips a waiting process that has died', async () => {
    fresh();
    const [a, dead, alive] = await Promise.all([open(), open(), open()]);
    const hold = await take(a, key, { ttl: NEVER });
    const lost = await queue(dead);
    const waiter = await queue(alive);
    await dead.close();
    await lost.done;
    await unsubscribed();
    expect(lost.settled.error).toMatchObject({ code: 'LOCK_STORE', retryable: false });
    // The dead process could not remove its queue entry.
    expect(await redis.llen(`{${prefix}::${key}}:queue`)).toBe(2);
    await hold.release();
    await waiter.done;
    expect(await waiter.settled.hold!.release()).toBe(true);
  });

  it('admits more shared holders only after an exclusive waiter has died', async () => {
    fresh();
    const mode = { kind: 'shared', limit: Infinity } as const;
    const [a, writer] = await Promise.all([open(), open()]);
    const first = await take(a, key, { mode });
    const second = await take(a, key, { mode });
    const lost = await queue(writer);
    expect((await a.acquire(request(key, { mode }))).acquired).toBe(false);
    await second.release();
    // Put back into the queue, which keeps its expiry.
    expect(await redis.pttl(`{${prefix}::${key}}:queue`)).toBeGreaterThan(0);
    expect(lost.settled).toEqual({});
    await writer.close();
    await lost.done;
    await unsubscribed();
    expect(await (await take(a, key, { mode })).release()).toBe(true);
    expect(await first.release()).toBe(true);
    expect(await redis.keys(`{${prefix}::${key}}*`)).toEqual([]);
  });

  it('keeps the position of an exclusive waiter that was briefly disconnected', async () => {
    fresh();
    const mode = { kind: 'shared', limit: Infinity } as const;
    const [a, writer] = await Promise.all([open(), open()]);
    const readers = [await take(a, key, { mode })];
    const waiting = await queue(writer);
    await redis.client('KILL', 'TYPE', 'PUBSUB');
    // Until it listens again, others may pass it.
    await until(async () => {
      const result = await a.acquire(request(key, { mode }));
      if (result.acquired) readers.push(result.hold);
      return !result.acquired;
    });
    for (const reader of readers) expect(await reader.release()).toBe(true);
    await waiting.done;
    expect(await waiting.settled.hold!.release()).toBe(true);
  });

  it('advances the queue at the next poll after an unconfirmed reservation expires', async () => {
    fresh();
    const [a, b] = await Promise.all([open(), open({ pollInterval: '500ms' })]);
    // A paused process: it is subscribed, but does not react.
    const stopped = newOwner();
    const subscriber = new Redis(server.url);
    const channel = newOwner();
    await subscriber.subscribe(`${prefix}:wake:${channel}`);
    const reservationTtl = '1500ms';
    const releasing = await open({ reservationTtl });
    const hold = await take(releasing, key);
    await redis.rpush(`{${prefix}::${key}}:queue`, `${stopped}:${channel}:${Date.now() + 60_000}`);
    const waiter = await queue(b);
    const released = performance.now();
    await hold.release();
    expect((await a.inspect(key))?.owner).toBe(stopped);
    await waiter.done;
    expect(waiter.settled.at! - released).toBeGreaterThanOrEqual(1_490);
    subscriber.disconnect();
  });

  it('is delayed by only one poll interval if its message is lost', async () => {
    fresh();
    const a = await open();
    const b = await open({ pollInterval: '300ms', reservationTtl: '5s' });
    const hold = await take(a, key, { ttl: NEVER });
    const waiter = await queue(b);
    // Does what the release script does, but without the message.
    await redis.set(`{${prefix}::${key}}`, `${waiter.asked.owner}:0:`, 'PX', 5_000);
    await redis.del(`{${prefix}::${key}}:queue`);
    await waiter.done;
    expect(waiter.settled.hold).toBeDefined();
    expect(await hold.release()).toBe(false);
    expect(await redis.pttl(`{${prefix}::${key}}`)).toBeGreaterThan(5_000);
  });

  it('is woken by a message that overtakes its first refusal', async () => {
    fresh();
    const [a, b] = await Promise.all([open(), open()]);
    const [hold, other] = [await take(a, key, { ttl: NEVER }), await take(a, 'other', { ttl: NEVER })];
    const otherWait = b.acquire(request('other', { wait: true }));
    await until(async () => (await a.inspect('other'))?.waiters === 1);
    jest.spyOn(RedisLocks.prototype, 'acquire').mockImplementationOnce(async function (this: RedisLocks, ...args) {
      const refusal = await this.acquire(...args);
      await hold.release();
      // Messages arrive in order, so the first has been read when the second has taken effect.
      await other.release();
      await otherWait;
      return refusal;
    });
    expect(await b.acquire(request(key, { wait: true }))).toMatchObject({ acquired: true });
  });

  it('takes over from a crashed holder once its lease has expired', async () => {
    fresh();
    const [a, b] = await Promise.all([open(), open()]);
    const taken = performance.now();
    await take(a, key, { ttl: 1_500 });
    await take(b, key, { wait: true });
    expect(performance.now() - taken).toBeGreaterThanOrEqual(1_500);
  });

  it.each([SHARED, modeOf(2)])('wakes the waiter for %j behind a writer that gives up', async (mode) => {
    fresh();
    const [a, b, c] = await Promise.all([open(), open(), open()]);
    await take(a, key, { mode, ttl: NEVER });
    const writer = await queue(b);
    const reader = await queue(c, { mode });
    await b.abandon(key, writer.asked.owner);
    await until(() => reader.settled.hold !== undefined, 5_000);
  });

  it('abandons the wait for an exclusive key with one command', async () => {
    fresh();
    const [a, b] = await Promise.all([open(), open()]);
    await take(a, key, { ttl: NEVER });
    const writer = await queue(b);
    const run = jest.spyOn(RedisConnection.prototype, 'run');
    await b.abandon(key, writer.asked.owner);
    expect(run).toHaveBeenCalledTimes(1);
  });

  it('releases a reservation whose owner is no longer waiting', async () => {
    fresh();
    const [a, b, c] = await Promise.all([open(), open(), open()]);
    const hold = await take(a, key, { ttl: NEVER });
    const first = await queue(b);
    const entry = (await redis.lrange(`{${prefix}::${key}}:queue`, 0, 0))[0]!;
    await b.abandon(key, first.asked.owner);
    // As if the abandonment had been lost, for an owner that b never knew.
    await redis.rpush(`{${prefix}::${key}}:queue`, newOwner() + entry.slice(32));
    const waiter = await queue(c);
    await hold.release();
    await waiter.done;
    expect(waiter.settled.hold).toBeDefined();
  });

  it.each(MODES)('never releases a confirmed $kind lock, however late the wake-up arrives', async (mode) => {
    fresh();
    const [a, b] = await Promise.all([open(), open()]);
    const hold = await take(a, key, { mode });
    const channels = (await redis.pubsub('CHANNELS', wakeChannels(prefix))) as string[];
    const declines = jest.spyOn(RedisLocks.prototype, 'decline').mock.results;
    for (const channel of channels) await redis.publish(channel, `${hold.owner}:{${prefix}::${key}}`);
    await until(() => declines.length === stores.length);
    await Promise.all(declines.map(({ value }) => value));
    expect((await b.inspect(key))?.owner).toBe(hold.owner);
  });

  it('keeps one queue entry per waiter, however often it polls', async () => {
    fresh();
    const store = await open({ pollInterval: '500ms' });
    await take(store, key);
    const abort = new AbortController();
    const waiter = await queue(store, { signal: abort.signal });
    await until(() => waiter.asked.statuses.length > 2);
    expect(await redis.llen(`{${prefix}::${key}}:queue`)).toBe(1);
    abort.abort();
    await waiter.done;
  });

  it('does not shorten the expiry of a queue in which a slower process waits', async () => {
    fresh();
    const [slow, fast] = await Promise.all([open({ pollInterval: NEVER }), open({ pollInterval: '20ms' })]);
    await take(slow, key);
    const abort = new AbortController();
    const waiters = [await queue(slow, { signal: abort.signal }), await queue(fast, { signal: abort.signal })];
    await until(() => waiters[1]!.asked.statuses.length > 3);
    expect(await redis.pttl(`{${prefix}::${key}}:queue`)).toBeGreaterThan(100_000);
    abort.abort();
    await Promise.all(waiters.map(({ done }) => done));
  });

  it('lets a queue expire if nobody polls it', async () => {
    fresh();
    const store = await open({ pollInterval: '300ms' });
    await take(store, key);
    const abort = new AbortController();
    const waiter = await queue(store, { signal: abort.signal });
    abort.abort();
    await waiter.done;
    await until(async () => (await redis.exists(`{${prefix}::${key}}:queue`)) === 0);
  });
});

describe('one acquisition', () => {
  it.each(MODES)('recovers a grant whose reply was lost, with the same token and a full lease: $kind', async (mode) => {
    fresh();
    const store = await open();
    const owner = newOwner();
    const first = await take(store, key, { owner, mode, ttl: 10_000 });
    const again = await take(store, key, { owner, mode, ttl: 20_000 });
    expect(again.fence).toBe(first.fence);
    expect(await redis.pttl(`{${prefix}::${key}}`)).toBeGreaterThan(10_000);
  });

  it('confirms a reservation with a new token and the full lease', async () => {
    fresh();
    const store = await open();
    const owner = newOwner();
    await redis.set(`{${prefix}::${key}}`, `${owner}:0:`, 'PX', 5_000);
    const seen = await store.inspect(key);
    expect([seen?.owner, seen?.fence, seen?.age]).toEqual([owner, undefined, undefined]);
    const hold = await take(store, key, { owner });
    expect(hold.fence! > 0n).toBe(true);
    expect(await redis.pttl(`{${prefix}::${key}}`)).toBeGreaterThan(5_000);
  });

  it('counts its validity from the start of the successful request', async () => {
    fresh();
    const store = await open();
    const start = performance.now();
    const hold = await take(store, key, { ttl: 1_000 });
    expect(hold.validUntil).toBeGreaterThanOrEqual(start + 1_000 - 12);
    expect(hold.validUntil).toBeLessThanOrEqual(performance.now() + 1_000 - 12);
  });
});

describe('ownership', () => {
  it('never creates a lock by renewing, and returns outcomes in order across batches', async () => {
    fresh();
    const store = await open();
    const holds: StoreHold[] = [];
    for (let each = 0; each < 230; each += 1) holds.push(await take(store, `${key}-${each}`, { ttl: 40_000 }));
    await redis.del(`{${prefix}::${key}-7}`);
    await redis.set(`{${prefix}::${key}-150}`, `${newOwner()}:1:other`);
    const outcomes = await store.renew!(holds.map((hold) => ({ hold, ttl: 60_000 })));
    expect(outcomes.flatMap((outcome, index) => (outcome === 'renewed' ? [] : [[index, outcome]]))).toEqual([
      [7, 'lost'],
      [150, 'lost'],
    ]);
    expect(await redis.exists(`{${prefix}::${key}-7}`)).toBe(0);
    expect(await redis.pttl(`{${prefix}::${key}-229}`)).toBeGreaterThan(50_000);
    expect(holds[229]!.validUntil).toBeGreaterThan(performance.now() + 50_000);
    await redis.del(...holds.map((_, index) => `{${prefix}::${key}-${index}}`));
  });

  it('keeps a shared key for its longest lease when other holders renew, leave or are woken', async () => {
    fresh();
    const store = await open({ reservationTtl: 30_000 });
    const mode = modeOf(3);
    const remaining = () => redis.pttl(`{${prefix}::${key}}`);
    await take(store, key, { mode, ttl: NEVER });
    const short = await take(store, key, { mode, ttl: 30_000 });
    const leaving = await take(store, key, { mode, ttl: 30_000 });
    expect(await store.renew!([{ hold: short, ttl: 30_000 }])).toEqual(['renewed']);
    expect(await remaining()).toBeGreaterThan(30_000);
    // A waiter that polls, and so leaves its reservation unconfirmed.
    await redis.rpush(`{${prefix}::${key}}:queue`, `${newOwner()}:${NO_CHANNEL}:${Date.now() + NEVER}:3:0`);
    await leaving.release();
    expect(await remaining()).toBeGreaterThan(30_000);
  });

  it('does not renew a shared lock whose key was evicted and then granted to a writer', async () => {
    fresh();
    const store = await open();
    const reader = await take(store, key, { mode: SHARED });
    await redis.del(`{${prefix}::${key}}`);
    const writer = await take(store, key);
    expect(await store.renew!([{ hold: reader, ttl: 10_000 }])).toEqual(['lost']);
    expect(await writer.release()).toBe(true);
  });

  it('treats a foreign value in the lock key as another holder', async () => {
    fresh();
    const store = await open();
    const hold = await take(store, key);
    await redis.set(`{${prefix}::${key}}`, 'somebody');
    expect(await store.acquire(request(key))).toEqual({ acquired: false, holder: {} });
    expect(await store.renew!([{ hold, ttl: 10_000 }])).toEqual(['lost']);
    expect(await hold.release()).toBe(false);
    expect(await store.inspect(key)).toMatchObject({ owner: 'somebody' });
  });
});

describe('an administrator', () => {
  it('sees who holds a key, for how long, and how many wait', async () => {
    fresh();
    const store = await open();
    const hold = await take(store, key, { label: 'web-1:42' });
    const waiter = await queue(store);
    const seen = await store.inspect(key);
    expect(seen).toMatchObject({ owner: hold.owner, label: 'web-1:42', fence: hold.fence, waiters: 1 });
    expect(seen!.remaining).toBeGreaterThan(5_000);
    expect(seen!.age).toBeGreaterThanOrEqual(0);
    await hold.release();
    await waiter.done;
  });

  it('force-releases a key, which passes to the next waiter', async () => {
    fresh();
    const [a, b] = await Promise.all([open(), open()]);
    const hold = await take(a, key, { ttl: NEVER });
    const waiter = await queue(b);
    expect(await a.forceRelease(key)).toBe(true);
    await waiter.done;
    expect(waiter.settled.hold).toBeDefined();
    expect(await hold.release()).toBe(false);
    expect(await a.forceRelease(key)).toBe(true);
    expect(await a.forceRelease(key)).toBe(false);
  });
});

describe('the store', () => {
  it('opens and closes once, and refuses work before and after', async () => {
    fresh();
    const store = redisStore({ url: server.url, prefix });
    await expect(store.acquire(request(key))).rejects.toMatchObject({ code: 'LOCK_STORE' });
    await Promise.all([store.open(), store.open()]);
    await store.open();
    await Promise.all([store.close(), store.close()]);
    await store.close();
    await expect(store.acquire(request(key))).rejects.toMatchObject({ code: 'LOCK_STORE', retryable: false });
    await expect(store.open()).rejects.toMatchObject({ code: 'LOCK_STORE' });
    await until(async () => ((await redis.pubsub('CHANNELS', `${prefix}:wake:*`)) as string[]).length === 0);
  });

  it('holds many keys for many owners at once without a warning', async () => {
    fresh();
    const warnings: unknown[] = [];
    const listen = (warning: unknown) => warnings.push(warning);
    process.on('warning', listen);
    const stores = await Promise.all([open(), open(), open()]);
    let inside = 0;
    let overlap = 0;
    const fences: bigint[] = [];
    const work = async (store: LockStore) => {
      for (let round = 0; round < 15; round += 1) {
        const hold = await take(store, key, { wait: true });
        inside += 1;
        overlap = Math.max(overlap, inside);
        fences.push(hold.fence!);
        await new Promise((resolve) => setImmediate(resolve));
        inside -= 1;
        expect(await hold.release()).toBe(true);
      }
    };
    await Promise.all(stores.flatMap((store) => Array.from({ length: 20 }, () => work(store))));
    process.off('warning', listen);
    expect(overlap).toBe(1);
    expect(fences).toEqual([...fences].sort((a, b) => (a < b ? -1 : 1)));
    expect(warnings).toEqual([]);
    expect(await redis.keys(`*${prefix}*`)).toEqual([`{${prefix}}::fence`]);
  });
});
