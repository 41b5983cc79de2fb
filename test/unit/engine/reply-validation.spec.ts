import { afterEach, describe, expect, it } from '@jest/globals';
import type { AcquireResult, LockStore, RenewOutcome, StoreHold } from '../../../lib/core/contract/index.js';
import type { LockEvents } from '../../../lib/core/engine/reporting/lock-events.js';
import { MemoryStore } from '../../../lib/stores/memory/memory-store.js';
import { TestEngine } from '../../support/test-engine.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

/** A memory store whose replies are tampered with. */
class GarbledStore extends MemoryStore {
  onAcquired: ((result: AcquireResult) => unknown) | undefined;
  onRenewed: ((holds: StoreHold[]) => unknown) | undefined;
  onReleased: (() => unknown) | undefined;
  readonly abandoned: string[] = [];

  override async acquire(request: Parameters<LockStore['acquire']>[0]): Promise<AcquireResult> {
    const result = await super.acquire(request);
    if (result.acquired && this.onReleased) result.hold.release = async () => this.onReleased!() as boolean;
    return (this.onAcquired ? this.onAcquired(result) : result) as AcquireResult;
  }

  override async renew(requests: Parameters<MemoryStore['renew']>[0]): Promise<RenewOutcome[]> {
    if (!this.onRenewed) return super.renew(requests);
    return this.onRenewed(requests.map(({ hold }) => hold)) as RenewOutcome[];
  }

  override abandon(key: string, owner: string): Promise<void> {
    this.abandoned.push(owner);
    return super.abandon(key, owner);
  }
}

const store = new GarbledStore();
const process = new TestEngine(store);
const lost: LockEvents['lost'][] = [];
process.engine.events.on('lost', (event) => void lost.push(event));

afterEach(() => {
  store.onAcquired = store.onRenewed = store.onReleased = undefined;
  lost.length = 0;
});

describe('a malformed reply to acquire() is an outage, and any lock it may have taken is released', () => {
  it.each<[string, (result: AcquireResult) => unknown]>([
    ['undefined', () => undefined],
    ['null', () => null],
    ['a text', () => 'QUEUED'],
    ['an empty object', () => ({})],
    ['no yes or no', () => ({ acquired: 'yes' })],
    ['a promise of neither', () => ({ acquired: undefined })],
    ['a win without a hold', () => ({ acquired: true })],
    ['a hold of nobody', (result) => garble(result, { owner: undefined })],
    ['a hold of somebody else', (result) => garble(result, { owner: 'f'.repeat(32) })],
    ['a hold of another key', (result) => garble(result, { key: 'another' })],
    ['a hold without validUntil', (result) => garble(result, { validUntil: undefined })],
    ['a hold until NaN', (result) => garble(result, { validUntil: NaN })],
    ['a hold until a text', (result) => garble(result, { validUntil: '10000' })],
    ['a token that is a number', (result) => garble(result, { fence: 7 })],
    ['a token that is missing', (result) => garble(result, { fence: undefined })],
    ['a hold without release()', (result) => garble(result, { release: undefined })],
  ])('%s', async (name, change) => {
    for (const wait of [0, 100]) {
      const key = `${name}:${wait}`;
      store.onAcquired = change;
      const before = store.abandoned.length;
      await expect(process.acquire(key, { wait })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
      await elapse(5);
      expect(store.abandoned.length).toBe(before + 1);
      expect(store.inspectSync(key)).toBeUndefined();
      store.onAcquired = undefined;
      expect(await (await process.acquire(key)).release()).toBe(true);
    }
  });

  it('includes the reply in the error', async () => {
    store.onAcquired = () => 'QUEUED';
    await expect(process.acquire('k', { wait: 0 })).rejects.toHaveProperty(
      'detail',
      expect.stringContaining(`the reply of the memory store to acquire() was not understood: 'QUEUED'`),
    );
  });
});

describe('a malformed reply to renew() is unconfirmed: the lock is held until its lease expires, and no longer', () => {
  it.each<[string, (holds: StoreHold[]) => unknown]>([
    ['undefined', () => undefined],
    ['no array', () => 'renewed'],
    ['one outcome too few', () => []],
    ['one outcome too many', () => ['lost', 'lost']],
    ['an outcome that there is not', () => ['gone']],
    ['renewed until NaN', ([hold]) => (Object.assign(hold!, { validUntil: NaN }), ['renewed'])],
    ['renewed until never', ([hold]) => (Object.assign(hold!, { validUntil: undefined }), ['renewed'])],
  ])('%s', async (name, change) => {
    let asked = 0;
    store.onRenewed = (holds) => ((asked += 1), change(holds));
    const hold = await process.acquire(name, { ttl: 300 });
    await elapse(200);
    expect(hold.checkHeld()).toBe(true);
    await elapse(150);
    expect(hold.checkHeld()).toBe(false);
    expect(asked).toBeLessThan(7);
    expect(lost.map(({ error }) => error.message)).toEqual([expect.stringContaining('lease has expired')]);
    expect(await hold.release()).toBe(false);
    await elapse(5);
    expect(store.inspectSync(name)).toBeUndefined();
  });

  it.each([[[]], [['gone']]])('extend() reports %j as unavailable, and the lock is still held', async (reply) => {
    const hold = await process.acquire('k', { ttl: 1_000 });
    store.onRenewed = () => reply;
    await expect(hold.extend(2_000)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    expect(hold.checkHeld()).toBe(true);
    expect(await hold.release()).toBe(true);
  });
});

it.each([undefined, null, 1, 'OK'])('a malformed reply to a release is not a loss: %p', async (answer) => {
  store.onReleased = () => answer;
  const failed: unknown[] = [];
  const end = process.engine.on('releaseFailed', (event) => void failed.push(event.cause));
  const hold = await process.acquire('k');
  expect(await hold.release()).toBe(false);
  end();
  expect(lost).toEqual([]);
  expect(failed).toEqual([expect.objectContaining({ message: expect.stringContaining('was not understood') })]);
  await elapse(5);
  expect(store.inspectSync('k')).toBeUndefined();
});

it('a malformed reply to inspect() or forceRelease() is not taken for the state of the key', async () => {
  const garbled = new TestEngine(
    Object.assign(new MemoryStore(), { inspect: async () => null as never, forceRelease: async () => 1 as never }),
  );
  const backend = garbled.engine.backend('default', 'test');
  await expect(garbled.engine.admin.inspect(backend, 'k')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  await expect(garbled.engine.admin.forceRelease(backend, 'k')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  await garbled.close();
});

function garble(result: AcquireResult, change: object): unknown {
  const { hold } = result as { hold: StoreHold };
  const { key, owner, fence, validUntil } = hold;
  return { acquired: true, hold: { key, owner, fence, validUntil, release: () => hold.release(), ...change } };
}
