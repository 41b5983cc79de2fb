// The rules of the stores that send concurrent acquisitions and releases together.
import { expect, it } from '@jest/globals';
import type { LockStore, StoreHold } from '../../../lib/core/contract/index.js';
import { request, take } from '../../support/stores/requests.js';
import { HOUR } from './sql/sql-fixture.js';

interface Fixture {
  /** Opens a store whose requests do not time out, so that a call that waits for a blocked key hangs the test. */
  readonly open: () => Promise<LockStore>;
  /** Ends the lease of a key, and keeps its row. */
  readonly expire: (key: string) => unknown;
}

/** Changes a key in a transaction that stays open. Returns a function that rolls it back. */
type Block = (key: string) => Promise<() => Promise<unknown>>;

/** Enough for every store to send a batch. */
const BATCH_SIZE = 20;

let count = 0;

export function newKeys(length: number): string[] {
  return Array.from({ length }, () => `key-${(count += 1)}`);
}

export function takeAll(store: LockStore, keys: readonly string[]): Promise<StoreHold[]> {
  return Promise.all(keys.map((key) => take(store, key, { ttl: HOUR })));
}

export function releaseAll(holds: readonly StoreHold[]): Promise<boolean[]> {
  return Promise.all(holds.map((hold) => hold.release()));
}

/** @param fixture its `enqueue` adds a waiter to a key whose lease has expired */
export function batchCases({ open, expire, enqueue }: Fixture & { readonly enqueue: (key: string) => unknown }): void {
  it('gives each key of a batch a token above the earlier ones', async () => {
    const store = await open();
    const keys = newKeys(20);
    const first = await takeAll(store, keys);
    await releaseAll(first);
    const second = await takeAll(store, keys);

    expect(second.filter(({ fence }, index) => fence! <= first[index]!.fence!)).toEqual([]);
    if (store.guarantees.fencing !== 'global') return;
    expect(new Set([...first, ...second].map(({ fence }) => fence)).size).toBe(40);
    expect(second.every(({ fence }) => first.every((earlier) => fence! > earlier.fence!))).toBe(true);
  });

  it('decides each acquisition of a batch as if it came alone', async () => {
    const store = await open();
    const [held, own, expired, queued, twice] = newKeys(5) as [string, string, string, string, string];
    const [theirs, mine, former] = await takeAll(store, [held, own, expired, queued]);
    for (const key of [expired, queued]) await expire(key);
    for (const key of [own, queued]) await enqueue(key);

    const others = takeAll(store, newKeys(BATCH_SIZE));
    const requests = [held, own, expired, queued, twice, twice].map((key) =>
      request(key, { ttl: HOUR, ...(key === own && { owner: mine!.owner }) }),
    );
    const results = await Promise.all(requests.map((each) => store.acquire(each)));
    await others;

    const holds = results.map((result) => (result.acquired ? result.hold : undefined));
    expect(holds.slice(0, 4).map(Boolean)).toEqual([false, true, true, false]);
    expect(holds.slice(4).filter(Boolean)).toHaveLength(1);
    expect(holds[1]!.fence).toBe(mine!.fence);
    expect(holds[2]!.fence).toBeGreaterThan(former!.fence!);
    expect(await store.inspect(held)).toMatchObject({ owner: theirs!.owner });
  });

  it('stores the owner, label and ttl of each acquisition of a batch', async () => {
    const store = await open();
    const requests = newKeys(BATCH_SIZE).map((key, index) =>
      request(`${key} é'?$`, { label: `$${index} é'?`, ttl: (index + 1) * HOUR }),
    );
    await Promise.all(requests.map((each) => store.acquire(each)));

    for (const { key, owner, label, ttl } of requests) {
      const [found] = await store.list!({ prefix: key, limit: 1 });
      expect(found).toMatchObject({ key, owner, label });
      expect(found!.remaining! / HOUR).toBeCloseTo(ttl / HOUR, 1);
    }
  });

  it('reports for each release of a batch whether its lease was live', async () => {
    const store = await open();
    const holds = await takeAll(store, newKeys(BATCH_SIZE));
    const [expired, stolen] = holds.slice(-2).map(({ key }) => key) as [string, string];
    await expire(expired);
    await store.forceRelease(stolen);
    const successor = await take(store, stolen, { ttl: HOUR });

    expect(await releaseAll(holds)).toEqual(holds.map(({ key }) => key !== expired && key !== stolen));

    const owners = await Promise.all(holds.map(async ({ key }) => (await store.inspect(key))?.owner));
    expect(owners.filter(Boolean)).toEqual([successor.owner]);
  });

  it('grants each key once, with growing tokens, when batches, renewals and releases of several stores overlap', async () => {
    const stores = [await open(), await open(), await open()];
    const keys = newKeys(40);
    const held = new Set<string>();
    const lastFences = new Map<string, bigint>();

    await Promise.all(
      stores.map(async (store, index) => {
        const ordered = index % 2 === 0 ? keys : [...keys].reverse();
        for (let round = 0; round < 10; round += 1) {
          const results = await Promise.all(ordered.map((key) => store.acquire(request(key, { ttl: HOUR }))));
          const holds = results.flatMap((result) => (result.acquired ? [result.hold] : []));
          expect(holds.filter(({ key }) => held.has(key))).toEqual([]);
          for (const { key, fence } of holds) {
            held.add(key);
            expect(fence).toBeGreaterThan(lastFences.get(key) ?? 0n);
            lastFences.set(key, fence!);
          }
          expect(await store.renew!(holds.map((hold) => ({ hold, ttl: HOUR })))).not.toContain('lost');
          for (const { key } of holds) held.delete(key);
          expect(await releaseAll(holds)).not.toContain(false);
        }
      }),
    );
  });
}

/** The cases of a server that locks single rows. */
export function lockedRowCases({
  open,
  expire,
  lockRow,
  insertRow,
}: Fixture & { readonly lockRow: Block; readonly insertRow: Block }): void {
  it.each([
    ['an uncommitted insert', insertRow],
    ['a lock on its expired row', lockRow],
  ])('grants the other keys of a batch while one is blocked by %s', async (_, block) => {
    const store = await open();
    const [blocked, ...keys] = newKeys(60) as [string, ...string[]];
    if (block === lockRow) {
      await take(store, blocked, { ttl: HOUR });
      await expire(blocked);
    }
    const rollBack = await block(blocked);

    const before = takeAll(store, keys.slice(0, 30));
    const late = take(store, blocked);
    await Promise.all([before, takeAll(store, keys.slice(30))]);

    await rollBack();
    expect(await late).toMatchObject({ key: blocked });
  });

  it('releases the other keys of a batch while one row is locked', async () => {
    const store = await open();
    const [blocked, ...holds] = (await takeAll(store, newKeys(20))) as [StoreHold, ...StoreHold[]];
    const rollBack = await lockRow(blocked.key);

    const others = releaseAll(holds);
    const late = blocked.release();
    expect(await others).toEqual(holds.map(() => true));

    await rollBack();
    expect(await late).toBe(true);
  });

  it('drops an acquisition whose caller goes while it waits for its batch', async () => {
    const store = await open();
    const caller = new AbortController();
    const last = request(newKeys(1)[0]!, { ttl: HOUR, signal: caller.signal });

    const [others, dropped] = [takeAll(store, newKeys(BATCH_SIZE)), store.acquire(last)];
    caller.abort();

    await expect(dropped).rejects.toMatchObject({ unsent: true });
    expect(await others).toHaveLength(BATCH_SIZE);
    expect(await store.inspect(last.key)).toBeUndefined();
  });
}
