// The import rules of the repository, and of the layers within lib. ARCHITECTURE.md explains them.
import { dirname, relative } from 'node:path/posix';
import { STORE_ENTRY_POINTS } from './scripts/entry-points.mjs';

/**
 * Optional peers, and the only folder that may import each: users must not need a package that they do not use, even to
 * type-check.
 */
const PEERS = {
  'stores/redis/client': ['ioredis', 'iovalkey', 'redis', '@redis'],
  'stores/sql/postgres': ['pg'],
  'stores/sql/mysql': ['mysql2'],
  'stores/sql/sqlite': ['better-sqlite3'],
  'stores/mongodb': ['mongodb', 'mongoose'],
  'stores/coordination/etcd': ['etcd3'],
  'stores/coordination/zookeeper': ['node-zookeeper-client'],
  'integrations/opentelemetry': ['@opentelemetry'],
  'integrations/terminus': ['@nestjs/terminus'],
};

/** The folders of the stores. The other files of `redis`, `sql` and `coordination` are shared within that family. */
const STORES = STORE_ENTRY_POINTS.map(({ source }) => relative('lib', dirname(source)));

const FOUNDATION = [
  'utils',
  'core/(contract|deadline|errors|escaping-logger|fingerprint|keys|options|load-package|result-codec)',
];

/** The folders of the engine. Each may import only those before it, and none the files that assemble them. */
const ENGINE = ['reporting', 'backend', 'calls', 'holding', 'waiting', 'transactions'].map(
  (name) => `core/engine/${name}`,
);

/** The folders of jobs below their runner. Each may import only those before it. */
const JOBS = ['timetable', 'claims', 'durable'].map((name) => `jobs/${name}`);

/** The files outside `instrumentation` that may use its wrappers, because they change Nest's own handlers. */
const WRAPPERS_OF_NEST = ['nest/events/event-patterns'];

const lib = (...paths) => `^lib/(${paths.join('|')})(/|\\.ts$)`;
const packages = (...names) => `(^|node_modules/)(@types/)?(${names.join('|')})(/|$)`;

/** Restricts what a part of lib may import from the rest of it. */
const layer = (name, from, allowed) => ({
  name,
  severity: 'error',
  from: { path: from },
  to: { path: '^lib/', pathNot: lib(...allowed) },
});

const folders = (...paths) => `^(${paths.join('|')})/`;

/** Restricts which folders of the repository a folder may import. */
const folder = (name, from, allowed) => ({
  name,
  severity: 'error',
  from: { path: from },
  to: { path: folders('lib', 'sample-app', 'scripts', 'tools', 'test'), pathNot: folders(...allowed) },
});

export default {
  forbidden: [
    folder('lib-stands-alone', '^lib/', ['lib']),
    folder('the-build-stands-alone', '^scripts/', ['scripts']),
    folder('servers-stand-alone', '^tools/servers/', ['tools/servers']),
    folder('the-sample-knows-only-the-package', '^sample-app/', ['sample-app', 'lib']),
    folder('configuration-knows-no-test', '^[^/]+$', ['scripts', 'tools/servers']),
    folder('a-tool-knows-no-test-and-no-other-tool', '^tools/([^/]+)/', [
      'tools/($1|shared|servers)',
      'scripts',
      'sample-app',
      'lib',
    ]),
    // The nightly specs repeat those of the other folders.
    folder('tests-share-only-support', '^test/(?!nightly/)([^/]+)/', [
      'test/($1|support|node_modules)',
      'tools',
      'scripts',
      'sample-app',
      'lib',
    ]),
    {
      name: 'applications-import-the-package-by-name',
      severity: 'error',
      from: { path: folders('sample-app', 'tools/demo', 'tools/benchmark') },
      to: { path: '^lib/', dependencyTypesNot: ['aliased-tsconfig-paths'] },
    },

    layer('utils-know-no-locks', lib('utils'), ['utils']),
    layer('foundation-knows-no-engine', lib(...FOUNDATION), FOUNDATION),
    layer('engine-knows-only-the-foundation', lib('core/engine'), [...FOUNDATION, 'core/engine']),
    // The rule against cycles takes a folder together with its subfolders, so it misses one between them.
    ...ENGINE.map((name, index) =>
      layer(`${name}-knows-only-the-folders-before-it`, lib(name), [...FOUNDATION, ...ENGINE.slice(0, index + 1)]),
    ),
    layer('core-knows-no-backend', lib('core'), ['utils', 'core']),
    layer('instrumentation-knows-no-nest', lib('instrumentation'), ['utils', 'core', 'sql-access', 'instrumentation']),
    {
      name: 'only-instrumentation-wraps',
      severity: 'error',
      from: { path: '^lib/', pathNot: lib('instrumentation', ...WRAPPERS_OF_NEST) },
      to: { path: lib('instrumentation/(wrappers|changes|libraries)') },
    },
    layer('nest-knows-no-feature', lib('nest'), ['utils', 'core', 'sql-access', 'instrumentation', 'nest']),
    ...JOBS.map((name, index) =>
      layer(`${name}-knows-only-core-and-the-folders-before-it`, lib(name), [
        'utils',
        'core',
        ...JOBS.slice(0, index + 1),
      ]),
    ),
    layer('the-job-runner-knows-no-nest', '^lib/jobs/[^/]+$', ['utils', 'core', ...JOBS, 'jobs/(?!nest/)[^/]+']),
    layer('jobs-know-only-core-and-nest', lib('jobs'), ['utils', 'core', 'nest', 'jobs']),
    layer('sql-access-knows-only-the-foundation', lib('sql-access'), [...FOUNDATION, 'sql-access']),
    layer('stores-know-no-engine-and-no-other-family', '^lib/stores/([^/]+)/', [
      ...FOUNDATION,
      'sql-access',
      'stores/($1|common)',
    ]),
    {
      name: 'a-family-knows-none-of-its-stores',
      severity: 'error',
      from: { path: lib('stores'), pathNot: lib(...STORES) },
      to: { path: lib(...STORES) },
    },
    ...STORES.map((store) => ({
      name: `${store}-knows-no-other-store`,
      severity: 'error',
      from: { path: lib(store) },
      to: { path: lib(...STORES), pathNot: lib(store) },
    })),
    layer('fencing-knows-no-engine', lib('fencing'), [...FOUNDATION, 'sql-access', 'fencing']),
    layer('transaction-knows-no-engine', lib('transaction'), [...FOUNDATION, 'sql-access', 'transaction']),
    layer('main-entry-loads-no-subpath', '^lib/[^/]+$', ['utils', 'core', 'nest', 'jobs', 'lock[^/]+']),
    {
      name: 'nest-only-at-the-surface',
      severity: 'error',
      from: {
        path: lib(
          'utils',
          'core',
          'jobs/(?!nest/)[^/]+',
          'sql-access',
          'instrumentation',
          'stores',
          'fencing',
          'transaction',
          'cli',
          'testing',
          'integrations/opentelemetry',
        ),
        // Expected errors are HttpExceptions, and the transaction features have no module that could log for them.
        pathNot: lib('core/errors', 'core/escaping-logger'),
      },
      to: { path: packages('@nestjs') },
    },
    {
      name: 'nothing-imports-integrations',
      severity: 'error',
      from: { path: '^lib/', pathNot: lib('integrations') },
      to: { path: lib('integrations') },
    },
    ...Object.entries(PEERS).map(([folder, names]) => ({
      name: `only-${folder}-imports-${names[0]}`,
      severity: 'error',
      from: { path: '^lib/', pathNot: lib(folder) },
      to: { path: packages(...names) },
    })),
    { name: 'no-folder-cycles', severity: 'error', scope: 'folder', from: { path: '^lib/' }, to: { circular: true } },
    {
      name: 'no-module-cycles',
      comment: 'Types may refer to one another, because they do not exist at run time.',
      severity: 'error',
      from: {},
      to: { circular: true, viaOnly: { dependencyTypesNot: ['type-only'] } },
    },
    {
      name: 'dot-suffix-only-for-nest-roles',
      severity: 'error',
      from: {},
      to: {
        path: '^lib/.*[.].*[.]ts$',
        pathNot: '[.](module|service|decorator|interceptor|controller|generated|d)[.]ts$',
      },
    },
    {
      name: 'no-unresolvable',
      severity: 'error',
      // These imports resolve elsewhere: in the temporary projects of the package tests, and on the demo's web server.
      from: { pathNot: folders('test/package/consumers', 'tools/demo/public') },
      to: { couldNotResolve: true },
    },
    {
      name: 'only-declared-packages',
      comment: 'A user does not have what is only installed for development.',
      severity: 'error',
      from: { path: '^lib/' },
      to: {
        dependencyTypes: ['npm-dev', 'npm-no-pkg', 'npm-unknown'],
        dependencyTypesNot: ['npm', 'npm-peer', 'npm-optional', 'type-only'],
      },
    },
  ],
  options: {
    doNotFollow: { path: 'node_modules' },
    // The output of builds, whether or not it exists yet.
    exclude: {
      path: folders(
        'dist',
        '[.][.]/dist',
        'sample-app/dist',
        'tools/demo/dist',
        'tools/site/[.]vitepress/(dist|cache|[.]temp)',
      ),
    },
    // A type-only import crosses a layer too: it would end up in the declarations.
    tsPreCompilationDeps: true,
    tsConfig: { fileName: 'tsconfig.json' },
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'require', 'node', 'default', 'types'],
    },
  },
};
