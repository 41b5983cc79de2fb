import { expect, test } from '@jest/globals';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import {
  recordConformance,
  storeConformance,
  type ConformanceRunner,
  type StoreConformance,
} from '../../../lib/testing/index.js';

type Tests = Map<string, () => Promise<void>>;

const NONE = 'not applicable: there is no server';
const { guarantees, modes } = memoryStore();

function collect(define: (runner: ConformanceRunner) => void): Tests {
  const tests: Tests = new Map();
  define({ describe: (_name, body) => body(), test: (name, body) => tests.set(name, body) });
  return tests;
}

function storeTests(declared: Partial<StoreConformance>, members = {}): Tests {
  const options: StoreConformance = {
    createStore: () => Object.assign(memoryStore(), members),
    guarantees,
    modes,
    clientSettings: NONE,
    createRefused: NONE,
    hooks: { pauseServer: NONE, refuseConnections: NONE, breakConnections: NONE, dropReplies: NONE, loseData: NONE },
    ...declared,
  };
  return collect((runner) => storeConformance('store', options, runner));
}

function recordTests(watches: boolean, members = {}): Tests {
  const createStore = () => Object.assign(memoryRecords(), members);
  return collect((runner) => recordConformance('records', { createStore, watches }, runner));
}

const named = (tests: Tests, pattern: RegExp) => [...tests.keys()].filter((name) => pattern.test(name));
const run = (tests: Tests, pattern: RegExp) => tests.get(named(tests, pattern)[0]!)!();

test.each<[string, Partial<StoreConformance>, RegExp]>([
  ['list()', { lists: false }, /lists/],
  ['transfer()', { transfers: false }, /transfer/],
  ['fencing', { guarantees: { ...guarantees, fencing: 'none' } }, /(?<!no )token/],
  ['leases', { guarantees: { ...guarantees, expiry: 'session' } }, /expir|\blease/],
  ['other modes', { modes: ['exclusive'] }, /shared|permit/],
])('a store without %s gets no test of that feature', (_feature, declared, pattern) => {
  expect(named(storeTests({}), pattern)).not.toEqual([]);
  expect(named(storeTests(declared), pattern)).toEqual([]);
});

test.each([
  ['list', 'lists'],
  ['transfer', 'transfers'],
])('a wrong declaration of %s() fails, and names the option', async (method, option) => {
  const check = (declared: boolean, members = {}) =>
    run(storeTests({ [option]: declared }, members), /optional methods/);
  await check(false, { [method]: undefined });
  await expect(check(true, { [method]: undefined })).rejects.toThrow(`${option}: false`);
  await expect(check(false)).rejects.toThrow(`${option}: true`);
});

test('a record store without watch() must declare that, and then gets no test of a watcher', async () => {
  const absent = { watch: undefined };
  expect(named(recordTests(false, absent), /watcher/)).toEqual([]);
  await run(recordTests(false, absent), /watch/);
  await expect(run(recordTests(true, absent), /watch/)).rejects.toThrow('watches: false');
  await expect(run(recordTests(false), /watch/)).rejects.toThrow('watches: true');
});
