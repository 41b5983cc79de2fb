// Each pitfall must show its fault, and its fix must not.
import { expect, jest, test } from '@jest/globals';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { USER_ENVIRONMENT } from '../../support/user-environment.js';

jest.setTimeout(120_000);

const EXPECTED = {
  'set-then-expire': [{ lockedForever: true }, { lockedForever: false }],
  'bare-delete': [{ holders: ['next', 'third'] }, { holders: ['next'] }],
  'short-ttl': [{ concurrentHolders: 2 }, { concurrentHolders: 1 }],
  failover: [
    { heldTwice: true, newerWriteLost: true },
    { heldTwice: true, newerWriteLost: false },
  ],
} as const;

async function run(name: string): Promise<unknown[]> {
  const options = { env: USER_ENVIRONMENT };
  const { stdout } = await promisify(execFile)(process.execPath, ['tools/demo/pitfalls/index.mjs', name], options);
  return [...stdout.matchAll(/(?:wrong|right) +(.*)/g)].map(([, json]) => JSON.parse(json!) as unknown);
}

test.each(Object.entries(EXPECTED))('%s', async (name, expected) => {
  expect(await run(name)).toEqual(expected);
});

test('needless-lock: both sell exactly the stock', async () => {
  const [locked, atomic] = (await run('needless-lock')) as { sold: number }[];
  expect([locked!.sold, atomic!.sold]).toEqual([1_000, 1_000]);
});
