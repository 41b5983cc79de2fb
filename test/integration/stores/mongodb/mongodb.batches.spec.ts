import { afterAll, afterEach, expect, it, jest } from '@jest/globals';
import * as mongo from 'mongodb';
import { Collection, MongoClient, MongoServerSelectionError } from 'mongodb';
import { mongodbStore, type MongodbOptions } from '../../../../lib/stores/mongodb/index.js';
import { storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { MongodbBackend } from '../../../support/stores/mongodb-backend.js';
import { newOwner, request, take } from '../../../support/stores/requests.js';
import { batchCases, newKeys, releaseAll, takeAll } from '../batch-cases.js';
import { HOUR } from '../sql/sql-fixture.js';

// The store prefers the driver of Mongoose, but the spies are on the installed one.
jest.unstable_mockModule('mongoose', () => ({ mongo }));

const backend = await MongodbBackend.start();
const client = new MongoClient(backend.directUrl);
const documents = client.db().collection('distributed_lock');
const opened = storeOpener(useCleanUps());

afterEach(() => void jest.restoreAllMocks());
afterAll(() => client.close().then(() => backend.stop()));

const open = (options?: Partial<MongodbOptions>) =>
  opened(mongodbStore({ url: backend.url, commandTimeout: '60s', ...options }));
const newRequests = (length: number) => newKeys(length).map((key) => request(key, { ttl: HOUR }));

batchCases({
  open,
  expire: (key) => documents.updateOne({ key }, { $set: { expiresAt: new Date(0) } }),
  enqueue: (key) =>
    documents.updateOne({ key }, { $set: { waiters: [{ owner: newOwner(), until: new Date(Date.now() + HOUR) }] } }),
});

it.each([
  // The first call of each kind goes ahead alone.
  [64, 2 * (1 + 2)],
  [4, 2 * 4],
])('acquires and releases %d keys with %d commands', async (keys, expected) => {
  const connect = jest.spyOn(MongoClient.prototype, 'connect');
  const store = await open({ options: { monitorCommands: true } });
  let commands = 0;
  (connect.mock.contexts[0] as MongoClient).on('commandStarted', () => (commands += 1));

  expect(await releaseAll(await takeAll(store, newKeys(keys)))).not.toContain(false);

  expect(commands).toBe(expected);
});

it('queues the refused acquisitions of a batch, and names their holders', async () => {
  const store = await open();
  const keys = newKeys(20);
  const holds = await takeAll(store, keys);

  const results = await Promise.all(keys.map((key) => store.acquire(request(key, { wait: true }))));

  expect(results).toMatchObject(holds.map(({ owner }) => ({ acquired: false, holder: { owner, waiters: 1 } })));
});

it('fails only the key that the server refuses', async () => {
  await client.db().createCollection('checked', { validator: { key: { $ne: 'bad' } } });
  const store = await open({ collection: 'checked' });

  const others = takeAll(store, newKeys(15));
  await expect(take(store, 'bad')).rejects.toThrow(/failed validation/);
  expect(await others).toHaveLength(15);
});

it('lets a batch that arrives late change nothing after its retries and clean-ups', async () => {
  const store = await open({ commandTimeout: '2s' });
  const [first, ...requests] = newRequests(21);
  const [retried, abandoned] = [requests.slice(0, 10), requests.slice(10)];
  const held = backend.proxy.delayNextRequest((bytes) => bytes.includes('updates'));
  const [, ...results] = await Promise.allSettled([first!, ...requests].map((each) => store.acquire(each)));
  expect(results).toMatchObject(requests.map(() => ({ reason: { unsent: false } })));

  await releaseAll(await Promise.all(retried.map(({ key, owner }) => take(store, key, { owner }))));
  await Promise.all(abandoned.map(({ key, owner }) => store.abandon(key, owner)));
  await (
    await held
  )();

  expect((await Promise.all(requests.map(({ key }) => store.inspect(key)))).filter(Boolean)).toEqual([]);
});

it('does not report a batch as unsent if only its read has found no server', async () => {
  const store = await open();
  const requests = newRequests(20);
  const error: unknown = Object.create(MongoServerSelectionError.prototype);
  jest
    .spyOn(Collection.prototype, 'find')
    .mockReturnValueOnce({ toArray: () => Promise.reject(error as Error) } as never);

  const results = await Promise.allSettled(requests.map((each) => store.acquire(each)));

  expect(results.at(-1)).toMatchObject({ reason: { unsent: false } });
  expect(await store.inspect(requests[19]!.key)).toMatchObject({ owner: requests[19]!.owner });
});
