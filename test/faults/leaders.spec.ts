// Who leads after a leader has stepped down, died or been paused, and how long that took.
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { FaultRun } from '../support/workers/fault-run.js';
import { FAULT_STORES } from '../support/workers/fault-stores.js';
import type { FaultWorker } from '../support/workers/fault-worker.process.js';
import { until } from '../support/time.js';
import { say } from '../support/workers/say.js';
import { faultDuration } from '../support/workers/seeded-random.js';

const TTL = 2_000;
const DURATION = faultDuration(0);
const KEY = 'leader';

test.each(FAULT_STORES)(
  '%s: one leads at a time, and another one after it has gone',
  async (name, start) => {
    const { location, stop } = await start();
    const run = new FaultRun(location);
    const enter = async (): Promise<void> => {
      const [worker] = await run.start();
      await worker?.campaign(KEY, TTL);
    };
    /** ms until somebody else leads, after `end` has been done to the leader. */
    const handOver = async (end: (leader: FaultWorker) => Promise<unknown>): Promise<number> => {
      const last = await leaderOf(run, 0n);
      // Only for the reported times: lets the previous leader queue again.
      await sleep(200);
      const leader = run.workers.find(({ pid }) => last.process.startsWith(`${pid}:`));
      const from = process.hrtime.bigint();
      await end(leader as FaultWorker);
      return Number((await leaderOf(run, last.token)).at - from) / 1e6;
    };
    try {
      await Promise.all([enter(), enter(), enter()]);
      const stepped: number[] = [];
      const killed: number[] = [];
      const paused: number[] = [];
      const end = performance.now() + DURATION;
      do {
        killed.push(await handOver((leader) => run.kill(leader)));
        await enter();
        let suspended: FaultWorker | undefined;
        paused.push(await handOver(async (leader) => (suspended = leader).pause()));
        suspended?.resume();
        for (let round = 0; round < 3; round += 1) stepped.push(await handOver((leader) => leader.stepDown()));
      } while (performance.now() < end);
      await run.stop();
      say(`leaders on ${name}: ${show('step-down', stepped)}; ${show('SIGKILL', killed)}; ${show('pause', paused)}`);
      const { overlaps, fenceViolations } = run.check();
      expect({ overlaps, fenceViolations }).toEqual({ overlaps: [], fenceViolations: [] });
      expect(run.failures()).toEqual([]);
    } finally {
      await run.end();
      await stop();
    }
  },
  DURATION + 120_000,
);

async function leaderOf(run: FaultRun, after: bigint) {
  const terms = () => run.events().filter(({ type, token }) => type === 'acquired' && token > after);
  await until(() => terms().length > 0, 30_000);
  return terms().reduce((a, b) => (a.token > b.token ? a : b));
}

function show(what: string, times: readonly number[]): string {
  const sorted = times.toSorted((a, b) => a - b);
  return `${what} p50 ${sorted[Math.floor(sorted.length / 2)]?.toFixed(0)} ms, worst ${sorted.at(-1)?.toFixed(0)} ms`;
}
