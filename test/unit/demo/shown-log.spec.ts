import { expect, it } from '@jest/globals';
import { shownLog } from '../../../tools/demo/src/page/shown-log.js';

const shown = (text: string): string | undefined => shownLog({ type: 'log', instance: 'instance-1', text })?.text;
const lost = (key: string): string => `The lock on "${key}" is no longer held: its lease has expired`;
const logged = (text: string): string => `[Nest] 6698  - 12/22/2026, 7:51:15 PM   ERROR [LockModule] ${text}`;

it("a log message is shown without Nest's prefix", () => {
  expect(shown(logged(lost('stock:item-1')))).toBe(lost('stock:item-1'));
});

it('the stack of an error is not shown', () => {
  for (const line of [
    'LockLostError: The lock on "stock:item-1" is no longer held',
    '    at async buyLocked (x.js:1:1)',
  ]) {
    expect(shown(line)).toBeUndefined();
  }
});
