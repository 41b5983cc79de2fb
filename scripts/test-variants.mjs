/**
 * The tests that run at level 2, in the project `variants`, although their spec belongs to level 1. Each of them is
 * slow, and repeats or exhausts what another test of level 1 covers. A test runs in exactly one of the two projects.
 *
 * `titles` is matched against the titles of a test's groups and its own, joined with ` › `.
 */
export const VARIANTS = [
  {
    // These wait for timeouts or leases in real time. The memory store runs the second line at level 1 too.
    specs: ['etcd', 'mongodb', 'mysql', 'postgres', 'redis', 'redlock', 'sqlite', 'zookeeper'].map(
      (store) => `contract/${store}`,
    ),
    titles: [
      /› (outages|outages through the engine|unknown outcomes|refused connections|settings of the client) ›/,
      /› (holds through the engine|validUntil|transfers|shared leases|leases of several holders) ›/,
    ],
  },
  {
    // Express remains, and `http.spec.ts` runs on each adapter.
    specs: [
      'e2e/decorator.metadata',
      'e2e/exception-filters',
      'e2e/graphql',
      'e2e/http.discarded-bodies',
      'e2e/http.disconnects',
      'e2e/http.errors',
      'e2e/http.manual-responses',
      'e2e/http.missing-keys',
      'e2e/hung-holders',
      'e2e/idempotency.differential',
      'e2e/idempotency.events',
      'e2e/idempotency.input',
      'e2e/idempotency.routes',
      'e2e/inspector',
      'e2e/interceptors',
      'e2e/key-limits',
    ],
    titles: [/(Fastify|Fastify with HTTP\/2|platform-node) ›/],
  },
  { specs: ['e2e/key-limits'], titles: [/retains no memory of long keys at \/(idempotent|scope)/] },
  { specs: ['e2e/lock-coverage'], titles: [/never loses an update that a transaction interceptor commits/] },
  { specs: ['e2e/jobs'], titles: [/for 200 tenants/] },
  { specs: ['e2e/idempotency'], titles: [/after an outage, whenever that ends/] },
  { specs: ['simulation/simulation'], titles: [/of the (?!locks)\w+ workload/, /replays a seed exactly/] },
];
