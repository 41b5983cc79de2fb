import assert from 'node:assert/strict';
import { EXCLUSIVE, modeOf, SHARED, type LockMode, type StoreHold } from '../../core/contract/index.js';
import { ownerToken } from '../../core/engine/backend/owner-token.js';
import { assertHolder } from './assertions.js';
import { slow, type ConformanceSuite } from './conformance-suite.js';

export function modes(suite: ConformanceSuite): void {
  const { modes: known = ['exclusive'], guarantees } = suite.options;
  if (known.includes('shared')) shared(suite);
  if (known.includes('permits')) permits(suite);
  if (known.includes('shared') && guarantees.expiry === 'lease') sharedLeases(suite);
  if (known.length > 1 && guarantees.expiry === 'lease') independentLeases(suite);
}

function shared(suite: ConformanceSuite): void {
  suite.stores('shared mode', ({ test }) => {
    test('shared holders hold the key together and exclude an exclusive holder', async (context, key, a, b, c) => {
      const readers = [await context.take(a, key, { mode: SHARED }), await context.take(b, key, { mode: SHARED })];
      assert.equal(await context.isTaken(c, key), true);
      assert.equal(await readers[0]?.release(), true);
      assert.equal(await context.isTaken(c, key), true);
      assert.equal(await readers[1]?.release(), true);
      assert.equal(await readers[1]?.release(), false);
      const writer = await context.take(c, key);
      assert.equal(await context.attempt(a, key, { mode: SHARED }), undefined);
      await writer.release();
      assert.equal(await a.inspect(key), undefined);
    });

    test('a holder that leaves while another joins leaves no hold behind', async (context, key, a, b) => {
      for (let round = 0; round < 5; round += 1) {
        const first = await context.take(a, key, { mode: SHARED });
        const [second, released] = await Promise.all([context.take(b, key, { mode: SHARED }), first.release()]);
        assert.deepEqual([released, await second.release()], [true, true]);
        assert.equal(await context.isTaken(a, key), false);
      }
    });

    test('an exclusive waiter is served before later shared requests', async (context, key, a, b, c) => {
      const reader = await context.take(a, key, { mode: SHARED });
      const writer = await context.queue(b, key);
      assert.equal(await context.attempt(c, key, { mode: SHARED }), undefined, 'a reader has overtaken the writer');
      const later = [await context.queue(a, key, { mode: SHARED }), await context.queue(c, key, { mode: SHARED })];
      assert.equal(writer.outcome, 'waiting');
      await reader.release();
      const hold = await context.completes(writer.hold(), 'the writer to get the key');
      await context.stillWaiting(...later);
      await hold.release();
      const together = await context.completes(Promise.all(later.map((each) => each.hold())), 'both readers, together');
      for (const each of together) assert.equal(await each.release(), true);
    });

    test('a waiter that gives up unblocks the waiters behind it', async (context, key, a, b, c) => {
      await context.take(a, key, { mode: SHARED });
      const writer = await context.queue(b, key);
      const reader = await context.queue(c, key, { mode: SHARED });
      await writer.leave();
      await context.completes(reader.hold(), 'the reader behind the writer');
    });

    test('a retry by the same owner returns its hold, and abandon() ends only that hold', async (context, key, a, b) => {
      const owner = ownerToken();
      const first = await context.take(a, key, { mode: SHARED, owner });
      const again = await context.take(a, key, { mode: SHARED, owner });
      assert.equal(again.fence, first.fence);
      const other = await context.take(b, key, { mode: SHARED });
      await a.abandon(key, owner);
      assert.equal(await first.release(), false);
      assert.equal(await context.isTaken(a, key), true);
      assert.equal(await other.release(), true);
      await context.take(a, key);
    });

    test('an inspection shows the key as held; a forced release ends all holds', async (context, key, a, b, c) => {
      const holds = [await context.take(a, key, { mode: SHARED }), await context.take(b, key, { mode: SHARED })];
      const seen = await c.inspect(key);
      assert.ok(seen);
      assert.ok((seen.limit ?? Infinity) > 1);
      assert.equal(seen.holders?.length ?? 2, 2);
      assert.equal(await c.forceRelease(key), true);
      assert.deepEqual([await holds[0]?.release(), await holds[1]?.release()], [false, false]);
      await context.take(c, key);
    });

    test('a forced release that names an owner ends only its hold', async (context, key, a, b, c) => {
      const first = await context.take(a, key, { mode: SHARED });
      const second = await context.take(b, key, { mode: SHARED });
      assert.equal(await c.forceRelease(key, first.owner), true);
      assert.equal(await c.forceRelease(key, first.owner), false);
      assert.equal(await context.isTaken(c, key), true);
      assert.equal(await c.forceRelease(key, second.owner), true);
      await context.take(c, key);
    });

    test('a late release returns false, and leaves a successor in the other mode alone', async (context, key, a, b) => {
      for (const [mode, next] of [
        [SHARED, EXCLUSIVE],
        [EXCLUSIVE, SHARED],
      ] as const) {
        const former = await context.take(a, key, { mode });
        await b.forceRelease(key);
        const successor = await context.take(b, key, { mode: next });
        assert.equal(await former.release(), false);
        assert.equal(await context.isTaken(a, key), true);
        assert.equal(await successor.release(), true);
      }
    });

    if (suite.guarantees.fencing !== 'none') {
      test('every grant has a larger fencing token than all earlier ones', async (context, key, a, b) => {
        let last = 0n;
        for (const mode of [SHARED, SHARED, EXCLUSIVE, SHARED, EXCLUSIVE]) {
          const held =
            mode === SHARED ? [await context.take(a, key, { mode }), await context.take(b, key, { mode })] : [];
          if (mode === EXCLUSIVE) held.push(await context.take(a, key));
          for (const hold of held) {
            assert.ok((hold.fence ?? 0n) > last, `${hold.fence} after ${last}`);
            last = hold.fence ?? 0n;
          }
          for (const hold of held) await hold.release();
        }
      });
    }
  });
}

function sharedLeases(suite: ConformanceSuite): void {
  suite.stores(slow('shared leases'), ({ test }) => {
    test('many concurrent shared requests all acquire, renew and release the key', async (context, key, a, b) => {
      const ttl = context.longTtl;
      const callers = Array.from({ length: 40 }, (_, index) => (index % 2 === 0 ? a : b));
      const holds = await Promise.all(callers.map((store) => context.take(store, key, { mode: SHARED, ttl })));
      for (const [index, store] of [a, b].entries()) {
        const own = holds.filter((_, each) => each % 2 === index).map((hold) => ({ hold, ttl }));
        const outcomes = await store.renew?.(own);
        if (outcomes !== undefined) assert.deepEqual(new Set(outcomes), new Set(['renewed']));
      }
      const released = await Promise.all(holds.map((hold) => hold.release()));
      assert.deepEqual(new Set(released), new Set([true]));
      assert.equal(await a.inspect(key), undefined);
    });

    test('an exclusive lock that follows an expired shared one admits no reader', async (context, key, a, b) => {
      await context.expire(a, await context.take(a, key, { mode: SHARED }));
      const writer = await context.take(b, key);
      assert.equal(await context.attempt(a, key, { mode: SHARED }), undefined);
      assertHolder(await a.inspect(key), writer.owner);
      assert.equal(await writer.release(), true);
    });

    test('each shared holder has its own lease, renewed independently', async (context, key, a, b) => {
      const ttl = context.ms(1_500);
      const kept = await context.take(a, key, { mode: SHARED });
      const dropped = await context.take(b, key, { mode: SHARED });
      const writer = await context.queue(b, key);
      await context.expire(b, dropped);
      assert.equal(writer.outcome, 'waiting');
      assert.deepEqual(await a.renew?.([{ hold: kept, ttl }]), ['renewed']);
      assert.deepEqual(await b.renew?.([{ hold: dropped, ttl }]), ['lost']);
      const hold = await context.completes(writer.hold(), 'the last lease to expire');
      assert.ok(performance.now() >= kept.validUntil, 'granted while a shared hold was still valid');
      assert.equal(await kept.release(), false);
      assert.equal(await hold.release(), true);
    });
  });
}

function independentLeases(suite: ConformanceSuite): void {
  const modes = suite.modes.filter(({ limit }) => limit > 1);
  suite.stores(slow('leases of several holders'), ({ test }) => {
    test('a short lease of a shared lock or permit does not end those of other holders', async (context, _key, a, b) => {
      const ttl = context.ms(1_500);
      const kept = new Map<string, StoreHold>();
      for (const mode of modes) {
        const long = (key = context.key()) => context.take(a, key, { mode });
        const short = (key = context.key()) => context.take(b, key, { mode, ttl });
        const beside: Record<string, (key: string) => Promise<unknown>> = {
          'a later short lease': short,
          'a shortened lease': async (key) => a.renew?.([{ hold: await long(key), ttl }]),
          'a short lease and a release': async (key) => short(key).then(async () => (await long(key)).release()),
        };
        for (const [name, add] of Object.entries(beside)) {
          const hold = await long();
          await add(hold.key);
          kept.set(`${mode.kind}: ${name}`, hold);
        }
        kept.set(`${mode.kind}: an earlier short lease`, await long((await short()).key));
      }
      await context.sleep(1_600);
      for (const [name, hold] of kept) {
        assert.equal(await context.isTaken(b, hold.key), true, `${name} has freed the key`);
        assert.equal(await hold.release(), true, `${name} has ended the hold`);
      }
    });

    test('an expired reader or permit holder has lost its hold, although the key is held', async (context, _key, a, b) => {
      for (const mode of modes) {
        const kept = await context.take(a, context.key(), { mode });
        const late = await context.expire(b, await context.take(b, kept.key, { mode }));
        assert.deepEqual(await b.renew?.([{ hold: late, ttl: context.longTtl }]), ['lost']);
        assert.equal(await late.release(), false);
        // With three permits, these need the one that has expired.
        await Promise.all([a, b].map((store) => context.take(store, kept.key, { mode })));
        assert.equal(await kept.release(), true);
      }
    });
  });
}

function permits(suite: ConformanceSuite): void {
  suite.stores('permits', ({ test }) => {
    test('concurrent requests acquire exactly as many permits as there are', async (context) => {
      const stores = await context.stores(4);
      const mode = modeOf(3);
      for (let round = 0; round < 4; round += 1) {
        const key = context.key();
        const tries = [...stores, ...stores].map((store) => context.attempt(store, key, { mode }));
        const won = (await Promise.all(tries)).filter((hold) => hold !== undefined);
        assert.equal(won.length, 3);
        for (const hold of won) assert.equal(await hold.release(), true);
      }
    });

    test('a released permit goes to the next waiter', async (context, key, a, b, c) => {
      const mode = modeOf(2);
      const holds = [await context.take(a, key, { mode }), await context.take(a, key, { mode })];
      const first = await context.queue(b, key, { mode });
      const second = await context.queue(c, key, { mode });
      assert.equal(await holds[0]?.release(), true);
      await context.completes(first.hold(), 'the first waiter');
      assert.equal(second.outcome, 'waiting');
      assert.equal(await holds[1]?.release(), true);
      await context.completes(second.hold(), 'the second waiter');
    });

    test('the smallest limit applies when holders specify different limits', async (context, key, a, b) => {
      const five = [1, 2, 3].map(() => context.take(a, key, { mode: modeOf(5) }));
      const holds = await Promise.all(five);
      const two = await context.queue(b, key, { mode: modeOf(2) });
      await holds[0]?.release();
      await context.stillWaiting(two);
      await holds[1]?.release();
      await context.completes(two.hold(), 'the holder that allows only one other');
      assert.equal(await context.attempt(a, key, { mode: modeOf(5) }), undefined);
      assert.equal(await context.attempt(a, key), undefined);
    });

    test('each holder keeps its own limit when others renew or release', async (context, key, a, b) => {
      const mode = modeOf(5);
      const first = await context.take(a, key, { mode });
      const strict = await context.take(a, key, { mode: modeOf(2) });
      for (const hold of [strict, first]) await context.renew(a, hold);
      assert.equal(await context.attempt(b, key, { mode }), undefined);
      await first.release();
      await context.take(b, key, { mode });
      assert.equal(await context.attempt(b, key, { mode }), undefined);
      await strict.release();
      for (const store of [a, b]) await context.take(store, key, { mode });
    });

    test('shared holders and permit holders exclude each other', async (context, key, a, b) => {
      const mode = modeOf(5);
      const reader = await context.take(a, key, { mode: SHARED });
      assert.equal(await context.attempt(b, key, { mode }), undefined);
      const waiter = await context.queue(b, key, { mode });
      await reader.release();
      await context.completes(waiter.hold(), 'the permit behind the reader');
      assert.equal(await context.attempt(a, key, { mode: SHARED }), undefined);
    });

    test('no mix of modes exceeds the limit of any holder', async (context, key) => {
      const stores = await context.stores(4);
      const held = new Set<LockMode>();
      const work = stores.map(async (store, index) => {
        for (let round = 0; round < 8; round += 1) {
          // Copied, so that each hold is a separate entry in the set.
          const mode = { ...([EXCLUSIVE, SHARED, modeOf(2), modeOf(3)][(index + round) % 4] as LockMode) };
          const hold = await context.take(store, key, { mode, wait: true });
          const limits = [...held.add(mode)].map(({ limit }) => limit);
          assert.ok(limits.length <= Math.min(...limits), `holders with the limits ${limits.join(', ')} at once`);
          await new Promise(setImmediate);
          held.delete(mode);
          assert.equal(await hold.release(), true);
        }
      });
      await context.completes(Promise.all(work), 'all to get their turns');
      assert.equal(await stores[0].inspect(key), undefined);
    });
  });
}
