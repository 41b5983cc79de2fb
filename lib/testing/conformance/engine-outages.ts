import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockErrorCode, isLockError } from '../../core/errors/index.js';
import { rejection, succeeds } from './assertions.js';
import type { ConformanceSuite } from './conformance.suite.js';
import type { EngineProcess } from './engine-process.js';
import { OUTAGES } from './outages.js';

export function engineOutages(suite: ConformanceSuite): void {
  suite.processes('outages through the engine', ({ faultTest }) => {
    for (const [fault, name] of OUTAGES) {
      if (suite.guarantees.expiry !== 'connection') {
        faultTest(fault, `${name} costs a lock, no later than its lease`, async (context, cause, key, process) => {
          const ttl = context.lease;
          let over = false;
          const hold = await process.acquire(key, { ttl });
          // Due work runs in its turn, however late a busy machine runs its timers: a second timer comes after all that was due at the first.
          let second: NodeJS.Timeout | undefined;
          const lease = setTimeout(() => (second = setTimeout(() => (over = true), 20)), ttl);
          // To take a server away can last longer than the time until the first renewal, which may still succeed.
          process.engine.events.on('renewed', () => void lease.refresh());
          const aborted = once(hold.signal, 'abort').then(() => over);
          const end = await cause();
          const late = await context.soonDone(aborted, 'the signal');
          assert.equal(late, false, 'the signal came after the end of the lease');
          clearTimeout(lease);
          clearTimeout(second);
          assert.equal(hold.held, false);
          assert.equal(await context.soonDone(hold.release(), 'release()'), false);
          await end();
          await context.within(10_000, process.acquire(key, { wait: context.ms(10_000) }), 'the store to recover');
        });

        faultTest(fault, `${name} for a part of the lease costs nothing`, async (context, cause, key, process) => {
          const ttl = 4 * context.lease;
          const hold = await process.acquire(key, { ttl });
          const end = await cause();
          await sleep(0.5 * context.lease);
          await end();
          const left = hold.remaining();
          // Stores without renew() move the end of a hold by themselves, or it has none.
          const renewed = async (): Promise<void> => {
            while (hold.held && Number.isFinite(left) && hold.remaining() <= left) await sleep(20);
          };
          // Clients look for a server that was gone once a second or less often.
          await context.within(ttl, renewed(), 'the renewal after the outage');
          assert.ok(hold.held);
          assert.equal(await hold.release(), true);
          assert.deepEqual(process.lost, []);
        });
      }

      if (fault === 'pauseServer') {
        faultTest(fault, 'a try that is answered late is found by the next one', async (context, cause) => {
          const process = await context.process();
          await (await process.acquire(context.key())).release();
          for (const pause of [700, 1_200, 2_000]) {
            const end = await cause();
            const key = context.key();
            const acquired = process.acquire(key, { wait: context.ms(20_000) });
            await sleep(pause);
            await end();
            const hold = await context.within(8_000, acquired, 'a key that is free');
            assert.equal(await context.within(5_000, hold.release(), 'the release'), true);
          }
        });
      }

      faultTest(fault, `${name} is unavailable within the wait, not contended`, async (context, cause) => {
        const process = await context.process();
        await (await process.acquire(context.key())).release();
        const end = await cause();
        for (const wait of [0, context.ms(600)]) {
          const start = performance.now();
          const skipped = process.run(context.key(), () => 'body', { wait, onContended: () => 'skipped' });
          const refused = rejection(skipped, LockErrorCode.Unavailable);
          const error = await context.within(5_000, refused, 'the wait to run out');
          const waited = performance.now() - start;
          // What waiting cannot fix ends a wait at once.
          const retryable = (error.cause as { retryable?: boolean } | undefined)?.retryable ?? true;
          assert.ok(wait === 0 || !retryable || waited >= wait - 5, `waited ${waited} ms`);
          assert.ok(wait === 0 || waited < wait * 2, `waited ${waited} ms`);
        }
        await end();
        const ran = process.run(context.key(), () => 'body', { wait: context.ms(10_000) });
        assert.equal(await context.within(10_000, ran, 'the store to recover'), 'body');
      });

      faultTest(fault, `${name} is no contention to callers that wait already`, async (context, cause) => {
        const [holder, waiting, refused] = await context.processes(3);
        refused.store.refusesToWait = true;
        for (const process of [waiting, refused]) {
          // A server that was taken away only after the engine's last look says nothing: once more.
          while (!(await outageInTime(process))) await context.sleep(100);
        }

        async function outageInTime(process: EngineProcess): Promise<boolean> {
          const key = context.key();
          const held = await holder.acquire(key, { ttl: context.ms(20_000) });
          const start = performance.now();
          // The engine looks once more in waits of 600 ms or more, whatever the store's scale, when half of such a wait is over.
          const wait = Math.max(900, context.ms(900));
          const outcome = process
            .run(key, () => 'body', { wait, onContended: () => 'skipped' })
            .catch((error: unknown) => error);
          await context.sleep(150);
          const end = await cause();
          const inTime = performance.now() - start < wait / 2 - 20;
          const error = await context.within(5_000, outcome, 'the wait to run out');
          const waited = performance.now() - start;
          await end();
          if (inTime) {
            assert.ok(isLockError(error, LockErrorCode.Unavailable), `should be unavailable, is ${String(error)}`);
            assert.ok(waited < wait * 2, `waited ${waited} ms`);
          }
          await context.eventually(() => succeeds(process.store.inspect(key)), 'the store to recover', 10_000);
          await held.release();
          return inTime;
        }
      });

      faultTest(fault, `a process that starts with ${name} works afterwards`, async (context, cause) => {
        const process = await context.process({ open: false });
        const end = await cause();
        const wait = context.ms(500);
        const refused = assert.rejects(process.acquire(context.key(), { wait }), { code: LockErrorCode.Unavailable });
        await context.soonDone(refused, 'the wait to run out');
        await end();
        await context.within(10_000, process.acquire(context.key(), { wait: context.ms(10_000) }), 'the first lock');
      });

      faultTest(fault, `a release without an answer from ${name} is repeated`, async (context, cause, key, a, b) => {
        const hold = await a.acquire(key, { ttl: context.ms(20_000) });
        const end = await cause();
        assert.equal(await context.within(5_000, hold.release(), 'release()'), false);
        assert.deepEqual(a.lost, []);
        await end();
        const next = b.acquire(key, { wait: context.ms(8_000) });
        await context.within(8_000, next, 'the key to be free long before its lease ends');
      });
    }

    faultTest('dropReplies', 'a win without an answer is released or found soon', async (context, cause, key, a, b) => {
      const end = await cause();
      const lost = a.acquire(key, { ttl: context.ms(20_000), wait: context.ms(500) });
      await assert.rejects(context.soonDone(lost, 'the wait to run out'), { code: LockErrorCode.Unavailable });
      await end();
      await context.within(8_000, b.acquire(key, { wait: context.ms(8_000) }), 'the key to be free');
    });

    faultTest('dropReplies', 'a caller who still waits finds its win', async (context, cause, key, process) => {
      const end = await cause();
      const waiting = process.acquire(key, { ttl: context.ms(20_000), wait: Infinity });
      await context.sleep(200);
      await end();
      const hold = await context.within(8_000, waiting, 'the win to be found');
      assert.ok(hold.held);
      assert.equal(await hold.release(), true);
    });

    if (suite.guarantees.expiry === 'connection') {
      faultTest('breakConnections', 'the end of a session ends its hold alone', async (context, cause, key) => {
        const [a, b, c] = await context.processes(3);
        const hold = await a.acquire(key, { ttl: context.ms(20_000) });
        const { signal } = hold;
        const waiting = [b, c].map((process) => process.run(key, () => context.sleep(20), { wait: Infinity }));
        await context.sleep(200);
        await cause();
        await context.eventually(() => signal.aborted, 'the signal', 1_000);
        assert.ok(isLockError(signal.reason, LockErrorCode.Lost));
        assert.equal(hold.held, false);
        await context.within(8_000, Promise.all(waiting), 'both waiters');
        assert.equal(await hold.release(), false);
        await (await context.soonDone(a.acquire(key), 'the key to be free')).release();
      });
      return;
    }

    faultTest('breakConnections', 'broken connections cost no hold and no position', async (context, cause, key) => {
      const [a, b, c] = await context.processes(3);
      // Long enough for a busy machine to connect again, and renewed meanwhile.
      const hold = await a.acquire(key, { ttl: Math.max(3 * context.lease, 3_000) });
      const order: string[] = [];
      const waiting = [b.acquire(key, { wait: Infinity }).then((next) => leave('b', next))];
      await context.sleep(100);
      waiting.push(c.acquire(key, { wait: Infinity }).then((next) => leave('c', next)));
      await context.sleep(100);
      for (let round = 0; round < 3; round += 1) {
        await cause();
        await context.sleep(300);
      }
      // A process that is away when its turn comes is passed over: the positions count once all are back.
      await context.sleep(1_000);
      assert.ok(hold.held);
      await hold.release();
      await context.within(8_000, Promise.all(waiting), 'both waiters');
      if (suite.guarantees.fifo) assert.deepEqual(order, ['b', 'c']);

      async function leave(name: string, next: { release(): Promise<boolean> }): Promise<void> {
        order.push(name);
        await next.release();
      }
    });
  });
}
