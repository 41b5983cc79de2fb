import { expect, it } from '@jest/globals';
import type { DemoEvent, ScenarioName } from '../../../tools/demo/src/harness/demo-contract.js';
import { shownLog } from '../../../tools/demo/src/page/shown-log.js';

const started = (scenario: ScenarioName): DemoEvent => ({ type: 'started', scenario, protection: 'any' });
const shown = (text: string, scenario: ScenarioName): string | undefined =>
  shownLog({ type: 'log', instance: 'instance-1', text }, started(scenario))?.text;
const lost = (key: string): string => `The lock on "${key}" is no longer held: its lease ran out`;
const logged = (text: string): string => `[Nest] 6698  - 12/22/2026, 7:51:15 PM   ERROR [LockModule] ${text}`;

it("a log message is shown without Nest's prefix", () => {
  expect(shown(logged(lost('stock:item-1')), 'flash-sale')).toBe(lost('stock:item-1'));
});

it('job locks are shown only in the cron scenario', () => {
  for (const key of ['import', '<tick>:report:1000']) {
    expect(shown(logged(lost(key)), 'flash-sale')).toBeUndefined();
    expect(shown(logged(lost(key)), 'cluster-cron')).toBe(lost(key));
  }
});

it('the stack of an error is not shown', () => {
  for (const line of [
    'LockLostError: The lock on "stock:item-1" is no longer held',
    '    at async buyLocked (x.js:1:1)',
  ]) {
    expect(shown(line, 'flash-sale')).toBeUndefined();
  }
});
