import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { NEVER } from '../../support/servers/redis/redis-requests.js';
import { until } from '../../support/time.js';
import { ask } from '../../support/servers/redis/redis-sentinel-ask.js';
import { SentinelFixture } from '../../support/servers/redis/redis-sentinel-fixture.js';
import { RedisSentinel, type RedisSentinelNode } from '../../support/servers/redis/redis-sentinel.js';

// From a master's death to the first lock on the promoted replica: what a loaded machine may need at most.
const FAILOVER = 20_000;

const set = await RedisSentinel.start();
const fixture = new SentinelFixture(set);
const stray: unknown[] = [];
const onStray = (error: unknown) => stray.push(error);
process.on('unhandledRejection', onStray);
process.on('warning', onStray);
let keys = 0;
let key: string;

beforeEach(async () => {
  key = `key-${(keys += 1)}`;
  await set.heal();
}, 60_000);
afterEach(async () => {
  await fixture.end();
  expect(stray.splice(0)).toEqual([]);
});
afterAll(() => set.stop());

// Not last: it takes a second to let go of what it had begun, and Jest would complain.
const families = ['redis6', 'ioredis6', 'ioredis5'];

/** What ioredis needs to leave a master that has become a replica and has not closed its connections. */
const isReadOnly = (error: Error): boolean => error.message.includes('READONLY');

describe.each(families)('%s: a master that is killed', (family) => {
  it(
    'leaves a hold to the promoted replica, which renews and frees it',
    async () => {
      const [a, b] = [await fixture.start(family), await fixture.start(family)];
      const hold = await a.acquire(key, { ttl: 15_000 });
      const promoted = await fixture.kill();
      expect(await fixture.valueOn(promoted, key)).toContain(':');
      const left = async (): Promise<number> => Number(await ask(promoted.server.port, 'PTTL', `{lock:${key}}`));
      const before = await left();
      await until(async () => (await left()) > before);
      expect(hold.held).toBe(true);
      // The other client may find the new master a little later.
      await until(() => b.store.inspect(key).then(Boolean, () => false));
      await expect(b.acquire(key, { wait: 0 })).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
      expect(await hold.release()).toBe(true);
      const next = await b.acquire(key, { wait: FAILOVER });
      expect(next.fencingToken).toBeGreaterThan(hold.fencingToken);
      expect(await next.release()).toBe(true);
    },
    3 * FAILOVER,
  );

  it(
    'does not lose those who wait: they are served in their order, and by push once they have subscribed again',
    async () => {
      const [a, b, c] = [
        await fixture.start(family),
        await fixture.start(family),
        await fixture.start(family, { pollInterval: family === 'redis6' ? '5s' : NEVER }),
      ];
      const hold = await a.acquire(key, { ttl: NEVER });
      const waiting = b.acquire(key, { ttl: NEVER, wait: 60_000 });
      await until(async () => (await fixture.queued(key)) === 1);
      const last = c.acquire(key, { wait: 60_000 });
      await until(async () => (await fixture.queued(key)) === 2);
      const promoted = await fixture.kill();
      await until(async () => (await fixture.listening(promoted)) === 3, FAILOVER);
      for (const process of [a, b, c])
        await until(async () => (await fixture.tryOnce(process, 'x')).token !== undefined, FAILOVER);
      // Who has asked in vain pauses for half a second before it asks again, and would be passed over meanwhile.
      await sleep(2_000);
      expect(await hold.release()).toBe(true);
      const first = await Promise.race([waiting, last]);
      expect(await first.release()).toBe(true);
      const [second, third] = await Promise.all([waiting, last]);
      // node-redis may move its message connection once more: who is not listening at that moment is passed over, and queues again.
      if (family !== 'redis6') {
        expect(first).toBe(second);
      }
      const other = first === second ? third : second;
      expect(other.fencingToken).toBeGreaterThan(first.fencingToken);
      await other.release();
    },
    3 * FAILOVER,
  );

  it(
    'does not keep a lock from who waits although the holder released it while there was no master',
    async () => {
      const [a, b] = [await fixture.start(family), await fixture.start(family)];
      const hold = await a.acquire(key, { ttl: 60_000 });
      const waiting = b.acquire(key, { wait: 60_000 });
      await until(async () => (await fixture.queued(key)) === 1);
      await set.waitForReplicas(2);
      // The sentinels are alerted only after the call, so that the failover cannot overtake it.
      const old = await set.master();
      await old.server.kill();
      // Nobody can tell what became of it: the engine goes on until it is free.
      expect(await hold.release()).toBe(false);
      await set.alert();
      await set.promoted(old);
      const next = await waiting;
      expect(next.held).toBe(true);
      await next.release();
    },
    4 * FAILOVER,
  );

  it(
    'is an outage for a while, and each call ends; then all goes on, with larger tokens',
    async () => {
      const process = await fixture.start(family);
      await (await process.acquire(key)).release();
      await set.waitForReplicas(2);
      let last = (await fixture.tryOnce(process, key)).token!;
      // The sentinels are alerted only after the call, so that the failover cannot overtake it.
      const old = await set.master();
      await old.server.kill();
      expect((await fixture.tryOnce(process, key)).error).toMatchObject({ code: 'LOCK_UNAVAILABLE' });
      await set.alert();
      let successor: RedisSentinelNode | undefined;
      const replaced = set.promoted(old).then((node) => (successor = node));
      const deadline = performance.now() + FAILOVER;
      for (let each = 0; ; each += 1) {
        expect(performance.now()).toBeLessThan(deadline);
        const { token, error } = await fixture.tryOnce(process, `${key}-${each % 3}`);
        if (token !== undefined) {
          expect(token > last).toBe(true);
          last = token;
          if (successor) break;
        } else {
          expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', retryable: true, cause: { retryable: true } });
        }
        await sleep(20);
      }
      await replaced;
      const hold = await process.acquire(key);
      expect(await fixture.valueOn(successor!, key)).toContain(':');
      await hold.release();
    },
    3 * FAILOVER,
  );
});

describe.each(families)('%s: a master that is replaced while it lives', (family) => {
  it(
    'becomes a replica, and its clients follow to the new one',
    async () => {
      // A client may need longer to find the new master than a release may take otherwise.
      const patient = { commandTimeout: 5_000 };
      const [a, b] = [await fixture.start(family, patient), await fixture.start(family, patient)];
      const hold = await a.acquire(key, { ttl: 15_000 });
      const waiting = b.acquire(key, { wait: 60_000 });
      await until(async () => (await fixture.queued(key)) === 1);
      await set.waitForReplicas(2);
      const promoted = await set.failover();
      await set.waitForReplicas(2);
      const { fencingToken } = hold;
      expect(await hold.release()).toBe(true);
      const next = await waiting;
      expect(next.fencingToken).toBeGreaterThan(fencingToken);
      await until(async () => (await fixture.valueOn(promoted, key)).includes(':'));
      expect(await next.release()).toBe(true);
      await until(async () => (await fixture.listening(promoted)) === 2, FAILOVER);
    },
    3 * FAILOVER,
  );

  it(
    'is an outage that passes for who still asks it as it takes no writes any more',
    async () => {
      const process = await fixture.start(family, {}, { options: { reconnectOnError: isReadOnly } });
      await (await process.acquire(key)).release();
      const old = await set.master();
      const other = set.nodes.find((node) => node !== old)!;
      // As by an administrator's hand: no connection is closed.
      await ask(old.server.port, 'REPLICAOF', '127.0.0.1', String(other.proxy.port));
      const { error } = await fixture.tryOnce(process, key);
      expect(error).toMatchObject({
        code: 'LOCK_UNAVAILABLE',
        retryable: true,
        // node-redis tries again by itself, for longer than we wait for it.
        cause: { retryable: true, message: expect.stringMatching(/READONLY|did not reply/) },
      });
      await expect(process.acquire(key, { wait: 300 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
      await set.alert();
      await set.promoted(old);
      await until(async () => (await fixture.tryOnce(process, key)).token !== undefined, FAILOVER);
    },
    3 * FAILOVER,
  );
});

describe.each(families)('%s: the whole set', (family) => {
  it(
    'may be away: each call ends, and all goes on when it is back',
    async () => {
      const process = await fixture.start(family);
      await (await process.acquire(key)).release();
      const old = await set.master();
      await Promise.all(set.nodes.map(({ server }) => server.kill()));
      for (let each = 0; each < 2; each += 1) {
        const { error } = await fixture.tryOnce(process, key);
        expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', retryable: true, cause: { retryable: true } });
      }
      const waiting = process.acquire(key, { wait: 60_000 });
      expect(await set.master()).toBe(old);
      await set.heal();
      expect(await (await waiting).release()).toBe(true);
    },
    3 * FAILOVER,
  );

  it(
    'has no more connections after two failovers than before, and tokens that have only grown',
    async () => {
      const process = await fixture.start(family);
      let last = 0n;
      const use = async (): Promise<void> => {
        const hold = await process.acquire(key, { wait: FAILOVER });
        expect(hold.fencingToken).toBeGreaterThan(last);
        last = hold.fencingToken;
        await hold.release();
      };
      await use();
      const before = await fixture.settledConnections();
      for (let round = 0; round < 2; round += 1) {
        if (round % 2 === 0) await fixture.kill();
        else await set.failover();
        await use();
        await set.heal();
      }
      await use();
      await until(async () => (await fixture.connections()) <= before, FAILOVER);
    },
    8 * FAILOVER,
  );
});
