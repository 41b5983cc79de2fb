import { beforeEach, expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import type { LockService } from '../../../lib/index.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';

const WAIT = 500;
const HOLD = 30;
/** Each kind of call arrives at this interval, which is several times what a key can serve. */
const INTERVAL = 11;
const DURATION = 5_000;

let fleet: VirtualFleet;

beforeEach(() => {
  fleet = new VirtualFleet();
});

const start = (): LockService => fleet.start(fleet.remoteStore({ acquireDelay: 15 }));

/** Returns how many calls of each kind complete once the queues are full. A `#` in a key differs in each call. */
async function sell(...kinds: readonly (readonly [LockService, ...string[]])[]): Promise<number[]> {
  const served = kinds.map(() => 0);
  const numRuns = Math.ceil((kinds.length * DURATION) / INTERVAL);
  const calls = await fc.sample(fc.nat(kinds.length - 1), { seed: 1, numRuns });
  for (const [id, kind] of calls.entries()) {
    const [locks, ...templates] = kinds[kind]!;
    const keys = templates.map((template) => template.replace('#', String(id)));
    fleet.track(
      locks.withLock(keys, { wait: WAIT }, async () => {
        await fleet.sleep(HOLD);
        if (fleet.clock.now() > 3 * WAIT) served[kind]! += 1;
      }),
    );
    await fleet.clock.advance(INTERVAL / kinds.length);
  }
  return served;
}

it('serves a call that reaches an overloaded key after another as often as one that has only that key', async () => {
  const locks = start();
  const [carts, singles] = await sell([locks, 'cart:#', 'sku:1'], [locks, 'sku:1']);
  expect(Math.min(carts!, singles!)).toBeGreaterThan(25);
});

it.each([2, 3])('serves calls that need %d overloaded keys, and those that need one of them', async (count) => {
  const locks = start();
  const keys = Array.from({ length: count }, (_, index) => `sku:${index}`);
  const [carts, ...singles] = await sell([locks, ...keys], ...keys.map((key) => [locks, key] as const));
  expect(carts).toBeGreaterThanOrEqual(5);
  expect(Math.min(...singles)).toBeGreaterThanOrEqual(15);
});

it('serves calls that overload their first key while other processes keep the second busy', async () => {
  const [carts] = await sell([start(), 'sku:1', 'sku:2'], [start(), 'sku:2'], [start(), 'sku:2']);
  expect(carts).toBeGreaterThanOrEqual(5);
});

it('keeps serving an overloaded key whose other calls wait for a key that is never released', async () => {
  await fleet.occupy('sku:2', 2 * DURATION);
  const locks = start();
  const [, singles] = await sell([locks, 'sku:1', 'sku:2'], [locks, 'sku:1']);
  expect(singles).toBeGreaterThanOrEqual(55);
});

it('keeps the order of calls while they are in no danger of a timeout', async () => {
  const locks = start();
  const order: number[] = [];
  for (let id = 0; id < 20; id += 1) {
    const keys = id % 2 === 0 ? ['sku:1'] : ['sku:1', 'sku:2'];
    fleet.track(locks.withLock(keys, () => fleet.sleep(HOLD).then(() => order.push(id))));
    await fleet.clock.advance(INTERVAL);
  }
  await fleet.clock.advance(DURATION);
  expect(order).toEqual(Array.from({ length: 20 }, (_, id) => id));
});
