import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { NEVER } from '../../../support/stores/requests.js';
import { ask } from '../../../../tools/servers/redis/redis-sentinel-ask.js';
import { SentinelFixture } from '../../../support/stores/redis/redis-sentinel-fixture.js';
import { RedisSentinel, type RedisSentinelNode } from '../../../../tools/servers/redis/redis-sentinel.js';
import { until } from '../../../support/time.js';

// The longest time from a master's crash to the first lock on the promoted replica, on a loaded machine.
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

// Not last, because this client takes a second to close its handles, and Jest would warn about them.
const families = ['redis6', 'ioredis6', 'ioredis5'];

/** The options that make ioredis leave a demoted master that has not closed its connections. */
const isReadOnly = (error: Error): boolean => error.message.includes('READONLY');

describe.each(families)('%s: a master that is killed', (family) => {
  it(
    'passes a hold to the promoted replica, which renews and releases it',
    async () => {
      const [a, b] = [await fixture.start(family), await fixture.start(family)];
      const hold = await a.acquire(key, { ttl: 15_000 });
      const promoted = await fixture.kill();
      expect(await fixture.valueOn(promoted, key)).toContain(':');
      const left = async (): Promise<number> => Number(await ask(promoted.server.port, 'PTTL', `{lock::${key}}`));
      const before = await left();
      await until(async () => (await left()) > before);
      expect(hold.checkHeld()).toBe(true);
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
    'keeps its waiters in order, and wakes them once they have resubscribed',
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
      // The first waiter's entry may have expired during the failover. A poll on the new master renews it.
      const firstEntry = () => ask(promoted.server.port, 'LINDEX', `{lock::${key}}:queue`, '0');
      const replicated = await firstEntry();
      await until(async () => (await firstEntry()) !== replicated);
      expect(await hold.release()).toBe(true);
      const first = await Promise.race([waiting, last]);
      expect(await first.release()).toBe(true);
      const [second, third] = await Promise.all([waiting, last]);
      // node-redis may move its pub/sub connection again. A waiter that is unsubscribed then is skipped, and queues
      // again.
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
    'does not block a waiter if the holder released the lock while there was no master',
    async () => {
      const [a, b] = [await fixture.start(family), await fixture.start(family)];
      const hold = await a.acquire(key, { ttl: 60_000 });
      // Checked at the grant, because the sentinels may fail over a second time, which can lose the lock.
      const waiting = b.acquire(key, { wait: 60_000 }).then((next) => ({ next, wasHeld: next.checkHeld() }));
      await until(async () => (await fixture.queued(key)) === 1);
      await set.waitForReplicas(2);
      // The sentinels are alerted only after the call, so that the failover cannot overtake it.
      const old = await set.master();
      await old.server.kill();
      // The outcome of the release is unknown, so the engine retries until the key is free.
      expect(await hold.release()).toBe(false);
      await set.alert();
      await set.promoted(old);
      const { next, wasHeld } = await waiting;
      expect(wasHeld).toBe(true);
      await next.release();
    },
    4 * FAILOVER,
  );

  it(
    'causes a temporary outage in which every call settles, after which tokens keep increasing',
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
      let attempts = 0;
      await until(async () => {
        const { token, error } = await fixture.tryOnce(process, `${key}-${(attempts += 1) % 3}`);
        if (token !== undefined) {
          expect(token > last).toBe(true);
          last = token;
        } else {
          expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', retryable: true, cause: { retryable: true } });
        }
        return token !== undefined && successor !== undefined;
      }, 2 * FAILOVER);
      await replaced;
      const hold = await process.acquire(key);
      expect(await fixture.valueOn(successor!, key)).toContain(':');
      await hold.release();
    },
    3 * FAILOVER,
  );
});

describe.each(families)('%s: a running master that is replaced', (family) => {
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
    'causes a retryable outage for clients that still write to it',
    async () => {
      const process = await fixture.start(family, {}, { options: { reconnectOnError: isReadOnly } });
      await (await process.acquire(key)).release();
      const old = await set.demoteMaster();
      const { error } = await fixture.tryOnce(process, key);
      expect(error).toMatchObject({
        code: 'LOCK_UNAVAILABLE',
        retryable: true,
        // node-redis keeps retrying beyond the store's timeout.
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

describe.each(families)('%s: the whole Sentinel deployment', (family) => {
  it(
    'settles every call while it is down, and recovers afterwards',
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
    'leaks no connections in two failovers, and keeps tokens increasing',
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
