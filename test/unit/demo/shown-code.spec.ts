import { expect, it } from '@jest/globals';
import type { ScenarioName } from '../../../tools/demo/src/harness/demo-contract.js';
import { codeOf, METHODS } from '../../../tools/demo/src/page/shown-code.js';

it.each(Object.keys(METHODS) as ScenarioName[])('finds every method that the page shows for %s', async (scenario) => {
  for (const [protection, methods] of Object.entries(METHODS[scenario])) {
    const code = await codeOf(scenario, protection);
    expect(code.match(/^((private |override )?async|CREATE) /gm)).toHaveLength(methods.length);
  }
});

it.each([
  ['unprotected', []],
  ['without-lock', ['onceInTransaction(', 'CREATE UNIQUE INDEX']],
  ['without-record', ['@DistributedLock(', 'CREATE UNIQUE INDEX']],
  ['without-constraint', ['@DistributedLock(', 'onceInTransaction(']],
  ['all-layers', ['@DistributedLock(', 'onceInTransaction(', 'CREATE UNIQUE INDEX']],
])('shows the layers that the payment callback has: %s', async (protection, layers) => {
  const code = await codeOf('payment-callback', protection);
  expect(code.match(/@DistributedLock\(|onceInTransaction\(|CREATE UNIQUE INDEX/g) ?? []).toEqual(layers);
});
