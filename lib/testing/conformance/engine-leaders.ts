import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Lock } from '../../core/engine/lock.js';
import { leaderBody } from '../../core/campaign.js';
import type { ConformanceSuite } from './conformance.suite.js';
import type { EngineProcess } from './engine-process.js';

/** Elections are locks that are waited for without an end, whose signal aborts at a shutdown too. */
export function engineLeaders(suite: ConformanceSuite): void {
  const campaign = <T>(process: EngineProcess, key: string, body: (lock: Lock) => T | Promise<T>): Promise<T> =>
    process.run(key, leaderBody(process.engine, body), { wait: Infinity, bodySignal: process.engine.shuttingDown });

  suite.processes('leaders', ({ test }) => {
    test('one leads at a time, and all candidates in the end', async (context, key, a, b, c) => {
      const terms: bigint[] = [];
      let leading = 0;
      const lead = async (lock: Lock): Promise<void> => {
        leading += 1;
        assert.equal(leading, 1);
        terms.push(suite.guarantees.fencing === 'none' ? BigInt(terms.length) : lock.fencingToken);
        await context.sleep(20);
        assert.equal(lock.signal.aborted, false);
        leading -= 1;
      };
      const campaigns = [a, b, c, a].map((process) => campaign(process, key, lead));
      await context.soonDone(Promise.all(campaigns), 'all to have led');
      assert.deepEqual(
        terms,
        terms.toSorted((x, y) => (x < y ? -1 : 1)),
        'the token of each leader is larger',
      );
      assert.equal(terms.length, 4);
    });

    test('a leader whose application shuts down steps down at once, and the next one leads', async (context, key, a, b) => {
      let stopped = (): void => undefined;
      const begun = new Promise<void>((resolve) => (stopped = resolve));
      const first = campaign(a, key, async (lock) => {
        stopped();
        await once(lock.signal, 'abort');
        return lock.held;
      });
      await context.soonDone(begun, 'the first leader');
      const second = campaign(b, key, () => 'leads');
      await context.sleep(50);
      const drained = a.engine.drain(context.ms(5_000));
      assert.equal(await context.soonDone(first, 'the step-down'), true, 'it still has the lock when it steps down');
      assert.equal(await context.soonDone(second, 'the next leader'), 'leads');
      await drained;
    });
  });
}
