import { beforeEach, expect, it } from '@jest/globals';
import { Narrator } from '../../../tools/demo/src/harness/narrator.js';
import { maxConcurrency } from '../../../tools/demo/src/scenarios/concurrency.js';
import { nextTurn } from '../../support/time.js';

let lines: string[];
let narrator: Narrator;

beforeEach(() => {
  lines = [];
  narrator = new Narrator([{ name: 'e', state: 'starting' }], (line) => lines.push(line));
});

const acquire = (instance: string, after = 10) =>
  narrator.onAcquired({ type: 'acquired', key: 'key', instance, at: Date.now() + after });

it('names the first successor of a killed holder, in whatever order the reports arrive', async () => {
  acquire('d', -10);
  narrator.onInstance({ name: 'a', state: 'killed' });
  narrator.beforeInspection('key')('a');
  acquire('c', 1_000);
  acquire('b', 10);
  await nextTurn();
  expect(lines).toEqual(['a is killed', 'b takes over the lock from the killed a (key)']);
});

it('tells of no takeover from a holder that may have released before it was paused', async () => {
  const onHolder = narrator.beforeInspection('key');
  narrator.onInstance({ name: 'a', state: 'paused' });
  onHolder('a');
  acquire('b');
  await nextTurn();
  expect(lines).toEqual(['a is paused']);
});

it('tells of no takeover from a holder that has resumed', async () => {
  narrator.onInstance({ name: 'a', state: 'paused' });
  narrator.beforeInspection('key')('a');
  narrator.onInstance({ name: 'a', state: 'running' });
  acquire('b');
  await nextTurn();
  expect(lines).toEqual(['a is paused', 'a resumes']);
});

it('does not say that an instance resumes if an earlier run has started it', () => {
  narrator.onInstance({ name: 'e', state: 'running' });
  expect(lines).toEqual(['e has started']);
});

it.each([
  ['was killed before', [['a', 150]], 1],
  ['was killed later', [['a', 250]], 2],
  ['is still paused', [], 2],
] as const)('an unfinished run whose instance %s counts accordingly', (_, exits, expected) => {
  const runs = [
    { instance: 'a', started: 100, ended: null },
    { instance: 'b', started: 200, ended: 300 },
  ];
  expect(maxConcurrency(runs, { exitTimes: new Map(exits) })).toBe(expected);
});
