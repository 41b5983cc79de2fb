import { getEventListeners } from 'node:events';
import { beforeEach, describe, expect, it } from '@jest/globals';
import type { LockService } from '../../../lib/index.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';

const GONE = new Error('the client disconnected');

let fleet: VirtualFleet;
let caller: AbortController;

beforeEach(() => {
  fleet = new VirtualFleet();
  caller = new AbortController();
});

function call(locks: LockService, keys: string | string[] = 'k') {
  const controls = { callerGone: caller.signal };
  return fleet.track(locks.runtime.withLock(keys, { wait: Infinity }, ({ signal }) => !signal.aborted, controls));
}

const slowProcess = () => fleet.start(fleet.remoteStore({ acquireDelay: 100 }));

describe.each([
  ['before the call', 0],
  ['during the first request', 50],
])('a caller that has gone %s', (_, goneAt) => {
  beforeEach(() => {
    if (goneAt === 0) caller.abort(GONE);
    else fleet.clock.after(goneAt, () => caller.abort(GONE));
  });

  it('still runs if its key is free', async () => {
    const outcome = call(slowProcess());
    await fleet.clock.advance(1_000);
    expect(outcome).toEqual({ value: true, settledAt: 100 });
  });

  it('still runs if all of its keys are free', async () => {
    const outcome = call(fleet.start(fleet.remoteStore({ acquireDelay: 100 })), ['a', 'b']);
    await fleet.clock.advance(1_000);
    expect(outcome).toEqual({ value: true, settledAt: 100 });
  });

  it('leaves when the store reports that the key is taken', async () => {
    await fleet.occupy('k', 500);
    const locks = fleet.start(
      fleet.wrapStore({ acquire: (request) => fleet.sleep(95).then(() => fleet.store.acquire(request)) }),
    );
    const outcome = call(locks);
    await fleet.clock.advance(1_000);
    expect(outcome).toEqual({ error: GONE, settledAt: 100 });
    expect(await locks.inspect('k')).toBeUndefined();
  });

  it('leaves when the store fails', async () => {
    const acquire = () => fleet.sleep(95).then(() => Promise.reject(new Error('down')));
    const outcome = call(fleet.start(fleet.wrapStore({ acquire })));
    await fleet.clock.advance(1_000);
    expect(outcome).toEqual({ error: GONE, settledAt: 100 });
  });

  it('releases its first key if the second is taken', async () => {
    await fleet.occupy('b', 5_000);
    const locks = slowProcess();
    const outcome = call(locks, ['a', 'b']);
    await fleet.clock.advance(1_000);
    expect(outcome.error).toBe(GONE);
    expect(await locks.inspect('a')).toBeUndefined();
  });
});

describe('a blocked call whose caller goes', () => {
  beforeEach(() => void fleet.clock.after(200, () => caller.abort(GONE)));

  it("leaves the store's queue at once", async () => {
    await fleet.occupy('k', 500);
    const locks = fleet.start();
    const outcome = call(locks);
    await fleet.clock.advance(100);
    expect(await locks.inspect('k')).toMatchObject({ waiters: 1, localWaiters: 1 });
    await fleet.clock.advance(100);
    expect(outcome).toEqual({ error: GONE, settledAt: 200 });
    expect(await locks.inspect('k')).toMatchObject({ waiters: 0, localWaiters: 0 });
  });

  it('leaves the local queue at once, and the next waiter gets the key', async () => {
    const locks = fleet.start();
    void locks.withLock('k', () => fleet.sleep(500));
    const outcome = call(locks);
    const next = fleet.track(locks.withLock('k', () => 'ran'));
    await fleet.clock.advance(1_000);
    expect(outcome).toEqual({ error: GONE, settledAt: 200 });
    expect(next).toEqual({ value: 'ran', settledAt: 500 });
  });

  it('stops waiting for a store that is down', async () => {
    const outcome = call(fleet.start(fleet.wrapStore({ acquire: () => Promise.reject(new Error('down')) })));
    await fleet.clock.advance(1_000);
    expect(outcome).toEqual({ error: GONE, settledAt: 200 });
  });
});

it('a call that has ended no longer listens to its caller', async () => {
  await fleet.occupy('a', 100);
  const outcome = call(fleet.start(), ['a', 'b']);
  await fleet.clock.advance(100);
  expect(outcome.value).toBe(true);
  expect(getEventListeners(caller.signal, 'abort')).toEqual([]);
});
