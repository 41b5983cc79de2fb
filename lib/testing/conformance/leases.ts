import assert from 'node:assert/strict';
import type { StoreHold } from '../../core/contract/index.js';
import type { ConformanceSuite } from './conformance-suite.js';

export function leases(suite: ConformanceSuite): void {
  if (suite.guarantees.expiry !== 'lease') return;
  suite.stores('expiry', ({ test }) => {
    test("a waiter acquires an expired key, but not before the holder's validUntil", async (context, key, a, b) => {
      const { validUntil } = await context.take(a, key, { ttl: context.ms(1_500) });
      const hold = await context.completes(context.take(b, key, { wait: true }), 'the lease to expire');
      assert.ok(performance.now() >= validUntil, 'granted while the first hold was still valid');
      assert.equal(await hold.release(), true);
    });

    test("a late release leaves the successor's lock alone", async (context, key, a, b, c) => {
      const late = await context.expire(a, await context.take(a, key));
      const successor = await context.completes(context.take(b, key, { wait: true }), 'the lease to expire');
      assert.equal(await late.release(), false);
      assert.equal(await context.isTaken(c, key), true);
      assert.equal((await b.inspect(key))?.owner, successor.owner);
      assert.equal(await successor.release(), true);
    });

    test('an expired key has no holder', async (context, key, a, b) => {
      await context.expire(a, await context.take(a, key));
      assert.equal(await b.inspect(key), undefined);
    });

    test('a release after expiry returns false', async (context, key) => {
      const store = await context.store();
      const hold = await context.expire(store, await context.take(store, key));
      assert.equal(await hold.release(), false);
    });

    test('a waiter that is granted the key gets its own ttl', async (context, key, a, b) => {
      const first = await context.take(a, key);
      const waiter = await context.queue(b, key, { ttl: context.ms(1_500) });
      await first.release();
      const second = await context.completes(waiter.hold(), 'the hand-off');
      assert.ok(second.validUntil <= performance.now() + context.ms(1_500));
      await context.take(a, key, { wait: true });
      assert.ok(performance.now() >= second.validUntil);
    });
  });

  suite.stores('renewal', ({ test }) => {
    test('extends the lease and updates validUntil', async (context, key, a, b) => {
      const hold = await context.take(a, key, { ttl: context.ms(1_500) });
      const before = hold.validUntil;
      assert.equal(await context.renew(a, hold), 'renewed');
      assert.ok(hold.validUntil > before);
      assert.ok(hold.validUntil <= performance.now() + context.longTtl);
      await context.sleep(1_600);
      assert.equal(await context.isTaken(b, key), true);
      assert.equal(await hold.release(), true);
    });

    test('counts the ttl from now, so it can shorten a lease', async (context, key, a, b) => {
      const hold = await context.take(a, key);
      const ttl = context.longTtl / 2;
      assert.equal(await context.renew(a, hold, ttl), 'renewed');
      assert.ok(hold.validUntil <= performance.now() + ttl);
      await context.expire(a, hold);
      await context.completes(context.take(b, key, { wait: true }), 'the shortened lease to expire');
    });

    test('never revives an expired lease', async (context, key, a, b) => {
      const hold = await context.expire(a, await context.take(a, key));
      const before = hold.validUntil;
      assert.equal(await context.renew(a, hold), 'lost');
      assert.equal(hold.validUntil, before);
      assert.equal(await b.inspect(key), undefined);
      await context.take(b, key);
    });

    test("does not change a successor's lock or lease", async (context, key, a, b) => {
      const late = await context.expire(a, await context.take(a, key));
      const next = await context.take(b, key, { wait: true });
      assert.equal(await context.renew(a, late, context.ms(100)), 'lost');
      await context.sleep(200);
      assert.equal(await next.release(), true);
    });

    test('reports a loss when another owner has acquired and released the key', async (context, key, a, b) => {
      const slow = await context.expire(a, await context.take(a, key));
      const next = await context.completes(context.take(b, key, { wait: true }), 'the takeover');
      assert.equal(await next.release(), true);
      assert.equal(await context.renew(a, slow), 'lost');
      assert.equal(await a.inspect(key), undefined);
    });

    test('reports a loss when the key was released, abandoned or force-released', async (context, _key, store) => {
      const ends: ((hold: StoreHold) => Promise<unknown>)[] = [
        (hold) => hold.release(),
        (hold) => store.abandon(hold.key, hold.owner),
        (hold) => store.forceRelease(hold.key),
      ];
      for (const mode of suite.modes) {
        for (const end of ends) {
          const hold = await context.take(store, context.key(), { mode });
          await end(hold);
          assert.equal(await context.renew(store, hold), 'lost');
          assert.equal(await store.inspect(hold.key), undefined);
        }
      }
    });

    test('does not keep a key that is released concurrently', async (context, key, store) => {
      for (let round = 0; round < 50; round += 1) {
        const hold = await context.take(store, key);
        const renewedFirst = round % 2 === 0 ? context.renew(store, hold) : undefined;
        const [released] = await Promise.all([hold.release(), renewedFirst ?? context.renew(store, hold)]);
        assert.equal(released, true);
        assert.equal(await store.inspect(key), undefined);
      }
    });

    test('returns the outcomes of a large batch in request order', async (context, _key, store) => {
      const holds: StoreHold[] = [];
      const take = () => context.take(store, context.key());
      for (let round = 0; round < 25; round += 1) holds.push(...(await Promise.all(Array.from({ length: 10 }, take))));
      const gone = holds.filter((_, index) => index % 3 === 1);
      for (const hold of gone) await hold.release();
      const ttl = 2 * context.longTtl;
      const outcomes = await store.renew?.(holds.map((hold) => ({ hold, ttl })));
      const expected = holds.map((_, index) => (index % 3 === 1 ? 'lost' : 'renewed'));
      assert.deepEqual(outcomes, expected);
      for (const [index, { validUntil }] of holds.entries()) {
        assert.equal(validUntil > performance.now() + context.longTtl, index % 3 !== 1);
      }
      assert.deepEqual(await store.renew?.([]), []);
    });
  });
}
