import { expect, it } from '@jest/globals';
import { spawnSync } from 'node:child_process';

const demo = (...args: readonly string[]) =>
  spawnSync(process.execPath, ['tools/demo/cli/demo.mjs', ...args], {
    env: { ...process.env, NODE_OPTIONS: '' },
    encoding: 'utf8',
  });

it.each([
  ['flash-sail', 'There is no scenario "flash-sail"'],
  ['--stoer', "Unknown option '--stoer'"],
])('the error for %s is one line, followed by a hint to --help', (word, problem) => {
  const { status, stderr } = demo(word);
  const [first, ...others] = stderr.split('\n').filter((line) => line !== '');
  expect(first).toContain(problem);
  expect(others).toEqual([expect.stringContaining('--help')]);
  expect(status).toBe(2);
});

it('--help prints the usage', () => {
  const { status, stdout } = demo('--help');
  expect(stdout).toMatch(/^Usage: npm run demo/);
  expect(status).toBe(0);
});
