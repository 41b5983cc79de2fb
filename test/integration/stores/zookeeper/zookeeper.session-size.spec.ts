import { describe, expect, test } from '@jest/globals';
import type { LockStore, StoreHold } from '../../../../lib/core/contract/index.js';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { ZookeeperServer } from '../../../../tools/servers/zookeeper-server.js';
import { failureOf } from '../../../support/failure.js';
import { request, take } from '../../../support/stores/requests.js';
import { nextTurn, until } from '../../../support/time.js';
import {
  backend,
  children,
  cleanUps,
  client,
  create,
  endSession,
  engine,
  entries,
  newKey,
  newRoot,
  open,
  queue,
  remove,
} from './zookeeper-fixture.js';

const FULL = {
  code: LockErrorCode.Store,
  retryable: true,
  message: expect.stringMatching(/900 kB of node paths.*Hold fewer keys/),
};

/** Returns a root under which a session has room for ten entries. */
const longRoot = (): string => newRoot().padEnd(85_000, 'x');

/** Acquires keys until the store refuses one. */
async function fill(store: LockStore, most = 20): Promise<StoreHold[]> {
  const holds: StoreHold[] = [];
  try {
    while (holds.length < most) holds.push(await take(store, newKey()));
  } catch (error) {
    expect(error).toMatchObject(FULL);
  }
  return holds;
}

describe('the entries of a session', () => {
  test('stay so few that the server can still read the end of the session from its log', async () => {
    const server = await ZookeeperServer.start();
    cleanUps.push(() => server.stop());
    const store = await open({ connectionString: server.url, root: '/'.padEnd(2_000, 'x') });
    await fill(store, 1_100);
    await store.close();
    await server.restart();
    await take(await open({ connectionString: server.url }), newKey());
  });

  test('are measured in bytes, with the chroot', async () => {
    const chroot = `${newRoot()}${'é'.repeat(20_000)}`;
    await create(chroot);
    const store = await open({ connectionString: `${backend.directUrl}${chroot}`, root: `/${'锁'.repeat(15_000)}` });
    expect(await fill(store)).toHaveLength(10);
  });

  test('are granted again when one has been released, and refused as an outage until then', async () => {
    const started = await engine({ root: longRoot() });
    const holds = await fill(started.store);
    expect(await failureOf(started.acquire(newKey(), { wait: 0 }))).toMatchObject({
      code: LockErrorCode.Unavailable,
      cause: FULL,
    });
    const waiting = started.acquire(newKey(), { wait: 30_000 });
    await holds[0]!.release();
    await waiting;
    expect(await fill(started.store)).toHaveLength(0);
  });

  test('include waiters, but not refused attempts or lost locks', async () => {
    const [root, key] = [longRoot(), newKey()];
    const [other, started] = [await open({ root }), await engine({ root })];
    const { store } = started;
    await take(other, key);
    expect(await store.acquire(request(key))).toMatchObject({ acquired: false });
    const lost = await started.acquire('lost');
    const waiter = await queue(store, root, key);
    expect(await fill(store)).toHaveLength(8);
    waiter.abort();
    await store.abandon(key, waiter.asked.owner);
    expect(await fill(store)).toHaveLength(1);
    await other.forceRelease('lost');
    await until(() => lost.signal.aborted);
    expect(await fill(store)).toHaveLength(1);
    await lost.release();
    expect(await fill(store)).toHaveLength(0);
  });

  test('include those in flight and those of unknown outcome', async () => {
    const root = longRoot();
    const store = await open({ connectionString: backend.url, root, sessionTimeout: '10s' });
    const [repeated, ...abandoned] = Array.from({ length: 10 }, () => request(newKey()));
    backend.proxy.dropReplies();
    const unknown = Promise.allSettled([repeated!, ...abandoned].map((asked) => store.acquire(asked)));
    await until(async () => (await entries(root, abandoned[8]!.key)).length > 0);
    expect(await fill(store)).toHaveLength(0);
    backend.proxy.cut();
    await unknown;
    backend.proxy.heal();
    expect(await fill(store)).toHaveLength(0);
    expect(await store.acquire(repeated!)).toMatchObject({ acquired: true });
    for (const { key, owner } of [repeated!, ...abandoned]) await store.abandon(key, owner);
    expect(await fill(store)).toHaveLength(10);
  });

  test('include a repeated request once, if its first attempt never arrived', async () => {
    const store = await open({ connectionString: backend.url, root: longRoot(), sessionTimeout: '10s' });
    const asked = request(newKey());
    backend.proxy.blackHole();
    const failed = failureOf(store.acquire(asked));
    await nextTurn();
    backend.proxy.cut();
    await failed;
    backend.proxy.heal();
    expect(await store.acquire(asked)).toMatchObject({ acquired: true });
    expect(await fill(store)).toHaveLength(9);
  });

  test('make room for one when an entry is removed twice', async () => {
    const store = await open({ root: longRoot() });
    const [hold] = await fill(store);
    await Promise.all([hold!.release(), store.abandon(hold!.key, hold!.owner)]);
    expect(await fill(store)).toHaveLength(1);
  });

  test('do not include one that the server has refused', async () => {
    const root = longRoot();
    const store = await open({ root });
    await (await take(store, 'swept')).release();
    await remove(`${root}/${(await children(root))[0]}`);
    await take(store, 'swept');
    expect(await fill(store)).toHaveLength(9);
  });

  test('end with it, also if the application gives its client a new one', async () => {
    const own = await client();
    const store = await open({ client: own, root: longRoot() });
    await fill(store);
    await endSession(own);
    (own.connectionManager as { sessionId: Buffer }).sessionId.fill(0);
    own.connect();
    await until(() => own.getState().name === 'SYNC_CONNECTED');
    expect(await fill(store)).toHaveLength(10);
  });

  test('are counted across the stores that share a client', async () => {
    const shared = await client();
    const [a, b] = [await open({ client: shared, root: longRoot() }), await open({ client: shared, root: longRoot() })];
    await fill(a, 6);
    expect(await fill(b)).toHaveLength(4);
    await a.close();
    expect(await fill(b)).toHaveLength(6);
  });
});
