import { expect, it } from '@jest/globals';
import type { DemoEvent, InstanceState } from '../../../tools/demo/src/harness/demo-contract.js';
import { Takeovers } from '../../../tools/demo/src/page/takeovers.js';

const is = (name: string, state: InstanceState): DemoEvent => ({ type: 'instance', name, pid: 1, state });
const held = (holder: string | null): DemoEvent => ({
  type: 'lock',
  key: 'stock',
  holder,
  fencingToken: null,
  waiters: 0,
});
const said = (...events: DemoEvent[]): (string | undefined)[] => {
  const takeovers = new Takeovers();
  return events.map((event) => takeovers.after(event)).filter((text) => text !== undefined);
};

it('reports a takeover from a paused or killed instance', () => {
  expect(said(is('a', 'running'), held('a'), is('a', 'paused'), held('b'), is('b', 'killed'), held('a'))).toEqual([
    'b takes over the lock from the paused a',
    'a takes over the lock from the killed b',
  ]);
});

it('reports nothing when a lock is released, or passes between running instances', () => {
  expect(said(is('a', 'running'), held('a'), held('b'), held('b'), held(null), is('b', 'killed'), held('a'))).toEqual(
    [],
  );
});

it('reports a takeover even if the key was seen free in between', () => {
  expect(said(held('a'), is('a', 'killed'), held(null), held('b'), held('c'))).toEqual([
    'b takes over the lock from the killed a',
  ]);
});
