// Who leads after a leader has stepped down, died or been paused, and how long that took.
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { FaultRun } from '../support/workers/fault-run.js';
import { FAULT_STORES } from '../support/workers/fault-stores.js';
import type { FaultWorker } from '../support/workers/fault-worker.process.js';
import { say } from '../support/workers/say.js';

const TTL = 2_000;
const KEY = 'leader';

test.each(Object.entries(FAULT_STORES))(
  '%s: one leads at a time, and another one soon after it has gone',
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
      // All others are in the queue.
      await sleep(200);
      const leader = run.workers.find(({ pid }) => last.process.startsWith(`${pid}:`));
      const from = process.hrtime.bigint();
      await end(leader as FaultWorker);
      return Number((await leaderOf(run, last.token)).at - from) / 1e6;
    };
    try {
      await Promise.all([enter(), enter(), enter()]);
      const stepped: number[] = [];
      for (let round = 0; round < 15; round += 1) stepped.push(await handOver((leader) => leader.stepDown()));
      const killed: number[] = [];
      for (let round = 0; round < 2; round += 1) {
        killed.push(await handOver((leader) => run.kill(leader)));
        await enter();
      }
      const paused: number[] = [];
      for (let round = 0; round < 2; round += 1) {
        let leader: FaultWorker | undefined;
        paused.push(await handOver(async (found) => (leader = found).pause()));
        leader?.resume();
        await sleep(500);
      }
      await run.stop();
      say(`leaders on ${name}: ${show('step-down', stepped)}; ${show('SIGKILL', killed)}; ${show('pause', paused)}`);
      const { overlaps, fenceViolations } = run.check();
      expect({ overlaps, fenceViolations }).toEqual({ overlaps: [], fenceViolations: [] });
      // Sessions of etcd and ZooKeeper take some more, and a busy machine too.
      expect(Math.max(...killed, ...paused)).toBeLessThan(3 * TTL + 2_000);
    } finally {
      await run.end();
      await stop();
    }
  },
  120_000,
);

async function leaderOf(run: FaultRun, after: bigint) {
  for (;;) {
    const terms = run.events().filter(({ type, token }) => type === 'acquired' && token > after);
    const last = terms.toSorted((a, b) => (a.token < b.token ? 1 : -1))[0];
    if (last) return last;
    await sleep(10);
  }
}

function show(what: string, times: readonly number[]): string {
  const sorted = times.toSorted((a, b) => a - b);
  return `${what} p50 ${sorted[Math.floor(sorted.length / 2)]?.toFixed(0)} ms, worst ${sorted.at(-1)?.toFixed(0)} ms`;
}
