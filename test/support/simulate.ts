import { expect } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import { compiled } from './compiled.js';

const TIMEOUT_MS = 300_000;

/** Runs the simulation in a child process, because Jest's sandbox does not see unhandled rejections. */
export function simulate(...args: string[]) {
  const { status, stdout, stderr } = spawnSync(process.execPath, [compiled('test/simulation/main.ts'), ...args], {
    encoding: 'utf8',
    timeout: TIMEOUT_MS,
    maxBuffer: Infinity,
  });
  return { status, stdout, stderr };
}

/** Runs the seeds 1 to `count` of a workload, and expects no violation. */
export function expectSeedsToPass(workload: string, count: number): void {
  expect(simulate('--workload', workload, '--seeds', String(count))).toMatchObject({
    status: 0,
    stdout: `${count} of ${count} seeds passed.\n`,
  });
}
