// Runs the programs in consumers/. Each makes its own assertions, and fails with a non-zero exit code.
import { beforeAll, describe, expect, jest, test } from '@jest/globals';
import { mkdirSync, writeFileSync } from 'node:fs';
import ts from 'typescript';
import { examples } from '../support/documentation.js';
import {
  NEST_MAJORS,
  NEST_VERSIONS,
  nodePackage,
  OPTIONAL_PEERS,
  pinned,
  run,
  SUBPATHS,
  TIMEOUT_MS,
  useSandbox,
} from './project.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useSandbox();

const NODE_MAJORS = [20, 22, 24];
const ALL_PAIRS = NEST_MAJORS.flatMap((nest) => NODE_MAJORS.map((node) => ({ nest, node })));

/** Every version at least once. Nest 12 is ESM only, so it runs on both the oldest and the newest module loader. */
const COVERING_PAIRS = [
  { nest: 10, node: 20 },
  { nest: 11, node: 22 },
  { nest: 12, node: 20 },
  { nest: 12, node: 24 },
];

const EXPORTS = JSON.stringify({ subpaths: SUBPATHS, peers: OPTIONAL_PEERS });
const JEST = ['../node_modules/jest/bin/jest.js', '--runInBand', '--cacheDirectory=../jest-cache', '--runTestsByPath'];
const VM_MODULES = '--experimental-vm-modules';

beforeAll(async () => {
  // Installed above the projects, so that all of them find the runners.
  const binaries = NODE_MAJORS.map(nodePackage);
  await sandbox.install('.', [pinned('jest'), 'vitest@3.2.7', ...binaries]);
  for (const nest of NEST_MAJORS) {
    const { core, schedule } = NEST_VERSIONS[nest];
    const packages = [`@nestjs/platform-express@${core}`, `@nestjs/testing@${core}`, `@nestjs/schedule@${schedule}`];
    await sandbox.createProject(nest, packages, { resolvePeers: true });
  }
});

function runOn({ nest, node }: { nest: number; node: number }, ...args: string[]): Promise<string> {
  return run(sandbox.path(`node_modules/node-${node}/bin/node`), args, sandbox.path(`nest-${nest}`));
}

describe.each(ALL_PAIRS)('Nest $nest on Node $node', (pair) => {
  test.each(['application.mjs', 'application.cjs'])('%s locks with the service and the decorator', async (file) => {
    expect(await runOn(pair, file)).toContain('as expected');
  });
});

describe.each(COVERING_PAIRS)('Nest $nest on Node $node', (pair) => {
  const esmOnly = pair.nest >= 12;

  test.each([
    ['every subpath can be imported without optional peers', ['import-all.mjs', EXPORTS]],
    ['every subpath can be required without optional peers', ['require-all.cjs', EXPORTS]],
    ['import and require return the same classes', ['one-class.mjs', EXPORTS]],
    ['a store serves @nestjs/locks', ['nestjs-locks.mjs']],
    ['an idempotent route replays its response', ['idempotency.mjs']],
    ['handlers get lock errors and cover their interceptors, with no prototype modified', ['handlers.mjs']],
    ['a route responds if its file fails during the release, or if it has @Res() and is skipped', ['downloads.mjs']],
    ['locks are granted in every shutdown hook', ['shutdown.mjs']],
    ["only the scheduler's own call claims a tick", ['jobs.mjs']],
    ['the dependency graph starts, or the error names the fix', ['injection.mjs']],
    ['the inspector serves its page', ['inspector.mjs']],
    ['Vitest runs a spec', ['../node_modules/vitest/vitest.mjs', 'run']],
    ['Jest runs an ESM spec', [VM_MODULES, ...JEST, 'jest.spec.mjs']],
  ])('%s', async (_title, args) => {
    await runOn(pair, ...args);
  });

  // Jest can require ESM only with the flag, and only since Node 24.9.
  if (!esmOnly || pair.node >= 24) {
    test('Jest runs a CommonJS spec', async () => {
      await runOn(pair, ...(esmOnly ? [VM_MODULES] : []), ...JEST, 'jest.spec.cjs');
    });
  }

  // As before Node 20.19 and 22.12, where require() loads the CommonJS build and cannot load Nest 12.
  const requiring = esmOnly ? [] : ['application.cjs', 'require-all.cjs', 'two-builds.mjs'];
  test.each(['application.mjs', ...requiring])('%s runs without require(esm)', async (file) => {
    await runOn(pair, '--no-experimental-require-module', file, EXPORTS);
  });
});

// These test the build rather than its use of Nest, so the oldest and the newest pair are enough.
describe.each([ALL_PAIRS[0]!, ALL_PAIRS.at(-1)!])('Nest $nest on Node $node', (pair) => {
  test.each([
    ['both builds keep the names and the metadata of classes', ['class-names.mjs', EXPORTS]],
    ['each build recognises the errors of the other', ['two-builds.mjs', '--by-path']],
    ['the command line runs', ['command-line.mjs']],
    ['node:test runs an ESM spec', ['node-test.spec.mjs']],
    ['node:test runs a CommonJS spec', ['node-test.spec.cjs']],
  ])('%s', async (_title, args) => {
    await runOn(pair, ...args);
  });
});

// The runners and module formats that `nest new` sets up.
test.each([
  { nest: 11, runner: 'jest', module: ts.ModuleKind.CommonJS, args: ['jest/bin/jest.js', '--config={}', '--no-cache'] },
  { nest: 12, runner: 'vi', module: ts.ModuleKind.ESNext, args: ['vitest/vitest.mjs', 'run'] },
])('the unit test in transactions.md passes with $runner, and fails without the lock', async (setUp) => {
  const { nest, runner, module, args } = setUp;
  const folder = sandbox.path(`nest-${nest}/accounts`);
  const block = (text: string) =>
    examples('ts').find(({ file, code }) => file === 'docs/guides/transactions.md' && code.includes(text))!.code;
  const options = { module, target: ts.ScriptTarget.ES2022, experimentalDecorators: true };
  const write = (file: string, code: string) => writeFileSync(`${folder}/${file}`, ts.transpile(code, options));
  const runSpec = () => run(process.execPath, [sandbox.path('node_modules', args[0]!), ...args.slice(1)], folder);
  mkdirSync(folder);
  writeFileSync(`${folder}/vitest.config.mjs`, 'export default { test: { globals: true } };');
  write('account.spec.js', block('vi.mock(').replaceAll('vi.', `${runner}.`));

  const service = block('manager: EntityManager');
  write('account.service.js', service);
  await runSpec();
  write('account.service.js', service.replace(/await lockInTransaction.*/, ''));
  await expect(runSpec()).rejects.toThrow('2 failed');
});
