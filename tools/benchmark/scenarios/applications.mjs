// What requests.mjs and idempotent-requests.mjs share.
import autocannon from 'autocannon';
import { request, startWorker, stopWorker } from '../support/worker.mjs';

const CONNECTIONS = 32;
/** The load of a turn, by what it measures: the application's CPU time per request, or the time until the response. */
export const TURNS = {
  cpu: { connections: CONNECTIONS, amount: 15 * CONNECTIONS },
  time: { connections: 1, amount: 12 },
};
export const HEADINGS = {
  time: 'time per request, one connection',
  cpu: `CPU per request, ${CONNECTIONS} connections`,
};
/** For all routes together. They share most of their code, whose CPU time settles after about 25,000 requests. */
const WARM_UP_REQUESTS = 28_000;
const MAX_WARM_UP_MS = 25_000;
const WARM_UP_TURN = { connections: CONNECTIONS, amount: 1_000 };
/** autocannon finishes only when it takes a sample, by default once a second. */
const SAMPLE_INTERVAL_MS = 5;

/** Starts a Nest application for each network. Returns them, and the `pids` and `stop()` of their runner. */
export async function startApplications(contestant, context) {
  const applications = [];
  for (const { urls } of context.networks) {
    const worker = startWorker(new URL('requests.worker.mjs', import.meta.url));
    const url = await request(worker, 'listen', { contestant, context: { ...context, ...urls } });
    applications.push({ worker, url });
  }
  return {
    applications,
    pids: applications.map(({ worker }) => worker.pid),
    stop: () => Promise.all(applications.map(({ worker }) => stopWorker(worker))),
  };
}

/** @param send `(application, load)` takes `turns` turns with that load */
export async function warmUp(applications, turns, send) {
  for (const application of applications) {
    const end = performance.now() + MAX_WARM_UP_MS;
    for (let sent = 0; sent < WARM_UP_REQUESTS && performance.now() < end; sent += turns * WARM_UP_TURN.amount)
      await send(application, WARM_UP_TURN);
  }
}

/**
 * @param nextRequest returns the `path` of a request, and whatever else differs from a plain GET
 * @returns the mean `cpu` and `time` of a request, in µs
 */
export async function sendRequests({ worker, url }, { connections, amount }, nextRequest) {
  const before = await request(worker, 'cpuTime');
  let waitedMs = 0;
  const sending = autocannon({
    url,
    amount,
    connections,
    requests: [{ setupRequest: (template) => ({ ...template, ...nextRequest() }) }],
    sampleInt: SAMPLE_INTERVAL_MS,
    skipAggregateResult: true,
  });
  sending.on('response', (_client, _status, _bytes, responseMs) => (waitedMs += responseMs));
  const { non2xx, errors } = await sending;
  if (non2xx + errors > 0) throw new Error(`${non2xx + errors} requests failed`);
  return { cpu: ((await request(worker, 'cpuTime')) - before) / amount, time: (waitedMs * 1000) / amount };
}
