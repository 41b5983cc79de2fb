import { afterEach, beforeEach, expect, it } from '@jest/globals';
import type { InstanceState } from '../../../tools/demo/src/harness/demo-contract.js';
import type { Run } from '../../../tools/demo/src/harness/play.js';
import { Visitor } from '../../../tools/demo/src/harness/visitor.js';

let lines: string[];
/** The responses of the store. It repeats the last one. */
let holders: string[];
let visitor: Visitor;

beforeEach(() => {
  lines = [];
  const states = new Map<string, InstanceState>();
  const cluster = {
    stateOf: (name: string) => states.get(name) ?? 'running',
    whileFrozen: (_name: string, callback: () => Promise<unknown>) => callback(),
    kill: (name: string) => {
      states.set(name, 'killed');
      lines.push('killed');
    },
  };
  const locks = { inspect: () => Promise.resolve({ holder: holders.length > 1 ? holders.shift() : holders[0] }) };
  visitor = new Visitor({ cluster, locks, step: (line: string) => lines.push(line) } as unknown as Run);
  visitor.onEvent({ type: 'started', scenario: 'flash-sale', protection: 'lock' });
  visitor.watch(['key']);
  for (const holder of ['a', 'b'])
    visitor.onEvent({ type: 'lock', key: 'key', holder, fencingToken: null, waiters: 0 });
});
afterEach(() => visitor.end());

it('waits until the instance that was just shown as the holder has the lock again, and kills it once', async () => {
  holders = ['b', 'a', 'c', 'c', 'a'];
  await Promise.all([visitor.act('kill', 'a'), visitor.act('kill', 'a')]);
  expect([holders, lines]).toEqual([['a'], ['a holds the lock', 'killed']]);
});

it('says that it has missed if the run ends first', async () => {
  holders = ['b'];
  await Promise.all([visitor.act('kill', 'a'), visitor.end()]);
  expect(lines).toEqual(['The kill misses the holder: a no longer holds the lock', 'killed']);
});

it('kills an instance at once if it was not shown as a holder', async () => {
  holders = ['b', 'c'];
  await visitor.act('kill', 'c');
  expect(lines).toEqual(['c holds no lock', 'killed']);
});
