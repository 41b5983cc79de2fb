import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { metricOf } from '../support/comparison.mjs';
import { PAYLOAD_KB, payloadOf } from '../support/payload.mjs';
import { request } from '../support/worker.mjs';
import { sendRequests, startApplications, TURNS, warmUp } from './applications.mjs';

/**
 * Sends requests with new idempotency keys to a Nest application, and then repeats them. Each half has the measures of
 * `TURNS`. A turn fails unless the handler runs once for each key.
 */
export async function idempotentRequests(contestant, context) {
  const { applications, pids, stop } = await startApplications(contestant, context);

  async function turn(application, kB, measure, load = TURNS[measure]) {
    const [prefix, body] = [randomUUID(), JSON.stringify(payloadOf(kB))];
    const metrics = {};
    for (const [step, runs] of [
      ['first call', load.amount],
      ['replay', 0],
    ]) {
      let lastKey = 0;
      const measured = await sendRequests(application, load, () => ({
        method: 'POST',
        path: '/orders',
        headers: { 'content-type': 'application/json', 'idempotency-key': `${prefix}-${(lastKey += 1)}` },
        body,
      }));
      metrics[metricOf(measure, `${kB} kB, ${step}`)] = measured[measure];
      const orderCount = await request(application.worker, 'takeOrderCount');
      assert.equal(orderCount, runs, `${step}: the handler must run ${runs} times.`);
    }
    return metrics;
  }

  return {
    pids,
    warmUp: () => warmUp(applications, 2, (application, load) => turn(application, PAYLOAD_KB[0], 'cpu', load)),
    phases: Object.keys(TURNS).flatMap((measure) =>
      PAYLOAD_KB.map((kB) => (network) => turn(applications[network], kB, measure)),
    ),
    stop,
  };
}
