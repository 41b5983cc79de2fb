import assert from 'node:assert/strict';
import { expect, test } from '@jest/globals';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { storeConformance, type Hook } from '../../../lib/testing/index.js';

/** Returns, by test, the timeout with which the suite creates the test's stores. */
async function timeoutsWith(hook: Hook<() => never>): Promise<Map<string, number>> {
  const tests = new Map<string, () => Promise<void>>();
  const timeouts = new Map<string, number>();
  let running = '';
  storeConformance(
    'store',
    {
      createStore: (timeout) => {
        timeouts.set(running, timeout);
        return Promise.reject(new Error('ends the test'));
      },
      guarantees: memoryStore().guarantees,
      modes: ['exclusive', 'shared', 'permits'],
      clientSettings: 'not applicable: no store is created',
      createRefused: 'not applicable: no store is created',
      hooks: { pauseServer: hook, refuseConnections: hook, breakConnections: hook, dropReplies: hook, loseData: hook },
    },
    { describe: (_name, body) => body(), test: (name, body) => tests.set(name, body) },
  );
  for (const [name, run] of tests) {
    running = name;
    await run().catch(() => undefined);
  }
  return timeouts;
}

test('only the tests that inject a fault get a short command timeout', async () => {
  const faultless = await timeoutsWith('not applicable: omits the tests that inject a fault');
  const withFault = [...(await timeoutsWith(() => assert.fail('no test gets this far')))].filter(
    ([name]) => !faultless.has(name),
  );

  expect(new Set(faultless.values())).toEqual(new Set([10_000]));
  expect(new Set(withFault.map(([, timeout]) => timeout))).toEqual(new Set([2_000]));
});
