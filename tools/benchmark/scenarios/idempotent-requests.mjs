import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { PAYLOAD_KB, payloadOf } from '../support/payload.mjs';
import { request, startWorker, stopWorker } from '../support/worker.mjs';
import { REQUESTS_PER_TURN, sendRequests, WARM_UP_REQUESTS } from './requests.mjs';

/**
 * Sends requests with new idempotency keys to a Nest application, and then repeats them. Each half is a metric: the
 * application's CPU time per request, in µs. A turn fails unless the handler runs once for each key.
 */
export async function idempotentRequests(contestant, context) {
  const worker = startWorker(new URL('requests.worker.mjs', import.meta.url));
  const url = await request(worker, 'listen', { contestant, context });

  async function turn(kB, amount = REQUESTS_PER_TURN) {
    const [prefix, body] = [randomUUID(), JSON.stringify(payloadOf(kB))];
    const metrics = {};
    for (const [step, runs] of [
      ['first call', amount],
      ['replay', 0],
    ]) {
      let lastKey = 0;
      const before = await request(worker, 'cpuTime');
      await sendRequests(url, amount, () => ({
        method: 'POST',
        path: '/orders',
        headers: { 'content-type': 'application/json', 'idempotency-key': `${prefix}-${(lastKey += 1)}` },
        body,
      }));
      metrics[`${kB} kB, ${step}`] = ((await request(worker, 'cpuTime')) - before) / amount;
      assert.equal(await request(worker, 'takeOrderCount'), runs, `${step}: the handler must run ${runs} times.`);
    }
    return metrics;
  }

  return {
    pid: worker.pid,
    async warmUp() {
      const amount = 2_000;
      for (let sent = 0; sent < WARM_UP_REQUESTS; sent += 2 * amount) await turn(PAYLOAD_KB[0], amount);
    },
    phases: PAYLOAD_KB.map((kB) => () => turn(kB)),
    stop: () => stopWorker(worker),
  };
}
