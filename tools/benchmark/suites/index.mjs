const SERVERS_WITH_PERMITS = ['redis', 'postgres', 'mysql', 'etcd', 'zookeeper'];

/** A network as in one data centre, which the page shows first, and none. */
const NEAR = [1, 0];
/** Under contention, a long round trip shows more than none does. */
const FAR = [1, 20];

/**
 * The suites, in the order in which they run: the `servers` that each needs, the `roundTrips` in ms for which it
 * repeats, and whether it runs only `onRequest`. All others have a section in docs/performance.md.
 */
export const SUITES = {
  // An application has one connection, so each further round trip would need another process and its warm-up.
  nest: { servers: ['redis'], roundTrips: [1] },
  redis: { servers: ['redis'], roundTrips: NEAR },
  'hot-key': { servers: ['redis'], roundTrips: NEAR },
  stores: { servers: ['redlock', 'postgres', 'mysql', 'mongodb', 'etcd', 'zookeeper'], roundTrips: NEAR },
  permits: { servers: SERVERS_WITH_PERMITS, roundTrips: FAR },
  overload: { servers: SERVERS_WITH_PERMITS, roundTrips: FAR },
  'several-keys': { servers: ['redis'], roundTrips: NEAR },
  readers: { servers: ['redis'], roundTrips: NEAR },
  transactions: { servers: ['postgres', 'mysql'], roundTrips: NEAR },
  // These come last, because they leave data in Redis that expires during the next minutes.
  'idempotent-routes': { servers: ['redis'], roundTrips: [1] },
  'idempotent-methods': { servers: ['redis'], roundTrips: NEAR },
  jobs: { servers: ['redis'], roundTrips: NEAR },
  // Selected by --against.
  against: { servers: ['redis'], roundTrips: [0], onRequest: true },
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
