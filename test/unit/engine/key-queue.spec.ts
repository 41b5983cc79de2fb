import { expect, it, jest } from '@jest/globals';
import { EXCLUSIVE } from '../../../lib/contract/index.js';
import { KeyQueue } from '../../../lib/engine/key-queue.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { REQUEST, TestEngine } from '../../support/test-engine.js';

it.each([
  ['a call that was cancelled before it began', { signal: AbortSignal.abort() }],
  ['a call that finds too many before it', { maxWaiters: 0 }],
])('leaves nothing of %s', async (_, options) => {
  const process = new TestEngine(memoryStore());
  const onIdle = jest.fn();
  const queue = new KeyQueue(
    process.engine,
    process.engine.backend('default', 'test'),
    'order:7',
    { delete: onIdle },
    EXCLUSIVE,
    1,
  );
  await expect(queue.acquire({ ...REQUEST, ...options, key: 'order:7' }, false)).rejects.toThrow();
  expect(onIdle).toHaveBeenCalledTimes(1);
  await process.close();
});
