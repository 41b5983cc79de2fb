import assert from 'node:assert/strict';
import { isLockError, LockErrorCode } from '../../core/errors/index.js';
import { rejection, succeeds } from './assertions.js';
import type { ConformanceSuite } from './conformance-suite.js';
import { OUTAGES } from './outages.js';

export function engineOutages(suite: ConformanceSuite): void {
  suite.processes('outages through the engine', ({ faultTest }) => {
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
        if (suite.guarantees.expiry !== 'connection') {
          await context.eventually(() => expiring.signal.aborted, 'the lease to expire');
          assert.equal(expiring.held, false);
        }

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

    if (suite.guarantees.expiry === 'connection') {
      faultTest(
        'breakConnections',
        'a broken session loses its lock, and waiters recover',
        async (context, cause, key) => {
          const [a, b, c] = await context.processes(3);
          const hold = await a.acquire(key);
          const { signal } = hold;
          const waiting = [b, c].map((process) => process.run(key, () => context.sleep(20), { wait: Infinity }));
          await context.waiters(a.store, key, 2);
          await cause();
          await context.eventually(() => signal.aborted, 'the signal');
          assert.ok(isLockError(signal.reason, LockErrorCode.Lost));
          assert.equal(hold.held, false);
          await context.completes(Promise.all(waiting), 'both waiters');
          assert.equal(await hold.release(), false);
          await (await context.completes(a.acquire(key), 'the key to be free')).release();
        },
      );
      return;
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
        await context.eventually(() => validUntil === Infinity || storeHold.validUntil > validUntil, 'a renewal');
        await context.eventually(() => succeeds(a.store.inspect(key)), 'the store to recover');
        await context.waiters(a.store, key, 2);
        assert.ok(hold.held);
        assert.equal(await hold.release(), true);
        await context.completes(Promise.all(waiting), 'both waiters');
      },
    );
  });
}
