import { mysqld } from './mysqld.mjs';
import { SERVERS } from './servers.mjs';
import { STORES } from './stores.mjs';

const SPECS = 'test/integration/stores';
/** The store that the contract's documentation shows. */
const SHOWN = 'test/integration/conformance/key-value-store.spec.ts';

/** What takes minutes and therefore runs separately: chaos by seed, clusters of servers that fail over, leaks over many keys. */
const LONG = [
  'test/faults/cron.spec.ts',
  'test/faults/disconnects.spec.ts',
  'test/faults/etcd-cluster.spec.ts',
  'test/faults/leaks.spec.ts',
  'test/faults/redis-chaos.spec.ts',
  'test/faults/redis-cluster.spec.ts',
  'test/faults/redis-failover.spec.ts',
  'test/faults/sqlite-chaos.spec.ts',
  'test/faults/zookeeper-cluster.spec.ts',
  'test/faults/zookeeper-leaks.spec.ts',
  'test/integration/stores/redis-cluster.moves.spec.ts',
];

const DEMO = 'test/faults/demo.spec.ts';

/** What takes long because it waits: it runs beside other tests. */
const WAITING = [
  'test/faults/idempotency.spec.ts',
  'test/faults/jobs.spec.ts',
  'test/faults/leaders.spec.ts',
  'test/faults/permits.spec.ts',
  'test/faults/pitfalls.spec.ts',
  'test/integration/idempotency/crashes.spec.ts',
  'test/integration/stores/redis-sentinel.behaviour.spec.ts',
  'test/integration/stores/redis.faults.spec.ts',
  'test/integration/stores/redis.wake-ups.spec.ts',
  'test/integration/stores/silent.servers.spec.ts',
  'test/integration/stores/sqlite.processes.spec.ts',
];

/** Examples for those who come from another library, which the benchmarks install. */
const MIGRATING = 'test/integration/docs/migrating.spec.ts';

const variantsOf = (kind) => Object.values(STORES).flatMap(({ variants }) => variants[kind] ?? []);

/** One Jest project for each variant of a store, so that they run side by side. */
function conformance(names, groups) {
  return names.map((name) => {
    const [store, variant] = name.split(':');
    return {
      displayName: name,
      testMatch: [`<rootDir>/${SPECS}/${store}.spec.ts`],
      globals: { CONFORMANCE_GROUPS: groups, ...(variant === undefined ? {} : { STORE_VARIANT: variant }) },
    };
  });
}

/** The demo, with its locks in one store. */
const demos = (stores) =>
  stores.map((store) => ({ ...specs(`demo ${store}`, [DEMO]), globals: { STORE_VARIANT: store } }));

const specs = (name, paths, without = []) => ({
  displayName: name,
  testMatch: paths.map((path) => `<rootDir>/${path}`),
  testPathIgnorePatterns: without.map((path) => `<rootDir>/${path}$`),
});

const shown = (groups) => ({ ...specs('key-value store', [SHOWN]), globals: { CONFORMANCE_GROUPS: groups } });

const isMysql = (variant) => variant.startsWith('mysql:');

/** What all other projects do on MariaDB, and for each mode the engine's groups too. */
const ON_MYSQL = [
  ...conformance(variantsOf('further').filter(isMysql), 'all'),
  specs('behaviour', [
    `${SPECS}/mysql.*.spec.ts`,
    'test/integration/transaction/{mysql.*,mysql,processes}.spec.ts',
    'test/integration/{docs/sql,fencing/fencing,idempotency/records,pools/pools}.spec.ts',
  ]),
].map((project) => ({
  ...project,
  displayName: `${project.displayName} on MySQL`,
  globals: { ...project.globals, MYSQLD: mysqld },
}));

/** `npm test`: every store and mode in minutes. All of these run side by side. */
export const QUICK = [
  specs('unit', ['test/unit/**/*.spec.ts']),
  specs('simulation', ['test/simulation/**/*.spec.ts']),
  specs('e2e', ['test/e2e/**/*.spec.ts']),
  // The conformance suite of each store follows below.
  specs(
    'integration',
    ['test/integration/**/*.spec.ts'],
    [`${SPECS}/[a-z-]+\\.spec\\.ts`, SHOWN, MIGRATING, ...LONG, ...WAITING],
  ),
  shown('store'),
  specs('faults', ['test/faults/**/*.spec.ts'], [...LONG, ...WAITING, DEMO]),
  ...conformance(variantsOf('base'), 'all'),
  ...conformance(variantsOf('further'), 'store'),
];

/** What `npm run test:all` adds: the groups that {@link QUICK} leaves out. */
export const FULL_CONFORMANCE = [
  ...conformance(
    variantsOf('further').filter((name) => !isMysql(name)),
    'engine',
  ),
  shown('engine'),
  specs('waiting', [...WAITING, MIGRATING]),
  ...ON_MYSQL,
  ...demos(['sqlite', ...Object.keys(SERVERS)]),
];

/** One after the other: pages that are driven and looked at in Chromium. */
export const ALONE = [specs('browser', ['test/browser/**/*.spec.ts'])];

/** These keep several servers and processes busy: no more than two at once. */
export const LONG_FAULTS = [specs('faults', LONG)];
