import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { LockMode, LockStore, StoreHold } from '../../../../lib/core/contract/index.js';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../../lib/stores/redis/store/index.js';
import { storeOpener } from '../../../support/clean-ups.js';
import { clientFamilies, clientFamily, type TestClient } from '../../../support/stores/redis/redis-clients.js';
import { clusterClients } from '../../../support/stores/redis/redis-cluster-clients.js';
import { RedisClusterNode } from '../../../../tools/servers/redis/redis-cluster-node.js';
import { NEVER, newOwner, request, take } from '../../../support/stores/requests.js';
import { ReplicatedRedis } from '../../../../tools/servers/redis/replicated-redis.js';
import { until } from '../../../support/time.js';

const MODES: readonly LockMode[] = [
  { kind: 'exclusive', limit: 1 },
  { kind: 'permits', limit: 2 },
  { kind: 'shared', limit: Infinity },
];
const TIMEOUT = 4_000;

let servers: ReplicatedRedis;
const cleanUps: (() => unknown)[] = [];
beforeAll(async () => void (servers = await ReplicatedRedis.start()));
afterAll(() => servers.stop());

async function cleanUp(): Promise<void> {
  for (const step of cleanUps.splice(0).reverse()) await step();
}

const opened = storeOpener(cleanUps);

async function connect(family: string): Promise<TestClient> {
  const user = await clientFamily(family).connect({ url: servers.url });
  cleanUps.push(() => user.close());
  return user;
}

/** Retries while the store is unavailable, as the engine does. */
async function eventually<T>(call: () => Promise<T>): Promise<T> {
  let result!: T;
  await until(async () => {
    try {
      result = await call();
      return true;
    } catch (error) {
      expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: true });
      return false;
    }
  });
  return result;
}

/** Returns the first outcomes that are all known. */
async function renew(store: LockStore, holds: readonly StoreHold[]): Promise<string[]> {
  let outcomes: string[] = [];
  await until(async () => {
    outcomes = await store.renew!(holds.map((hold) => ({ hold, ttl: NEVER })));
    return !outcomes.includes('unknown');
  });
  return outcomes;
}

async function withoutIoredis<T>(open: () => Promise<T>): Promise<T> {
  const load = jest.fn(() => {
    throw Object.assign(new Error("Cannot find package 'ioredis'"), { code: 'ERR_MODULE_NOT_FOUND' });
  });
  jest.unstable_mockModule('ioredis', load);
  try {
    const result = await open();
    expect(load).toHaveBeenCalled();
    return result;
  } finally {
    jest.unstable_unmockModule('ioredis');
  }
}

let count = 0;

/** A process that holds a lock of each mode, a vote and a record. It never polls, so only a message can wake it. */
async function startProcess(family?: string, commandTimeout = TIMEOUT) {
  const prefix = `recovery${(count += 1)}`;
  const user = family === undefined ? undefined : await connect(family);
  const source = { ...(user ? { client: user.client } : { url: servers.url }), prefix, commandTimeout };
  const nodes = user ? { clients: [user.client] } : { urls: [servers.url] };
  const store = await opened(redisStore({ ...source, pollInterval: NEVER, reservationTtl: NEVER }));
  const redlock = await opened(redlockStore({ ...nodes, prefix, nodeTimeout: TIMEOUT }));
  const records = await opened(redisRecords(source));
  const holds = await Promise.all(MODES.map((mode) => take(store, mode.kind, { mode, ttl: NEVER })));
  const vote = await take(redlock, 'vote', { ttl: NEVER });
  const owner = newOwner();
  await records.acquire('record', owner, 'fingerprint', NEVER);
  return { user, store, redlock, records, holds, vote, owner };
}

type Process = Awaited<ReturnType<typeof startProcess>>;

type Start = (commandTimeout?: number) => Promise<Process>;

const STARTS: Record<string, Start> = {
  'a url and ioredis': (timeout) => startProcess(undefined, timeout),
  'a url and node-redis': (timeout) => withoutIoredis(() => startProcess(undefined, timeout)),
  ...Object.fromEntries<Start>(
    clientFamilies.map(({ name }) => [`a client of ${name}`, (timeout) => startProcess(name, timeout)]),
  ),
};

async function expectWakeUp(store: LockStore, hold: StoreHold): Promise<StoreHold> {
  const asked = request(hold.key, { wait: true });
  let next: StoreHold | undefined;
  store.acquire(asked).then(
    (result) => (next = result.acquired ? result.hold : undefined),
    () => undefined,
  );
  await until(() => asked.statuses.length > 0);
  expect(await hold.release()).toBe(true);
  await until(() => next !== undefined);
  return next!;
}

describe.each<[string, () => unknown]>([
  ['a switchover', () => servers.switchover()],
  ['the network has silently dropped all connections', () => servers.proxy.halfOpen()],
])('after %s', (_, fault) => {
  const processes = new Map<string, Process>();

  beforeAll(async () => {
    for (const [name, start] of Object.entries(STARTS)) processes.set(name, await start());
    await fault();
    // All processes wait for their first timeout together.
    await Promise.allSettled(
      [...processes.values()].flatMap(({ store, redlock, records, holds, vote, owner }) => [
        store.renew!([{ hold: holds[0]!, ttl: NEVER }]),
        redlock.renew!([{ hold: vote, ttl: NEVER }]),
        records.extend('record', owner, NEVER),
      ]),
    );
  });
  afterAll(cleanUp);

  describe.each(Object.keys(STARTS))('with %s', (name) => {
    it('locks of all modes are kept, and a waiter is woken', async () => {
      const { store, holds } = processes.get(name)!;
      expect(await renew(store, holds)).toEqual(['renewed', 'renewed', 'renewed']);
      await expectWakeUp(store, holds[0]!);
    });

    it('a vote of Redlock is kept', async () => {
      const { redlock, vote } = processes.get(name)!;
      expect(await renew(redlock, [vote])).toEqual(['renewed']);
    });

    it('a record is completed', async () => {
      const { records, owner } = processes.get(name)!;
      expect(await eventually(() => records.complete('record', owner, 'result', NEVER))).toBe(true);
    });
  });

  it('the clients of the user stay open', async () => {
    for (const { user, store } of processes.values()) {
      await store.close();
      if (user) expect(user.client).toMatchObject('status' in user.client ? { status: 'ready' } : { isReady: true });
    }
  });
});

describe('the first call after a switchover', () => {
  afterAll(cleanUp);

  it('is repeated on the new primary, so that a call that does not wait succeeds', async () => {
    const processes: Process[] = [];
    for (const start of Object.values(STARTS)) processes.push(await start(30_000));
    await servers.switchover();
    for (const { store, records } of processes) {
      // The calls to the lock store share a batch, and that for a record is sent alone.
      await Promise.all(['next', 'second', 'third'].map((key) => take(store, key)));
      expect(await records.acquire('next', newOwner(), 'fingerprint', NEVER)).toEqual({ state: 'acquired' });
    }
  });

  it('is not repeated if its caller has given up', async () => {
    const { store } = await startProcess();
    await servers.switchover();
    const controller = new AbortController();
    const result = store.acquire({ ...request('next'), signal: controller.signal });
    controller.abort();
    await expect(result).rejects.toBeDefined();
    expect(await store.inspect('next')).toBeUndefined();
  });
});

describe.each(['switchover', 'failover'] as const)('after a %s that loses writes', (promotion) => {
  afterAll(cleanUp);

  it('the next renewal reports the loss, and tokens grow', async () => {
    await servers.stopReplication();
    const { store, holds } = await startProcess();
    await servers[promotion]();
    expect(await renew(store, holds)).toEqual(['lost', 'lost', 'lost']);
    for (const [index, mode] of MODES.entries()) {
      const owner = newOwner();
      const next = await eventually(() => take(store, mode.kind, { mode, owner }));
      expect(next.fence).toBeGreaterThan(holds[index]!.fence!);
    }
  });
});

describe.each(['ioredis', 'node-redis'])('a connection of %s', (library) => {
  afterAll(cleanUp);

  it('is replaced when it falls silent during its handshake', async () => {
    const { proxy } = servers;
    const open = () => opened(redisStore({ url: servers.url, commandTimeout: TIMEOUT, connectTimeout: TIMEOUT }));
    const store = await (library === 'ioredis' ? open() : withoutIoredis(open));
    const { accepted } = proxy;
    proxy.blackHole();
    proxy.cut({ refuse: false });
    await until(() => proxy.accepted >= accepted + 2);
    proxy.halfOpen();
    proxy.heal();
    // An attempt that timed out may have won, so each one has the same owner.
    const owner = newOwner();
    await expectWakeUp(store, await eventually(() => take(store, library, { ttl: NEVER, owner })));
  });
});

describe('a cluster client', () => {
  afterAll(cleanUp);

  it('keeps its locks after the network has silently dropped all connections', async () => {
    const node = await RedisClusterNode.start(60_000);
    cleanUps.push(() => node.stop());
    await node.send('CLUSTER', 'ADDSLOTSRANGE', '0', '16383');
    await until(async () => (await node.info('cluster'))['cluster_state'] === 'ok');
    const holders = [];
    for (const family of ['ioredis6', 'redis6'] as const) {
      const { client, close } = await clusterClients[family]({ nodes: [{ host: '127.0.0.1', port: node.proxy.port }] });
      cleanUps.push(close);
      const store = await opened(
        redisStore({ client, commandTimeout: TIMEOUT, pollInterval: NEVER, reservationTtl: NEVER }),
      );
      holders.push({ store, hold: await take(store, family, { ttl: NEVER }) });
    }

    node.proxy.halfOpen();
    const outcomes = await Promise.all(holders.map(({ store, hold }) => renew(store, [hold])));
    expect(outcomes.flat()).toEqual(['renewed', 'renewed']);
    for (const { store, hold } of holders) await expectWakeUp(store, hold);
  });
});
