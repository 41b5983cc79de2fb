import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, jest, test } from '@jest/globals';
import { ACL, createClient, type Client } from 'node-zookeeper-client';
import { HAND_OFF_BITS } from '../../../../lib/core/contract/index.js';
import { LockErrorCode } from '../../../../lib/core/errors/index.js';
import { type ConnectionManager } from '../../../../lib/stores/coordination/zookeeper/node-zookeeper-client-internals.js';
import { request, take } from '../../../support/stores/requests.js';
import { connectedClient } from '../../../support/stores/zookeeper-backend.js';
import { until } from '../../../support/time.js';
import {
  backend,
  operator,
  cleanUps,
  SHORT,
  newRoot,
  newKey,
  made,
  open,
  engine,
  client,
  children,
  remove,
  create,
  entries,
  queue,
  endSession,
  proxy,
  bound,
} from './zookeeper-fixture.js';

describe('a supplied client', () => {
  test('stays open, and keeps its listeners, options and nodes', async () => {
    const root = newRoot();
    const key = newKey();
    const own = await client({ retries: 3 });
    const manager = own.connectionManager as unknown as Client;
    const listeners = [own.listenerCount('state'), manager.listenerCount('state')];
    const store = await open({ client: own, root });
    await take(store, key);
    const waiting = await queue(store, root, key);
    await store.close();
    await expect(waiting.result).rejects.toMatchObject({ retryable: false });
    expect(await entries(root, key)).toEqual([]);
    expect([own.listenerCount('state'), manager.listenerCount('state')]).toEqual(listeners);
    expect(own.getState().code).toBe(3);
    expect((own as unknown as { options: object }).options).toMatchObject({ retries: 3 });
    await new Promise<void>((resolve, reject) =>
      own.getChildren('/', undefined, (error) => (error ? reject(error) : resolve())),
    );
  });

  test('does not repeat a create by its own `retries`, which would leave a second entry', async () => {
    const [root, key, way] = [newRoot(), newKey(), await proxy()];
    const own = await connectedClient(`127.0.0.1:${way.port}`, { retries: 3, spinDelay: 10 });
    cleanUps.push(() => own.close());
    const store = await open({ client: own, root });
    const asked = request(key);
    way.dropReplies();
    const acquiring = store.acquire(asked);
    await until(async () => (await entries(root, key)).length === 1);
    way.cut({ refuse: false });
    way.heal();
    await expect(acquiring).rejects.toMatchObject({ code: LockErrorCode.Store });
    expect(await entries(root, key)).toHaveLength(1);
    await store.abandon(key, asked.owner);
    expect(await entries(root, key)).toEqual([]);
  });

  test('reports an expired session until it has a new one', async () => {
    const root = newRoot();
    const key = newKey();
    const own = await client();
    const { acquire } = bound(await engine({ client: own, root }));
    const hold = await acquire(key);
    const lost = once(hold.signal, 'abort');
    await endSession(own);
    await lost;
    const refused = acquire(key, { wait: 300 });
    await expect(refused).rejects.toMatchObject({
      code: LockErrorCode.Unavailable,
      detail: expect.stringContaining('create a new client'),
    });
    await expect(refused).rejects.toMatchObject({ retryable: true });
  });

  test('that is closed during a hold gives the holder the reason', async () => {
    const root = newRoot();
    const own = await connectedClient(backend.directUrl);
    const { acquire } = bound(await engine({ client: own, root }));
    const getData = jest.spyOn(own, 'getData');
    const hold = await acquire(newKey());
    await until(() => getData.mock.calls.some(([, watcher]) => watcher !== undefined));
    const lost = once(hold.signal, 'abort');
    own.close();
    await lost;
    expect(() => hold.throwIfLost()).toThrow(
      expect.objectContaining({
        code: LockErrorCode.Lost,
        cause: expect.objectContaining({ message: expect.stringContaining('the client was closed') }),
      }),
    );
    await expect(acquire(newKey(), { wait: 0 })).rejects.toMatchObject({ code: LockErrorCode.Unavailable });
    // Retrying the watch on the closed client would spin without yielding.
    expect(getData.mock.calls.length).toBeLessThan(10);
    expect(await hold.release()).toBe(false);
  });

  test('that fails every read immediately is retried with a delay', async () => {
    const own = await client();
    let failing = false;
    let reads = 0;
    const getData = (
      path: string,
      watcher: never,
      done: (error: Error | null | undefined, ...values: unknown[]) => void,
    ): void => {
      reads += 1;
      if (failing) done(Object.assign(new Error('CONNECTION_LOSS'), { code: -4 }));
      else own.getData(path, watcher, done);
    };
    const refusing = Object.create(own, { getData: { value: getData } }) as Client;
    const store = await open({ client: refusing, root: newRoot() });
    failing = true;
    const start = performance.now();
    const hold = await take(store, newKey());
    await until(() => reads >= 3);
    expect((performance.now() - start) / reads).toBeGreaterThan(10);
    failing = false;
    expect(await hold.release()).toBe(true);
  });

  test('causes an outage instead of contention if it alters replies, and the key is released', async () => {
    const root = newRoot();
    const yours = await client();
    const locks = await engine({ client: yours, root });
    const other = await open({ root });
    const key = newKey();
    await (await locks.acquire(key)).release();
    const { getChildren, getData } = yours;
    const outage = { code: LockErrorCode.Unavailable, detail: expect.stringContaining('unexpected reply') };

    yours.getChildren = ((path: string, watcher: never, done: (error: null, names: unknown) => void) =>
      getChildren.call(yours, path, watcher, (error) => done(error as null, undefined))) as never;
    await expect(locks.acquire(key, { wait: 0 })).rejects.toMatchObject(outage);
    Object.assign(yours, { getChildren });
    await until(async () => (await other.inspect(key)) === undefined);
    const hold = await take(other, key);

    yours.getData = ((path: string, watcher: never, done: (error: null, data: unknown, stat: unknown) => void) =>
      getData.call(yours, path, watcher, (error, data) => done(error as null, data, {}))) as never;
    await expect(locks.store.inspect(key)).rejects.toMatchObject({
      code: LockErrorCode.Store,
      message: outage.detail,
    });
    Object.assign(yours, { getData });
    expect(await locks.store.inspect(key)).toMatchObject({ owner: hold.owner });
    expect(await hold.release()).toBe(true);
  });

  test('that is not connected is named in the error', async () => {
    const unconnected = createClient(backend.directUrl);
    const opened = made({ client: unconnected, connectTimeout: 100 }).open();
    await expect(opened).rejects.toMatchObject({
      code: LockErrorCode.Store,
      retryable: true,
      message: expect.stringContaining('client.connect()'),
    });
    expect(unconnected.listenerCount('state')).toBe(1);
  });
});

describe('permissions', () => {
  test('a creator ACL restricts locks to their creator', async () => {
    const root = newRoot();
    const secret = { acl: ACL.CREATOR_ALL_ACL, auth: [{ scheme: 'digest', auth: 'app:secret' }] };
    const store = await open({ root, ...secret });
    const key = newKey();
    const hold = await take(store, key);
    expect(await children(root)).toEqual([]);
    const stranger = made({ root });
    await expect(stranger.open()).rejects.toMatchObject({ code: LockErrorCode.Store, retryable: false });
    const colleague = await open({ root, ...secret });
    expect((await colleague.acquire(request(key))).acquired).toBe(false);
    expect(await hold.release()).toBe(true);
  });

  test('a creator ACL covers the node of a key and its entries, also under a root that is open to all', async () => {
    const [root, key] = [newRoot(), newKey()];
    await create(root);
    const store = await open({ root, acl: ACL.CREATOR_ALL_ACL, auth: [{ scheme: 'digest', auth: 'app:secret' }] });
    const hold = await take(store, key);
    const [[entry]] = store.guardTxn({
      keys: [key],
      fencingToken: hold.fence! << HAND_OFF_BITS,
      throwIfLost: () => undefined,
    });
    const noAuth = { code: -102 };
    await expect(remove(entry)).rejects.toMatchObject(noAuth);
    expect(await new Promise((resolve) => operator.getData(entry, undefined, resolve))).toMatchObject(noAuth);
  });

  test('a creator ACL requires an authenticated client', async () => {
    const opened = made({ root: newRoot(), acl: ACL.CREATOR_ALL_ACL }).open();
    await expect(opened).rejects.toMatchObject({ code: LockErrorCode.Store, retryable: false });
  });

  test('the credentials are sent ahead of everything on a new connection', async () => {
    const root = newRoot();
    const way = await proxy();
    const secret = { acl: ACL.CREATOR_ALL_ACL, auth: [{ scheme: 'digest', auth: 'app:secret' }] };
    const store = await open({ connectionString: `127.0.0.1:${way.port}`, root, ...secret });
    for (let round = 0; round < 5; round += 1) {
      way.cut({ refuse: false });
      let taken = false;
      await until(async () => {
        taken = await take(store, newKey()).then(
          () => true,
          (error: unknown) => {
            if (!(error as { retryable: boolean }).retryable) throw error;
            return false;
          },
        );
        return taken;
      });
    }
  });

  test('the credentials are sent and watches are set in a new session too', async () => {
    const root = newRoot();
    const way = await proxy();
    const secret = { acl: ACL.CREATOR_ALL_ACL, auth: [{ scheme: 'digest', auth: 'app:secret' }] };
    const [a, b] = [
      await open({ root, ...secret }),
      await open({ connectionString: `127.0.0.1:${way.port}`, root, ...secret, ...SHORT }),
    ];
    let lost = false;
    (await take(b, newKey())).onLost = () => (lost = true);
    way.cut();
    await until(() => lost);
    way.heal();
    const mayLock = () =>
      take(b, newKey()).then(
        () => true,
        () => false,
      );
    await until(mayLock, 20_000);
    const key = newKey();
    const hold = await take(a, key);
    const waiting = b.acquire(request(key, { wait: true }));
    await until(async () => (await a.inspect(key))?.waiters === 1);
    expect(await hold.release()).toBe(true);
    expect((await waiting).acquired).toBe(true);
  });

  test('a chroot contains all lock nodes', async () => {
    const chroot = newRoot();
    const store = made({ connectionString: `${backend.directUrl}${chroot}`, root: '/deep/locks' });
    await expect(store.open()).rejects.toMatchObject({
      code: LockErrorCode.Store,
      retryable: false,
      message: expect.stringContaining(`the chroot "${chroot}" does not exist`),
    });
    await create(chroot);
    await store.open();
    const other = await open({ connectionString: `${backend.directUrl}${chroot}`, root: '/deep/locks' });
    const key = newKey();
    const hold = await take(store, key);
    expect(await entries(`${chroot}/deep/locks`, key)).toHaveLength(1);
    const waiter = await queue(other, `${chroot}/deep/locks`, key);
    await hold.release();
    expect((await waiter.result).acquired).toBe(true);
  });

  test('an error code that the library does not know fails the request, not the process', async () => {
    const root = newRoot();
    const store = await open({ root });
    const limited = `/zookeeper/quota${root}`;
    await create(limited);
    await create(`${limited}/zookeeper_limits`, 'count=1,bytes=-1,countHardLimit=1');
    await create(`${limited}/zookeeper_stats`, 'count=1,bytes=0');
    const hold = await take(store, newKey()).catch((error: unknown) => error);
    expect(hold).toMatchObject({
      code: LockErrorCode.Store,
      cause: { message: expect.stringContaining('-125') },
    });
    await remove(`${limited}/zookeeper_limits`);
    await remove(`${limited}/zookeeper_stats`);
    await until(() => take(store, newKey()).then(Boolean, () => false));
  });
});

describe('clean-up', () => {
  test('leaves nothing behind after close() or a failed open()', async () => {
    const way = await proxy();
    const store = await open({ connectionString: `127.0.0.1:${way.port}`, root: newRoot() });
    await take(store, newKey());
    await store.close();
    await until(() => way.connections === 0);
    const refused = made({ connectionString: `127.0.0.1:${way.port}${newRoot()}` });
    await expect(refused.open()).rejects.toMatchObject({ retryable: false });
    await until(() => way.connections === 0);
    const { accepted } = way;
    // Longer than the delay after which a leaked client would reconnect.
    await sleep(500);
    expect(way.accepted).toBe(accepted);
  });
});

test('a server that lacks the requests of ZooKeeper 3.5 is refused at start-up', async () => {
  const [CREATE2, UNKNOWN] = [15, 99];
  const old = await client();
  const manager = old.connectionManager as ConnectionManager;
  const queue = manager.queue.bind(manager);
  // The real server then replies as version 3.4 does to CREATE2.
  manager.queue = (sent, done) => {
    const toBuffer = sent.toBuffer.bind(sent);
    sent.toBuffer = () => {
      const packet = toBuffer();
      if (packet.readInt32BE(8) === CREATE2) packet.writeInt32BE(UNKNOWN, 8);
      return packet;
    };
    queue(sent, done);
  };
  await expect(open({ client: old })).rejects.toMatchObject({
    retryable: false,
    message: expect.stringContaining('locks need ZooKeeper 3.5 or later'),
  });
});
