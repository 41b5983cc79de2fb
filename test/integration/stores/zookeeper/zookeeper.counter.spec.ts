import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, afterEach, describe, expect, test } from '@jest/globals';
import { modeOf, SHARED, type LockStore } from '../../../../lib/core/contract/index.js';
import { zookeeperStore } from '../../../../lib/stores/coordination/zookeeper/index.js';
import { keyNode } from '../../../../lib/stores/coordination/zookeeper/zookeeper-names.js';
import { MODE } from '../../../../lib/stores/coordination/zookeeper/zookeeper-requests.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { TICK_TIME } from '../../../../tools/servers/zookeeper-server.js';
import { newOwner, request, take } from '../../../support/stores/requests.js';
import { connectedClient } from '../../../support/stores/zookeeper-backend.js';
import { startWithCounters } from '../../../support/stores/zookeeper-snapshot.js';
import { TestEngine } from '../../../support/test-engine.js';
import { until } from '../../../support/time.js';

const STUCK = 2 ** 31 - 1;
/** The first sequence number that holds no lock. */
const END = 2_147_000_000;
const COUNTERS = {
  busy: END - 20,
  'busy and stuck': STUCK,
  'busy permits': END - 20,
  readers: END - 1,
  polled: END - 1,
  repeated: END - 2,
  'lost reply': END,
  'held while stuck': STUCK,
  overtaken: STUCK - 1,
};
type Key = keyof typeof COUNTERS;

const pathOf = (key: string): string => `/locks/${keyNode(key)}`;
const server = await startWithCounters({
  '/locks': 0,
  ...Object.fromEntries(Object.entries(COUNTERS).map(([key, counter]) => [pathOf(key), counter])),
});
const operator = await connectedClient(server.url);
const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
});
afterAll(async () => {
  operator.close();
  await server.stop();
});

async function open(connectionString = server.url): Promise<LockStore> {
  const store = zookeeperStore({ connectionString, tickTime: TICK_TIME, commandTimeout: '10s', pollInterval: '1h' });
  cleanUps.push(() => store.close());
  await store.open();
  return store;
}

const entries = (key: Key): Promise<string[]> =>
  promisify(operator.getChildren.bind(operator, pathOf(key), undefined))();
const remove = (path: string): Promise<void> => promisify(operator.remove.bind(operator, path, -1))();
const sequenceOf = (path: string): number => Number(/-(-?\d+)$/.exec(path)?.[1]);

/** Appends an entry as a client does that takes any sequence number. */
function append(key: Key, owner = newOwner()): Promise<string> {
  const path = `${pathOf(key)}/${owner}-`;
  return promisify(operator.create.bind(operator, path, undefined, undefined, MODE.ephemeralSequential))();
}

describe('the sequence counter of a key', () => {
  test.each<[Key, number]>([
    ['busy', 1],
    ['busy and stuck', 1],
    ['busy permits', 2],
  ])('starts again while "%s" is never idle, without an overlap or a falling token', async (key, limit) => {
    const engines = await Promise.all(Array.from({ length: 5 }, async () => new TestEngine(await open())));
    const tokens: bigint[] = [];
    let [holders, most] = [0, 0];
    await Promise.all(
      engines.map(async (engine) => {
        cleanUps.push(() => engine.close());
        await engine.engine.open();
        while (tokens.length < 100) {
          const hold = await engine.acquire(key, { wait: 30_000, mode: modeOf(limit) });
          most = Math.max(most, (holders += 1));
          tokens.push(hold.fencingToken!);
          await sleep(5);
          holders -= 1;
          await hold.release();
        }
      }),
    );
    expect(most).toBeLessThanOrEqual(limit);
    // Permits that are granted together arrive in any order.
    if (limit === 1) expect(tokens.filter((token, index) => token <= (tokens[index - 1] ?? 0n))).toEqual([]);
    expect(sequenceOf(await append(key))).toBeLessThan(1_000);
  });

  test('starts again only when its holders have left, and then serves every process', async () => {
    const [a, b] = [await open(), await open()];
    const before = await take(a, 'readers', { mode: SHARED, label: 'web-1' });
    const refused = { acquired: false, holder: { label: 'web-1' } };
    expect(await b.acquire(request('readers', { mode: SHARED }))).toEqual(refused);
    expect(await before.release()).toBe(true);
    const after = await take(a, 'readers', { mode: SHARED });
    expect(after.fence).toBeGreaterThan(before.fence!);
    await take(b, 'readers', { mode: SHARED });
    expect((await entries('readers')).map(sequenceOf).sort()).toEqual([0, 1]);
  });

  test('is not advanced by retries, whose entries would keep the queue from emptying', async () => {
    const store = await open();
    await take(store, 'polled');
    for (let count = 0; count < 10; count += 1) {
      expect(await store.acquire(request('polled'))).toMatchObject({ acquired: false });
    }
    expect(sequenceOf(await append('polled'))).toBe(END + 1);
  });

  test('does not keep a repeated request from the place that it has', async () => {
    const store = await open();
    const hold = await take(store, 'repeated');
    const controller = new AbortController();
    const asked = request('repeated', { wait: true });
    const interrupted = store.acquire({ ...asked, signal: controller.signal, onStatus: () => controller.abort() });
    await expect(interrupted).rejects.toBeDefined();
    expect(await store.acquire(request('repeated'))).toMatchObject({ acquired: false });
    await hold.release();
    expect(await store.acquire(asked)).toMatchObject({ acquired: true });
  });

  test('starts again if the reply with its last number was lost', async () => {
    const proxy = await TcpProxy.start(server.port);
    cleanUps.push(() => proxy.stop());
    const store = await open(`127.0.0.1:${proxy.port}`);
    const asked = request('lost reply');
    proxy.dropReplies();
    const failed = expect(store.acquire(asked)).rejects.toBeDefined();
    await until(async () => (await entries('lost reply')).length > 0);
    proxy.cut();
    await failed;
    proxy.heal();
    expect(await store.acquire(asked)).toMatchObject({ acquired: true });
    expect(await entries('lost reply')).toEqual([`${asked.owner}-0000000000`]);
  });

  test('grants nothing beside a holder whose number repeats, and keeps its entry', async () => {
    const store = await open();
    const holder = await append('held while stuck');
    for (let count = 0; count < 20; count += 1) {
      expect(await store.acquire(request('held while stuck'))).toMatchObject({ acquired: false });
    }
    await remove(holder);
    await take(store, 'held while stuck');
  });

  test('does not decide who holds the key once it repeats', async () => {
    const store = await open();
    const owners = Array.from({ length: 10 }, newOwner);
    const paths = await Promise.all(owners.map((owner) => append('overtaken', owner)));
    for (const [index, path] of paths.entries()) {
      expect(await store.inspect('overtaken')).toMatchObject({ owner: owners[index] });
      await remove(path);
      await append('overtaken');
    }
  });
});
