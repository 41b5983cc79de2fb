import assert from 'node:assert/strict';
import { clientSettings } from './client-settings.js';
import { closing } from './closing.js';
import { globalRunner, type ConformanceRunner, type StoreConformance } from './conformance-options.js';
import { ConformanceSuite } from './conformance-suite.js';
import { engine } from './engine.js';
import { fencing } from './fencing.js';
import { keys } from './keys.js';
import { leases } from './leases.js';
import { modes } from './modes.js';
import { outages } from './outages.js';
import { ownership } from './ownership.js';
import { transfers } from './transfers.js';
import { validity } from './validity.js';
import { waiting } from './waiting.js';

const STORE_GROUPS = [
  declarations,
  ownership,
  leases,
  validity,
  waiting,
  modes,
  transfers,
  fencing,
  keys,
  outages,
  closing,
  clientSettings,
];

/**
 * Defines the tests that every lock store must pass, directly and through the engine. They assert outcomes and their
 * order, not speed.
 *
 * @param runner the test runner's functions, if they are not global
 * @experimental It can change in any release.
 * @example
 * ```ts
 * storeConformance('my store', {
 *   createStore: (timeout) => myStore({ url, commandTimeout: timeout }),
 *   guarantees: { ownership: true, fencing: 'global', survivesFailover: false, fifo: true,
 *                 reach: 'network', expiry: 'lease', wakeUp: 'push' },
 *   createRefused: () => myStore({ url: 'my://127.0.0.1:1' }),
 *   clientSettings: 'not applicable: the client has none',
 *   hooks: {
 *     pauseServer: () => { server.pause(); return () => server.resume(); },
 *     refuseConnections: 'not applicable: the client keeps no connection',
 *     …
 *   },
 * });
 * ```
 */
export function storeConformance(
  name: string,
  options: StoreConformance,
  runner: ConformanceRunner = globalRunner(),
): void {
  const suite = new ConformanceSuite(options, runner);
  suite.group(name, () => {
    for (const group of STORE_GROUPS) group(suite);
    if (options.groups !== 'store') engine(suite);
  });
}

function declarations(suite: ConformanceSuite): void {
  suite.test('the store has the guarantees, modes and optional methods in its conformance options', async (context) => {
    const store = await context.store();
    assert.deepEqual({ ...store.guarantees }, { ...suite.guarantees });
    assert.deepEqual(store.modes, suite.options.modes ?? ['exclusive']);
    assert.ok(store.name.length > 0);
    if (store.guarantees.expiry === 'lease') assert.equal(typeof store.renew, 'function', 'a lease store must renew');
    for (const [method, option] of [
      ['list', 'lists'],
      ['transfer', 'transfers'],
    ] as const) {
      const exists = store[method] !== undefined;
      assert.equal(
        exists,
        suite[option],
        `the store ${exists ? 'has' : 'has no'} ${method}(): set \`${option}: ${exists}\``,
      );
    }
  });
}
