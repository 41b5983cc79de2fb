import { metricOf } from '../support/comparison.mjs';
import { sendRequests, startApplications, TURNS, warmUp } from './applications.mjs';

/** Each request is for another order, so none waits for a lock. */
let lastOrder = 0;

/**
 * Creates a scenario that sends HTTP requests to a Nest application. Its contestant is ours, murlock, or `null` for no
 * lock. Each route has the given `measures`.
 *
 * @param routes some of the routes in requests.worker.mjs
 */
export const requests = (routes, measures = Object.keys(TURNS)) =>
  async function start(contestant, context) {
    const { applications, pids, stop } = await startApplications(contestant, context);
    const send = (application, route, load) =>
      sendRequests(application, load, () => ({ path: `/${route}/${(lastOrder += 1)}` }));

    const turn = (measure, route) => async (network) => ({
      [metricOf(measure, route)]: (await send(applications[network], route, TURNS[measure]))[measure],
    });

    /** The routes alternate, so that V8 compiles their shared code for all of them. */
    async function sendToAll(application, load) {
      for (const route of routes) await send(application, route, load);
    }

    return {
      pids,
      warmUp: () => warmUp(applications, routes.length, sendToAll),
      phases: measures.flatMap((measure) => routes.map((route) => turn(measure, route))),
      stop,
    };
  };
