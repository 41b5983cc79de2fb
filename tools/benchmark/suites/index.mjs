const SERVERS_WITH_PERMITS = ['redis', 'postgres', 'mysql', 'etcd', 'zookeeper'];

/**
 * The suites, in the order in which they run: the `servers` that each needs, the `roundTrips` in ms for which it
 * repeats, and whether it runs only `onRequest`. All others have a section in docs/performance.md.
 */
export const SUITES = {
  nest: { servers: ['redis'] },
  redis: { servers: ['redis'] },
  'hot-key': { servers: ['redis'], roundTrips: [0, 2] },
  stores: { servers: ['redlock', 'postgres', 'mysql', 'mongodb', 'etcd', 'zookeeper'] },
  permits: { servers: SERVERS_WITH_PERMITS, roundTrips: [0, 20] },
  overload: { servers: SERVERS_WITH_PERMITS, roundTrips: [20] },
  'several-keys': { servers: ['redis'] },
  readers: { servers: ['redis'] },
  transactions: { servers: ['postgres', 'mysql'] },
  // These come last, because they leave data in Redis that expires during the next minutes.
  'idempotent-routes': { servers: ['redis'] },
  'idempotent-methods': { servers: ['redis'] },
  jobs: { servers: ['redis'] },
  // Selected by --against.
  against: { servers: ['redis'], onRequest: true },
  // The source of the table in docs/safety.md.
  'redis-failover': { servers: ['redis'], onRequest: true },
  // Run by test/faults/locks/leaks.redis.spec.ts.
  leaks: { servers: ['redis'], onRequest: true },
};

export const DEFAULT_SUITES = Object.keys(SUITES).filter((name) => !SUITES[name].onRequest);

/**
 * Imports a suite. It exports:
 *
 * - `title`
 * - `run(context)`, which resolves to a JSON result. Its `problems`, if any, fail the run.
 * - `print(result, render)`, where `render(head, rows)` formats a table
 * - optionally `chart(result)`, for the page
 */
export const loadSuite = (name) => import(`./${name}.mjs`);
