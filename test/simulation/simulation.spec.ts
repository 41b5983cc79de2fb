import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from '@jest/globals';

const MAIN = fileURLToPath(new URL('main.ts', import.meta.url));
const TIMEOUT_MS = 300_000;

/** Runs in a child process, because Jest's sandbox does not see unhandled rejections. */
function simulate(...args: string[]) {
  const { status, stdout, stderr } = spawnSync(process.execPath, ['--import', 'tsx', MAIN, ...args], {
    encoding: 'utf8',
    timeout: TIMEOUT_MS,
    maxBuffer: Infinity,
  });
  return { status, stdout, stderr };
}

function histories(...args: string[]): string[] {
  const { stdout } = simulate('--history', ...args);
  return stdout.split('\n\n').filter((block) => /^Seed \d+\n/.test(block));
}

describe('the simulation', () => {
  it('finds no violation in the fixed seeds', () => {
    expect(simulate('--seeds', '800')).toMatchObject({ status: 0, stdout: '800 of 800 seeds passed.\n' });
  });

  it('finds no violation in the fixed seeds of the leader workload', () => {
    expect(simulate('--workload', 'leaders', '--seeds', '200')).toMatchObject({
      status: 0,
      stdout: '200 of 200 seeds passed.\n',
    });
  });

  it('neither misses nor repeats any of 10,000 ticks of a job', () => {
    expect(simulate('--workload', 'jobs', '--seeds', '400')).toMatchObject({
      status: 0,
      stdout: '400 of 400 seeds passed.\n',
    });
  });

  it('does not revive a lease whose renewal is confirmed just as it expires', () => {
    expect(simulate('--seed', '85493')).toMatchObject({ status: 0 });
  });

  it('finds no violation in the fixed seeds of the idempotency workload', () => {
    expect(simulate('--workload', 'idempotency', '--seeds', '300')).toMatchObject({
      status: 0,
      stdout: '300 of 300 seeds passed.\n',
    });
  });

  it('finds no violation in the fixed seeds of the detach workload', () => {
    expect(simulate('--workload', 'detach', '--seeds', '300')).toMatchObject({
      status: 0,
      stdout: '300 of 300 seeds passed.\n',
    });
  });

  it('keeps an overloaded key at its capacity, in the fixed seeds of the overload workload', () => {
    expect(simulate('--workload', 'overload', '--seeds', '60')).toMatchObject({
      status: 0,
      stdout: '60 of 60 seeds passed.\n',
    });
  });

  it('replays a seed exactly, whichever seeds ran before it', () => {
    const original = histories('--seed', '1', '--seeds', '60');
    const replayed = histories('--seed', '21', '--seeds', '40');

    expect(replayed).toHaveLength(40);
    expect(replayed.join()).toContain('timeout of');
    expect(replayed).toEqual(original.slice(20));
  });

  it('rejects a number of seeds that would test nothing', () => {
    expect(simulate('--seeds', '0')).toMatchObject({ status: 1, stderr: expect.stringContaining('--seeds is "0"') });
  });
});
