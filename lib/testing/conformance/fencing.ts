import assert from 'node:assert/strict';
import type { StoreHold } from '../../core/contract/index.js';
import { succeeds } from './assertions.js';
import type { ConformanceSuite } from './conformance-suite.js';

export function fencing(suite: ConformanceSuite): void {
  const { fencing: reach, expiry } = suite.guarantees;
  if (reach === 'none') {
    suite.test('a store without fencing returns no token', async (context) => {
      assert.equal((await context.take(await context.store(), context.key())).fence, undefined);
    });
    return;
  }
  suite.stores('fencing', ({ test, faultTest }) => {
    test('each hold of a key has a larger token, regardless of how the previous one ended', async (context, key, a, b) => {
      const holds: StoreHold[] = [];
      const take = async (store = a): Promise<StoreHold> => {
        const hold = await context.take(store, key, { wait: true });
        holds.push(hold);
        return hold;
      };
      await (await take()).release();
      await (await take(b)).release();
      if (expiry === 'lease') await context.expire(a, await take());
      await take(b);
      await a.forceRelease(key);
      const left = await take(a);
      await a.abandon(key, left.owner);
      await take(b);
      await b.forceRelease(key);
      const newcomer = await context.store();
      await (await take(newcomer)).release();
      await newcomer.close();
      await (await take(await context.store())).release();
      assertIncreasing(holds);
    });

    if (expiry === 'lease') {
      test('an owner that retries after its lease has expired gets a larger token', async (context, key, a, b) => {
        const first = await context.expire(a, await context.take(a, key));
        const between = await context.take(b, key);
        await between.release();
        assertIncreasing([first, between, await context.take(a, key, { owner: first.owner })]);
      });
    }

    test('a hand-off through the queue gives a larger token', async (context, key, a, b, c) => {
      const first = await context.take(a, key);
      const holds = [first];
      const queue = await context.queueAll([b, c, a], key);
      await first.release();
      const granted = queue.map(async (waiter) => {
        const hold = await waiter.hold();
        holds.push(hold);
        await hold.release();
      });
      await context.completes(Promise.all(granted), 'three hand-offs');
      assertIncreasing(holds);
    });

    test('a quick succession of holds never repeats a token', async (context, key, a, b) => {
      const holds: StoreHold[] = [];
      for (let round = 0; round < 30; round += 1) {
        const hold = await context.take(round % 2 === 0 ? a : b, key);
        holds.push(hold);
        await hold.release();
      }
      assertIncreasing(holds);
    });

    test('tokens stay below 2^53', async (context) => {
      const { fence = 0n } = await context.take(await context.store(), context.key());
      assert.ok(fence > 0n && fence < 2n ** 53n);
    });

    if (reach === 'global') {
      test('tokens are unique and increase across all keys', async (context, _key, a, b) => {
        const inTurn: StoreHold[] = [];
        for (let round = 0; round < 10; round += 1)
          inTurn.push(await context.take(round % 2 === 0 ? a : b, context.key()));
        assertIncreasing(inTurn);
        const takes = Array.from({ length: 16 }, (_, index) => context.take(index % 2 === 0 ? a : b, context.key()));
        const fences = (await Promise.all(takes)).map(({ fence }) => fence);
        assert.equal(new Set(fences).size, fences.length);
      });
    }

    faultTest('loseData', 'tokens increase after the backend has lost its data', async (context, cause, key, store) => {
      const before = await context.take(store, key);
      await cause();
      const holds = [before];
      const take = async () => holds.push(await context.take(store, key));
      await context.eventually(() => succeeds(take()), 'the store to work with an empty backend');
      assertIncreasing(holds);
    });
  });
}

function assertIncreasing(holds: readonly StoreHold[]): void {
  const fences = holds.map(({ fence }) => fence);
  for (const [index, fence] of fences.entries()) {
    const before = fences[index - 1] ?? 0n;
    const message = `token ${String(fence)} follows ${before} in ${fences.join(', ')}`;
    assert.ok(fence !== undefined && fence > before, message);
  }
}
