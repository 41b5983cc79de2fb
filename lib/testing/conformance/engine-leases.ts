import assert from 'node:assert/strict';
import { once } from 'node:events';
import { systemClock, type Clock } from '../../core/contract/index.js';
import { LockErrorCode, isLockError } from '../../core/errors/index.js';
import type { ConformanceSuite } from './conformance.suite.js';

const ROUNDS = 5;
const AT_ONCE = 200;

export function engineLeases(suite: ConformanceSuite): void {
  if (suite.guarantees.expiry !== 'lease') return;
  suite.processes('leases through the engine', ({ test }) => {
    test('renewal holds a key for many times its lease, also after a long wait for it', async (context, key) => {
      const [a, b, c] = await context.processes(3);
      const ttl = context.ms(600);
      const first = await a.acquire(key, { ttl });
      const waiting = b.acquire(key, { ttl });
      for (const process of [a, b]) {
        const hold = process === a ? first : await context.soonDone(waiting, 'the second hold');
        for (let left = 18; left > 0; left -= 1) {
          await context.sleep(100);
          assert.ok(hold.held);
          assert.ok(hold.remaining() > 0 && hold.remaining() <= ttl);
        }
        await assert.rejects(c.acquire(key, { wait: 0 }), { code: LockErrorCode.Contended });
        assert.equal(hold.signal.aborted, false);
        assert.equal(await hold.release(), true);
      }
      assert.deepEqual([...a.lost, ...b.lost], []);
    });

    test('a key that was given to another owner is lost before the lease is over', async (context, key, process) => {
      const intruder = await context.store();
      const ttl = context.ms(1_000);
      const start = performance.now();
      const hold = await process.acquire(key, { ttl });
      const aborted = once(hold.signal, 'abort');
      await context.sleep(200);
      await intruder.forceRelease(key);
      const other = await context.take(intruder, key);
      await context.soonDone(aborted, 'the signal');
      assert.ok(performance.now() - start <= ttl + 100, 'the signal came too late');
      assert.ok(isLockError(hold.signal.reason, LockErrorCode.Lost));
      assert.equal(hold.held, false);
      assert.throws(() => hold.throwIfLost(), { code: LockErrorCode.Lost });
      assert.equal(await hold.release(), false);
      await context.sleep(100);
      assert.equal((await intruder.inspect(key))?.owner, other.owner);
      assert.equal(process.lost.length, 1);
    });

    test('a caller that gets the key by a forced release keeps it', async (context, key, a, b) => {
      await a.acquire(key);
      const next = b.acquire(key);
      await context.sleep(20);
      const forceRelease = b.store.forceRelease.bind(b.store);
      // The answer comes after the grant.
      const answered = (name: string) => forceRelease(name).then((released) => next.then(() => released));
      Object.assign(b.store, { forceRelease: answered });
      assert.equal(await context.soonDone(b.forceRelease(key), 'the answer'), true);
      const hold = await next;
      assert.equal(hold.held, true);
      assert.equal(await hold.release(), true);
      assert.deepEqual(b.lost, []);
    });

    test("the body's own result or error is what comes out when the key has vanished", async (context, key) => {
      const process = await context.process();
      const store = await context.store();
      const failure = new Error("the body's own");
      const vanish = () => store.forceRelease(key);
      assert.equal(await process.run(key, () => vanish().then(() => 1)), 1);
      assert.equal(process.lost.length, 1);
      const failed = process.run(key, () => vanish().then(() => Promise.reject(failure)));
      await assert.rejects(failed, (error) => error === failure);
      assert.equal(process.lost.length, 2);
    });

    test("`onLost: 'throw'` makes the loss an error that carries the result", async (context, key, process) => {
      const store = await context.store();
      const run = process.run(key, () => store.forceRelease(key).then(() => 'result'), { onLost: 'throw' });
      const error: unknown = await run.catch((reason: unknown) => reason);
      assert.ok(isLockError(error, LockErrorCode.Lost));
      assert.equal(error.result, 'result');
    });

    test('code that was blocked past its lease finds out on its next line', async (context, key, a, b) => {
      const ttl = context.ms(200);
      const hold = await a.acquire(key, { ttl });
      block(ttl * 1.5);
      assert.equal(hold.held, false);
      assert.equal(hold.remaining(), 0);
      assert.throws(() => hold.throwIfLost(), { code: LockErrorCode.Lost });
      const next = await context.soonDone(b.acquire(key), 'the next owner');
      assert.equal(await hold.release(), false);
      assert.ok(next.held);
      await context.sleep(100);
      assert.ok(next.held);
      assert.equal(await next.release(), true);
    });
  });

  suite.processes('renewal through the engine', ({ test }) => {
    test('renews three or four times a lease at the most', async (context, key, process) => {
      const ttl = context.ms(200);
      const hold = await process.acquire(key, { ttl });
      await context.sleep(1_200);
      assert.ok(hold.held);
      assert.ok(process.store.renewals >= 6, `${process.store.renewals} renewals`);
      assert.ok(process.store.renewals <= 24, `${process.store.renewals} renewals`);
      await hold.release();
    });

    test('stops with the hold', async (context) => {
      const clock = watchedClock();
      const process = await context.process({ clock });
      const ttl = context.ms(200);
      const hold = await process.acquire(context.key(), { ttl });
      await context.sleep(150);
      await hold.release();
      const { renewals } = process.store;
      await context.sleep(400);
      assert.equal(process.store.renewals, renewals);
      assert.equal(clock.timers.size, 0);
    });

    test('a thousand releases that race with a renewal are never a loss, and leave no timer', async (context) => {
      const clock = watchedClock();
      const process = await context.process({ clock });
      const ttl = context.ms(3_000);
      const raced = new Map<string, () => void>();
      const unanswered = new Set<string>();
      process.engine.events.on('releaseFailed', (event) => unanswered.add(event.key));
      // Half of the releases are sent just before the renewal, half just after it.
      process.store.onRenew = async (requests, renew) => {
        const races = requests.map(({ hold }) => raced.get(hold.key));
        races.forEach((race, index) => index % 2 === 0 && race?.());
        const renewing = renew(requests);
        races.forEach((race, index) => index % 2 === 1 && race?.());
        return renewing;
      };
      await context.within(25_000, Promise.all(Array.from({ length: AT_ONCE }, race)), 'a thousand races');
      assert.ok(process.store.renewals >= ROUNDS * AT_ONCE);
      assert.deepEqual(process.lost, []);
      // The watchdog's timer may remain until the end of the last lease, and then finds nothing to do.
      await context.eventually(() => clock.timers.size === 0, 'the timers to end', 6_000);

      async function race(): Promise<void> {
        const key = context.key();
        for (let round = 0; round < ROUNDS; round += 1) {
          const hold = await process.acquire(key, { ttl, wait: context.ms(20_000) });
          const released = await new Promise<boolean>((resolve, reject) => {
            raced.set(key, () => {
              raced.delete(key);
              hold.release().then(resolve, reject);
            });
          });
          // A machine under load may keep an answer for longer than the store waits: not known is not lost.
          assert.ok(released || unanswered.has(key), `the release of "${key}" found it lost`);
        }
      }
    });

    test('a late renewal never takes back a key that changed hands meanwhile', async (context, key, a, b) => {
      const ttl = context.ms(300);
      let resume: () => void = () => undefined;
      const held = new Promise<void>((resolve) => (resume = resolve));
      let answered: Promise<unknown> | undefined;
      a.store.onRenew = async (requests, renew) => {
        await held;
        const outcomes = renew(requests);
        answered = outcomes;
        return outcomes;
      };
      const slow = await a.acquire(key, { ttl });
      const other = await context.soonDone(b.acquire(key), 'the takeover');
      assert.equal(slow.held, false);
      assert.equal(await other.release(), true);
      resume();
      await context.eventually(() => answered !== undefined, 'the renewal to be sent');
      assert.deepEqual(await answered, ['lost']);
      assert.equal(await b.store.inspect(key), undefined);
      assert.equal(slow.held, false);
      assert.equal(a.lost.length, 1);
    });

    test('renewals without an answer are tried again until the lease is over, and no longer', async (context, key) => {
      const process = await context.process();
      const ttl = context.ms(600);
      const hold = await process.acquire(key, { ttl });
      let failures = 0;
      process.store.onRenew = (requests, renew) => {
        failures += 1;
        return failures < 3 ? Promise.reject(new Error('no answer')) : renew(requests);
      };
      await context.sleep(1_200);
      assert.ok(hold.held, 'two failures were enough to lose it');
      process.store.onRenew = async (requests) => requests.map(() => 'unknown' as const);
      const { validUntil } = hold.lease.storeHold;
      await context.eventually(() => hold.signal.aborted, 'the loss');
      assert.ok(performance.now() >= validUntil);
      assert.ok(performance.now() - validUntil < ttl, 'the loss was noticed late');
    });

    test('many holds are renewed together', async (context, _key, process) => {
      const take = () => process.acquire(context.key(), { ttl: context.ms(600) });
      const holds = await Promise.all(Array.from({ length: 50 }, take));
      let batches = 0;
      process.store.onRenew = (requests, renew) => {
        batches += 1;
        return renew(requests);
      };
      await context.sleep(1_200);
      assert.ok(holds.every(({ held }) => held));
      // 50 holds that are renewed about six times each.
      assert.ok(batches <= 75, `${batches} batches`);
      await Promise.all(holds.map((hold) => hold.release()));
    });
  });
}

function block(duration: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, duration);
}

/** The system's clock, with the timers that are set. */
function watchedClock(): Clock & { readonly timers: ReadonlySet<object> } {
  const timers = new Set<object>();
  return {
    timers,
    now: () => systemClock.now(),
    after(delay, callback, keepAlive) {
      const end = (then: () => void): void => {
        timers.delete(timer);
        then();
      };
      const timer = systemClock.after(delay, () => end(callback), keepAlive);
      timers.add(timer);
      return { cancel: () => end(() => timer.cancel()) };
    },
  };
}
