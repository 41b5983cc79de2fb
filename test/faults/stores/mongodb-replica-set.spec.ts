import { randomUUID } from 'node:crypto';
import { afterAll, expect, jest, test } from '@jest/globals';
import { createLockService } from '../../../lib/index.js';
import { mongodbRecords, mongodbStore, type MongodbOptions } from '../../../lib/stores/mongodb/index.js';
import { FAST_ELECTIONS, MongodbReplicaSet } from '../../../tools/servers/mongodb-replica-set.js';
import type { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { storeOpener, useCleanUps } from '../../support/clean-ups.js';
import { NEVER, request, take } from '../../support/stores/requests.js';

jest.setTimeout(120_000);
const cleanUps = useCleanUps();
// With the stock election timeout, the primary keeps its role for ten seconds without a majority.
const set = await MongodbReplicaSet.start();
afterAll(() => set.stop());

const opened = storeOpener(cleanUps);

/** Stops a secondary from fetching writes, while it still votes for the primary. */
async function stopReplication(member: MongodbServer): Promise<void> {
  const configure = (mode: string) => member.command({ configureFailPoint: 'stopReplProducer', mode });
  await configure('alwaysOn');
  cleanUps.push(() => configure('off'));
}

test.each<[string, (url: string) => MongodbOptions]>([
  ['url', (url) => ({ url: `${url}&w=1&journal=false&readPreference=secondary&maxStalenessSeconds=90` })],
  ['options', (url) => ({ url, options: { writeConcern: { w: 0 }, readPreference: 'secondary' } })],
])('a weak setting in %s confirms nothing without a majority, and reads from no secondary', async (_, weaken) => {
  const options = weaken(set.url);
  const [store, records] = [await opened(mongodbStore(options)), await opened(mongodbRecords(options))];
  const other = await opened(mongodbStore(options));
  const [hold, released] = [await take(store, randomUUID(), { ttl: NEVER }), await take(store, randomUUID())];
  await records.acquire(hold.key, 'owner', '', NEVER);
  for (const member of await set.secondaries()) await stopReplication(member);
  // A fetch that was already waiting can still deliver one batch.
  await (await set.primary()).command({ insert: 'flush', documents: [{}], writeConcern: { w: 1 } }, 'set');
  await store.acquire(request(randomUUID())).catch(() => undefined);

  const unconfirmed = request(randomUUID(), { ttl: NEVER });
  const outcomes = await Promise.allSettled([
    store.acquire(unconfirmed),
    // These go in a batch.
    ...Array.from({ length: 20 }, () => store.acquire(request(randomUUID()))),
    released.release(),
    records.acquire(randomUUID(), 'owner', '', NEVER),
    records.complete(hold.key, 'owner', 1, NEVER),
  ]);
  expect(outcomes.map(({ status }) => status)).toEqual(Array(24).fill('rejected'));
  await Promise.all([
    // A retry is not sent until the failed acquisition has been cancelled, which needs a majority too.
    expect(store.acquire(unconfirmed)).rejects.toMatchObject({ retryable: true, unsent: true }),
    // This store has nothing to cancel, so its retry finds the unconfirmed grant.
    expect(other.acquire(unconfirmed)).rejects.toMatchObject({ retryable: true, unsent: false }),
  ]);
  expect(await store.renew!([{ hold, ttl: NEVER }])).toEqual(['unknown']);
  expect(await store.inspect(unconfirmed.key)).toMatchObject({ owner: unconfirmed.owner });
});

test('the driver does not retry a write by itself, even if url says so', async () => {
  const store = await opened(mongodbStore({ url: `${set.url}&retryWrites=true` }));
  const data = { failCommands: ['findAndModify'], closeConnection: true };
  await (await set.primary()).command({ configureFailPoint: 'failCommand', mode: { times: 1 }, data });
  await expect(store.acquire(request(randomUUID()))).rejects.toMatchObject({ retryable: true, unsent: false });
});

test('a store starts while a secondary is frozen, even if it has to index existing documents', async () => {
  const collection = randomUUID();
  await (await set.primary()).command({ insert: collection, documents: [{}], writeConcern: { w: 3 } }, 'locks');
  const [frozen] = await set.secondaries();
  await frozen!.pause();
  cleanUps.push(() => frozen!.resume());
  await take(await opened(mongodbStore({ url: set.url, collection })), 'key');
});

test('an application starts during an election that outlasts connectTimeout', async () => {
  const other = await MongodbReplicaSet.start({ ...FAST_ELECTIONS, electionTimeoutMillis: 4_000 });
  cleanUps.push(() => other.stop());
  await (await other.primary()).kill();
  const store = mongodbStore({ url: other.url, connectTimeout: '2s' });
  const locks = await createLockService({ store, logger: false });
  cleanUps.push(() => locks.close());
  expect(await locks.withLock('key', { wait: '30s' }, () => 'ran')).toBe('ran');
});
