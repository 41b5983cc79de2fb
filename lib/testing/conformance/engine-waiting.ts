import assert from 'node:assert/strict';
import type { Hold } from '../../core/engine/hold.js';
import { type LockContendedError, LockErrorCode } from '../../core/errors/index.js';
import { assertWaited, rejection, timeOf } from './assertions.js';
import type { ConformanceContext } from './conformance.context.js';
import type { ConformanceSuite } from './conformance.suite.js';
import type { EngineProcess } from './engine-process.js';

export function engineWaiting(suite: ConformanceSuite): void {
  suite.processes('waiting through the engine', ({ test }) => {
    test('`wait: 0` takes a free key with one try', async (context, _key, process) => {
      for (let round = 1; round <= 5; round += 1) {
        const hold = await process.acquire(context.key(), { wait: 0 });
        assert.equal(process.store.acquired.length, round);
        assert.equal(await hold.release(), true);
      }
    });

    test('`wait: 0` is refused a key that is held, at once, with the holder', async (context, key) => {
      const a = await context.process({ label: 'holder:1' });
      const b = await context.process();
      await a.acquire(key);
      const error = await context.soonDone(contended(b.acquire(key, { wait: 0 })), 'the refusal');
      assert.equal(error.key, key);
      assert.equal(error.holder ?? 'holder:1', 'holder:1');
      assert.equal(b.store.acquired.length, 1);
      await context.soonDone(contended(a.acquire(key, { wait: 0 })), 'the refusal in the same process');
    });

    test('a wait lasts as long as it was asked for, no less and not much more', async (context, key, a, b) => {
      await a.acquire(key);
      const wait = context.ms(300);
      for (const process of [a, b]) {
        const start = performance.now();
        const error = await context.soonDone(contended(process.acquire(key, { wait })), 'the wait to run out');
        const waited = performance.now() - start;
        assertWaited(waited, wait, wait * 3 + 200);
        assert.ok(Math.abs(error.waited - waited) < wait);
      }
    });

    test('a call right after a wait that ran out is contended, never an outage', async (context, key, a, b) => {
      await a.acquire(key);
      for (let round = 0; round < 5; round += 1) {
        await context.soonDone(contended(b.acquire(key, { wait: context.ms(600) })), 'the wait to run out');
        await context.soonDone(contended(b.acquire(key, { wait: 0 })), 'the one try after it');
        const impatient = b.acquire(key, { signal: AbortSignal.timeout(context.ms(300)) });
        await assert.rejects(impatient, { name: 'TimeoutError' });
        await context.soonDone(contended(b.acquire(key, { wait: 0 })), 'the one try after an abort');
      }
    });

    test('an endless wait ends with the key', async (context, key, a, b) => {
      const first = await a.acquire(key);
      const waiting = b.acquire(key, { wait: Infinity });
      await context.sleep(300);
      assert.equal(await first.release(), true);
      const second = await context.soonDone(waiting, 'the key');
      assert.ok(second.held);
    });

    test('a wait that ran out leaves no position in the queue', async (context, key, a, b, c) => {
      const hold = await a.acquire(key);
      await contended(b.acquire(key, { wait: context.ms(500) }));
      await context.eventually(async () => ((await a.store.inspect(key))?.waiters ?? 0) === 0, 'the queue to be empty');
      assert.equal(await hold.release(), true);
      await context.soonDone(c.acquire(key, { wait: context.ms(1_000) }), 'the key');
    });

    for (const [index, position] of ['front', 'middle', 'back'].entries()) {
      test(`an abort at the ${position} of waiting processes leaves the others their order`, async (context) => {
        const [holder, ...others] = await context.processes(4);
        await abortOne(suite, context, holder, others, index);
      });

      test(`an abort at the ${position} of one process's callers leaves the others their order`, async (context) => {
        const [holder, other] = await context.processes(2);
        await abortOne(suite, context, holder, [other, other, other], index);
      });
    }

    test('a signal that has aborted already costs the store nothing', async (_context, key, process) => {
      const reason = new Error('gone already');
      const aborted = process.acquire(key, { signal: AbortSignal.abort(reason) });
      await assert.rejects(aborted, (error) => error === reason);
      assert.equal(process.store.acquired.length, 0);
    });

    test('a hundred callers of a process are one waiter in the store, without overlap', async (context, key, a, b) => {
      const first = await a.acquire(key);
      let holders = 0;
      const body = async (): Promise<void> => {
        assert.equal((holders += 1), 1);
        await new Promise(setImmediate);
        holders -= 1;
      };
      const callers = Array.from({ length: 100 }, () => b.run(key, body, { wait: context.ms(20_000) }));
      await context.eventually(async () => ((await a.store.inspect(key))?.waiters ?? 1) === 1, 'one waiter');
      await context.sleep(100);
      assert.equal((await a.store.inspect(key))?.waiters ?? 1, 1);
      assert.equal(b.store.owners.size, 1);
      assert.equal(await first.release(), true);
      await context.within(20_000, Promise.all(callers), 'a hundred holds');
      assert.equal(b.lost.length, 0);
    });
  });

  // A store may answer a request that waits with a refusal: the engine then waits.
  suite.processes('refusal without waiting', ({ test }) => {
    test('a key that is held is asked for again and again, and the wait ends on time', async (context, key, a, b) => {
      b.store.refusesToWait = true;
      await a.acquire(key);
      const wait = context.ms(800);
      const waited = await timeOf(() => rejection(b.acquire(key, { wait }), LockErrorCode.Contended));
      assertWaited(waited, wait);
      const asked = b.store.acquired.length;
      assert.ok(asked > 1 && asked <= 3 + waited / 37, `asked ${asked} times in ${waited} ms`);
    });

    test('the callers of one process get the key one after the other, as they came', async (context, key, a, b) => {
      b.store.refusesToWait = true;
      const hold = await a.acquire(key);
      const order: number[] = [];
      const callers = Array.from({ length: 20 }, (_, position) =>
        b.run(key, () => void order.push(position), { wait: context.ms(10_000) }),
      );
      await context.sleep(50);
      assert.equal(await hold.release(), true);
      await context.within(8_000, Promise.all(callers), 'twenty holds');
      assert.deepEqual(order, [...Array(20).keys()]);
    });

    test('a release in the same process is not waited out', async (context, key, process) => {
      process.store.refusesToWait = true;
      process.store.retryIn = context.ms(2_000);
      process.store.releaseDelay = 20;
      const rounds = 5;
      let hold = await process.acquire(key);
      const start = performance.now();
      for (let round = 0; round < rounds; round += 1) {
        // Each turn goes by the store, where it arrives before the release.
        const next = process.acquire(key, { handOff: false });
        assert.equal(await hold.release(), true);
        hold = await context.soonDone(next, 'the key');
      }
      const each = (performance.now() - start) / rounds;
      assert.ok(each < context.ms(1_000), `a turn took ${each} ms`);
    });

    test('a wait that ran out, and one that was aborted, leave nothing behind', async (context, key, a, b) => {
      b.store.refusesToWait = true;
      const hold = await a.acquire(key);
      await rejection(b.acquire(key, { wait: context.ms(150) }), LockErrorCode.Contended);
      const aborted = b.acquire(key, { wait: Infinity, signal: AbortSignal.timeout(context.ms(150)) });
      await assert.rejects(aborted, { name: 'TimeoutError' });
      const asked = b.store.acquired.length;
      await context.sleep(600);
      assert.equal(b.store.acquired.length, asked, 'asked although nobody waits');
      assert.equal(await hold.release(), true);
      await context.soonDone(a.acquire(key), 'the key');
    });
  });
}

function contended(acquiring: Promise<unknown>): Promise<LockContendedError> {
  return rejection(acquiring, LockErrorCode.Contended);
}

async function abortOne(
  suite: ConformanceSuite,
  context: ConformanceContext,
  holder: EngineProcess,
  others: readonly EngineProcess[],
  index: number,
): Promise<void> {
  const key = context.key();
  const first = await holder.acquire(key);
  const controllers = others.map(() => new AbortController());
  const order: number[] = [];
  const waiting: Promise<void>[] = [];
  for (const [position, process] of others.entries()) {
    const signal = controllers[position]?.signal;
    waiting.push(process.acquire(key, { signal }).then((hold) => leave(hold, position)));
    // One after the other, so that the order in the store is known.
    await context.eventually(async () => {
      const seen = await holder.store.inspect(key);
      const local = process.waiters(key) === others.slice(0, position + 1).filter((other) => other === process).length;
      return local && (seen?.waiters ?? position + 1) >= new Set(others.slice(0, position + 1)).size;
    }, 'the waiter to be in the queue');
  }
  const reason = new Error('nobody waits any more');
  controllers[index]?.abort(reason);
  await assert.rejects(waiting[index] as Promise<void>, (error) => error === reason);
  assert.equal(await first.release(), true);
  const rest = waiting.filter((_, position) => position !== index);
  await context.within(5_000, Promise.all(rest), 'the others to be granted');
  const expected = [0, 1, 2].filter((position) => position !== index);
  if (suite.guarantees.fifo) assert.deepEqual(order, expected);

  async function leave(hold: Hold, position: number): Promise<void> {
    order.push(position);
    assert.equal(await hold.release(), true);
  }
}
