import autocannon from 'autocannon';
import { request, startWorker, stopWorker } from '../support/worker.mjs';

export const CONNECTIONS = 32;
const REQUESTS_PER_TURN = 15 * CONNECTIONS;
/** For each route. The routes share most of their code, whose CPU time settles after about 25,000 requests. */
const WARM_UP = { passes: 7, requests: 2_000 };
/** autocannon finishes only when it takes a sample, by default once a second. */
const SAMPLE_INTERVAL_MS = 5;

/** Each request is for another order, so none waits for a lock. */
let lastOrder = 0;

/**
 * Creates a scenario that sends HTTP requests to a Nest application. Its contestant is ours, murlock, or `null` for no
 * lock. Each route is a metric: the application's CPU time per request, in µs.
 *
 * @param routes some of the routes in requests.worker.mjs
 */
export const requests = (routes) =>
  async function start(contestant, context) {
    const worker = startWorker(new URL('requests.worker.mjs', import.meta.url));
    const url = await request(worker, 'listen', { contestant, context });

    async function turn(route) {
      const before = await request(worker, 'cpuTime');
      await sendRequests(url, route, REQUESTS_PER_TURN);
      return { [route]: ((await request(worker, 'cpuTime')) - before) / REQUESTS_PER_TURN };
    }

    async function warmUp() {
      // The routes alternate, so that V8 compiles their shared code for all of them.
      for (let pass = 0; pass < WARM_UP.passes; pass += 1) {
        for (const route of routes) await sendRequests(url, route, WARM_UP.requests);
      }
    }

    return {
      pid: worker.pid,
      warmUp,
      phases: routes.map((route) => () => turn(route)),
      stop: () => stopWorker(worker),
    };
  };

async function sendRequests(url, route, amount) {
  const { non2xx, errors } = await autocannon({
    url,
    amount,
    connections: CONNECTIONS,
    requests: [{ setupRequest: (template) => ({ ...template, path: `/${route}/${(lastOrder += 1)}` }) }],
    sampleInt: SAMPLE_INTERVAL_MS,
    skipAggregateResult: true,
  });
  if (non2xx + errors > 0) throw new Error(`${non2xx + errors} requests to /${route} failed`);
}
