import assert from 'node:assert/strict';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { holdersOf, leaseDeadline, type LockMode, type LockStore, type StoreHold } from '../../core/contract/index.js';
import type { ConformanceContext } from './conformance-context.js';
import { slow, type ConformanceSuite } from './conformance-suite.js';

/** Prepares a new key, and returns the call with which a holder receives a lease of it. */
type Grant = (context: ConformanceContext, store: LockStore) => Promise<(ttl: number) => Promise<StoreHold>>;

/** A store may handle concurrent requests in a batch. */
const CONCURRENCY = [1, 6];
const PAUSE_MS = 20;

/** Tests `validUntil`, by which a holder knows that its lease has ended before the store grants the key again. */
export function validity(suite: ConformanceSuite): void {
  if (suite.guarantees.expiry !== 'lease') return;
  suite.stores(slow('validUntil'), ({ test, faultTest }) => {
    for (const mode of suite.modes) {
      const grants = grantsOf(mode, suite.transfers);

      test(`${mode.kind}: allows for clock drift, and ends before the lease in the store`, async (context, _key, store) => {
        for (const [name, grant] of grants) {
          for (const count of CONCURRENCY) {
            const checks = (await prepare(context, store, grant, count)).map(async ({ send, ttl }) => {
              const start = performance.now();
              const hold = await send(ttl);
              assert.ok(hold.validUntil > start + ttl / 2, `${name} should be valid for most of its ttl`);
              await assertGranted(store, hold, ttl, name);
            });
            await Promise.all(checks);
          }
        }
      });

      // A store in the caller's process or file system has no reply that could be late.
      if (suite.guarantees.reach !== 'network') continue;
      const title = `${mode.kind}: a lease counts from its request, however late the reply arrives`;
      faultTest('pauseServer', title, async (context, cause, _key, store) => {
        for (const [name, grant] of grants) {
          for (const count of CONCURRENCY) {
            const calls = await prepare(context, store, grant, count);
            const resume = await cause();
            const checks = calls.map(async ({ send, ttl }) => {
              const reply = send(ttl);
              const [{ validUntil }, pendingAt] = await Promise.all([reply, lastPending(reply)]);
              const advice = 'Pass leaseDeadline() a time from before the request was sent or queued';
              assert.ok(validUntil <= leaseDeadline(pendingAt, ttl), `${name} is valid for too long. ${advice}`);
            });
            await Promise.all([...checks, context.sleep(PAUSE_MS).then(resume)]);
          }
        }
      });
    }

    test('each lease of a batch is renewed for its own ttl', async (context, _key, store) => {
      const requests = [];
      for (const factor of [2, 1, 3]) {
        for (const mode of suite.modes) {
          const hold = await context.take(store, context.key(), { mode, ttl: context.longTtl / 2 });
          requests.push({ hold, ttl: factor * context.longTtl });
        }
      }
      assert.deepEqual(new Set(await store.renew?.(requests)), new Set(['renewed']));
      for (const { hold, ttl } of requests) await assertGranted(store, hold, ttl, 'a renewal');
    });
  });
}

/** The earlier lease of a key is always shorter than the requested one. */
function grantsOf(mode: LockMode, transfers: boolean): Map<string, Grant> {
  const grants = new Map<string, Grant>();
  const takeEarlier = (context: ConformanceContext, store: LockStore): Promise<StoreHold> =>
    context.take(store, context.key(), { mode, ttl: context.longTtl * 0.9 });

  grants.set('an acquisition', (context, store) =>
    Promise.resolve((ttl) => context.take(store, context.key(), { mode, ttl })),
  );
  grants.set('a retry', async (context, store) => {
    const { key, owner } = await takeEarlier(context, store);
    return (ttl) => context.take(store, key, { mode, ttl, owner });
  });
  grants.set('a renewal', async (context, store) => {
    const hold = await takeEarlier(context, store);
    return async (ttl) => {
      assert.deepEqual(await store.renew?.([{ hold, ttl }]), ['renewed']);
      return hold;
    };
  });
  if (mode.limit > 1) {
    grants.set('a second holder', async (context, store) => {
      const { key } = await takeEarlier(context, store);
      return (ttl) => context.take(store, key, { mode, ttl });
    });
  } else if (transfers) {
    grants.set('a transfer', async (context, store) => {
      const earlier = await takeEarlier(context, store);
      return async (ttl) => (await context.transfer(store, earlier, ttl)) ?? assert.fail('the transfer was refused');
    });
  }
  return grants;
}

function prepare(context: ConformanceContext, store: LockStore, grant: Grant, count: number) {
  return Promise.all(
    Array.from({ length: count }, async (_, index) => ({
      send: await grant(context, store),
      ttl: context.longTtl * (1 + index / 10),
    })),
  );
}

async function assertGranted(store: LockStore, hold: StoreHold, ttl: number, name: string): Promise<void> {
  assert.ok(
    hold.validUntil <= leaseDeadline(performance.now(), ttl),
    `${name} allows for less drift than leaseDeadline()`,
  );
  const seen = await store.inspect(hold.key);
  assert.ok(seen, `${name} has left the key free`);
  const { remaining = ttl } = holdersOf(seen).find(({ owner }) => owner === hold.owner) ?? {};
  assert.ok(hold.validUntil <= performance.now() + remaining, `${name} is valid for longer than the store keeps it`);
  assert.ok(remaining < ttl * 1.05, `${name} keeps the key for ${remaining} ms, but its ttl is ${ttl} ms`);
}

/** Returns the last time at which the reply was pending. Even a request that was queued was sent before that. */
async function lastPending(reply: Promise<unknown>): Promise<number> {
  const settled = reply.then(
    () => true,
    () => true,
  );
  for (;;) {
    const now = performance.now();
    if (await Promise.race([settled, nextTurn(false)])) return now;
  }
}
