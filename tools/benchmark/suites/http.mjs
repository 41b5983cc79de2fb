import autocannon from 'autocannon';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { median } from '../support/statistics.mjs';
import { place } from '../support/placement.mjs';
import { table } from '../../shared/table.mjs';
import { figure } from '../support/figure.mjs';
import { ms, times } from '../support/format.mjs';
import { contextSwitchedOff } from '../support/rounds.mjs';

export const title = 'HTTP: requests to a handler with and without @DistributedLock, each for an order of its own';
export const oneCaller = true;

const CONNECTIONS = 50;
/** The first is that of an application without LockModule. */
const HANDLERS = ['without', 'bare', 'intercepted', 'plain', 'redis', 'memory', 'write', 'lockedWrite'];
/** What a handler is compared with, if not with `plain`. */
const WITHOUT_LOCK = { write: 'write', lockedWrite: 'write' };

export async function run({ redisUrl, postgresUrl, processors, quick }) {
  const [rounds, duration] = quick ? [2, 1] : [7, 2];
  const results = {};
  const problems = [];
  for (const platform of ['express', 'fastify']) {
    const without = shop(platform);
    const app = shop(platform, redisUrl, postgresUrl);
    // The applications keep the processor of the one that is measured.
    if (processors) place(process.pid, processors.servers);
    const [[plainUrl], [url]] = await Promise.all([once(without, 'message'), once(app, 'message')]);
    const taken = Object.fromEntries(HANDLERS.map((name) => [name, []]));
    for (let round = -1; round < rounds; round += 1) {
      for (const name of HANDLERS) {
        const target =
          name === 'without' ? { url: plainUrl, requests: [orders('plain')] } : { url, requests: [orders(name)] };
        const result = await autocannon({ ...target, connections: CONNECTIONS, duration });
        await contextSwitchedOff();
        const failed = result.non2xx + result.errors;
        if (failed > 0) problems.push(`${failed} requests to ${name} on ${platform} failed`);
        if (round >= 0) taken[name].push(result);
      }
    }
    without.kill();
    app.kill();
    if (processors) place(process.pid, processors.client);
    results[platform] = Object.fromEntries(
      HANDLERS.map((name) => [name, summarize(taken[name], taken[WITHOUT_LOCK[name] ?? 'plain'])]),
    );
  }
  return { connections: CONNECTIONS, results, problems };
}

const shop = (...options) => fork(fileURLToPath(new URL('../support/shop.process.mjs', import.meta.url)), options);

/** Nobody waits for a lock here. */
function orders(name) {
  let last = 0;
  return { method: 'GET', setupRequest: (request) => ({ ...request, path: `/${name}/${(last += 1)}` }) };
}

const rate = ({ requests, duration }) => requests.total / duration;

function summarize(rounds, plain) {
  return {
    requestsPerSecond: figure(rounds.map(rate), '/s'),
    ratio: figure(
      rounds.map((round, index) => rate(plain[index]) / rate(round)),
      '×',
    ),
    latencyMs: {
      p50: median(rounds.map(({ latency }) => latency.p50)),
      p99: median(rounds.map(({ latency }) => latency.p99)),
    },
  };
}

const LABELS = {
  without: 'no LockModule',
  plain: 'no lock',
  bare: 'bare pair, Redis',
  intercepted: '… and an empty interceptor',
  memory: '@DistributedLock, memory',
  redis: '@DistributedLock, Redis',
  write: 'writes a row, no lock',
  lockedWrite: '… with @DistributedLock, Redis',
};

export function print({ results }) {
  const rows = Object.entries(results).flatMap(([platform, handlers]) =>
    Object.entries(handlers).map(([name, { requestsPerSecond, ratio, latencyMs }]) => [
      `${platform}: ${LABELS[name]}`,
      Math.round(requestsPerSecond.median),
      times(1 / ratio.median),
      ms(latencyMs.p50),
      ms(latencyMs.p99),
    ]),
  );
  return table([`${CONNECTIONS} connections`, 'requests/s', 'of no lock', 'p50', 'p99'], rows);
}
