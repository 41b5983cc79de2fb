// What the conformance suite cannot test: late requests, the order of waiters, the start-up and the sweep.
import { randomUUID } from 'node:crypto';
import { Socket } from 'node:net';
import { afterAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { MongoClient, type Document } from 'mongodb';
import { storeFromUrl } from '../../../../lib/cli/store-from-url.js';
import type { AcquireRequest, LockStore } from '../../../../lib/core/contract/index.js';
import { createLockService } from '../../../../lib/index.js';
import { mongodbRecords, mongodbStore, type MongodbOptions } from '../../../../lib/stores/mongodb/index.js';
import { succeeds } from '../../../../lib/testing/conformance/assertions.js';
import { MongodbServer } from '../../../../tools/servers/mongodb-server.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { serverStarter, storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { failureOf } from '../../../support/failure.js';
import { MongodbBackend, reportWireVersion } from '../../../support/stores/mongodb-backend.js';
import { NEVER, newOwner, request, take } from '../../../support/stores/requests.js';
import { elapse, until } from '../../../support/time.js';

const cleanUps = useCleanUps();
const started = serverStarter(cleanUps);
const backend = await MongodbBackend.start();
const { proxy } = backend;
const server = backend.server ?? (await MongodbServer.start());
const client = new MongoClient(backend.directUrl);
const database = client.db();
afterAll(() => client.close().then(() => Promise.all([backend.stop(), server.stop()])));

const opened = storeOpener(cleanUps);

const locks = (options?: Partial<MongodbOptions>) => opened(mongodbStore({ url: backend.url, ...options }));
const records = (options?: Partial<MongodbOptions>) => opened(mongodbRecords({ url: backend.url, ...options }));

async function failCommand(data: Document): Promise<void> {
  await server.command({ configureFailPoint: 'failCommand', mode: { times: 1 }, data });
}

it('fails a command that the driver has written to a socket just after its end', async () => {
  const store = await locks({ commandTimeout: '2s', connectTimeout: '2s' });
  const { write } = Socket.prototype;
  // As when a process resumes after a restart of the server. The driver then waits for a 'drain' that never comes.
  const ending = jest.spyOn(Socket.prototype, 'write').mockImplementation(function (this: Socket, ...args) {
    if (Buffer.from(args[0] as Uint8Array).includes('findAndModify')) this.destroy();
    return write.apply(this, args);
  });
  cleanUps.push(() => ending.mockRestore());
  const asked = request(randomUUID());
  await expect(store.acquire(asked)).rejects.toMatchObject({ code: 'LOCK_STORE', unsent: false });
  ending.mockRestore();
  expect(await store.acquire(asked)).toMatchObject({ acquired: true });
}, 40_000);

describe('an acquisition that arrives after its timeout', () => {
  const IMPATIENT = { commandTimeout: '2s' } as const;

  /** Makes the acquisition of `call` time out, and returns the function that lets it arrive. */
  async function delayed(call: () => Promise<unknown>): Promise<() => Promise<void>> {
    const held = proxy.delayNextRequest((bytes) => bytes.includes('findAndModify'));
    await expect(call()).rejects.toMatchObject({ code: 'LOCK_STORE', unsent: false });
    return held;
  }

  it('takes the key if nothing has cancelled it, which is what the other tests prevent', async () => {
    const [store, late] = [await locks(IMPATIENT), request(randomUUID())];
    const arrive = await delayed(() => store.acquire(late));
    await arrive();
    expect(await store.inspect(late.key)).toMatchObject({ owner: late.owner });
  });

  it('takes nothing after the clean-up, even if others have used the key meanwhile', async () => {
    const [store, late] = [await locks(IMPATIENT), request(randomUUID())];
    const arrive = await delayed(() => store.acquire(late));
    await store.abandon(late.key, late.owner);
    for (let round = 0; round < 150; round += 1) await (await take(store, late.key)).release();
    await arrive();
    expect(await store.inspect(late.key)).toBeUndefined();
  });

  it('does not join the queue after the clean-up', async () => {
    const [store, late] = [await locks(IMPATIENT), request(randomUUID(), { wait: true })];
    await take(store, late.key, { ttl: NEVER });
    const arrive = await delayed(() => store.acquire(late));
    await store.abandon(late.key, late.owner);
    await arrive();
    expect(await store.inspect(late.key)).toMatchObject({ waiters: 0 });
  });

  it.each(['released', 'detached and released'])('takes nothing after a retry was %s', async (end) => {
    const [store, late] = [await locks(IMPATIENT), request(randomUUID())];
    const arrive = await delayed(() => store.acquire(late));
    const hold = await take(store, late.key, late);
    const last = end === 'released' ? hold : await store.transfer!({ ...late, from: late.owner, owner: newOwner() });
    expect(await last!.release()).toBe(true);
    await arrive();
    expect(await store.inspect(late.key)).toBeUndefined();
  });

  it('does not transfer a lock after the clean-up', async () => {
    const [store, late] = [await locks(IMPATIENT), request(randomUUID())];
    const hold = await take(store, late.key, { ttl: NEVER });
    const arrive = await delayed(() => store.transfer!({ ...late, from: hold.owner }));
    await store.abandon(late.key, late.owner);
    await arrive();
    expect(await hold.release()).toBe(true);
  });

  it.each([false, true])('takes no record after its release (with a retry: %s)', async (retries) => {
    const [store, key] = [await records(IMPATIENT), randomUUID()];
    const acquire = () => store.acquire(key, 'late', 'fingerprint', NEVER);
    const arrive = await delayed(acquire);
    if (retries) await acquire();
    expect(await store.release(key, 'late')).toBe(retries);
    await arrive();
    expect(await store.acquire(key, 'next', 'fingerprint', NEVER)).toEqual({ state: 'acquired' });
  });
});

describe('an acquisition whose connection breaks', () => {
  /** Breaks the connection of the acquisition of `call`, and returns the function that lets it arrive. */
  async function broken(call: () => Promise<unknown>): Promise<() => Promise<void>> {
    const [held, failed] = [proxy.delayNextRequest((bytes) => bytes.includes('findAndModify')), failureOf(call())];
    await held;
    proxy.cut({ refuse: false });
    expect(await failed).toMatchObject({ code: 'LOCK_STORE', unsent: false });
    return held;
  }

  /** Retries, as the engine does. */
  const abandon = (store: LockStore, { key, owner }: AcquireRequest) =>
    until(() => succeeds(store.abandon(key, owner)));

  it('takes nothing after the clean-up, even if that had to be retried', async () => {
    const [store, late] = [await locks(), request(randomUUID())];
    const arrive = await broken(() => store.acquire(late));
    const lost = proxy.delayNextRequest((bytes) => bytes.includes('cancelled'));
    await Promise.all([abandon(store, late), lost.then(() => proxy.cut({ refuse: false }))]);
    await arrive();
    expect(await store.inspect(late.key)).toBeUndefined();
  });

  it('takes nothing after the clean-up, however many others were cancelled before it, and one after it', async () => {
    const [store, key] = [await locks(), randomUUID()];
    await (await take(store, key)).release();
    const cancelled = Array.from({ length: 1_000 }, () => randomUUID());
    await database.collection('distributed_lock').updateOne({ key }, { $set: { cancelled } });
    const arrivals = [];
    for (const late of [request(key), request(key)]) {
      arrivals.push(await broken(() => store.acquire(late)));
      await abandon(store, late);
    }
    for (const arrive of arrivals) await arrive();
    expect(await store.inspect(key)).toBeUndefined();
  });

  it('does not bring forward the sweep of the record that it asked for', async () => {
    const [store, key] = [await records(), randomUUID()];
    await store.acquire(key, 'first', 'fingerprint', NEVER);
    await store.complete(key, 'first', 'paid', 100 * NEVER);
    await broken(() => store.acquire(key, 'duplicate', 'fingerprint', NEVER));
    await until(() => succeeds(store.release(key, 'duplicate')));
    const { sweepAt, expiresAt } = (await database.collection('idempotency_record').findOne({ key }))!;
    expect(Number(sweepAt)).toBeGreaterThan(Number(expiresAt));
  });
});

// `mongos` can report a timeout while its command is still on the way to the shard.
describe.each([
  ['MaxTimeMSExpired', 50],
  ['NetworkInterfaceExceededTimeLimit', 202],
])('an acquisition that arrives after the server has reported %s', (_, errorCode) => {
  let router: TcpProxy;
  let url: string;
  beforeEach(async () => {
    router = await started(TcpProxy.start(server.port));
    url = Object.assign(new URL(server.url), { port: router.port }).href;
  });

  /** Makes the server fail the acquisition of `call`, and returns the function that lets it arrive nevertheless. */
  async function failed(call: () => Promise<unknown>): Promise<() => Promise<void>> {
    await failCommand({ failCommands: ['findAndModify'], errorCode });
    const held = router.delayNextRequest((bytes) => bytes.includes('findAndModify'), { keepOriginal: true });
    await expect(call()).rejects.toMatchObject({ code: 'LOCK_STORE', unsent: false, cause: { code: errorCode } });
    return held;
  }

  async function read(collection: string, key: string): Promise<Document> {
    return (await server.command({ find: collection, filter: { key } }, 'locks'))['cursor'].firstBatch[0];
  }

  it('does not change the lock that its retry was granted', async () => {
    const [store, late] = [await locks({ url }), request(randomUUID(), { ttl: NEVER })];
    const arrive = await failed(() => store.acquire(late));
    await take(store, late.key, late);
    const granted = await read('distributed_lock', late.key);
    await arrive();
    expect(await read('distributed_lock', late.key)).toEqual({ ...granted, owner: late.owner });
  });

  it('does not change the record that its retry was granted', async () => {
    const [store, key] = [await records({ url }), randomUUID()];
    const acquire = () => store.acquire(key, 'late', 'fingerprint', NEVER);
    const arrive = await failed(acquire);
    await acquire();
    const granted = await read('idempotency_record', key);
    await arrive();
    expect(await read('idempotency_record', key)).toEqual({ ...granted, owner: 'late' });
  });

  it('takes nothing after the clean-up', async () => {
    const [store, late] = [await locks({ url }), request(randomUUID())];
    const arrive = await failed(() => store.acquire(late));
    await store.abandon(late.key, late.owner);
    await arrive();
    expect(await store.inspect(late.key)).toBeUndefined();
  });
});

describe('a renewal', () => {
  /** Each acquires a key, and returns the function that renews it. */
  const LEASES: Record<string, (key: string) => Promise<() => Promise<unknown>>> = {
    async distributed_lock(key) {
      const store = await locks();
      const hold = await take(store, key, { ttl: NEVER });
      return () => store.renew!([{ hold, ttl: NEVER }]);
    },
    async idempotency_record(key) {
      const store = await records();
      await store.acquire(key, 'owner', '', NEVER);
      return () => store.extend(key, 'owner', NEVER);
    },
  };

  describe.each(Object.entries(LEASES))('in %s', (name, acquire) => {
    const collection = database.collection(name);

    it('changes nothing if it arrives after a later one of its process', async () => {
      const key = randomUUID();
      const renew = await acquire(key);
      const [held, late] = [proxy.delayNextRequest((bytes) => bytes.includes('updates')), succeeds(renew())];
      const arrive = await held;
      await renew();
      const renewed = await collection.findOne({ key });
      proxy.cut({ refuse: false });
      await late;
      await arrive();
      expect(await collection.findOne({ key })).toEqual(renewed);
    });

    it.each([
      ['another process has sent the last one', { sender: 'another process', sequence: Number.MAX_SAFE_INTEGER }],
      ['the lease has no sender', { sender: '$$REMOVE', sequence: '$$REMOVE' }],
      ['the clock was set back by an hour', { expiresAt: { $add: ['$expiresAt', 3_600_000] } }],
    ])('sets the lease if %s', async (_, fields) => {
      const key = randomUUID();
      const renew = await acquire(key);
      const before = await collection.findOneAndUpdate({ key }, [{ $set: fields }]);
      await renew();
      const endsInTime = { $lte: ['$expiresAt', { $add: ['$$NOW', NEVER] }] };
      expect(await collection.countDocuments({ key, revision: { $ne: before!['revision'] }, $expr: endsInTime })).toBe(
        1,
      );
    });
  });
});

it('an acquisition of a record that its clean-up overtakes fails, instead of finding a released record', async () => {
  const [store, key] = [await records({ url: server.url }), randomUUID()];
  await store.acquire(key, 'earlier', 'fingerprint', NEVER);
  await store.release(key, 'earlier');
  const data = { failCommands: ['findAndModify'], blockConnection: true, blockTimeMS: 3_000 };
  const { count } = await server.command({ configureFailPoint: 'failCommand', mode: { times: 1 }, data });
  const overtaken = failureOf(store.acquire(key, 'owner', 'fingerprint', NEVER));
  await server.command({ waitForFailPoint: 'failCommand', timesEntered: count + 1, maxTimeMS: 10_000 });
  await store.release(key, 'owner');
  expect((await overtaken).message).toContain('overtaken by its clean-up');
});

it('a burst stays within maxPoolSize of url, and an acquisition whose caller has left is never sent', async () => {
  await until(() => proxy.connections === 0);
  const store = await locks({ url: `${backend.url}&maxPoolSize=2` });
  const [controller, prefix] = [new AbortController(), randomUUID()];
  const burst = Array.from({ length: 50 }, (_, index) =>
    store.acquire(request(prefix + String(index), { signal: controller.signal })).catch((error: unknown) => error),
  );
  controller.abort();
  const [first, ...queued] = await Promise.all(burst);
  expect(first).toMatchObject({ acquired: true });
  expect(queued).toMatchObject(Array(49).fill({ unsent: true }));
  expect(await store.list!({ prefix, limit: 50 })).toHaveLength(1);
  await Promise.all(Array.from({ length: 1_000 }, () => take(store, randomUUID())));
  // Two more monitor the server.
  expect(proxy.connections).toBeLessThanOrEqual(2 + 2);
});

it('the renewals of many records take few commands, and each has its own outcome', async () => {
  const store = await records({ url: server.url });
  const keys = Array.from({ length: 300 }, () => randomUUID());
  await Promise.all(keys.map((key, index) => store.acquire(key, `owner ${index % 2}`, '', NEVER)));
  const updates = async (): Promise<number> =>
    (await server.command({ serverStatus: 1 }))['metrics'].commands.update.total;
  const before = await updates();
  const outcomes = await Promise.all(keys.map((key) => store.extend(key, 'owner 0', NEVER)));
  expect(outcomes).toEqual(keys.map((_, index) => index % 2 === 0));
  expect((await updates()) - before).toBe(2);
});

it('the store of the command line finds held keys, and creates no collection after a typo', async () => {
  const key = randomUUID();
  await take(await locks(), key);
  expect(await (await opened(await storeFromUrl(backend.url, {}))).list!({ prefix: key, limit: 5 })).toHaveLength(1);
  const misspelt = await storeFromUrl(backend.url, { database: 'lcoks' });
  await expect(opened(misspelt)).rejects.toThrow(/there is no collection "distributed_lock" at .*\/lcoks/);
  expect(await client.db('lcoks').collections()).toEqual([]);
});

describe('waiters', () => {
  it('keep a released key from its last holder, from single attempts and from later waiters', async () => {
    const [store, key] = [await locks(), randomUUID()];
    const [first, second] = [request(key, { wait: true }), request(key, { wait: true })];
    const hold = await take(store, key);
    for (const waiter of [first, second, first]) await store.acquire(waiter);
    await hold.release();
    for (const other of [request(key, { wait: true }), request(key), second]) {
      expect(await store.acquire(other)).toMatchObject({ acquired: false, holder: undefined });
    }
    for (const waiter of [first, second]) await (await take(store, key, waiter)).release();
  });

  it('that have stopped polling expire together', async () => {
    const [store, key] = [await locks(), randomUUID()];
    const hold = await take(store, key);
    for (let count = 0; count < 5; count += 1) await store.acquire(request(key, { wait: true }));
    await hold.release();
    await elapse(2_100);
    await take(store, key);
  });

  it('change the document about once a second, however often they poll', async () => {
    const [store, key] = [await locks(), randomUUID()];
    await take(store, key);
    const waiter = request(key, { wait: true });
    const versions = new Set<string>();
    const start = performance.now();
    for (let poll = 0; poll < 50; poll += 1) {
      await store.acquire(waiter);
      versions.add(JSON.stringify(await database.collection('distributed_lock').findOne({ key })));
    }
    expect(versions.size).toBeLessThanOrEqual(2 + (performance.now() - start) / 1_000);
  });

  it('of five busy applications are served in turn', async () => {
    const key = randomUUID();
    const holders: number[] = [];
    const work = async (index: number): Promise<void> => {
      const service = await createLockService({
        store: mongodbStore({ url: backend.url }),
        logger: false,
        wait: '30s',
      });
      cleanUps.push(() => service.close());
      const isDone = () => new Set(holders).size === 5 && holders.length >= 200;
      while (!isDone()) await service.withLock(key, () => elapse(5).then(() => holders.push(index)));
    };
    await Promise.all([0, 1, 2, 3, 4].map(work));
    const last = holders.slice(-100);
    for (const index of [0, 1, 2, 3, 4]) expect(last.filter((holder) => holder === index).length).toBeGreaterThan(10);
  });
});

describe('documents', () => {
  it('keep the last token, which grows even if the clock is behind it', async () => {
    const [store, key] = [await locks(), randomUUID()];
    await (await take(store, key)).release();
    await database.collection('distributed_lock').updateOne({ key }, { $set: { fence: 9_000_000_000_000_000n } });
    expect((await take(store, key)).fence).toBe(9_000_000_000_000_001n);
  });

  it('all have a time at which they are swept, which is after the end of their lease', async () => {
    const collection = randomUUID();
    const [store, recordStore] = [await locks({ collection }), await records({ collection })];
    const held = await take(store, 'held');
    await store.renew!([{ hold: held, ttl: 100 * NEVER }]);
    await (await take(store, 'released')).release();
    for (const key of ['unknown', 'held']) await store.transfer!({ ...request(key), from: newOwner() });
    await store.abandon('never acquired', newOwner());
    await recordStore.acquire('completed', 'owner', '', 1_000);
    await recordStore.complete('completed', 'owner', 1, 100 * NEVER);
    const documents = await database.collection(collection).find().toArray();
    expect(documents).toHaveLength(4);
    for (const { sweepAt, expiresAt } of documents) expect(Number(sweepAt)).toBeGreaterThan(Number(expiresAt ?? 0));
  });

  it('of records last for their whole ttl, and the server deletes them only by sweepAt', async () => {
    const [collection, year] = [database.collection(randomUUID()), 365 * 86_400_000];
    const store = await records({ collection: collection.collectionName });
    await store.acquire('key', 'owner', '', NEVER);
    await store.complete('key', 'owner', 1, year + NEVER);
    const lasting = { $expr: { $gt: [{ $min: ['$expiresAt', '$sweepAt'] }, { $add: ['$$NOW', year] }] } };
    expect(await collection.countDocuments(lasting)).toBe(1);
    const expiring = (await collection.indexes()).filter((index) => 'expireAfterSeconds' in index);
    expect(expiring.map(({ key }) => key)).toEqual([{ sweepAt: 1 }]);
  });

  it('outlast a release by minutes, and with them the last token and the cancelled acquisitions', async () => {
    const [store, key] = [await locks(), randomUUID()];
    await (await take(store, key)).release();
    const { sweepAt, acquiredAt } = (await database.collection('distributed_lock').findOne({ key }))!;
    expect(sweepAt - acquiredAt).toBeGreaterThan(5 * 60_000);
  });

  it('change in more than their times at each renewal, because a deposed primary confirms a write without effect', async () => {
    const [store, key] = [await locks(), randomUUID()];
    const read = () =>
      database.collection('distributed_lock').findOne({ key }, { projection: { expiresAt: 0, sweepAt: 0 } });
    const [hold, before] = [await take(store, key), await read()];
    await store.renew!([{ hold, ttl: NEVER }]);
    expect(await read()).not.toEqual(before);
  });

  it('of locks and records can share a collection, whatever its collation', async () => {
    const collection = randomUUID();
    await database.createCollection(collection, { collation: { locale: 'en', strength: 1 } });
    const [store, recordStore] = [await locks({ collection }), await records({ collection })];
    for (const key of ['order', 'ORDER']) {
      await take(store, key);
      expect(await recordStore.acquire(key, newOwner(), '', NEVER)).toEqual({ state: 'acquired' });
    }
    expect(await store.list!({ prefix: 'order', limit: 10 })).toMatchObject([{ key: 'order' }]);
  });

  it('keep a fingerprint that looks like an expression', async () => {
    const [store, key] = [await records(), randomUUID()];
    await store.acquire(key, 'first', '$owner', NEVER);
    expect(await store.acquire(key, 'second', '', NEVER)).toEqual({ state: 'in-flight', fingerprint: '$owner' });
  });
});

describe.each([
  ['locks', locks],
  ['records', records],
])('the start-up of %s', (_, open) => {
  const refusal = (message: RegExp) => ({
    code: 'LOCK_STORE',
    retryable: false,
    message: expect.stringMatching(message),
  });

  it('accepts an index that an administrator has changed, and leaves no document', async () => {
    const collection = database.collection(randomUUID());
    await collection.createIndexes([{ key: { sweepAt: 1 }, expireAfterSeconds: 3_600, name: 'theirs' }]);
    await open({ collection: collection.collectionName });
    expect(await collection.countDocuments()).toBe(0);
  });

  it('refuses a server that lacks an operator', async () => {
    await failCommand({ failCommands: ['findAndModify'], errorCode: 168 });
    await expect(open({ url: server.url })).rejects.toMatchObject(refusal(/needs MongoDB 5.0 .* use another store/));
  });

  it.each([
    ['DatabaseDropPending', 215],
    ['IndexBuildAborted', 276],
    ['OutOfDiskSpace', 14_031],
  ])('reports %s as retryable, and does not blame the version', async (_, errorCode) => {
    await failCommand({ failCommands: ['createIndexes'], errorCode });
    const error = await failureOf(open({ url: server.url }));
    expect(error).toMatchObject({ retryable: true, cause: { code: errorCode } });
    expect(error.message).not.toContain('5.0');
  });

  it.each([{ timeseries: { timeField: 'at' } }, { validator: { total: { $exists: true } } }])(
    'refuses a collection with %j, and does not blame the server',
    async (options) => {
      const { collectionName: collection } = await database.createCollection(randomUUID(), options);
      const error = await failureOf(open({ collection }));
      expect(error).toMatchObject(refusal(/an ordinary collection/));
      expect(error.message).not.toContain('5.0');
    },
  );

  it('refuses a server that reports an older version', async () => {
    reportWireVersion(proxy, 9);
    cleanUps.push(() => proxy.heal());
    await expect(open()).rejects.toMatchObject(refusal(/is older than MongoDB 5.0/));
  });

  it('refuses a server that accepts an update pipeline, but does not apply it', async () => {
    // Changes every reply, and drops none.
    void proxy.dropNextReply((reply) => {
      if (reply.includes('revision')) reply.write('x', reply.indexOf('revision'));
      return false;
    });
    cleanUps.push(() => proxy.heal());
    await expect(open()).rejects.toMatchObject(refusal(/has not applied an update pipeline/));
  });

  it('names a wrong password and a missing role, but no password', async () => {
    const { host, url } = await started(MongodbServer.start({ args: ['--auth'] }));
    const as = (user: string, password = 'hunter2') => `mongodb://${user}:${password}@${host}/locks?authSource=admin`;
    for (const [user, role] of Object.entries({ root: 'root', reader: 'read', app: 'readWrite' })) {
      const admin = new MongoClient(user === 'root' ? url : as('root'));
      const roles = [{ role, db: user === 'root' ? 'admin' : 'locks' }];
      await admin.db('admin').command({ createUser: user, pwd: 'hunter2', roles });
      await admin.close();
    }
    const refusals = new Map([
      [url, /requires authentication.*Check the user/],
      [as('app', 'hunter2!'), /Authentication failed. Check the user, the password and authSource/],
      [as('reader'), /the role readWrite on "locks"/],
    ]);
    for (const [refused, message] of refusals) {
      const error = await failureOf(open({ url: refused }));
      expect(error).toMatchObject(refusal(message));
      expect(error.message).not.toContain('hunter2');
    }
    await open({ url: as('app') });
  });

  it('leaves no connection when it fails', async () => {
    await until(() => proxy.connections === 0);
    const { collectionName: collection } = await database.createCollection(randomUUID(), {
      viewOn: 'other',
      pipeline: [],
    });
    await expect(open({ collection })).rejects.toMatchObject(refusal(/an ordinary collection/));
    await until(() => proxy.connections === 0);
  });
});
