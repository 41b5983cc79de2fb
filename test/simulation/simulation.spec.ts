import { describe, expect, it } from '@jest/globals';
import { expectSeedsToPass, simulate } from '../support/simulate.js';
import { slow, slowAfterFirst } from '../support/slow.js';

function histories(...args: string[]): string[] {
  const { stdout } = simulate('--history', ...args);
  return stdout.split('\n\n').filter((block) => /^Seed \d+\n/.test(block));
}

describe('the simulation', () => {
  // test/integration/simulation runs five times as many.
  slowAfterFirst(it, [
    ['locks', 160],
    ['leaders', 40],
    ['jobs', 80],
    ['durable-jobs', 80],
    ['idempotency', 60],
    ['detach', 60],
    ['overload', 12],
    ['transactions', 80],
  ])('finds no violation of the %s workload in its first %i seeds', (workload, seeds) => {
    expectSeedsToPass(workload, seeds);
  });

  slow(() => {
    it('replays a seed exactly, whichever seeds ran before it', () => {
      const original = histories('--seed', '1', '--seeds', '60');
      const replayed = histories('--seed', '21', '--seeds', '40');

      expect(replayed).toHaveLength(40);
      expect(replayed.join()).toContain('timeout of');
      expect(replayed).toEqual(original.slice(20));
    });
  });

  it('rejects a number of seeds that would test nothing', () => {
    expect(simulate('--seeds', '0')).toMatchObject({ status: 1, stderr: expect.stringContaining('--seeds is "0"') });
  });
});
