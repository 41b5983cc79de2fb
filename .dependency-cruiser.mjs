import { existsSync, readdirSync } from 'node:fs';
import { STORES } from './scripts/support/stores.mjs';

/** The folder that reaches a store's servers, where other stores reach them as well. */
const connections = {
  redis: 'redis-client',
  redlock: 'redis-client',
};

/** The client packages that a folder may import, and further ones that come with ours; a store without a list may import none. */
const listOf = (kind) =>
  Object.fromEntries(
    Object.entries(STORES).flatMap(([name, entry]) => (entry[kind] ? [[connections[name] ?? name, entry[kind]]] : [])),
  );
const clients = listOf('clients');
const helpers = listOf('helpers');

const nest = '(^|node_modules/)@nestjs/';
const packages = (names) => `(^|node_modules/)(@types/)?(${names.join('|')})(/|$)`;
// A layer is a folder, or one file while it is small.
const layers = (...names) => `^lib/(${names.join('|')})(/|\\.ts$)`;

const stores = existsSync('lib/stores')
  ? readdirSync('lib/stores', { withFileTypes: true }).filter((entry) => entry.isDirectory())
  : [];

export default {
  forbidden: [
    {
      name: 'engine-knows-no-nest-and-no-backend',
      severity: 'error',
      from: { path: layers('engine') },
      to: {
        pathNot: layers('contract', 'due-queue', 'errors', 'key-map', 'options', 'engine'),
        dependencyTypesNot: ['core'],
      },
    },
    ...stores.map(({ name }) => ({
      name: `store-${name}-knows-the-contract-and-its-client`,
      severity: 'error',
      from: { path: `^lib/stores/${name}/` },
      to: {
        pathNot: [
          layers('attempt', 'contract', 'due-queue', 'errors', 'key-map', 'options', 'load-package'),
          `^lib/stores/(shared|sql|${connections[name] ?? name}|${name})/`,
          ...[clients, helpers].flatMap((by) => (by[name] ? [packages(by[name])] : [])),
        ],
        dependencyTypesNot: ['core'],
      },
    })),
    ...Object.entries(clients).map(([name, names]) => ({
      name: `only-store-${name}-knows-its-client`,
      comment: 'Nobody may need a client that they do not use, not even to type-check.',
      severity: 'error',
      from: { path: '^lib/', pathNot: `^lib/stores/${name}/` },
      to: { path: packages(names) },
    })),
    {
      name: 'transaction-locks-know-no-nest-and-no-engine',
      severity: 'error',
      from: { path: layers('transaction') },
      to: {
        pathNot: [
          layers('contract', 'errors', 'options', 'keys', 'transaction'),
          layers('stores/sql', 'stores/mysql/innodb'),
        ],
        dependencyTypesNot: ['core'],
      },
    },
    {
      name: 'foundations-know-nothing-above-them',
      severity: 'error',
      from: { path: layers('contract', 'errors', 'keys', 'options', 'load-package') },
      to: { path: [nest, layers('engine', 'stores')] },
    },
    {
      name: 'nobody-imports-observability',
      comment: "It listens to the engine's events; only the module wires it up.",
      severity: 'error',
      from: {
        path: '^lib/',
        pathNot: [
          layers('inspector', 'observability', 'opentelemetry', 'terminus'),
          '^lib/lock\\.module\\.ts$',
          '^lib/index\\.ts$',
        ],
      },
      to: { path: layers('observability') },
    },
    {
      name: 'nobody-imports-integrations',
      comment: 'Each has a peer that only those install who use it.',
      severity: 'error',
      from: { path: '^lib/', pathNot: layers('opentelemetry', 'terminus') },
      to: { path: [layers('opentelemetry', 'terminus'), packages(['@opentelemetry', '@nestjs/terminus'])] },
    },
    {
      name: 'opentelemetry-listens-to-the-engine',
      severity: 'error',
      from: { path: layers('opentelemetry') },
      to: {
        pathNot: [
          layers('errors', 'load-package', 'observability', 'opentelemetry', 'options'),
          '^lib/core/engine/lock\\.(telemetry|events)\\.ts$',
          packages(['@opentelemetry/api']),
        ],
        dependencyTypesNot: ['core'],
      },
    },
    {
      name: 'nest-only-at-the-surface',
      severity: 'error',
      from: {
        path: '^lib/',
        pathNot: [
          '^lib/[^/]+\\.ts$',
          layers(
            'decorators',
            'interceptors',
            'jobs',
            'leaders',
            'idempotency',
            'inspector',
            'nestjs-idempotency',
            'nestjs-locks',
            'observability',
            'terminus',
            'module',
          ),
        ],
      },
      to: { path: nest },
    },
    {
      name: 'no-circular',
      comment: 'Types may refer to one another: nothing of that is left at run time.',
      severity: 'error',
      from: {},
      to: { circular: true, viaOnly: { dependencyTypesNot: ['type-only'] } },
    },
    { name: 'no-unresolvable', severity: 'error', from: {}, to: { couldNotResolve: true } },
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
    // A type-only import crosses a layer too: it would end up in the declarations.
    tsPreCompilationDeps: true,
    tsConfig: { fileName: 'tsconfig.json' },
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'require', 'node', 'default', 'types'],
    },
  },
};
