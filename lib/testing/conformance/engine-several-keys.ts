import assert from 'node:assert/strict';
import type { Lock } from '../../core/engine/lock.js';
import { LockErrorCode } from '../../core/errors/index.js';
import { assertWaited } from './assertions.js';
import type { ConformanceSuite } from './conformance.suite.js';

export function engineSeveralKeys(suite: ConformanceSuite): void {
  suite.processes('several keys through the engine', ({ test }) => {
    test('are taken once each and in one order, however they were given', async (_context, key, process) => {
      const [a, b, c] = [`${key}:a`, `${key}:b`, `${key}:c`];
      const keys = await process.run([c, a, b, a, c], async (lock) => {
        for (const key of lock.keys) assert.notEqual(await process.store.inspect(key), undefined);
        return lock.keys;
      });
      assert.deepEqual(keys, [a, b, c]);
      assert.deepEqual(process.store.acquired, [a, b, c]);
      for (const key of keys) assert.equal(await process.store.inspect(key), undefined);
    });

    test('are taken all or none, under one deadline', async (context, key, holder, process, third) => {
      const keys = [`${key}:a`, `${key}:b`, `${key}:c`] as const;
      const slow = await holder.acquire(keys[1]);
      const last = await holder.acquire(keys[2]);
      const wait = context.ms(1_000);
      const start = performance.now();
      const run = process.run(keys, () => assert.fail('the body ran'), { wait });
      await context.sleep(200);
      await slow.release();
      await assert.rejects(run, { code: LockErrorCode.Contended });
      const waited = performance.now() - start;
      assertWaited(waited, wait);
      const others = third.run([keys[0], keys[1]], () => undefined);
      await context.soonDone(others, 'the first keys to be free');
      await last.release();
    });

    test('calls that together want more connections than there are all get on', async (context, key, process) => {
      const { capacity } = process.store;
      // Where keys need no connection of their own there is room for all.
      const calls = capacity ?? 20;
      let ran = 0;
      const body = async (): Promise<void> => {
        ran += 1;
        await context.sleep(20);
      };
      const running = Array.from({ length: calls }, (_, index) =>
        process.run([`${key}:a${index}`, `${key}:b${index}`], body, { wait: context.ms(15_000) }),
      );
      await context.within(20_000, Promise.all(running), 'all calls');
      assert.equal(ran, calls);
    });

    test('are refused at once when they are more than the store can ever hold', async (context, key, process) => {
      const { capacity } = process.store;
      if (capacity === undefined) return;
      const keys = Array.from({ length: capacity + 1 }, (_, index) => `${key}:${index}`);
      const refused = assert.rejects(
        process.run(keys, () => assert.fail('the body ran')),
        { code: LockErrorCode.Unavailable, retryable: false, message: new RegExp(`${capacity} keys at once`) },
      );
      await context.soonDone(refused, 'the refusal');
    });

    test('are lost as one', async (context, _key, process) => {
      const store = await context.store();
      const keys = [context.key(), context.key()] as const;
      const body = async (lock: Lock): Promise<void> => {
        await store.forceRelease(keys[1]);
        await context.eventually(() => lock.signal.aborted, 'the signal');
        assert.equal(lock.held, false);
        assert.throws(() => lock.throwIfLost(), { code: LockErrorCode.Lost });
      };
      await process.run(keys, body, { ttl: context.ms(600) });
      assert.equal(await store.inspect(keys[0]), undefined);
      // Locks that share a session are lost with it, each by itself.
      const most = suite.guarantees.expiry === 'lease' ? 1 : keys.length;
      assert.ok(process.lost.length >= 1 && process.lost.length <= most, `${process.lost.length} losses`);
    });

    test('that are asked for in opposite orders never block one another', async (context) => {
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
          for (let round = 0; round < 20; round += 1) {
            await process.run(keys, () => body(keys), { wait: context.ms(20_000) });
          }
        }),
      );
      await context.within(20_000, Promise.all(work), '160 rounds');
      assert.equal(done, 160);
    });

    if (suite.guarantees.fencing === 'global') {
      test('have one token, larger than all that any of them had before', async (context, _key, process) => {
        const keys = [context.key(), context.key()] as const;
        let last = 0n;
        for (let round = 0; round < 10; round += 1) {
          for (const asked of [keys, keys[round % 2] as string]) {
            const token = await process.run(asked, ({ fencingToken }) => fencingToken);
            assert.ok(token > last);
            last = token;
          }
        }
      });
    }
  });
}
