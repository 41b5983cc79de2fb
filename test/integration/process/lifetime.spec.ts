import { expect, it } from '@jest/globals';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

const outputOf = async (script: string, ...flags: string[]): Promise<string> =>
  (await promisify(execFile)(process.execPath, [...flags, '--import', 'tsx', `test/integration/process/${script}`]))
    .stdout;

it('a start that fails late is reported, although nothing else keeps the process alive', async () => {
  expect(await outputOf('opening.process.ts')).toBe('Error: nobody has connected the client\n'.repeat(2));
});

it('a failed start on ZooKeeper leaves nothing that keeps the process alive', async () => {
  expect(await outputOf('reconnecting.process.ts')).toBe('the start has failed\n');
});

it('an end that takes a while comes to its end, although nothing else keeps the process alive', async () => {
  expect(await outputOf('closing.process.ts')).toContain('what comes after it');
});

it('a candidate keeps its process alive between two terms, until the shutdown', async () => {
  expect(await outputOf('pausing.process.ts')).toContain('led again');
});

it('a handle that is dropped without release() is reported, and its lock expires', async () => {
  const inUse = ['kept', 'released in a transaction', 'shared'];
  expect(JSON.parse(await outputOf('leaked.process.ts', '--expose-gc'))).toEqual({
    leaked: ['dropped in a transaction', 'dropped', 'minHold', 'shared'].map((key) => `${key} of k:<id>`),
    withinLease: [...inUse, 'dropped', 'dropped in a transaction', 'minHold'].sort(),
    afterLease: [...inUse, 'dropped in a transaction', 'minHold'].sort(),
    atLast: inUse,
    reason: expect.stringContaining('it was dropped without release()'),
    kept: [true, true],
  });
});

it('the arguments of a call can be garbage-collected once it has ended, whatever its shape and its ending', async () => {
  expect(JSON.parse(await outputOf('retention.process.ts', '--expose-gc'))).toEqual([
    // A known limit: the step that never settles keeps its generator, and the generator its arguments.
    'generator, after a lost lock, in work that hangs',
  ]);
});

it('fakeLockService() keeps no process alive, not even with a lock that is never released', async () => {
  const script = `
      import { fakeLockService } from './lib/testing/index.ts';
      await fakeLockService().acquire('k');
      console.log('end of the script');`;
  const args = ['--import', 'tsx', '--input-type=module', '-e', script];
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 20_000 });
  expect(stdout).toContain('end of the script');
});
