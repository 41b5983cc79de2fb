import { beforeEach, describe, expect, it } from '@jest/globals';
import type { LockStore } from '../../../lib/index.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';

const ROUND_TRIP = 10;

let fleet: VirtualFleet;
let requests: string[];

beforeEach(() => {
  fleet = new VirtualFleet();
  requests = [];
});

const cart = (size: number): string[] => Array.from({ length: size }, (_, index) => `item:${1_000 + index}`);

/** A store that a request reaches after `delayOf(key)` ms. */
function distant(delayOf: (key: string) => number = () => ROUND_TRIP): LockStore {
  return fleet.wrapStore({
    acquire: async (request) => {
      requests.push(request.key);
      await fleet.sleep(delayOf(request.key));
      return fleet.store.acquire(request);
    },
  });
}

async function heldKeys(): Promise<string[]> {
  return (await fleet.start().list()).map(({ key }) => key).sort();
}

it.each([{}, { mode: 'shared' }, { permits: 3 }] as const)(
  'takes 1,000 free keys in one round trip: %j',
  async (mode) => {
    const call = fleet.track(fleet.start(distant()).withLock(cart(1_000), mode, () => 'ran'));
    await fleet.clock.advance(100);
    expect(call).toEqual({ value: 'ran', settledAt: ROUND_TRIP });
  },
);

it('keeps the keys before a contended one, and neither holds nor queues for those after it', async () => {
  await fleet.occupy('b', 500);
  await fleet.occupy('d', 500);
  const locks = fleet.start(distant((key) => (key === 'b' ? 2 * ROUND_TRIP : ROUND_TRIP)));
  const call = fleet.track(locks.withLock(['a', 'b', 'c', 'd'], () => 'ran'));

  await fleet.clock.advance(100);
  expect(await heldKeys()).toEqual(['a', 'b', 'd']);
  expect([(await locks.inspect('b'))?.waiters, (await locks.inspect('d'))?.waiters]).toEqual([1, 0]);

  await fleet.clock.advance(500);
  expect(call).toEqual({ value: 'ran', settledAt: 500 + ROUND_TRIP });
});

it.each([0, Infinity])('runs one of two calls that could each get a key of the other, with wait %d', async (wait) => {
  const calls = ['a', 'b'].map((near) => {
    const locks = fleet.start(distant((key) => (key === near ? ROUND_TRIP : 2 * ROUND_TRIP)));
    return fleet.track(locks.withLock(['a', 'b'], { wait }, () => fleet.sleep(100).then(() => 'ran')));
  });
  await fleet.clock.advance(1_000);
  expect(calls.map(({ value }) => value)).toEqual(['ran', wait === 0 ? undefined : 'ran']);
});

it('sends a linear number of requests when every key is contended', async () => {
  const keys = cart(50);
  for (const [index, key] of keys.entries()) await fleet.occupy(key, 100 * (index + 1));
  const call = fleet.track(fleet.start(distant()).withLock(keys, { wait: Infinity }, () => 'ran'));
  await fleet.clock.advance(6_000);
  expect(call.value).toBe('ran');
  expect(requests.length).toBeLessThanOrEqual(4 * keys.length);
});

describe('a call that gets its first key just before its wait ends', () => {
  /** The call requests its second key 5 ms before the end of `wait`. */
  async function call(wait: number, replyTime: number) {
    const locks = fleet.start(distant((key) => (key === 'b' ? replyTime : 0)));
    const first = fleet.track(locks.acquire('a'));
    await fleet.clock.advance(0);
    fleet.clock.after(wait - 5, () => void first.value!.release());
    const outcome = fleet.track(locks.withLock(['a', 'b'], { wait }, () => 'ran'));
    await fleet.clock.advance(2 * wait);
    return outcome;
  }

  it('awaits the reply for the next key', async () => {
    expect(await call(1_000, 90)).toEqual({ value: 'ran', settledAt: 1_085 });
  });

  it.each([
    { wait: 1_000, extraTime: 100 },
    { wait: 5_000, extraTime: 250 },
  ])('does so for $extraTime ms with a wait of $wait ms', async ({ wait, extraTime }) => {
    expect(await call(wait, 300)).toMatchObject({ error: expect.any(Error), settledAt: wait - 5 + extraTime });
  });

  it('is refused because of the first key, if the request for the next is recent', async () => {
    expect(await call(1_000, 300)).toMatchObject({ error: { code: 'LOCK_CONTENDED', key: 'a' } });
  });

  it('gets no extra time, and frees the first key, if the next is known to be taken', async () => {
    await fleet.occupy('b', 5_000);
    expect(await call(1_000, 1)).toMatchObject({ error: { code: 'LOCK_CONTENDED' }, settledAt: 1_000 });
  });
});

it('reports one outage for a call, and not one for each key', async () => {
  const locks = fleet.start(distant(() => 1_000));
  const unavailable: string[] = [];
  locks.on('unavailable', ({ key }) => unavailable.push(key));
  fleet.track(locks.withLock(['a', 'b', 'c'], { wait: 500 }, () => 'ran'));
  await fleet.clock.advance(2_000);
  expect(unavailable).toEqual(['a']);
  expect(await heldKeys()).toEqual([]);
});
