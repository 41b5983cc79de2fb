import assert from 'node:assert/strict';
import { once } from 'node:events';
import { LockErrorCode } from '../../core/errors/index.js';
import type { ConformanceSuite } from './conformance.suite.js';

/** What ends a hold, or keeps it, whatever the store's locks live by. */
export function engineLimits(suite: ConformanceSuite): void {
  suite.processes('limits of a hold', ({ test }) => {
    test('work that outlasts its ttl without renewal runs once, its release is false', async (context, key) => {
      const process = await context.process();
      let runs = 0;
      const options = { ttl: context.ms(100), renew: false, wait: Infinity };
      const hold = await process.acquire(key, options);
      await context.sleep(200);
      const start = performance.now();
      assert.equal(await hold.release(), false);
      assert.ok(performance.now() - start < context.ms(1_000));
      const body = async (): Promise<string> => {
        runs += 1;
        await context.sleep(200);
        return 'done';
      };
      assert.equal(await process.run(key, body, options), 'done');
      assert.equal(runs, 1);
      assert.equal(process.lost.length, 2);
    });

    test('`extend()` lets a hold that is not renewed last for as long again, and no longer', async (context, key) => {
      const process = await context.process();
      const ttl = context.ms(600);
      const hold = await process.acquire(key, { ttl, renew: false });
      const aborted = once(hold.signal, 'abort');
      await context.sleep(300);
      const extended = performance.now();
      const remaining = await hold.extend();
      assert.ok(remaining > ttl / 2 && remaining <= ttl, `${remaining} ms remain`);
      await context.soonDone(aborted, 'the signal');
      assert.ok(performance.now() - extended >= ttl * 0.9 - 5, `over after ${performance.now() - extended} ms`);
      assert.equal(await hold.release(), false);
    });

    test("a late release leaves the successor's lock alone, also during the clean-up", async (context, key) => {
      const [a, b, c] = await context.processes(3);
      const late = await a.acquire(key, { ttl: context.ms(100), renew: false });
      const successor = await context.soonDone(b.acquire(key), 'the successor');
      assert.equal(await late.release(), false);
      await context.sleep(200);
      await assert.rejects(c.acquire(key, { wait: 0 }), { code: LockErrorCode.Contended });
      assert.ok(successor.held);
      assert.equal(await successor.release(), true);
    });

    test('`maxHold` ends a hold that renewal would keep for ever, and frees the key', async (context, key, a, b) => {
      const hold = await a.acquire(key, { ttl: context.ms(20_000), maxHold: context.ms(200) });
      await context.soonDone(once(hold.signal, 'abort'), 'the signal');
      await context.soonDone(b.acquire(key), 'the key to be free');
      assert.equal(await hold.release(), false);
    });

    test('`minHold` keeps the key taken after the body is done, and no longer', async (context, key, a, b) => {
      const start = performance.now();
      const minHold = context.ms(800);
      await a.run(key, () => undefined, { minHold });
      assert.ok(performance.now() - start < minHold, 'the body waited for minHold');
      await assert.rejects(b.acquire(key, { wait: 0 }), { code: LockErrorCode.Contended });
      await context.soonDone(b.acquire(key), 'the key');
      assert.ok(performance.now() - start >= minHold - 5);
    });

    test('`minHold` outlasts the lease, also when the store does not answer the first renewal', async (context, key, a, b) => {
      const [ttl, minHold] = [context.ms(400), context.ms(1_200)];
      let failures = 1;
      a.store.onRenew = (requests, renew) =>
        failures-- > 0 ? Promise.reject(new Error('no answer')) : renew(requests);
      const start = performance.now();
      await a.run(key, () => undefined, { ttl, minHold });
      await (await b.acquire(key)).release();
      assert.ok(performance.now() - start >= minHold - 5, 'the key came free too early');
    });
  });
}
