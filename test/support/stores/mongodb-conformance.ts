import { afterAll } from '@jest/globals';
import { mongodbRecords, mongodbStore, type MongodbOptions } from '../../../lib/stores/mongodb/index.js';
import { recordConformance, storeConformance, type StoreConformance } from '../../../lib/testing/index.js';
import { MongodbBackend } from './mongodb-backend.js';
import { REFUSED } from './refused.js';
import { markingSlowGroups } from '../slow.js';

/** Defines the conformance tests of locks and records, on a new server. */
export async function mongodbConformance(name: string, groups: StoreConformance['groups'] = 'all'): Promise<void> {
  const backend = await MongodbBackend.start();
  afterAll(() => backend.stop());

  const create = (timeout: number, changes: Partial<MongodbOptions> = {}) =>
    mongodbStore({ url: backend.url, commandTimeout: timeout, connectTimeout: timeout, ...changes });
  const withOptions = (options: object) => (timeout: number) => create(timeout, { options });
  const withQuery = (query: string) => (timeout: number) => create(timeout, { url: `${backend.url}&${query}` });

  storeConformance(
    name,
    {
      createStore: (timeout) => create(timeout),
      guarantees: {
        ownership: true,
        fencing: 'per-key',
        survivesFailover: false,
        fifo: false,
        reach: 'network',
        expiry: 'lease',
        wakeUp: 'poll',
      },
      createRefused: () => mongodbStore({ url: `mongodb://${REFUSED.host}:${REFUSED.port}/locks` }),
      clientSettings: {
        'BSON wrappers': withOptions({ promoteValues: false, promoteLongs: false }),
        'bigints and buffers': withOptions({ useBigInt64: true, promoteBuffers: true }),
        'raw documents': withOptions({ raw: true, fieldsAsRaw: { waiters: true } }),
        'checked keys': withOptions({ checkKeys: true, ignoreUndefined: true }),
        'the strict Stable API': withOptions({ serverApi: { version: '1', strict: true, deprecationErrors: true } }),
        'unacknowledged writes and secondary reads': withQuery(
          'w=0&readPreference=secondary&readConcernLevel=snapshot',
        ),
        'a large pool': withQuery('minPoolSize=25'),
        'timeouts of 1 ms': withQuery('timeoutMS=1&socketTimeoutMS=1&waitQueueTimeoutMS=1&wtimeoutMS=1'),
      },
      hooks: backend.hooks(),
      groups,
    },
    markingSlowGroups,
  );

  recordConformance(`${name} records`, { createStore: () => mongodbRecords({ url: backend.url }), watches: false });
}
