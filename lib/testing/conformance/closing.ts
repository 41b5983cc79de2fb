import assert from 'node:assert/strict';
import type { ConformanceSuite } from './conformance-suite.js';

export function closing(suite: ConformanceSuite): void {
  suite.stores('closing', ({ test }) => {
    test('rejects all pending waits', async (context, key, a, b) => {
      await context.take(a, key);
      const queue = await context.queueAll([b, b], key);
      await context.completes(b.close(), 'close()');
      for (const waiter of queue)
        await context.completes(assert.rejects(waiter.hold()), 'a waiter of a closed store to settle');
    });

    test('is idempotent, and works on a store that was never opened', async (context) => {
      for (const store of [await context.store(), await context.unopened()]) {
        await context.completes(store.close(), 'close()');
        await context.completes(store.close(), 'a second close()');
      }
    });

    test('does not affect the locks and waiters of other processes', async (context, key, a, b, c) => {
      const hold = await context.take(a, key);
      const waiter = await context.queue(c, key);
      await b.close();
      assert.ok(waiter.outcome === 'waiting');
      assert.equal(await hold.release(), true);
      await context.completes(waiter.hold(), 'the hand-off');
    });
  });
}
