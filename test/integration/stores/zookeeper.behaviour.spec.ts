import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, describe, expect, jest, test } from '@jest/globals';
import { ACL, createClient, type Client } from 'node-zookeeper-client';
import type { LockStore } from '../../../lib/core/contract/index.js';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import {
  zookeeperStore,
  type ZookeeperLockStore,
  type ZookeeperStoreOptions,
} from '../../../lib/stores/coordination/zookeeper/index.js';
import {
  kill,
  ownClient,
  patch,
  type ClientCalls,
} from '../../../lib/stores/coordination/zookeeper/zookeeper-client.js';
import { keyNode } from '../../../lib/stores/coordination/zookeeper/zookeeper-names.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { newOwner, request, take } from '../../support/servers/redis/redis-requests.js';
import { TcpProxy } from '../../support/servers/tcp-proxy.js';
import { connectedClient, ZookeeperBackend } from '../../support/servers/zookeeper-backend.js';
import { TICK_TIME, ZookeeperServer } from '../../support/servers/zookeeper-server.js';
import { TestEngine } from '../../support/test-engine.js';
import { nextTurn, until } from '../../support/time.js';

const backend = await ZookeeperBackend.start({
  config: ['enforceQuota=true'],
});
const operator = await connectedClient(backend.directUrl);
afterAll(async () => {
  operator.close();
  await backend.stop();
});

const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  backend.proxy.heal();
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
});

const SESSION = 12 * TICK_TIME;
/** For tests that wait for an expiry or a timeout. Both outlast a stall of one second. */
const SHORT = { sessionTimeout: 6 * TICK_TIME, commandTimeout: 2_000 };
let roots = 0;
const newRoot = (): string => `/behaviour-${process.pid}-${(roots += 1)}`;
let keys = 0;
const newKey = (): string => `behaviour:${(keys += 1)}`;

function made(options: Partial<ZookeeperStoreOptions> = {}): ZookeeperLockStore {
  const source = options.client ? {} : { connectionString: backend.directUrl, sessionTimeout: SESSION };
  const store = zookeeperStore({
    ...source,
    tickTime: TICK_TIME,
    commandTimeout: '10s',
    // Only a watch can wake a waiter.
    pollInterval: '1h',
    ...options,
  });
  cleanUps.push(() => store.close());
  return store;
}

async function open(options: Partial<ZookeeperStoreOptions> = {}): Promise<ZookeeperLockStore> {
  const store = made(options);
  await store.open();
  return store;
}

async function engine(
  options: Partial<ZookeeperStoreOptions> = {},
): Promise<TestEngine & { store: ZookeeperLockStore }> {
  const started = new TestEngine(made(options));
  cleanUps.push(() => started.close());
  await started.engine.open();
  return started as TestEngine & { store: ZookeeperLockStore };
}

async function client(options: object = {}): Promise<Client> {
  const connected = await connectedClient(backend.directUrl, options);
  cleanUps.push(() => connected.close());
  return connected;
}

const children = (path: string): Promise<string[]> =>
  new Promise((resolve) => operator.getChildren(path, undefined, (error, names) => resolve(error ? [] : names)));

const remove = (path: string): Promise<void> =>
  new Promise((resolve, reject) => operator.remove(path, -1, (error) => (error ? reject(error) : resolve())));

const create = (path: string, data?: string): Promise<void> =>
  new Promise((resolve, reject) =>
    operator.create(path, data === undefined ? undefined : Buffer.from(data), undefined, undefined, (error) =>
      error ? reject(error) : resolve(),
    ),
  );

const entries = (root: string, key: string): Promise<string[]> => children(`${root}/${keyNode(key)}`);

async function queue(store: LockStore, root: string, key: string) {
  const controller = new AbortController();
  const asked = request(key, { wait: true, signal: controller.signal });
  const before = (await entries(root, key)).length;
  const result = store.acquire(asked);
  result.catch(() => undefined);
  await until(async () => (await entries(root, key)).length > before && asked.statuses.length > 0);
  return { asked, result, abort: () => controller.abort(new Error('nobody waits')) };
}

/** Ends a client's session on the server, without the client's knowledge. */
async function endSession(of: Client): Promise<void> {
  let over = false;
  // A request at that moment gets error code -12, which the library does not know and which would end this process.
  patch(of as never);
  of.once('expired', () => (over = true));
  const options = { sessionId: of.getSessionId(), sessionPassword: (of as unknown as Secret).getSessionPassword() };
  // The two take the session from one another.
  while (!over) {
    const other = createClient(backend.directUrl, { ...options, sessionTimeout: 10_000, spinDelay: 1 });
    other.once('connected', () => other.close());
    other.connect();
    await sleep(200);
    kill(other as never);
  }
}

interface Secret {
  getSessionPassword(): Buffer;
}

function block(duration: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, duration);
}

describe('a session', () => {
  test('that is partitioned is reported lost before the servers expire it, and a new one reacquires the key', async () => {
    const root = newRoot();
    const key = newKey();
    const { acquire } = bound(await engine({ connectionString: backend.url, root, ...SHORT }));
    const hold = await acquire(key);
    const { signal } = hold;
    backend.proxy.blackHole();
    await until(async () => (await entries(root, key)).length === 0);
    expect(hold.held).toBe(false);
    expect(signal.aborted).toBe(true);
    expect(await hold.release()).toBe(false);
    backend.proxy.heal();
    const next = await acquire(key, { wait: 10_000 });
    expect(next.fencingToken > hold.fencingToken).toBe(true);
    expect(await next.release()).toBe(true);
  });

  test('is not needed to abandon a call that has sent nothing', async () => {
    const { store } = await engine({ connectionString: backend.url, root: newRoot() });
    backend.proxy.blackHole();
    await expect(store.abandon(newKey(), 'f'.repeat(32))).resolves.toBeUndefined();
  });

  test('is valid from when a keep-alive was sent, however late the reply arrives', async () => {
    const hold = await take(await open({ connectionString: backend.url, root: newRoot() }), newKey());
    const initial = hold.validUntil;
    await until(() => hold.validUntil > initial);
    const [extended, silentSince] = [hold.validUntil, performance.now()];
    backend.proxy.blackHole();
    // Delays the next keep-alive, but not until the connection is dropped.
    await sleep(SESSION / 4);
    backend.proxy.heal();
    await until(() => hold.validUntil > extended);
    expect(hold.validUntil).toBeLessThanOrEqual(silentSince + SESSION);
    expect(await hold.release()).toBe(true);
  });

  test('continues on another server when the current one is silent', async () => {
    const root = newRoot();
    const key = newKey();
    const ways = [await proxy(), await proxy()];
    const connectionString = ways.map(({ port }) => `127.0.0.1:${port}`).join(',');
    const hold = await take(await open({ connectionString, root }), key);
    ways.find(({ connections }) => connections > 0)!.blackHole();
    const silentSince = performance.now();
    await until(() => hold.validUntil > silentSince + SESSION);
    expect(await hold.release()).toBe(true);
  });

  test('skips a server that accepts connections but never replies', async () => {
    const silent = await proxy();
    silent.blackHole();
    // The client shuffles the servers: repeat until it has started with the silent one.
    while (silent.accepted === 0) {
      const store = await open({ connectionString: `127.0.0.1:${silent.port},${backend.directUrl}`, root: newRoot() });
      expect(await (await take(store, newKey())).release()).toBe(true);
      await store.close();
    }
  });

  test('survives a frame that is truncated by a disconnect', async () => {
    const way = await proxy();
    const connectionString = `127.0.0.1:${way.port}`;
    const own = await ownClient({ connectionString, sessionTimeout: SESSION, auth: [] });
    cleanUps.push(() => kill(own));
    own.connect();
    await once(own as never, 'connected');
    const session = own.getSessionId();
    // Like a long list of children of which only the start arrives.
    Object.assign(own.connectionManager ?? {}, { pendingBuffer: Buffer.from([0, 0, 1, 0, 0, 0]) });
    way.cut({ refuse: false });
    await once(own as never, 'connected');
    expect(own.getSessionId()).toEqual(session);
    await new Promise<void>((resolve, reject) =>
      own.getChildren('/', undefined, (error) => (error ? reject(error) : resolve())),
    );
  });

  test('has expired as soon as a process that was blocked past the timeout resumes', async () => {
    const root = newRoot();
    const key = newKey();
    const { acquire } = bound(await engine({ root, ...SHORT }));
    const hold = await acquire(key);
    block(SHORT.sessionTimeout);
    expect(hold.held).toBe(false);
    expect(() => hold.throwIfLost()).toThrow(expect.objectContaining({ code: LockErrorCode.Lost }));
    expect(await hold.release()).toBe(false);
    const next = await acquire(key, { wait: 20_000 });
    expect(next.held).toBe(true);
  });

  test('that was presumed expired releases its locks if the server has kept it', async () => {
    const root = newRoot();
    const key = newKey();
    const owner = newOwner();
    // The server keeps the session for ten seconds; the store presumes it expired much sooner.
    const own = await client({ sessionTimeout: 10_000 });
    const getSessionTimeout = (): number => SHORT.sessionTimeout;
    const impatient = Object.create(own, { getSessionTimeout: { value: getSessionTimeout } }) as Client;
    const store = await open({ client: impatient, root });
    const hold = await take(store, key, { owner });
    const told = new Promise<void>((resolve) => (hold.onLost = () => resolve()));
    block(SHORT.sessionTimeout);
    await told;
    expect(hold.validUntil).toBe(-Infinity);
    await until(async () => (await entries(root, key)).length === 0);
    await take(store, key);
  });

  test('is recreated after the servers have lost all data', async () => {
    const server = await ZookeeperServer.start();
    cleanUps.push(() => server.stop());
    const options = { connectionString: server.url, ...SHORT };
    const { acquire } = bound(await engine({ ...options, root: newRoot() }));
    await (await acquire(newKey())).release();
    await server.restartEmpty();
    const hold = await acquire(newKey(), { wait: 20_000 });
    expect(await hold.release()).toBe(true);
  }, 60_000);
});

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

  test('keeps its order when the sequence numbers wrap around', async () => {
    const root = newRoot();
    const key = newKey();
    const store = await open({ root });
    const parent = `${root}/${keyNode(key)}`;
    await create(parent);
    await create(`${parent}/${newOwner()}--2147483648`);
    const first = `${newOwner()}-2147483647`;
    await create(`${parent}/${first}`);
    expect(await store.inspect(key)).toMatchObject({ owner: first.slice(0, 32), waiters: 1 });
    expect(await store.forceRelease(key)).toBe(true);
    expect(await entries(root, key)).toEqual([expect.stringMatching(/--2147483648$/)]);
  });

  test('notifies a holder immediately when its entry is deleted manually', async () => {
    const root = newRoot();
    const key = newKey();
    const { acquire } = bound(await engine({ root }));
    const hold = await acquire(key);
    const lost = once(hold.signal, 'abort');
    await remove(`${root}/${keyNode(key)}/${(await entries(root, key))[0]}`);
    await lost;
    expect(hold.held).toBe(false);
    expect(await hold.release()).toBe(false);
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
    const guard = store.guardTxn(hold);
    expect(await write(guard, '1')).toBe('done');
    // The node is deleted before this process can notice it.
    await second.store.forceRelease(key);
    const next = await second.acquire(key);
    expect(await write(guard, '2')).toBe('refused (-101)');
    expect(await write(second.store.guardTxn(next), '3')).toBe('done');
    await until(() => !hold.held);
    expect(() => store.guardTxn(hold)).toThrow(expect.objectContaining({ code: LockErrorCode.Lost }));
    await next.release();
    expect(() => second.store.guardTxn(next)).toThrow(expect.objectContaining({ code: LockErrorCode.Lost }));
  });

  test('recognizes the locks of its own store, even after a local hand-off', async () => {
    const root = newRoot();
    const key = newKey();
    const [one, other] = [bound(await engine({ root })), bound(await engine({ root: newRoot() }))];
    const hold = await one.acquire(key);
    const foreign = await other.acquire(key);
    const waiting = one.acquire(key);
    expect(() => one.store.guardTxn(foreign)).toThrow(expect.objectContaining({ code: LockErrorCode.Options }));
    const memory = new TestEngine(memoryStore());
    cleanUps.push(() => memory.close());
    const elsewhere = [await other.acquire(newKey()), await memory.acquire(key), await memory.acquire(newKey())];
    for (const lock of elsewhere) {
      const refused = { code: LockErrorCode.Options, message: expect.stringContaining('belongs to another store') };
      expect(() => one.store.guardTxn(lock)).toThrow(expect.objectContaining(refused));
    }
    expect(() => one.store.guardTxn({} as never)).toThrow(
      expect.objectContaining({ code: LockErrorCode.Options, message: expect.stringContaining('an object (Object)') }),
    );
    await hold.release();
    const next = await waiting;
    expect(() => one.store.guardTxn(hold)).toThrow(expect.objectContaining({ code: LockErrorCode.Lost }));
    expect(await write(one.store.guardTxn(next), '4')).toBe('done');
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

async function proxy(): Promise<TcpProxy> {
  const [host, port] = backend.directUrl.split(':');
  const started = await TcpProxy.start(Number(port), host);
  cleanUps.push(() => started.stop());
  return started;
}

function bound(started: TestEngine & { store: ZookeeperLockStore }) {
  const { store } = started;
  return { store, acquire: started.acquire.bind(started) };
}

test('a server that lacks the requests of ZooKeeper 3.5 is refused at start-up', async () => {
  const [CREATE2, UNKNOWN] = [15, 99];
  const old = await client();
  const manager = (old as unknown as ClientCalls).connectionManager!;
  const queue = manager.queue!.bind(manager);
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
