import { expect, it } from '@jest/globals';
import type { ScenarioName } from '../../../tools/demo/src/harness/demo-contract.js';
import { codeOf, METHODS } from '../../../tools/demo/src/page/shown-code.js';

it.each(Object.keys(METHODS) as ScenarioName[])('finds every method that the page shows for %s', async (scenario) => {
  for (const [protection, methods] of Object.entries(METHODS[scenario])) {
    const code = await codeOf(scenario, protection);
    expect(code.match(/^(private )?async /gm)).toHaveLength(methods.length);
  }
});
