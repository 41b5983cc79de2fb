import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RecordStore, RecordWatch } from '../../core/contract/index.js';
import { globalRunner, type ConformanceRunner, type RecordConformance } from './conformance-options.js';

const TIMEOUT_MS = 30_000;
const HOUR = 3_600_000;
const MONTH = 30 * 24 * HOUR;

/**
 * Defines the tests that every idempotency record store must pass: `recordConformance('my store', { createStore })`.
 *
 * @param runner the test runner's functions, if they are not global
 * @experimental It can change in any release.
 */
export function recordConformance(
  name: string,
  options: RecordConformance,
  runner: ConformanceRunner = globalRunner(),
): void {
  const test = (title: string, body: (a: RecordStore, b: RecordStore, key: string) => Promise<void>): unknown =>
    runner.test(
      title,
      async () => {
        const [a, b] = [options.createStore(), options.createStore()];
        try {
          await Promise.all([a.open(), b.open()]);
          await body(a, b, `key ${randomUUID()}`);
        } finally {
          await Promise.all([a.close(), b.close()]);
        }
      },
      TIMEOUT_MS,
    );

  runner.describe(name, () => {
    test('a key is acquired once, completed only by its owner, and then returns its result', async (a, b, key) => {
      assert.deepEqual(await a.acquire(key, 'one', 'f', HOUR), { state: 'acquired' });
      assert.deepEqual(await a.acquire(key, 'one', 'f', HOUR), { state: 'acquired' }, 'the same owner retries');
      assert.deepEqual(await b.acquire(key, 'two', 'g', HOUR), { state: 'in-flight', fingerprint: 'f' });
      assert.equal(await b.complete(key, 'two', 'wrong', HOUR), false);
      const response = { text: 'é 漢 🔑 \0 "quoted" \\', list: [1, null, true], nested: { __proto__: null, a: 1.5 } };
      assert.equal(await a.complete(key, 'one', response, HOUR), true);
      const found = await b.acquire(key, 'two', 'g', HOUR);
      assert.ok(found.state === 'completed');
      assert.equal(found.fingerprint, 'f');
      assert.equal(JSON.stringify(found.response), JSON.stringify(response));
    });

    test('a completed record cannot be released, extended or completed again', async (a, _b, key) => {
      await a.acquire(key, 'one', 'f', HOUR);
      assert.equal(await a.complete(key, 'one', 1, HOUR), true);
      assert.equal(await a.complete(key, 'one', 2, HOUR), false);
      assert.equal(await a.release(key, 'one'), false);
      assert.equal(await a.extend(key, 'one', HOUR), false);
      assert.equal((await a.acquire(key, 'one', 'f', HOUR)).state, 'completed');
    });

    test('only the owner can release a lease, which frees the key', async (a, b, key) => {
      await a.acquire(key, 'one', 'f', HOUR);
      assert.equal(await b.release(key, 'two'), false);
      assert.equal(await a.release(key, 'one'), true);
      assert.equal(await a.release(key, 'one'), false);
      assert.equal((await b.acquire(key, 'two', 'f', HOUR)).state, 'acquired');
    });

    test('a lease expires unless it is extended, and its former owner can then change nothing', async (a, b, key) => {
      const kept = `${key} kept`;
      await a.acquire(key, 'one', 'f', 400);
      await a.acquire(kept, 'one', 'f', 1_500);
      assert.equal(await a.extend(kept, 'one', HOUR), true);
      await sleep(1_600);
      assert.equal((await b.acquire(kept, 'two', 'f', HOUR)).state, 'in-flight');
      assert.equal(await a.extend(key, 'one', HOUR), false);
      assert.equal(await a.complete(key, 'one', 1, HOUR), false);
      assert.equal((await b.acquire(key, 'two', 'g', HOUR)).state, 'acquired');
      assert.equal(await a.release(key, 'one'), false);
      assert.equal(await b.complete(key, 'two', 2, 300), true);
      await sleep(400);
      assert.equal((await a.acquire(key, 'one', 'f', HOUR)).state, 'acquired', 'a completed record expires too');
    });

    test('a record that replaces an expired one keeps nothing of it', async (a, b, key) => {
      const completed = `${key} completed`;
      // A store may delete expired records at its first call, so both are used before these expire.
      await a.acquire(key, 'one', 'old', HOUR);
      await b.acquire(completed, 'one', 'old', HOUR);
      await a.extend(key, 'one', 50);
      await b.complete(completed, 'one', 'old result', 50);
      await sleep(100);
      for (const name of [key, completed]) {
        assert.equal((await b.acquire(name, 'two', 'new', HOUR)).state, 'acquired');
        assert.deepEqual(await a.acquire(name, 'three', 'old', HOUR), { state: 'in-flight', fingerprint: 'new' });
        assert.equal(await a.complete(name, 'one', 'late result', HOUR), false);
        assert.equal(await b.complete(name, 'two', 'new result', HOUR), true);
        const replay = { state: 'completed', fingerprint: 'new', response: 'new result' };
        assert.deepEqual(await a.acquire(name, 'three', 'old', HOUR), replay);
      }
    });

    test("no takeover is reported after a result, a release, or the owner's own lease", async (a, b, key) => {
      await a.acquire(key, 'one', 'f', HOUR);
      await a.release(key, 'one');
      const [lease, completed] = await expiredRecords(a, key);
      for (const [name, owner] of [
        [key, 'two'],
        [completed, 'two'],
        [lease, 'one'],
      ] as const) {
        const found = await b.acquire(name, owner, 'f', HOUR);
        assert.ok(found.state === 'acquired' && !found.isTakeover, name);
      }
    });

    test('a refused call changes neither the fingerprint nor the expiry of a record', async (a, b, key) => {
      const completed = `${key} completed`;
      for (const name of [key, completed]) await a.acquire(name, 'one', 'f', HOUR);
      await a.complete(completed, 'one', 1, HOUR);
      for (const name of [key, completed]) {
        await b.acquire(name, 'two', 'g', 1);
        assert.equal(await b.extend(name, 'two', 1), false);
        assert.equal(await b.complete(name, 'two', 2, 1), false);
      }
      await sleep(50);
      assert.deepEqual(await b.acquire(key, 'two', 'g', HOUR), { state: 'in-flight', fingerprint: 'f' });
      assert.deepEqual(await b.acquire(completed, 'two', 'g', HOUR), {
        state: 'completed',
        fingerprint: 'f',
        response: 1,
      });
    });

    test('the clean-up of expired records keeps those that expire soon', async (a, b, key) => {
      const completed = `${key} completed`;
      const ttl = 1.5 * TIMEOUT_MS;
      for (const name of [key, completed]) await a.acquire(name, 'one', 'f', ttl);
      await a.complete(completed, 'one', 1, ttl);
      // A store may clean up in the background after its first call, or a few records with each call.
      for (let index = 0; index < 20; index += 1) await b.acquire(`${key} ${index}`, 'two', 'f', HOUR);
      assert.equal((await b.acquire(key, 'two', 'f', HOUR)).state, 'in-flight');
      assert.equal((await b.acquire(completed, 'two', 'f', HOUR)).state, 'completed');
    });

    test('a response of 200 kB is returned whole', async (a, b, key) => {
      const response = 'é'.repeat(100_000);
      await a.acquire(key, 'one', 'f', HOUR);
      assert.equal(await a.complete(key, 'one', response, HOUR), true);
      const found = await b.acquire(key, 'two', 'f', HOUR);
      assert.ok(found.state === 'completed' && found.response === response);
    });

    test('inspect(), if the store has it, returns an unexpired record and changes nothing', async (a, b, key) => {
      if (!b.inspect) return;
      assert.equal(await b.inspect(key), undefined);
      assert.deepEqual(await a.acquire(key, 'one', 'f', HOUR), { state: 'acquired' });
      assert.deepEqual(await b.inspect(key), { state: 'in-flight', fingerprint: 'f' });
      assert.equal(await a.complete(key, 'one', 'é 🔑', HOUR), true);
      assert.deepEqual(await b.inspect(key), { state: 'completed', fingerprint: 'f', response: 'é 🔑' });
      assert.equal((await b.acquire(key, 'two', 'f', HOUR)).state, 'completed');
      for (const name of await expiredRecords(a, key)) assert.equal(await b.inspect(name), undefined, name);
    });

    test('forget(), if the store has it, deletes a completed record and never a lease', async (a, b, key) => {
      if (!b.forget) return;
      const other = `${key} other`;
      assert.equal(await b.forget(key), false);
      for (const name of [key, other]) await a.acquire(name, 'one', 'f', HOUR);
      assert.equal(await b.forget(key), false);
      for (const name of [key, other]) assert.equal(await a.complete(name, 'one', 1, HOUR), true);
      assert.equal(await b.forget(key), true);
      assert.equal(await b.forget(key), false);
      assert.deepEqual(await a.acquire(key, 'two', 'g', HOUR), { state: 'acquired' });
      assert.equal(await b.forget(key), false);
      assert.deepEqual(await b.acquire(key, 'three', 'f', HOUR), { state: 'in-flight', fingerprint: 'g' });
      assert.equal((await b.acquire(other, 'two', 'f', HOUR)).state, 'completed');
      for (const name of await expiredRecords(a, key)) assert.equal(await b.forget(name), false, name);
    });

    if (options.watches ?? true) {
      test('a watcher is notified of completion or release', async (a, b, key) => {
        for (const end of ['complete', 'release'] as const) {
          const name = `${key} ${end}`;
          await a.acquire(name, 'one', 'f', HOUR);
          const { promise: notified, resolve: notify }: PromiseWithResolvers<void> = Promise.withResolvers();
          const watch = await settledWatch(b, name, notify);
          assert.ok(watch?.live, 'the store has no watch(), or its server refuses notifications: set `watches: false`');
          assert.equal((await b.acquire(name, 'two', 'f', HOUR)).state, 'in-flight');
          assert.equal(await (end === 'complete' ? a.complete(name, 'one', 1, HOUR) : a.release(name, 'one')), true);
          await notified;
          watch.stop();
        }
      });
    } else {
      test('a store without notifications has no watch(), or warns that it is not live', async (a, _b, key) => {
        const watch = await settledWatch(a, key, () => undefined);
        assert.ok(!watch?.live, 'the store has a live watch(): set `watches: true`');
        watch?.stop();
      });
    }

    test('exactly one of 32 concurrent callers acquires a free or expired key', async (a, b, key) => {
      for (const name of [key, `${key} expired`]) {
        if (name !== key) {
          await a.acquire(name, 'gone', 'f', 50);
          await sleep(100);
        }
        const race = Array.from({ length: 32 }, (_, index) =>
          (index % 2 === 0 ? a : b).acquire(name, String(index), 'f', HOUR),
        );
        const won = (await Promise.all(race)).filter(({ state }) => state === 'acquired');
        assert.equal(won.length, 1);
      }
    });

    test('keys are compared exactly and may be long, and the ttl may be a month', async (a, _b, key) => {
      const long = ['漢'.repeat(500), `${'x'.repeat(1_000)}a`, `${'x'.repeat(1_000)}b`];
      const keys = ['k', 'K', 'k ', ' k', 'é', 'e\u0301', '__proto__', '🔑', ...long].map((end) => key + end);
      for (const each of keys) assert.equal((await a.acquire(each, 'one', 'f', MONTH)).state, 'acquired', each);
      for (const each of keys) assert.equal(await a.complete(each, 'one', each, MONTH), true);
    });
  });
}

/** Lets a lease and a completed record of the owner `'one'` expire, and returns their keys. */
async function expiredRecords(store: RecordStore, key: string): Promise<[lease: string, completed: string]> {
  const [lease, completed] = [`${key} expired lease`, `${key} expired result`];
  for (const name of [lease, completed]) await store.acquire(name, 'one', 'f', HOUR);
  await store.extend(lease, 'one', 50);
  await store.complete(completed, 'one', 1, 50);
  await sleep(100);
  return [lease, completed];
}

/** Watches a key, and waits until the watch is live or the store has warned that it is not. */
async function settledWatch(store: RecordStore, key: string, notify: () => void): Promise<RecordWatch | undefined> {
  const warnings: string[] = [];
  store.onWarning = (warning) => warnings.push(warning);
  const watch = store.watch?.(key, notify);
  while (watch?.live === false && warnings.length === 0) await sleep(20);
  return watch;
}
