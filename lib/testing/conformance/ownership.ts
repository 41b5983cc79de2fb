import assert from 'node:assert/strict';
import { ownerToken } from '../../core/engine/backend/owner-token.js';
import { assertHolder } from './assertions.js';
import type { ConformanceSuite } from './conformance-suite.js';

/** Overrides the fields that change between two inspections. */
const TIMES = { age: 0, remaining: 0 };

export function ownership(suite: ConformanceSuite): void {
  suite.stores('ownership', ({ test }) => {
    test('a free key is granted to the first request only', async (context, key, a, b) => {
      await context.take(a, key);
      assert.equal(await context.attempt(b, key), undefined);
      assert.equal(await context.attempt(a, key), undefined);
    });

    test('exactly one of many concurrent requests acquires the key', async (context) => {
      const stores = await context.stores(4);
      for (let round = 0; round < 8; round += 1) {
        const key = context.key();
        const tries = [...stores, ...stores, ...stores].map((store) => context.attempt(store, key));
        const won = (await Promise.all(tries)).filter((hold) => hold !== undefined);
        assert.equal(won.length, 1);
        assert.equal(await won[0]?.release(), true);
      }
    });

    test('a request for a held key is refused, and any details of the holder are correct', async (context, key, a, b) => {
      const { owner } = await context.take(a, key, { label: 'host-a:17', ttl: context.longTtl });
      const result = await b.acquire(context.request(key));
      assert.ok(!result.acquired);
      assert.equal(result.holder?.owner ?? owner, owner);
      assert.equal(result.holder?.label ?? 'host-a:17', 'host-a:17');
      assert.ok((result.holder?.remaining ?? 0) <= context.longTtl);
    });

    test('a retry by the same owner returns the same hold', async (context, key, a, b) => {
      const owner = ownerToken();
      const first = await context.take(a, key, { owner });
      const again = await context.take(a, key, { owner });
      const waited = await context.completes(
        context.take(a, key, { owner, wait: true }),
        "the holder's retry with `wait`",
      );
      assert.equal(again.owner, owner);
      for (const { fence } of [again, waited]) assert.equal(fence, first.fence, 'a retry must keep its fencing token');
      assert.equal(await again.release(), true);
      assert.equal(await context.isTaken(b, key), false);
    });

    test('a release frees the key and returns true only once', async (context, key, a, b) => {
      const hold = await context.take(a, key);
      assert.equal(await hold.release(), true);
      assert.equal(await hold.release(), false);
      const next = await context.take(b, key);
      assert.equal(await hold.release(), false);
      assert.equal(await context.isTaken(a, key), true);
      assert.equal(await next.release(), true);
    });

    test("abandon() frees the owner's key and is idempotent", async (context, key, a, b) => {
      const hold = await context.take(a, key);
      const { owner } = hold;
      await context.completes(a.abandon(key, owner), 'abandon()');
      await context.take(b, key);
      await a.abandon(key, owner);
      assert.equal(await hold.release(), false);
      assert.equal(await context.isTaken(a, key), true);
    });

    test("abandon() leaves other owners' locks and queue positions alone", async (context, key, a, b, c) => {
      const hold = await context.take(a, key);
      const waiter = await context.queue(b, key);
      await c.abandon(key, ownerToken());
      assert.equal(await context.isTaken(c, key), true);
      assert.equal(await hold.release(), true);
      await context.completes(waiter.hold(), 'the waiter to be granted');
    });

    test('a forced release takes the key from its holder', async (context, key, a, b) => {
      const hold = await context.take(a, key);
      assert.equal(await b.forceRelease(key), true);
      assert.equal(await b.forceRelease(key), false);
      const next = await context.take(b, key);
      assert.equal(await hold.release(), false);
      assert.equal(await next.release(), true);
    });

    test('a forced release that names an owner leaves any other holder alone', async (context, key, a, b) => {
      const former = await context.take(a, key);
      assert.equal(await b.forceRelease(key, ownerToken()), false);
      assert.equal(await b.forceRelease(key, former.owner), true);
      const next = await context.take(a, key);
      assert.equal(await b.forceRelease(key, former.owner), false);
      assert.equal(await next.release(), true);
    });

    test('a forced release of a free key returns false', async (context) => {
      assert.equal(await (await context.store()).forceRelease(context.key()), false);
    });
  });

  suite.stores('inspection', ({ test }) => {
    test('a key that is free or released has no holder', async (context, key, a, b) => {
      assert.equal(await b.inspect(key), undefined);
      const hold = await context.take(a, key);
      assert.notEqual(await b.inspect(key), undefined);
      await hold.release();
      assert.equal(await b.inspect(key), undefined);
    });

    test('reports the holder, and any optional fields are correct', async (context, key, a, b) => {
      const ttl = context.longTtl;
      const start = performance.now();
      const hold = await context.take(a, key, { ttl, label: 'hôst:17 🔑' });
      await context.sleep(50);
      const seen = await b.inspect(key);
      assertHolder(seen, hold.owner, 'hôst:17 🔑');
      assert.equal(seen.fence ?? hold.fence, hold.fence);
      const { age = context.ms(50), remaining = ttl / 2, waiters = 0 } = seen;
      assert.ok(age >= context.ms(25) && age < performance.now() - start + context.ms(1_000), `age ${age}`);
      assert.ok(remaining > ttl / 4 && remaining < ttl, `remaining ${remaining}`);
      assert.equal(waiters, 0);
      await hold.release();
    });

    test('reports the holder while others wait, and any count of them is correct', async (context, key, a, b, c) => {
      const hold = await context.take(a, key);
      const [first, second] = await context.queueAll([b, c], key);
      assertHolder(await a.inspect(key), hold.owner);
      assert.equal((await a.inspect(key))?.waiters ?? 2, 2);
      await second?.leave();
      assert.equal((await a.inspect(key))?.waiters ?? 1, 1);
      await first?.leave();
      assert.equal((await a.inspect(key))?.waiters ?? 0, 0);
      await hold.release();
    });

    if (suite.lists) {
      test('lists held keys by prefix', async (context, key, a, b) => {
        const prefix = `${key}*[${key.toUpperCase()}]_%?:`;
        const keys = [`${prefix}1`, `${prefix}2`, `${prefix}}:queue`];
        for (const each of [...keys, `${key}*x`]) await context.take(a, each);
        const free = await context.take(a, `${prefix}free`);
        await context.queue(b, keys[0] as string);
        await free.release();
        const found = [...((await b.list?.({ prefix, limit: 100 })) ?? [])];
        assert.deepEqual(found.map((each) => each.key).sort(), [...keys].sort());
        for (const each of found)
          assert.deepEqual({ ...each, ...TIMES }, { ...(await b.inspect(each.key)), key: each.key, ...TIMES });
        assert.equal((await b.list?.({ prefix, limit: 2 }))?.length, 2);
        for (const other of [keys[0], keys[1]]) {
          const rest = [...((await b.list?.({ prefix, exclude: other, limit: 2 })) ?? [])];
          assert.deepEqual(rest.map((each) => each.key).sort(), keys.filter((each) => each !== other).sort());
        }
        assert.equal((await b.list?.({ prefix: `${prefix}nobody`, limit: 100 }))?.length, 0);
      });
    }

    test('does not change the lock', async (context, key, a, b) => {
      const hold = await context.take(a, key);
      await Promise.all(Array.from({ length: 20 }, () => b.inspect(key)));
      assert.equal(await hold.release(), true);
      await b.inspect(key);
      await context.take(b, key);
    });
  });
}
