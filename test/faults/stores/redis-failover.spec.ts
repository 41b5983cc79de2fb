import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import type { Hold } from '../../../lib/core/engine/holding/hold.js';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import type { FenceClient } from '../../../lib/fencing/redis-fence.js';
import { fencedKey } from '../../../lib/fencing/index.js';
import type { RedisStoreOptions } from '../../../lib/stores/redis/store/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { until } from '../../support/time.js';
import { clientFamily } from '../../support/stores/redis/redis-clients.js';
import { ask } from '../../../tools/servers/redis/redis-sentinel-ask.js';
import { SentinelFixture } from '../../support/stores/redis/redis-sentinel-fixture.js';
import { RedisSentinel } from '../../../tools/servers/redis/redis-sentinel.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';

// Longer than any failover here takes: whoever holds still believes so after it.
const TTL = 60_000;
const WAIT = 20_000;

const set = await RedisSentinel.start();
const resource = await RedisServer.start();
const fixture = new SentinelFixture(set);
let keys = 0;
let key: string;

beforeEach(async () => {
  key = `stock:${(keys += 1)}`;
  await set.heal();
}, 60_000);
afterEach(() => fixture.end());
afterAll(async () => {
  await resource.stop();
  await set.stop();
});

/** Two holders of one key: the first has given up waiting for the stalled replicas, and then the master has died. */
async function heldTwice(family: string): Promise<{ stale: Hold; holder: Hold }> {
  const [a, b] = [await fixture.start(family), await fixture.start(family)];
  // Taken and released while all is well, so that the replicas know an earlier token.
  await (await a.acquire(key)).release();
  await set.waitForReplicas(2);
  set.lag(Infinity);
  const stale = await a.acquire(key, { ttl: TTL, renew: false });
  const old = await set.killMaster();
  set.lag(0);
  await set.promoted(old);
  // The leading sentinel announces the new master only after this, and ioredis then drops its requests in flight.
  await set.waitForReplicas(1);
  const holder = await b.acquire(key, { ttl: TTL, wait: WAIT });
  return { stale, holder };
}

describe.each(['ioredis6', 'redis6'])('%s: a failover to a replica that has not received a lock', (family) => {
  it('tells the first holder at its next renewal', async () => {
    const { stale, holder } = await heldTwice(family);
    let error: unknown;
    // Its client may still look for the new master.
    do error = await stale.extend(TTL).catch((reason: unknown) => reason);
    while ((error as { code?: string }).code === LockErrorCode.Unavailable && stale.checkHeld());
    expect(error).toMatchObject({ code: LockErrorCode.Lost });
    expect(stale.checkHeld()).toBe(false);
    expect(holder.checkHeld()).toBe(true);
    expect(await holder.release()).toBe(true);
  }, 60_000);

  it('grants it twice, and a fenced resource accepts only the second holder', async () => {
    const user = await clientFamily('ioredis6').connect({ url: resource.url });
    try {
      const data = (hold: Hold) => fencedKey(user.client as FenceClient, hold, key);
      const { stale, holder } = await heldTwice(family);
      expect([stale.checkHeld(), holder.checkHeld()]).toEqual([true, true]);
      expect(holder.fencingToken).toBeGreaterThan(stale.fencingToken);
      await data(stale).read('GET');
      await data(holder).read('GET');
      await expect(data(stale).write('SET', 'the first')).rejects.toMatchObject({ code: LockErrorCode.Fenced });
      await data(holder).write('SET', 'the second');
      expect(await user.send('GET', key)).toBe('the second');
      expect(await stale.release()).toBe(false);
      expect(await holder.release()).toBe(true);
    } finally {
      user.close();
    }
  }, 60_000);

  it('is kept from happening by waitReplicas: the first is refused, and nobody holds it twice', async () => {
    const waitReplicas = { count: 1, timeout: '1500ms' };
    const [a, b] = [await fixture.start(family, { waitReplicas }), await fixture.start(family, { waitReplicas })];
    await (await a.acquire(key)).release();
    await set.waitForReplicas(2);
    set.lag(Infinity);
    await expect(a.acquire(key, { ttl: TTL, wait: 0 })).rejects.toMatchObject({
      code: LockErrorCode.Unavailable,
      cause: { retryable: true, message: expect.stringContaining('waitReplicas') },
    });
    const old = await set.killMaster();
    set.lag(0);
    await set.promoted(old);
    // Alone on the new master with its last replica.
    const holder = await b.acquire(key, { ttl: TTL, wait: WAIT });
    await expect(a.acquire(key, { wait: 5_000 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
    expect(holder.checkHeld()).toBe(true);
    expect(await holder.release()).toBe(true);
  }, 60_000);

  it.each([undefined, { count: 2, timeout: '5s' }])(
    'does not happen to a lock that was confirmed, with waitReplicas: %j',
    async (waitReplicas) => {
      const [a, b] = [await fixture.start(family, { waitReplicas }), await fixture.start(family)];
      set.lag(50);
      const started = performance.now();
      const hold = await a.acquire(key, { ttl: TTL, renew: false });
      expect(performance.now() - started).toBeGreaterThan(45);
      const old = await set.killMaster();
      set.lag(0);
      await set.promoted(old);
      await expect(b.acquire(key, { wait: 5_000 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
      expect(hold.checkHeld()).toBe(true);
    },
    60_000,
  );
});

/**
 * Sentinels wait for four times this before they turn a master that they have replaced into a replica: 2 s unless
 * configured otherwise.
 */
async function tellOthersEvery(ms: number): Promise<void> {
  for (const { port } of set.sentinels) await ask(port, 'SENTINEL', 'DEBUG', 'PUBLISH-PERIOD', String(ms));
}

/** Also waits until every sentinel has announced the new master, because ioredis reconnects at an announcement. */
async function failover() {
  const promoted = await set.failover();
  for (const { port } of set.sentinels) {
    const view = () => ask(port, 'SENTINEL', 'MASTER', set.name) as Promise<string[]>;
    await until(async () => (await view()).includes(String(promoted.proxy.port)));
  }
  return promoted;
}

describe('a master that is replaced while it lives, and does not know of it for seconds', () => {
  beforeEach(() => tellOthersEvery(2_000));
  afterEach(() => tellOthersEvery(250));

  const cleanUps = useCleanUps();

  /** Starts a process that will not receive the sentinels' announcement of a failover. */
  async function startCutOff(options?: RedisStoreOptions) {
    const proxy = await TcpProxy.start(set.sentinels[0]!.port);
    cleanUps.push(() => proxy.stop());
    const sentinels = [{ host: '127.0.0.1', port: proxy.port }];
    const started = await fixture.start('ioredis6', options, { options: { sentinels, updateSentinels: false } });
    proxy.cut();
    return started;
  }

  it('goes on granting locks to a process that is cut off from the sentinels: they are held twice', async () => {
    const a = await startCutOff();
    const promoted = await failover();
    const b = await fixture.start('ioredis6');
    const stale = await a.acquire(key, { ttl: TTL, wait: 0 });
    expect(await fixture.valueOn(promoted, key)).toBe('null');
    const holder = await b.acquire(key, { ttl: TTL, wait: 0 });
    expect(stale.checkHeld()).toBe(true);
    expect(holder.checkHeld()).toBe(true);
    // It is a token of this moment on either side: the resource accepts whoever has the larger one, and then nobody
    // else.
    expect(holder.fencingToken).toBeGreaterThan(stale.fencingToken);
    await holder.release();
  }, 60_000);

  it('is left at once by ioredis', async () => {
    const a = await fixture.start('ioredis6');
    const promoted = await failover();
    const b = await fixture.start('ioredis6');
    const hold = await a.acquire(key, { ttl: TTL, wait: WAIT });
    expect(await fixture.valueOn(promoted, key)).toContain(':');
    await expect(b.acquire(key, { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Contended });
    expect(await hold.release()).toBe(true);
  }, 60_000);

  it('has no replicas left to confirm a lock: waitReplicas refuses it', async () => {
    const a = await startCutOff({ waitReplicas: { count: 1, timeout: '1500ms' } });
    await failover();
    await expect(a.acquire(key, { ttl: TTL, wait: 0 })).rejects.toMatchObject({
      code: LockErrorCode.Unavailable,
      cause: { retryable: true, message: expect.stringContaining('waitReplicas') },
    });
    const b = await fixture.start('ioredis6');
    expect(await (await b.acquire(key, { wait: WAIT })).release()).toBe(true);
  }, 60_000);
});
