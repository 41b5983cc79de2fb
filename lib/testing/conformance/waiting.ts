import assert from 'node:assert/strict';
import { assertHolder } from './assertions.js';
import type { ConformanceContext, Queued } from './conformance-context.js';
import type { ConformanceSuite } from './conformance-suite.js';

export function waiting(suite: ConformanceSuite): void {
  suite.stores('waiting', ({ test }) => {
    test('a waiter gets the key after its release', async (context, key, a, b) => {
      for (let round = 0; round < 5; round += 1) {
        const hold = await context.take(a, key);
        const waiter = await context.queue(b, key);
        await context.stillWaiting(waiter);
        assert.equal(await hold.release(), true);
        const next = await context.completes(waiter.hold(), 'the release to reach the waiter');
        assert.equal(await context.isTaken(a, key), true);
        assert.equal(await next.release(), true);
      }
    });

    test('a waiter on a free key gets it at once', async (context, key, store) => {
      await context.completes(context.take(store, key, { wait: true }), 'a free key');
    });

    test('two waiters of one process are granted the key one at a time', async (context, key, a, b) => {
      const hold = await context.take(a, key);
      const waiters = [await context.queue(b, key), await context.queue(b, key)];
      await hold.release();
      const first = await context.completes(Promise.race(waiters.map((waiter) => waiter.hold())), 'the first of two');
      await context.stillWaiting(...waiters.filter(({ request }) => request.owner !== first.owner));
      await first.release();
      await context.completes(Promise.all(waiters.map((waiter) => waiter.hold())), 'the second of two');
    });

    test('an aborted waiter settles and, once abandoned, leaves nothing behind', async (context, key, a, b, c) => {
      const hold = await context.take(a, key);
      const waiter = await context.queue(b, key);
      waiter.abort();
      await context.completes(waiter.settled(), 'the aborted waiter to settle');
      await b.abandon(key, waiter.request.owner);
      assert.equal((await a.inspect(key))?.waiters ?? 0, 0);
      await hold.release();
      await context.take(c, key);
    });

    test('a request with an already aborted signal settles', async (context, key, a, b) => {
      await context.take(a, key);
      const request = context.request(key, { wait: true, signal: AbortSignal.abort(new Error('too late')) });
      const settled = b.acquire(request).catch(() => ({ acquired: false }));
      assert.equal((await context.completes(settled, 'the aborted request')).acquired, false);
      await b.abandon(key, request.owner);
    });

    test('an abort that races with the grant leaves nothing held', async (context, key, a, b, c) => {
      for (let round = 0; round < 15; round += 1) {
        const hold = await context.take(a, key, { wait: true });
        const waiter = await context.queue(b, key);
        const released = hold.release();
        if (round % 3 === 0) await released;
        if (round % 3 === 1) await Promise.resolve();
        waiter.abort();
        assert.equal(await released, true);
        const late = await context.completes(waiter.settled(), 'the aborted waiter to settle');
        await late?.release();
        await b.abandon(key, waiter.request.owner);
        const next = await context.attempt(c, key);
        assert.ok(next, `round ${round}: something still holds the key, or queues for it`);
        await next.release();
      }
    });

    test('an attempt without waiting leaves nothing in the queue', async (context, key, a, b, c) => {
      const hold = await context.take(a, key);
      for (let round = 0; round < 5; round += 1) assert.equal(await context.attempt(b, key), undefined);
      assert.equal((await a.inspect(key))?.waiters ?? 0, 0);
      await hold.release();
      await context.take(c, key);
    });

    test('a waiter whose store was closed does not block the waiters behind it', async (context, key, a, b, c) => {
      const hold = await context.take(a, key);
      const gone = await context.queue(b, key);
      const next = await context.queue(c, key);
      await b.close();
      await gone.settled();
      await hold.release();
      await context.completes(next.hold(), 'the key to skip the closed waiter');
    });

    test('a hot key is never held twice', async (context, key) => {
      const stores = await context.stores(4);
      let holders = 0;
      const work = stores.map(async (store) => {
        for (let round = 0; round < 10; round += 1) {
          const hold = await context.take(store, key, { wait: true });
          assert.equal((holders += 1), 1);
          await new Promise(setImmediate);
          holders -= 1;
          assert.equal(await hold.release(), true);
        }
      });
      await context.completes(Promise.all(work), '40 holds');
    });
  });

  if (!suite.guarantees.fifo) return;
  suite.stores('queue order', ({ test }) => {
    test('waiters are served in arrival order', async (context, key, holder) => {
      const others = await context.stores(4);
      const hold = await context.take(holder, key);
      const queue = await context.queueAll([...others, ...others], key);
      await hold.release();
      await serveInOrder(context, queue);
    });

    for (const [index, position] of ['front', 'middle', 'back'].entries()) {
      test(`a waiter that leaves the ${position} of the queue does not reorder the others`, async (context, key, holder) => {
        const stores = await context.stores(5);
        const hold = await context.take(holder, key);
        const queue = await context.queueAll(stores, key);
        await (queue.splice(2 * index, 1)[0] as Queued).leave();
        await hold.release();
        await serveInOrder(context, queue);
      });
    }

    test('an attempt without waiting never overtakes the queue', async (context, key, a, b, c) => {
      for (let round = 0; round < 10; round += 1) {
        const hold = await context.take(a, key, { wait: true });
        const waiter = await context.queue(b, key);
        const [, overtaken] = await Promise.all([hold.release(), context.attempt(c, key), context.attempt(a, key)]);
        assert.equal(overtaken, undefined, `round ${round}`);
        await (await context.completes(waiter.hold(), 'the waiter to be granted')).release();
      }
    });

    test('a new waiter queues behind existing waiters', async (context, key, a, b, c) => {
      for (let round = 0; round < 5; round += 1) {
        const hold = await context.take(a, key, { wait: true });
        const waiter = await context.queue(b, key);
        const released = hold.release();
        const newcomer = c.acquire(context.request(key, { wait: true }));
        const first = await Promise.race([waiter.hold().then(() => 'waiter'), newcomer.then(() => 'newcomer')]);
        assert.equal(first, 'waiter', `round ${round}`);
        await released;
        await (await waiter.hold()).release();
        const last = await context.completes(newcomer, 'the newcomer to be granted');
        assert.ok(last.acquired);
        await last.hold.release();
      }
    });

    test('a forced release gives the key to the next in the queue, and keeps its order', async (context, key, a, b, c) => {
      const hold = await context.take(a, key);
      const waiter = await context.queue(b, key);
      const behind = await context.queueAll([c, a, b, c], key);
      assert.equal(await c.forceRelease(key), true);
      const next = await context.completes(waiter.hold(), 'the waiter to be granted');
      assert.equal(await hold.release(), false);
      assertHolder(await c.inspect(key), next.owner);
      await next.release();
      await serveInOrder(context, behind);
    });

    if (suite.guarantees.expiry === 'lease') {
      test('an expired lease goes to the next in the queue', async (context, key) => {
        const [a, b, c] = await context.stores(3);
        const hold = await context.take(a, key);
        const queue = await context.queueAll([b, c, b], key);
        await context.expire(a, hold);
        await serveInOrder(context, queue);
      });
    }
  });
}

async function serveInOrder(context: ConformanceContext, queue: readonly Queued[]): Promise<void> {
  for (const [index, waiter] of queue.entries()) {
    const hold = await context.completes(waiter.hold(), `waiter ${index + 1} of ${queue.length} to be granted`);
    assert.ok(
      !queue.slice(index + 1).some((later) => later.outcome === 'granted'),
      'a waiter was granted before its turn',
    );
    assert.equal(await hold.release(), true);
  }
}
