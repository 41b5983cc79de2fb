import assert from 'node:assert/strict';
import { LockErrorCode } from '../../core/errors/index.js';
import { assertHolder, rejection, succeeds } from './assertions.js';
import type { ConformanceContext } from './conformance-context.js';
import { isApplicable, type ConformanceHooks } from './conformance-options.js';
import { slow, type ConformanceSuite } from './conformance-suite.js';

/** Not scaled, because no lease is involved. */
const WAIT_MS = 2_000;
const BRIEF_OUTAGE_MS = 300;

export const OUTAGES = [
  ['pauseServer', 'a server that does not respond'],
  ['refuseConnections', 'a server that cannot be reached'],
] as const satisfies readonly (readonly [keyof ConformanceHooks, string])[];

export function outages(suite: ConformanceSuite): void {
  suite.stores(slow('outages'), ({ faultTest }) => {
    for (const [fault, name] of OUTAGES) {
      faultTest(fault, `${name}: every call settles, and the store recovers`, async (context, cause, key, store) => {
        const hold = await context.take(store, key);
        const given = await context.take(store, context.key());
        const end = await cause();
        const calls: Record<string, () => Promise<unknown>> = {
          'acquire()': () => store.acquire(context.request(context.key())),
          'renew()': () => store.renew?.([{ hold, ttl: context.longTtl }]) ?? Promise.reject(new Error('no renewal')),
          'abandon()': () => store.abandon(given.key, given.owner),
          'forceRelease()': () => store.forceRelease(context.key()),
        };
        const outcomes = Object.entries(calls).map(([name, call]) =>
          call().then(
            (outcome) => (Array.isArray(outcome) && outcome[0] === 'unknown' ? [] : [name]),
            () => [],
          ),
        );
        const wrong = await context.completes(Promise.all(outcomes), 'all calls to settle');
        assert.deepEqual(wrong.flat(), [], 'these calls reported an outcome during the outage');
        await end();
        await context.eventually(() => context.getsKey(store, context.key()), 'the store to recover');
        await context.eventually(() => context.isTaken(store, key), 'the lock to remain');
        assert.equal(await hold.release(), true);
        await store.abandon(given.key, given.owner);
        assert.equal(await context.isTaken(store, given.key), false);
      });

      faultTest(fault, `a waiter gets its key after ${name}`, (context, cause, key) =>
        waiterGetsKey(context, key, async () => {
          const end = await cause();
          await context.sleep(BRIEF_OUTAGE_MS);
          await end();
        }),
      );
    }

    faultTest('breakConnections', 'a waiter survives the end of its connection', (context, cause, key) =>
      waiterGetsKey(context, key, cause),
    );
  });

  suite.stores(slow('unknown outcomes'), ({ faultTest }) => {
    faultTest(
      'dropReplies',
      'a request without a reply fails, and its owner can retry or abandon the key',
      async (context, cause, key, a, b, c) => {
        const [repeated, abandoned] = [context.request(key), context.request(context.key())];
        const hold = await context.take(c, context.key());
        const end = await cause();
        const calls = [a.acquire(repeated), b.acquire(abandoned), hold.release()];
        await context.completes(Promise.all(calls.map((call) => assert.rejects(call))), 'all calls to time out');
        await end();

        const { owner } = repeated;
        await context.eventually(() => context.getsKey(a, key, { owner }), 'the grant to be found');
        for (const [store, left] of [
          [b, abandoned],
          [c, hold],
        ] as const) {
          await context.eventually(() => succeeds(store.abandon(left.key, left.owner)), 'abandon() to get through');
          const { owner: successor } = context.request(left.key);
          // An attempt that fails may still have won, so every attempt has the same owner.
          await context.eventually(() => context.getsKey(a, left.key, { owner: successor }), 'the key to be free');
        }
        await context.eventually(() => succeeds(b.inspect(key)), 'the other store to recover');
        assert.equal(await context.isTaken(b, key), true);
        assertHolder(await b.inspect(key), owner);
      },
    );

    // A session store has no renewal: the store keeps its session alive by itself.
    if (suite.guarantees.expiry !== 'lease') return;

    faultTest(
      'dropReplies',
      'a renewal without a reply has the outcome "unknown"',
      async (context, cause, key, store) => {
        const hold = await context.take(store, key);
        const { validUntil } = hold;
        const renewOnce = () => context.renew(store, hold).catch(() => 'unknown');
        const end = await cause();
        const outcome = await context.completes(renewOnce(), 'renew() to give up');
        assert.equal(outcome, 'unknown');
        assert.equal(hold.validUntil, validUntil);
        await end();
        await context.eventually(async () => (await renewOnce()) === 'renewed', 'a renewal to get through');
      },
    );
  });

  const create = suite.options.createRefused;
  if (!isApplicable(create)) return;
  suite.processes(slow('refused connections'), ({ test }) => {
    test('are reported as the cause when the wait times out', async (context) => {
      const process = await context.process({ store: await create(), open: false });
      for (const wait of [WAIT_MS, 0]) {
        const error = await rejection(process.acquire(context.key(), { wait }), LockErrorCode.Unavailable);
        assert.match(chainOf(error), /ECONNREFUSED/);
      }
    });

    test('do not prevent closing a process, or a store that is being opened', async (context) => {
      const process = await context.process({ store: await create(), open: false });
      const store = await create();
      context.onEnd(() => store.close());
      const refused = [process.acquire(context.key(), { wait: Infinity }), store.open()].map(succeeds);
      // Its failure shows that the process has tried to connect.
      await rejection(process.acquire(context.key(), { wait: 0 }), LockErrorCode.Unavailable);
      await context.completes(Promise.all([process.engine.close(0), store.close(), ...refused]), 'close()');
      assert.deepEqual(await Promise.all(refused), [false, false]);
    });
  });
}

async function waiterGetsKey(context: ConformanceContext, key: string, fault: () => Promise<unknown>): Promise<void> {
  const [a, b] = await context.stores(2);
  const hold = await context.take(a, key);
  const request = context.request(key, { wait: true });
  // Retry with the same owner after an error, as the engine does.
  const waiting = context.eventually(() => succeeds(b.acquire(request)), 'the waiter to be granted');
  waiting.catch(() => undefined);
  await context.waiters(a, key, 1);
  await fault();
  await context.eventually(() => succeeds(hold.release()), 'a release to get through');
  await context.completes(waiting, 'the grant');
}

function chainOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const { code } = error as { code?: unknown };
  return `${String(error)} ${String(code)} · ${chainOf(error.cause)}`;
}
