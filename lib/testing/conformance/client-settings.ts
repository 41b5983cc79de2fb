import assert from 'node:assert/strict';
import { isApplicable } from './conformance-options.js';
import { slow, type ConformanceSuite } from './conformance-suite.js';

const HOLDS = 8;

/** Tests that client settings, such as type parsers, do not change the results of a store. */
export function clientSettings(suite: ConformanceSuite): void {
  const settings = suite.options.clientSettings;
  if (!isApplicable(settings)) return;
  suite.stores(slow('settings of the client'), ({ test }) => {
    for (const [name, create] of Object.entries(settings)) {
      test(`${name}: results are the same as with the default settings`, async (context, key, plain) => {
        const shaped = context.adopt(await create(context.commandTimeout, (undo) => context.onEnd(undo)));
        await shaped.open();

        let last: bigint | undefined;
        for (let count = 0; count < HOLDS; count += 1) {
          const hold = await context.take(shaped, key, { label: 'hôst:17' });
          if (suite.guarantees.fencing !== 'none') assert.ok(hold.fence !== undefined && hold.fence > (last ?? 0n));
          last = hold.fence;
          assert.equal(await context.attempt(plain, key), undefined);
          assert.deepEqual(shown(await shaped.inspect(key)), shown(await plain.inspect(key)));
          const renewed = await shaped.renew?.([{ hold, ttl: context.longTtl }]);
          assert.deepEqual(renewed ?? ['renewed'], ['renewed']);
          assert.equal(await hold.release(), true);
        }
        assert.equal(await shaped.inspect(key), undefined);
        assert.equal(await shaped.forceRelease(key), false);

        const other = await context.take(plain, key);
        if (last !== undefined) assert.ok(other.fence !== undefined && other.fence > last);
        assert.equal(await context.attempt(shaped, key), undefined);
        const waiter = await context.queue(shaped, key);
        assert.equal(await other.release(), true);
        await context.completes(waiter.hold(), 'the key');
        assert.equal(await shaped.forceRelease(key), true);

        const left = await context.take(shaped, key);
        assert.equal(await left.release(), true);
        await shaped.close();
        await context.take(plain, key);
      });
    }
  });
}

// Durations change between two inspections, so only their types are compared.
function shown(seen: object | undefined): object {
  const { age, remaining, ...rest } = (seen ?? {}) as Record<string, unknown>;
  return { ...rest, age: typeof age, remaining: typeof remaining };
}
