import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { isLockError, LockErrorCode } from '../../core/errors/index.js';
import { rejection, succeeds } from './assertions.js';
import { slow, type ConformanceSuite } from './conformance-suite.js';
import { OUTAGES } from './outages.js';

/** Behaviour that depends on both the engine and the store. The engine's own logic is tested in virtual time. */
export function engine(suite: ConformanceSuite): void {
  suite.processes('contention through the engine', ({ test }) => {
    test('processes and callers take turns without overlap', async (context, key) => {
      const processes = await context.processes(3);
      let holders = 0;
      let lastToken = -1n;
      const work = processes.flatMap((process) =>
        Array.from({ length: 5 }, async () => {
          for (let round = 0; round < 6; round += 1) {
            const hold = await process.acquire(key);
            holders += 1;
            assert.equal(holders, 1, 'the key has two holders');
            if (suite.guarantees.fencing !== 'none') {
              assert.ok(hold.fencingToken > lastToken, `the token ${hold.fencingToken} follows ${lastToken}`);
              lastToken = hold.fencingToken;
            }
            await new Promise(setImmediate);
            assert.ok(hold.checkHeld());
            holders -= 1;
            assert.equal(await hold.release(), true);
          }
        }),
      );
      await context.completes(Promise.all(work), '90 holds');
    });

    test('a wait that times out or is aborted leaves the queue, and the key stays contended', async (context, key, b) => {
      const a = await context.process({ label: 'holder:1' });
      const hold = await a.acquire(key);
      const error = await rejection(b.acquire(key, { wait: context.ms(2_000) }), LockErrorCode.Contended);
      assert.equal(error.holder ?? 'holder:1', 'holder:1');
      await rejection(b.acquire(key, { wait: 0 }), LockErrorCode.Contended);

      const controller = new AbortController();
      const aborted = assert.rejects(b.acquire(key, { signal: controller.signal }), { name: 'AbortError' });
      await context.waiters(a.store, key, 1);
      controller.abort();
      await aborted;
      await rejection(b.acquire(key, { wait: 0 }), LockErrorCode.Contended);
      await context.waiters(a.store, key, 0);
      assert.equal(await hold.release(), true);
      await context.completes(a.acquire(key), 'the key to be free');
    });
  });

  suite.processes(slow('holds through the engine'), ({ test }) => {
    test('a hold outlasts its ttl, and so does the wait behind it', async (context, key, a, b, c) => {
      const ttl = context.shortTtl;
      const first = await a.acquire(key, { ttl });
      const waiting = b.acquire(key, { ttl, wait: Infinity });
      await sleep(ttl * 1.2);
      assert.ok(first.checkHeld());
      assert.equal(await context.isTaken(c.store, key), true);
      assert.equal(await first.release(), true);
      const second = await context.completes(waiting, 'the second hold');
      assert.ok(second.checkHeld());
      assert.equal(await second.release(), true);
      assert.deepEqual([...a.lost, ...b.lost], []);
    });

    test('a holder detects a forced release, and leaves its successor alone', async (context, key, a, b) => {
      const hold = await a.acquire(key, { ttl: context.shortTtl });
      assert.equal(await b.store.forceRelease(key), true);
      const successor = await b.acquire(key);
      await context.eventually(() => hold.signal.aborted, 'the signal');
      assert.ok(isLockError(hold.signal.reason, LockErrorCode.Lost));
      assert.equal(await hold.release(), false);
      assert.equal(a.lost.length, 1);
      assert.equal(await successor.release(), true);
    });

    test('a hold without renewal ends after its extension, and frees the key', async (context, key, a, b) => {
      const ttl = context.ms(2_000);
      const hold = await a.acquire(key, { ttl, renew: false });
      const remaining = await hold.extend();
      assert.ok(remaining > 0 && remaining <= ttl, `${remaining} ms remain`);
      const successor = await context.completes(b.acquire(key), 'the successor');
      assert.equal(hold.checkHeld(), false);
      assert.equal(await hold.release(), false);
      assert.equal(await successor.release(), true);
    });
  });

  suite.processes('several keys through the engine', ({ test }) => {
    test('many concurrent calls with two keys each all complete', async (context, key, process) => {
      const running = Array.from({ length: 20 }, (_, index) =>
        process.run([`${key}:a${index}`, `${key}:b${index}`], () => new Promise(setImmediate)),
      );
      await context.completes(Promise.all(running), 'all calls');
    });

    test('calls that request keys in opposite orders do not deadlock', async (context) => {
      const processes = await context.processes(2);
      const base = context.key();
      const [a, b, c] = [`${base}:a`, `${base}:b`, `${base}:c`];
      const orders = [
        [a, b],
        [b, a],
        [c, a],
        [b, c],
      ];
      const inside = new Set<string>();
      let done = 0;
      const body = async (keys: readonly string[]): Promise<void> => {
        for (const key of keys) assert.ok(!inside.has(key), `${key} is held twice`);
        for (const key of keys) inside.add(key);
        await new Promise(setImmediate);
        for (const key of keys) inside.delete(key);
        done += 1;
      };
      const work = processes.flatMap((process) =>
        orders.map(async (keys) => {
          for (let round = 0; round < 3; round += 1) {
            await process.run(keys, () => body(keys));
          }
        }),
      );
      await context.completes(Promise.all(work), '24 rounds');
      assert.equal(done, 24);
    });
  });

  suite.processes('closing through the engine', ({ test }) => {
    test('an acquisition in flight leaves nothing held', async (context, _key, other) => {
      for (let round = 0; round < 4; round += 1) {
        const process = await context.process();
        const key = context.key();
        // Alternate between closing immediately and closing when the lock may just have been granted.
        const acquiring = process.acquire(key).catch((error: unknown) => {
          assert.ok(isLockError(error, LockErrorCode.Shutdown));
        });
        if (round % 2 === 1) await new Promise(setImmediate);
        await context.completes(process.engine.close(0), 'close()');
        await acquiring;
        await context.completes(other.acquire(key), 'the key to be free');
      }
    });

    test('a hand-off to a process that is closing leaves nothing held', async (context, _key, other) => {
      for (let round = 0; round < 4; round += 1) {
        const process = await context.process();
        const key = context.key();
        const hold = await other.acquire(key);
        const waiting = succeeds(process.acquire(key).then((granted) => granted.release()));
        await context.waiters(other.store, key, 1);
        const released = hold.release();
        if (round % 2 === 1) await released;
        await context.completes(process.engine.close(0), 'close()');
        await Promise.all([waiting, released]);
        await context.completes(other.acquire(key), 'the key to be free');
      }
    });

    test('a holder that outlasts the shutdown timeout loses its lock, and the key is freed', async (context, key, a, b) => {
      const hold = await a.acquire(key);
      const { signal } = hold;
      await context.completes(a.engine.close(context.ms(100)), 'close()');
      assert.ok(signal.aborted);
      assert.equal(hold.checkHeld(), false);
      await context.completes(b.acquire(key), 'the key to be free');
      assert.equal(await hold.release(), false);
    });
  });

  suite.processes(slow('outages through the engine'), ({ faultTest }) => {
    for (const [fault, name] of OUTAGES) {
      // The cases share one outage, because each has to wait for a timeout.
      faultTest(fault, `${name} is an outage to every caller, and all recover`, async (context, cause, key) => {
        const [holder, releaser, waiter, newcomer] = await context.processes(4);
        const starting = await context.process({ open: false });
        const isUnavailable = (process: typeof waiter, wanted: string, wait: number) =>
          rejection(
            process.run(wanted, () => 'ran', { wait, onContended: () => 'skipped' }),
            LockErrorCode.Unavailable,
          );
        const released = await releaser.acquire(key);
        const expiring = await holder.acquire(context.key(), { ttl: context.shortTtl });

        const duringOutage = async (): Promise<() => Promise<void>> => {
          await context.waiters(waiter.store, key, 1);
          const end = await cause();
          const [confirmed] = await Promise.all([
            released.release(),
            isUnavailable(newcomer, context.key(), 0),
            isUnavailable(newcomer, context.key(), context.ms(500)),
            isUnavailable(starting, context.key(), context.ms(500)),
          ]);
          assert.equal(confirmed, false);
          assert.deepEqual(releaser.lost, [], 'a release without a reply must not be reported as a lost lock');
          return end;
        };
        // The wait outlasts the timeout of a request whose reply was cut off by the outage.
        const calls = Promise.all([duringOutage(), isUnavailable(waiter, key, context.ms(5_000))]);
        const [end] = await context.completes(calls, 'all calls to fail');
        await context.eventually(() => expiring.signal.aborted, 'the lease to expire');
        assert.equal(expiring.checkHeld(), false);

        await end();
        // The key is free only if the failed release is repeated.
        for (const process of [holder, waiter, newcomer, starting]) {
          await context.completes(
            process.run(key, () => undefined),
            'the store to recover',
          );
        }
      });
    }

    for (const fault of ['pauseServer', 'dropReplies'] as const) {
      const reply = fault === 'pauseServer' ? 'late' : 'lost';
      faultTest(
        fault,
        `an acquisition whose reply is ${reply} is recovered by its caller or released`,
        async (context, cause, key, a, b) => {
          const end = await cause();
          const waiting = a.acquire(context.key(), { wait: Infinity });
          await context.completes(rejection(b.acquire(key, { wait: 0 }), LockErrorCode.Unavailable), 'the timeout');
          await end();
          const hold = await context.completes(waiting, 'the grant to be found');
          assert.equal(await hold.release(), true);
          await context.completes(a.acquire(key), 'the abandoned key to be free');
        },
      );
    }

    faultTest(
      'breakConnections',
      'a hold and its waiters survive broken connections',
      async (context, cause, key, a, b, c) => {
        const hold = await a.acquire(key, { ttl: 2 * context.shortTtl });
        const waiting = [b, c].map((process) => process.run(key, () => undefined, { wait: Infinity }));
        await context.waiters(a.store, key, 2);
        await cause();
        const { storeHold } = hold.lease;
        const { validUntil } = storeHold;
        await context.eventually(() => storeHold.validUntil > validUntil, 'a renewal');
        await context.eventually(() => succeeds(a.store.inspect(key)), 'the store to recover');
        await context.waiters(a.store, key, 2);
        assert.ok(hold.checkHeld());
        assert.equal(await hold.release(), true);
        await context.completes(Promise.all(waiting), 'both waiters');
      },
    );
  });
}
