import assert from 'node:assert/strict';
import { slow, type ConformanceSuite } from './conformance-suite.js';

/** Tests `transfer()`, on which `detach()` and `resume()` rely. */
export function transfers(suite: ConformanceSuite): void {
  if (!suite.transfers) return;
  suite.stores(slow('transfers'), ({ test }) => {
    test('the new owner gets a lease, and the old owner loses the key', async (context, key, a, b) => {
      const old = await context.take(a, key);
      const hold = await context.transfer(b, old);
      assert.ok(hold);
      assert.ok(hold.validUntil > performance.now() && hold.validUntil <= performance.now() + context.longTtl);
      if (old.fence !== undefined) assert.ok((hold.fence ?? 0n) > old.fence);
      assert.deepEqual(await a.renew?.([{ hold: old, ttl: context.longTtl }]), ['lost']);
      assert.equal(await old.release(), false);
      assert.equal(await context.isTaken(a, key), true);
      assert.deepEqual(await b.renew?.([{ hold, ttl: context.longTtl }]), ['renewed']);
      assert.equal(await hold.release(), true);
      assert.equal(await context.isTaken(a, key), false);
    });

    test('a second transfer from the same owner is refused', async (context, key, a, b) => {
      const old = await context.take(a, key);
      const hold = await context.transfer(b, old);
      assert.equal(await context.transfer(a, old), undefined);
      assert.equal(await hold?.release(), true);
    });

    test('concurrent transfers never give two holders', async (context) => {
      const stores = await context.stores(4);
      for (let round = 0; round < 8; round += 1) {
        const old = await context.take(stores[0], context.key());
        const holds = await Promise.all(stores.map((store) => context.transfer(store, old)));
        assert.ok(holds.filter((hold) => hold !== undefined).length <= 1);
      }
    });

    test('a released or expired lock is not re-created', async (context, key, a, b) => {
      const released = await context.take(a, key);
      await released.release();
      assert.equal(await context.transfer(b, released), undefined);
      const expired = await context.expire(a, await context.take(a, key));
      assert.equal(await context.transfer(b, expired), undefined);
      assert.equal(await context.isTaken(a, key), false);
    });

    test('a waiter gets the key only after the new owner has released it', async (context, key, a, b, c) => {
      const old = await context.take(a, key);
      const waiter = await context.queue(c, key);
      const hold = await context.transfer(b, old);
      await context.stillWaiting(waiter);
      assert.equal(await hold?.release(), true);
      const next = await context.completes(waiter.hold(), 'the waiter to get the key');
      if (next.fence !== undefined) assert.ok(next.fence > (hold?.fence ?? 0n));
    });

    test('the new lease expires after its own ttl', async (context, key, a, b) => {
      assert.ok(await context.transfer(b, await context.take(a, key), context.shortTtl));
      await context.eventually(() => context.getsKey(a, key), 'the transferred lease to expire');
    });
  });
}
