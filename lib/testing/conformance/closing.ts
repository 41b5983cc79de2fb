import assert from 'node:assert/strict';
import { LockErrorCode, isLockError } from '../../core/errors/index.js';
import { succeeds } from './assertions.js';
import type { ConformanceSuite } from './conformance.suite.js';

export function closing(suite: ConformanceSuite): void {
  suite.stores('closing', ({ test }) => {
    test('ends every wait with an error', async (context, key, a, b) => {
      await context.take(a, key);
      const queue = await context.queueAll([b, b], key);
      await context.within(5_000, b.close(), 'close()');
      for (const waiter of queue)
        await context.soonDone(assert.rejects(waiter.hold()), 'a waiter of a closed store to settle');
    });

    test('may be repeated, and come before the first use', async (context) => {
      for (const store of [await context.store(), await context.unopened()]) {
        await context.within(5_000, store.close(), 'close()');
        await context.within(5_000, store.close(), 'a second close()');
      }
    });

    test('leaves other processes alone', async (context, key, a, b, c) => {
      const hold = await context.take(a, key);
      const waiter = await context.queue(c, key);
      await b.close();
      assert.ok(waiter.outcome === 'waiting');
      assert.equal(await hold.release(), true);
      await context.soonDone(waiter.hold(), 'the hand-off');
    });
  });
}

export function engineClosing(suite: ConformanceSuite): void {
  suite.processes('closing through the engine', ({ test }) => {
    test('an acquisition that is under way leaves nothing held', async (context, _key, other) => {
      for (let round = 0; round < 10; round += 1) {
        const process = await context.process();
        const key = context.key();
        // Too early for a lock at first, then just in time for one that is cut short.
        const acquiring = process.acquire(key).catch((error: unknown) => {
          assert.ok(isLockError(error, LockErrorCode.Shutdown));
        });
        if (round % 2 === 1) await new Promise(setImmediate);
        await context.within(5_000, process.engine.close(0), 'close()');
        await acquiring;
        await context.soonDone(other.acquire(key), 'the key to be free');
      }
    });

    test('a hand-over to a process that is closing leaves nothing held', async (context, _key, other) => {
      for (let round = 0; round < 10; round += 1) {
        const process = await context.process();
        const key = context.key();
        const hold = await other.acquire(key);
        const waiting = succeeds(process.acquire(key).then((granted) => granted.release()));
        await context.eventually(async () => ((await other.store.inspect(key))?.waiters ?? 1) === 1, 'the waiter');
        const released = hold.release();
        if (round % 2 === 1) await released;
        await context.within(5_000, process.engine.close(0), 'close()');
        await Promise.all([waiting, released]);
        await context.soonDone(other.acquire(key), 'the key to be free');
      }
    });

    test('running bodies keep their locks until they are done, and waiters are refused', async (context, key, a, b) => {
      const body = a.run(key, async (lock) => {
        await context.sleep(300);
        assert.ok(lock.held);
        return 'done';
      });
      await context.eventually(() => a.engine.holds.length === 1, 'the body to run');
      const waiting = assert.rejects(a.acquire(key), { code: LockErrorCode.Shutdown });
      const closing = a.engine.close(context.ms(5_000));
      await context.soonDone(waiting, 'the refusal');
      assert.equal(await body, 'done');
      await context.soonDone(closing, 'close()');
      await context.soonDone(b.acquire(key), 'the key to be free');
    });

    test('a body that outlasts the shutdown timeout loses its lock; the key is free', async (context, key, a, b) => {
      const hold = await a.acquire(key);
      const { signal } = hold;
      await context.soonDone(a.engine.close(context.ms(100)), 'close()');
      assert.ok(signal.aborted);
      assert.equal(hold.held, false);
      await context.soonDone(b.acquire(key), 'the key to be free');
      assert.equal(await hold.release(), false);
    });
  });
}
