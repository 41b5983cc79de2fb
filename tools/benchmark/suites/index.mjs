const WITH_PERMITS = ['redis', 'postgres', 'mysql', 'etcd', 'zookeeper'];

/**
 * The suites, in the order in which they run: the `servers` that each needs, whether it repeats for each of the
 * `roundTrips`, and whether it runs only `onRequest`. All others have a section in docs/performance.md.
 */
export const SUITES = {
  stores: { servers: [...WITH_PERMITS, 'redlock'] },
  redis: { servers: ['redis'] },
  'in-flight': { servers: ['redis', 'postgres', 'mysql'], roundTrips: true },
  'hot-key': { servers: ['redis'], roundTrips: true },
  permits: { servers: WITH_PERMITS, roundTrips: true },
  http: { servers: ['redis', 'postgres'] },
  // The source of the table in docs/stores/redis-topologies.md.
  'redis-failover': { servers: ['redis'], onRequest: true },
  // Run by test/faults/leaks.redis.spec.ts.
  leaks: { servers: ['redis'], onRequest: true },
};

export const DEFAULT_SUITES = Object.keys(SUITES).filter((name) => !SUITES[name].onRequest);

/**
 * Imports a suite. It exports:
 *
 * - `title`
 * - `run(context)`, which resolves to a JSON result. Its `problems`, if any, fail the run; a missed target does not.
 * - `print(result, render)`, where `render(head, rows)` formats a table, by default for the terminal
 * - optionally `chart(result)`, for the page
 * - optionally `oneCaller`, which gives the suite's process a CPU of its own
 */
export const loadSuite = (name) => import(`./${name}.mjs`);
