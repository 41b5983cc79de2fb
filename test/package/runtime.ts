// Runs the programs in consumers/. Each makes its own assertions, and fails with a non-zero exit code.
import { beforeAll, describe, expect, test } from '@jest/globals';
import { mkdirSync, writeFileSync } from 'node:fs';
import ts from 'typescript';
import { exampleWith } from '../support/documentation.js';
import {
  nestPackages,
  OPTIONAL_PEERS,
  pinned,
  run,
  SUBPATHS,
  useSandbox,
  VITEST,
  type NestMajor,
  type Sandbox,
} from './project.js';

/** Defines a group of tests. `runNode` runs Node.js in the project of that version of Nest. */
type Group = (runNode: (...args: string[]) => Promise<string>, nest: NestMajor) => void;

const EXPORTS = JSON.stringify({ subpaths: SUBPATHS, peers: OPTIONAL_PEERS });
const JEST = ['../node_modules/jest/bin/jest.js', '--runInBand', '--cacheDirectory=../jest-cache', '--runTestsByPath'];
const VM_MODULES = '--experimental-vm-modules';

/** Returns a sandbox with a project for each of these versions of Nest. */
export function useProjects(majors: readonly NestMajor[]): Sandbox {
  const sandbox = useSandbox();
  beforeAll(async () => {
    // Installed above the projects, so that all of them find the runners.
    const runners = [pinned('jest'), pinned('@golevelup/ts-jest'), ...VITEST, '@golevelup/ts-vitest@4.0.2'];
    await sandbox.install('.', runners);
    for (const nest of majors) {
      const packages = nestPackages(nest, 'platform-express', 'testing', 'schedule');
      await sandbox.createProject(nest, packages, { resolvePeers: true });
    }
  });
  return sandbox;
}

/** Defines groups of tests for one version of Nest. */
export function testOn(sandbox: Sandbox, nest: NestMajor, groups: readonly Group[]): void {
  const runNode = (...args: string[]) => run(process.execPath, args, sandbox.path(`nest-${nest}`));
  describe(`Nest ${nest}`, () => {
    for (const group of groups) group(runNode, nest);
  });
}

export const applications: Group = (runNode) => {
  test.each(['application.mjs', 'application.cjs'])('%s locks with the service and the decorator', async (file) => {
    expect(await runNode(file)).toContain('as expected');
  });
};

export const features: Group = (runNode, nest) => {
  const esmOnly = nest >= 12;

  test.each([
    ['every subpath can be imported without optional peers', ['import-all.mjs', EXPORTS]],
    ['every subpath can be required without optional peers', ['require-all.cjs', EXPORTS]],
    ['import and require return the same classes', ['one-class.mjs', EXPORTS]],
    ['a store serves @nestjs/locks', ['nestjs-locks.mjs']],
    ['an idempotent route replays its response', ['idempotency.mjs']],
    ['handlers get lock errors and cover their interceptors, with no prototype modified', ['handlers.mjs']],
    ['a route responds if its file fails during the release, or if it has @Res() and is skipped', ['downloads.mjs']],
    ['a generator that is garbage-collected releases its lock', ['--expose-gc', 'dropped-generators.mjs']],
    ['locks are granted in every shutdown hook', ['shutdown.mjs']],
    ['the start-up warns only if Nest ignores the position of the hooks', ['hook-order.mjs']],
    ['a leader is elected once, after the last bootstrap hook', ['leaders.mjs']],
    ["only the scheduler's own call claims a tick", ['jobs.mjs']],
    ['the dependency graph starts, or the error names the fix', ['injection.mjs']],
    ['an application that has failed to start affects no other', ['failed-start.mjs']],
    ['a lock on a filter or a middleware is refused', ['unawaited-methods.mjs']],
    ['the inspector serves its page', ['inspector.mjs']],
    ['Vitest runs a spec', ['../node_modules/vitest/vitest.mjs', 'run', 'vitest.spec']],
    ['Jest runs an ESM spec', [VM_MODULES, ...JEST, 'jest.spec.mjs']],
  ])('%s', async (_title, args) => {
    await runNode(...args);
  });

  // Jest can require ESM only with the flag.
  test('Jest runs a CommonJS spec', async () => {
    await runNode(...(esmOnly ? [VM_MODULES] : []), ...JEST, 'jest.spec.cjs');
  });

  // Like Jest without that flag, require() then loads the CommonJS build, and cannot load Nest 12.
  const requiring = esmOnly ? [] : ['application.cjs', 'require-all.cjs', 'two-builds.mjs'];
  test.each(['application.mjs', ...requiring])('%s runs without require(esm)', async (file) => {
    await runNode('--no-require-module', file, EXPORTS);
  });
};

/** These test the builds rather than their use of Nest. */
export const builds: Group = (runNode) => {
  test.each([
    ['both builds keep the names and the metadata of classes', ['class-names.mjs', EXPORTS]],
    ['each build recognises the errors of the other', ['two-builds.mjs', '--by-path']],
    ['the command line runs', ['command-line.mjs']],
    ['node:test runs an ESM spec', ['node-test.spec.mjs']],
    ['node:test runs a CommonJS spec', ['node-test.spec.cjs']],
  ])('%s', async (_title, args) => {
    await runNode(...args);
  });
};

/** The runners and module formats that `nest new` sets up. */
const RUNNERS = {
  11: { runner: 'jest', module: ts.ModuleKind.CommonJS, args: ['jest/bin/jest.js', '--config={}', '--no-cache'] },
  12: { runner: 'vi', module: ts.ModuleKind.ESNext, args: ['vitest/vitest.mjs', 'run'] },
};

export function testTransactionsGuide(sandbox: Sandbox, nest: keyof typeof RUNNERS): void {
  const { runner, module, args } = RUNNERS[nest];

  test(`the unit test in transactions.md passes with ${runner}, and fails without the lock`, async () => {
    const folder = sandbox.path(`nest-${nest}/accounts`);
    const block = (text: string) => exampleWith(text, 'docs/guides/transactions.md').code;
    const options = { module, target: ts.ScriptTarget.ES2025, experimentalDecorators: true };
    const write = (file: string, code: string) => writeFileSync(`${folder}/${file}`, ts.transpile(code, options));
    const runSpec = () => run(process.execPath, [sandbox.path('node_modules', args[0]!), ...args.slice(1)], folder);
    mkdirSync(folder);
    writeFileSync(`${folder}/vitest.config.mjs`, 'export default { test: { globals: true } };');
    write('account.spec.js', block('vi.mock(').replaceAll('vi.', `${runner}.`));

    const service = block('withdraw(manager: EntityManager');
    write('account.service.js', service);
    await runSpec();
    write('account.service.js', service.replace(/await lockInTransaction.*/, ''));
    await expect(runSpec()).rejects.toThrow('2 failed');
  });
}
