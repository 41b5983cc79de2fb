import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ENTRY_POINTS } from './scripts/entry-points.mjs';
import { hasServer, serverUrl } from './tools/servers/binaries.mjs';

const SERVERS = [
  'redis',
  'redis6',
  'redlock',
  'postgres',
  'pgbouncer',
  'mysql',
  'mysql8',
  'mongodb',
  'etcd',
  'zookeeper',
  'rabbitmq',
];

/** Matches the specs whose file name mentions a missing server. Contract tests can use an external server instead. */
function unavailable(servers) {
  return servers
    .filter((name) => !hasServer(name))
    .map((name) => {
      const exception = serverUrl(name) ? `^(?!.*/test/contract/).*` : '';
      return `${exception}[/.]${name}[.-][^/]*$`;
    });
}

const shared = {
  runner: '<rootDir>/test/support/runner.mjs',
  testEnvironment: '<rootDir>/test/support/environment.mjs',
  // With lib, coverage also reports the files that no spec loads.
  roots: ['<rootDir>/lib', '<rootDir>/test'],
  // `.js` first: an installed package that also ships its sources must not be loaded from them.
  moduleFileExtensions: ['js', 'mjs', 'cjs', 'ts', 'json', 'node'],
  extensionsToTreatAsEsm: ['.ts'],
  moduleNameMapper: {
    // Relative imports carry the extension of the file that the build emits.
    '^(\\.{1,2}/.*)\\.js$': '$1',
    // One copy of the library in a test, also where a sample imports it by its name.
    ...Object.fromEntries(ENTRY_POINTS.map(({ specifier, source }) => [`^${specifier}$`, `<rootDir>/${source}`])),
  },
  transform: {
    '\\.ts$': [
      '@swc/jest',
      {
        jsc: {
          target: 'esnext',
          keepClassNames: true,
          parser: { syntax: 'typescript', decorators: true },
          transform: { legacyDecorator: true, decoratorMetadata: true, useDefineForClassFields: false },
        },
        module: { type: 'es6' },
      },
    ],
  },
};

const project = (displayName, patterns, { ignore = [], servers = SERVERS, globals = {} } = {}) => ({
  ...shared,
  displayName,
  globals,
  testMatch: patterns.map((pattern) => `<rootDir>/test/${pattern}.spec.ts`),
  testPathIgnorePatterns: ['/node_modules/', ...ignore, ...unavailable(servers)],
});

const withoutSlowTests = { globals: { SLOW_TESTS: 'none' } };

/** The specs of level 1 that have slow tests: those of the stores with real leases, and those that import a mark. */
function specsWithSlowTests() {
  const cwd = join(import.meta.dirname, 'test');
  const marked = globSync('{unit,simulation,e2e}/**/*.spec.ts', { cwd }).filter((spec) =>
    readFileSync(join(cwd, spec), 'utf8').includes('/support/slow.js'),
  );
  return ['contract/!(every-store|memory)', ...marked.map((spec) => spec.replace(/\.spec\.ts$/, ''))];
}

/** @type {import('jest').Config} */
export default {
  projects: [
    // Level 1: `npm test`.
    project('unit', ['unit/**/*'], { ...withoutSlowTests, servers: [] }),
    project('simulation', ['simulation/**/*'], withoutSlowTests),
    project('e2e', ['e2e/**/*'], withoutSlowTests),
    project('contract', ['contract/*'], withoutSlowTests),

    // Level 2: `.ci/run` adds these.
    project('variants', specsWithSlowTests(), { globals: { SLOW_TESTS: 'only' } }),
    project('integration', ['integration/**/*']),
    project('faults', ['faults/**/*']),
    project('browser', ['browser/**/*']),
    project('package', ['package/**/*']),

    // Level 3: `npm run test:all` adds these.
    project('nightly', ['nightly/**/*']),
    // Repeats on MySQL what the integration specs run on MariaDB, if both are installed.
    project(
      'mysql8',
      [
        'integration/**/{mysql,mysql.*,*.mysql,*.mysql.*}',
        'integration/{docs/sql,fencing/fencing,idempotency/records,pools/pools}',
      ],
      {
        ignore: hasServer('mariadb') && hasServer('mysql8') ? [] : ['.'],
        globals: { PREFER_MYSQL: true },
      },
    ),
  ],
  testSequencer: '<rootDir>/test/support/sequencer.mjs',
  testTimeout: 60_000,
  // The limit for every phase of the runner.
  maxWorkers: 10,
  // Jest never unloads the ES modules of a spec.
  workerIdleMemoryLimit: '800MB',
  // The default of 500 ms reports a leak whenever a large worker exits slowly on a busy machine.
  workerGracefulExitTimeout: 5_000,
  collectCoverageFrom: ['lib/**/*.ts'],
  coverageReporters: ['text-summary', 'lcov'],
};
