import assert from 'node:assert/strict';
import { afterEach, describe, jest, test } from '@jest/globals';
import { memoryRecords, memoryStore } from '../../lib/stores/memory/index.js';
import { fakeLockService, storeConformance } from '../../lib/testing/index.js';
import { memoryProcess } from '../support/workers/memory-process.js';

const shared = memoryStore();

storeConformance('memory', {
  createStore: () => memoryProcess(shared),
  guarantees: {
    ownership: true,
    fencing: 'global',
    survivesFailover: false,
    fifo: true,
    reach: 'thread',
    expiry: 'lease',
    wakeUp: 'push',
  },
  modes: ['exclusive', 'shared', 'permits'],
  clientSettings: 'not applicable: it has no client',
  createRefused: 'not applicable: it has no server',
  hooks: {
    pauseServer: "not applicable: it runs in the caller's process",
    refuseConnections: 'not applicable: there is no connection',
    breakConnections: 'not applicable: there is no connection',
    dropReplies: 'not applicable: a reply cannot be lost within a process',
    loseData: 'not applicable: the data end with the process, and every holder with them',
  },
});

test('closing a memory store ends every wait with an error, and may be repeated', async () => {
  const store = memoryStore();
  const request = {
    key: 'key',
    label: '',
    mode: { kind: 'exclusive', limit: 1 },
    ttl: 10_000,
    onStatus: () => undefined,
  } as const;
  const { signal } = new AbortController();
  await store.acquire({ ...request, owner: 'a'.repeat(32), wait: false, signal });
  const waiting = assert.rejects(store.acquire({ ...request, owner: 'b'.repeat(32), wait: true, signal }));
  await store.close();
  await store.close();
  await waiting;
});

test('the tokens of a memory store grow when the wall clock is set back', async () => {
  const locks = fakeLockService({ store: memoryStore() });
  const token = () => locks.withLock('key', (lock) => lock.fencingToken);
  const earlier = await token();
  const now = jest.spyOn(Date, 'now').mockReturnValue(Date.now() - 3_600_000);
  assert.ok((await token().finally(() => now.mockRestore())) > earlier);
});

describe.each([
  ['memoryStore', memoryStore],
  ['memoryRecords', memoryRecords],
])('%s', (name, create) => {
  const setEnvironment = (NODE_ENV?: string) => jest.replaceProperty(process, 'env', { ...process.env, NODE_ENV });
  afterEach(() => void jest.restoreAllMocks());

  test.each([undefined, '', 'production', 'prod', 'staging', 'dev'])(
    'needs singleProcess with NODE_ENV=%s',
    async (env) => {
      setEnvironment(env);
      await assert.rejects(create().open(), new RegExp(`pass singleProcess: true to ${name}\\(\\)`));
      await create({ singleProcess: true }).open();
    },
  );

  test.each(['development', 'test', 'Development', 'test '])('opens with NODE_ENV=%j', async (env) => {
    setEnvironment(env);
    await assert.doesNotReject(create().open());
  });
});
