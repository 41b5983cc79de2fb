import { beforeEach, describe, expect, it } from '@jest/globals';
import { createLockService, keepLocks, type LockOptions, type LockStore } from '../../../lib/index.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';

const RELEASE_MS = 10;
const BACKGROUND = { awaitRelease: false } as const;

let fleet: VirtualFleet;

beforeEach(() => {
  fleet = new VirtualFleet();
});

/** A store whose acquisitions overtake its releases, as on a pool of connections. */
function slowToRelease(afterDelay: () => unknown = () => undefined): LockStore {
  return fleet.wrapStore({
    acquire: async (request) => {
      const result = await fleet.store.acquire(request);
      if (!result.acquired) return result;
      const { key, owner, fence, validUntil } = result.hold;
      const release = async () => {
        await fleet.sleep(RELEASE_MS);
        await afterDelay();
        return result.hold.release();
      };
      return { acquired: true, hold: { key, owner, fence, validUntil, release } };
    },
  });
}

const heldKeys = async () => (await fleet.start().list()).map(({ key }) => key).sort();

async function start(defaults: Pick<LockOptions, 'awaitRelease' | 'onLost'>, store = slowToRelease()) {
  return createLockService({ store, clock: fleet.clock, logger: false, ...defaults });
}

it.each([
  [{}, {}, RELEASE_MS],
  [{}, BACKGROUND, 0],
  [BACKGROUND, {}, 0],
  [BACKGROUND, { awaitRelease: true }, RELEASE_MS],
  [BACKGROUND, { onLost: 'throw' }, RELEASE_MS],
  [{ onLost: 'throw' }, BACKGROUND, RELEASE_MS],
] as const)('with %j on the module and %j on the call, a call returns after %d ms', async (module, own, settledAt) => {
  const locks = await start(module);
  const calls = [
    fleet.track(locks.withLock(['a', 'b'], own, () => 'ran')),
    fleet.track(keepLocks(() => locks.withLock('kept', own, () => 'ran'))),
  ];
  await fleet.clock.advance(RELEASE_MS - 1);
  expect(await heldKeys()).toEqual(['a', 'b', 'kept']);
  await fleet.clock.advance(1);
  expect(calls).toEqual([
    { value: 'ran', settledAt },
    { value: 'ran', settledAt },
  ]);
  expect(await heldKeys()).toEqual([]);
  await locks.close();
});

it('passes on the error of the callback at once', async () => {
  const error = new Error('out of stock');
  const call = fleet.track(fleet.start(slowToRelease()).withLock('a', BACKGROUND, () => Promise.reject(error)));
  await fleet.clock.advance(RELEASE_MS);
  expect(call).toEqual({ error, settledAt: 0 });
  expect(await heldKeys()).toEqual([]);
});

it('a transaction waits if any of its calls of the key would', async () => {
  const locks = fleet.start(slowToRelease());
  const call = fleet.track(
    keepLocks(async () => {
      for (const options of [BACKGROUND, {}, BACKGROUND]) await locks.withLock('a', options, () => undefined);
    }),
  );
  await fleet.clock.advance(RELEASE_MS);
  expect(call.settledAt).toBe(RELEASE_MS);
});

it('release() still waits for its result', async () => {
  const locks = await start(BACKGROUND);
  const calls = [
    fleet.track(locks.acquire('a').then((lock) => lock.release())),
    fleet.track(locks.withLock('b', (lock) => lock.release())),
  ];
  await fleet.clock.advance(RELEASE_MS);
  for (const call of calls) expect(call).toEqual({ value: true, settledAt: RELEASE_MS });
  await locks.close();
});

it('a job still waits', async () => {
  const locks = await start(BACKGROUND);
  const job = { tick: new Date(), withoutOverlapping: true };
  const call = fleet.track(locks.runJob('report', job, () => 'ran'));
  await fleet.clock.advance(2 * RELEASE_MS);
  expect(call).toEqual({ value: 'ran', settledAt: RELEASE_MS });
  await locks.close();
});

describe('the next call of the same process', () => {
  it.each([
    ['a lock', {}, {}],
    ['a lock after two readers', { mode: 'shared' }, {}],
    ['a permit', { permits: 2 }, { permits: 2 }],
  ] as const)('is not refused for a release in the background: %s', async (_, first, next) => {
    const locks = fleet.start(slowToRelease());
    const calls = fleet.track(
      (async () => {
        await locks.withLock('a', { ...first, ...BACKGROUND }, () => undefined);
        await fleet.sleep(RELEASE_MS / 2);
        await locks.withLock('a', { ...first, ...BACKGROUND, wait: 0 }, () => undefined);
        return locks.withLock('a', { ...next, ...BACKGROUND, wait: 0 }, () => 'ran');
      })(),
    );
    await fleet.clock.advance(10 * RELEASE_MS);
    expect(calls).toMatchObject({ value: 'ran' });
  });

  it('is not refused after a transaction', async () => {
    const locks = fleet.start(slowToRelease());
    const lock = () => locks.withLock('a', { ...BACKGROUND, wait: 0 }, () => 'ran');
    const calls = fleet.track(keepLocks(lock).then(lock));
    await fleet.clock.advance(10 * RELEASE_MS);
    expect(calls).toEqual({ value: 'ran', settledAt: RELEASE_MS });
  });

  it('is refused if another process has taken the key since', async () => {
    const locks = fleet.start(slowToRelease());
    const lock = () => locks.withLock('a', { ...BACKGROUND, wait: 0 }, () => fleet.sleep(1));
    const calls = fleet.track(lock().then(lock));
    await fleet.clock.advance(0);
    const other = fleet.track(fleet.start().acquire('a'));
    await fleet.clock.advance(10 * RELEASE_MS);
    expect(other.value?.held).toBe(true);
    expect(calls.error).toMatchObject({ code: 'LOCK_CONTENDED' });
  });
});

it.each([0, '1s'] as const)('a shutdown with a timeout of %s waits for the release', async (shutdownTimeout) => {
  const locks = await createLockService({ store: slowToRelease(), clock: fleet.clock, logger: false, shutdownTimeout });
  await locks.withLock('a', BACKGROUND, () => undefined);
  let heldAtEnd: string[] | undefined;
  const closed = locks.close().then(async () => (heldAtEnd = await heldKeys()));
  await fleet.clock.advance(RELEASE_MS - 1);
  expect(heldAtEnd).toBeUndefined();
  await fleet.clock.advance(1);
  expect(await closed).toEqual([]);
});

it('reports a release that fails, and a loss that it finds', async () => {
  const outcomes = [() => Promise.reject(new Error('reset')), () => fleet.store.forceRelease('b')];
  const locks = fleet.start(slowToRelease(() => outcomes.shift()!()));
  const events: string[] = [];
  for (const event of ['releaseFailed', 'lost'] as const) locks.on(event, ({ key }) => events.push(`${event} ${key}`));
  expect(await locks.withLock(['a', 'b'], BACKGROUND, () => 'ran')).toBe('ran');
  await fleet.clock.advance(1_000);
  expect(events).toEqual(['releaseFailed a', 'lost b']);
  expect(await heldKeys()).toEqual([]);
});
