import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import { type Client } from 'node-zookeeper-client';
import { modeOf, SHARED, type LockStore } from '../../../../lib/core/contract/index.js';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { type ZookeeperLockStore } from '../../../../lib/stores/coordination/zookeeper/index.js';
import { keyNode } from '../../../../lib/stores/coordination/zookeeper/zookeeper-names.js';
import { memoryStore } from '../../../../lib/stores/memory/index.js';
import { newOwner, request, take } from '../../../support/stores/requests.js';
import { asLock, TestEngine } from '../../../support/test-engine.js';
import { nextTurn, until } from '../../../support/time.js';
import {
  backend,
  operator,
  cleanUps,
  SHORT,
  newRoot,
  newKey,
  open,
  engine,
  client,
  children,
  remove,
  create,
  entries,
  queue,
  endSession,
  bound,
} from './zookeeper-fixture.js';

describe('the queue', () => {
  test('wakes only the next waiter at each release', async () => {
    const root = newRoot();
    const key = newKey();
    const looks: string[] = [];
    const stores: LockStore[] = [];
    for (let index = 0; index < 6; index += 1) {
      const own = await client();
      const getChildren = (path: string, ...args: never[]): void => {
        looks.push(`${index}`);
        (own.getChildren as (...all: unknown[]) => void)(path, ...args);
      };
      stores.push(await open({ client: Object.create(own, { getChildren: { value: getChildren } }) as Client, root }));
    }
    let hold = await take(stores[0]!, key);
    const waiters = [];
    for (const store of stores.slice(1)) waiters.push(await queue(store, root, key));
    for (const [index, { result }] of waiters.entries()) {
      looks.length = 0;
      expect(await hold.release()).toBe(true);
      const next = await result;
      if (!next.acquired) throw new Error('it was refused');
      hold = next.hold;
      expect(looks).toEqual([`${index + 1}`]);
    }
    await hold.release();
  });

  test('closes the gap when a waiter in the middle gives up or loses its session', async () => {
    const root = newRoot();
    const key = newKey();
    const doomed = await client();
    const [a, b, c, d, e] = [
      await open({ root }),
      await open({ root }),
      await open({ root, client: doomed }),
      await open({ root }),
      await open({ root }),
    ];
    const hold = await take(a, key);
    const first = await queue(b, root, key);
    const killed = await queue(c, root, key);
    const last = await queue(d, root, key);
    const gaveUp = await queue(e, root, key);
    const end = await queue(a, root, key);
    await endSession(doomed);
    gaveUp.abort();
    await expect(gaveUp.result).rejects.toThrow();
    await e.abandon(key, gaveUp.asked.owner);
    await until(async () => (await entries(root, key)).length === 4);
    await hold.release();
    const order: string[] = [];
    for (const [name, { result }] of Object.entries({ first, last, end })) {
      const next = await result;
      order.push(name);
      expect(await entries(root, key)).toHaveLength(4 - order.length);
      if (next.acquired) expect(await next.hold.release()).toBe(true);
    }
    killed.abort();
    await expect(killed.result).rejects.toThrow();
    await take(a, key);
  });

  test('never trusts an entry of an earlier session, and removes it', async () => {
    const root = newRoot();
    const key = newKey();
    const owner = newOwner();
    const store = await open({ connectionString: backend.url, root, ...SHORT });
    let lost = false;
    (await take(store, newKey())).onLost = () => (lost = true);
    backend.proxy.dropReplies();
    const failed = expect(store.acquire(request(key, { owner }))).rejects.toMatchObject({
      code: LockErrorCode.Store,
    });
    await until(async () => (await entries(root, key)).some((name) => name.startsWith(owner)));
    backend.proxy.cut();
    await failed;
    await until(async () => lost && (await entries(root, key)).length === 0);
    backend.proxy.heal();
    // Stands for an entry of the previous session.
    const planted = `${root}/${keyNode(key)}/${owner}-0000000000`;
    if (!(await children(root)).includes(keyNode(key))) await create(`${root}/${keyNode(key)}`);
    await create(planted);
    let fence = 0n;
    await until(async () => {
      const result = await store.acquire(request(key, { owner })).catch(() => undefined);
      if (result?.acquired) fence = result.hold.fence ?? 0n;
      return fence > 0n;
    });
    const [own, ...others] = await entries(root, key);
    expect(others).toEqual([]);
    expect(`${root}/${keyNode(key)}/${own}`).not.toBe(planted);
  });

  test('notifies a holder immediately when its entry is deleted manually', async () => {
    const root = newRoot();
    const key = newKey();
    const { acquire } = bound(await engine({ root }));
    const hold = await acquire(key);
    const lost = once(hold.signal, 'abort');
    await remove(`${root}/${keyNode(key)}/${(await entries(root, key))[0]}`);
    await lost;
    expect(hold.checkHeld()).toBe(false);
    expect(await hold.release()).toBe(false);
  });

  test('notifies a holder of a forced release although an outage has kept it from watching its entry', async () => {
    const [root, key] = [newRoot(), newKey()];
    const other = await open({ root });
    const commandTimeout = 1_000;
    // The session outlasts the outage, and so cannot end the lock.
    const options = { connectionString: backend.url, root, commandTimeout, sessionTimeout: '1m' } as const;
    const hold = await bound(await engine(options)).acquire(key);
    const { signal } = hold;
    backend.proxy.cut();
    await sleep(commandTimeout + 500);
    backend.proxy.heal();
    expect(await other.forceRelease(key)).toBe(true);
    await until(() => signal.aborted);
    expect(signal.reason).toMatchObject({ cause: { message: expect.stringContaining('its node was deleted') } });
  });

  test('shows an operator who owns each entry', async () => {
    const root = newRoot();
    const store = await open({ root });
    const key = 'a/b ключ\u0000'.repeat(1_000);
    const hold = await take(store, key, { label: 'hôst:1' });
    const [name] = await entries(root, key);
    expect(name).toMatch(new RegExp(`^${hold.owner}-\\d{10}$`));
    const data = await new Promise<string>((resolve, reject) =>
      operator.getData(`${root}/${keyNode(key)}/${name}`, undefined, (error, value) =>
        error ? reject(error) : resolve(String(value)),
      ),
    );
    expect(JSON.parse(data)).toEqual({ label: 'hôst:1', key: key.slice(0, 1_000) });
  });
});

async function listed(store: LockStore): Promise<string[]> {
  return (await store.list!({ prefix: '', limit: 100 })).map(({ key }) => key).sort();
}

test('a listing has exactly the keys of its root, which may be nested or not ASCII', async () => {
  const chroot = `${newRoot()}-é`;
  await create(chroot);
  const roots = ['/café', '/café/锁', `/café/${'b'.repeat(43)}`];
  const stores = [];
  for (const root of roots) stores.push(await open({ connectionString: `${backend.directUrl}${chroot}`, root }));
  for (const [index, store] of stores.entries()) for (const key of ['both', `ключ:${index}`]) await take(store, key);
  for (const [index, store] of stores.entries()) expect(await listed(store)).toEqual(['both', `ключ:${index}`]);
});

describe('an entry of a later release', () => {
  const owner = newOwner();

  test.each([
    ['another name', `v2~${owner}-0000000000`],
    ['no sequence number', 'v2'],
    ['a number that is no sequence number', 'v2-1800000000'],
    ['an unknown limit', `${owner}-w5-0000000000`],
    ['a limit with a leading zero', `${owner}-00-0000000000`],
    ['an overflowing limit', `${owner}-${'9'.repeat(400)}-0000000000`],
  ])('with %s holds the key alone until it leaves', async (_, name) => {
    const root = newRoot();
    const store = await open({ root });
    const path = `${root}/${keyNode('key')}/${name}`;
    await create(`${root}/${keyNode('key')}`);
    await create(path, '{"label":"web-9","key":"key"}');
    for (const limit of [1, 5, Infinity]) {
      expect(await store.acquire(request('key', { mode: modeOf(limit) }))).toMatchObject({ acquired: false });
    }
    const asked = request('key', { mode: SHARED, wait: true });
    const waiting = store.acquire(asked);
    await until(() => asked.statuses.length > 0);
    expect(await store.inspect('key')).toMatchObject({ owner: expect.any(String), waiters: 1 });
    expect(await listed(store)).toEqual(['key']);
    await remove(path);
    expect(await waiting).toMatchObject({ acquired: true });
  });

  test('keeps its place as a waiter: it blocks later entries, and not earlier ones', async () => {
    const [root, key] = [newRoot(), newKey()];
    const store = await open({ root });
    const hold = await take(store, key);
    const earlier = await queue(store, root, key);
    await create(`${root}/${keyNode(key)}/v2`, 'v2');
    await hold.release();
    expect(await earlier.result).toMatchObject({ acquired: true });
    expect(await store.forceRelease(key)).toBe(true);
    expect(await store.acquire(request(key))).toMatchObject({ acquired: false });
    expect(await store.inspect(key)).toMatchObject({ owner: 'v2', waiters: 0 });
    await store.close();
    expect(await entries(root, key)).toEqual(['v2']);
  });

  test('counts as the permit that its name describes, whatever its value', async () => {
    const root = newRoot();
    const store = await open({ root });
    await create(`${root}/${keyNode('key')}`);
    await create(`${root}/${keyNode('key')}/${owner}-2-0000000000`, 'v2');
    await take(store, 'key', { mode: modeOf(2) });
    expect(await store.acquire(request('key', { mode: modeOf(2) }))).toMatchObject({ acquired: false });
    expect(await listed(store)).toEqual(['key']);
  });
});

describe('when callers give up', () => {
  test('a request that was still waiting for the connection is not sent', async () => {
    const [root, key] = [newRoot(), newKey()];
    const store = await open({ root });
    const controller = new AbortController();
    const acquiring = store.acquire(request(key, { signal: controller.signal }));
    controller.abort();
    await expect(acquiring).rejects.toBeDefined();
    expect(await entries(root, key)).toEqual([]);
  });

  test('a silent server has been sent only 64 requests of a backlog', async () => {
    const root = newRoot();
    const store = await open({ connectionString: backend.url, root });
    const controllers = Array.from({ length: 200 }, () => new AbortController());
    backend.proxy.blackHole();
    const backlog = Promise.allSettled(controllers.map(({ signal }) => take(store, newKey(), { signal })));
    await nextTurn();
    for (const controller of controllers) controller.abort();
    backend.proxy.heal();
    await backlog;
    expect((await children(root)).length).toBe(64);
  });
});

describe('a guarded transaction', () => {
  const balance = `/balance-${process.pid}`;
  const write = (guard: ReturnType<ZookeeperLockStore['guardTxn']>, value: string): Promise<string> =>
    new Promise((resolve) => {
      const transaction = operator.transaction();
      for (const check of guard) transaction.check(...check);
      transaction
        .setData(balance, Buffer.from(value))
        .commit((error) => resolve(error ? `refused (${error.code})` : 'done'));
    });

  test('succeeds for a holder, and fails for one that has lost the lock without noticing', async () => {
    await create(balance, '0');
    const root = newRoot();
    const key = newKey();
    const [{ acquire, store }, second] = [bound(await engine({ root })), bound(await engine({ root }))];
    const hold = await acquire(key);
    const guard = store.guardTxn(asLock(hold));
    expect(await write(guard, '1')).toBe('done');
    // The node is deleted before this process can notice it.
    await second.store.forceRelease(key);
    const next = await second.acquire(key);
    expect(await write(guard, '2')).toBe('refused (-101)');
    expect(await write(second.store.guardTxn(asLock(next)), '3')).toBe('done');
    await until(() => !hold.checkHeld());
    expect(() => store.guardTxn(asLock(hold))).toThrow(expect.objectContaining({ code: LockErrorCode.Lost }));
    await next.release();
    expect(() => second.store.guardTxn(asLock(next))).toThrow(expect.objectContaining({ code: LockErrorCode.Lost }));
  });

  test('recognizes the locks of its own store, even after a local hand-off', async () => {
    const root = newRoot();
    const key = newKey();
    const [one, other] = [bound(await engine({ root })), bound(await engine({ root: newRoot() }))];
    const hold = await one.acquire(key);
    const foreign = await other.acquire(key);
    const waiting = one.acquire(key);
    expect(() => one.store.guardTxn(asLock(foreign))).toThrow(expect.objectContaining({ code: LockErrorCode.Options }));
    const memory = new TestEngine(memoryStore());
    cleanUps.push(() => memory.close());
    const elsewhere = [await other.acquire(newKey()), await memory.acquire(key), await memory.acquire(newKey())];
    for (const lock of elsewhere) {
      const refused = { code: LockErrorCode.Options, message: expect.stringContaining('belongs to another store') };
      expect(() => one.store.guardTxn(asLock(lock))).toThrow(expect.objectContaining(refused));
    }
    expect(() => one.store.guardTxn({} as never)).toThrow(
      expect.objectContaining({ code: LockErrorCode.Options, message: expect.stringContaining('an object (Object)') }),
    );
    await hold.release();
    const next = await waiting;
    expect(() => one.store.guardTxn(asLock(hold))).toThrow(expect.objectContaining({ code: LockErrorCode.Lost }));
    expect(await write(one.store.guardTxn(asLock(next)), '4')).toBe('done');
  });
});

describe('a guarded transaction of several keys', () => {
  test('has one check for each of them', async () => {
    const { store, engine: locks } = await engine({ root: newRoot() });
    const asked = {
      ttl: 10_000,
      renew: true,
      wait: 0,
      maxHold: Infinity,
      minHold: 0,
      maxWaiters: Infinity,
      handOff: true,
    };
    const names = [newKey(), newKey()];
    const holds = await Promise.all(
      names.map((key) => locks.acquire(locks.backend('default', 'test'), { ...asked, key })),
    );
    const both = {
      keys: names,
      get fencingToken(): bigint {
        throw new Error('several keys have none');
      },
      throwIfLost: () => holds.forEach((hold) => hold.throwIfLost()),
    };
    const guard = store.guardTxn(both);
    expect(new Set(guard.map(([path]) => path)).size).toBe(2);
    await holds[0]?.release();
    expect(() => store.guardTxn(both)).toThrow(expect.objectContaining({ code: LockErrorCode.Lost }));
  });
});
