import assert from 'node:assert/strict';
import * as clock from 'node:process';
import { createHistoryChecker } from './history-checker.js';
import type { ConformanceSuite } from './conformance.suite.js';

export function engineHandOff(suite: ConformanceSuite): void {
  suite.processes('hand-off through the engine', ({ test }) => {
    test('processes and callers take turns without overlap, with increasing tokens', async (context, key) => {
      const processes = await context.processes(3);
      const history = createHistoryChecker();
      let holds = 0;
      const work = processes.flatMap((process, number) =>
        Array.from({ length: 5 }, async (_, caller) => {
          for (let round = 0; round < 20; round += 1) {
            const hold = await process.acquire(key, { wait: context.ms(20_000) });
            // A store without tokens is checked for overlap only.
            const token = suite.guarantees.fencing === 'none' ? BigInt((holds += 1)) : hold.fencingToken;
            const event = { process: `${number}:${caller}`, key, token };
            history.record({ ...event, type: 'acquired', at: clock.hrtime.bigint() });
            await new Promise(setImmediate);
            assert.ok(hold.held);
            history.record({ ...event, type: 'released', at: clock.hrtime.bigint() });
            assert.equal(await hold.release(), true);
          }
        }),
      );
      await context.within(20_000, Promise.all(work), '300 holds');
      const report = history.check();
      assert.equal(report.holds.length, 300);
      assert.deepEqual(report.overlaps, []);
      assert.deepEqual(report.fenceViolations, []);
    });

    test('a lease is handed on within the process, and each caller gets a larger token', async (context, key) => {
      const process = await context.process({ handOff: { max: 50, time: context.ms(10_000) } });
      const tokens: bigint[] = [];
      const callers = Array.from({ length: 20 }, () =>
        process.run(key, (lock) => {
          if (suite.guarantees.fencing !== 'none') tokens.push(lock.fencingToken);
        }),
      );
      await context.soonDone(Promise.all(callers), 'twenty holds');
      assert.equal(process.store.acquired.length, 1);
      const increasing = [...new Set(tokens)].sort((a, b) => (a < b ? -1 : 1));
      assert.deepEqual(tokens, increasing);
    });

    test('other processes get their turn before a busy process has served its callers', async (context, key) => {
      const busy = await context.process({ handOff: { max: 4, time: context.ms(10_000) } });
      const other = await context.process();
      let served = 0;
      const body = async (): Promise<void> => {
        served += 1;
        await context.sleep(5);
      };
      const callers = Array.from({ length: 60 }, () => busy.run(key, body, { wait: context.ms(20_000) }));
      await context.eventually(() => served > 0, 'the first caller');
      const turn = other.acquire(key, { wait: context.ms(20_000) });
      const hold = await context.within(10_000, turn, 'the other process to be served');
      if (suite.guarantees.fifo) assert.ok(served < 30, `${served} of 60 were served first`);
      await hold.release();
      await context.within(20_000, Promise.all(callers), 'all callers');
    });

    test('what another process does to a handed-on lease is noticed', async (context, key) => {
      const process = await context.process({ handOff: { max: 50, time: context.ms(10_000) } });
      // A renewal notices the loss after a third of it; a machine that is slow for a moment must not let it run out.
      const ttl = context.ms(1_000);
      const first = await process.acquire(key, { ttl });
      const waiting = process.acquire(key, { ttl });
      await first.release();
      const second = await context.soonDone(waiting, 'the hand-off');
      const start = performance.now();
      assert.equal(await (await context.store()).forceRelease(key), true);
      await context.eventually(() => !second.held, 'the loss to be noticed');
      assert.ok(performance.now() - start < ttl + 200);
      assert.equal(await second.release(), false);
      assert.equal(process.lost.length, 1);
    });
  });
}
