import autocannon from 'autocannon';
import { request, startWorker, stopWorker } from '../support/worker.mjs';

export const CONNECTIONS = 32;
export const REQUESTS_PER_TURN = 15 * CONNECTIONS;
/** For all routes together. They share most of their code, whose CPU time settles after about 25,000 requests. */
export const WARM_UP_REQUESTS = 28_000;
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

    const send = (route, amount) => sendRequests(url, amount, () => ({ path: `/${route}/${(lastOrder += 1)}` }));

    async function turn(route) {
      const before = await request(worker, 'cpuTime');
      await send(route, REQUESTS_PER_TURN);
      return { [route]: ((await request(worker, 'cpuTime')) - before) / REQUESTS_PER_TURN };
    }

    async function warmUp() {
      // The routes alternate, so that V8 compiles their shared code for all of them.
      const amount = 2_000;
      for (let sent = 0; sent < WARM_UP_REQUESTS; sent += amount * routes.length) {
        for (const route of routes) await send(route, amount);
      }
    }

    return {
      pid: worker.pid,
      warmUp,
      phases: routes.map((route) => () => turn(route)),
      stop: () => stopWorker(worker),
    };
  };

/** @param nextRequest returns the `path` of a request, and whatever else differs from a plain GET */
export async function sendRequests(url, amount, nextRequest) {
  const { non2xx, errors } = await autocannon({
    url,
    amount,
    connections: CONNECTIONS,
    requests: [{ setupRequest: (template) => ({ ...template, ...nextRequest() }) }],
    sampleInt: SAMPLE_INTERVAL_MS,
    skipAggregateResult: true,
  });
  if (non2xx + errors > 0) throw new Error(`${non2xx + errors} requests failed`);
}
