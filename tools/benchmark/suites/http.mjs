import autocannon from 'autocannon';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { median } from '../support/statistics.mjs';
import { place } from '../support/placement.mjs';
import { table } from '../../shared/table.mjs';
import { figure } from '../support/figure.mjs';
import { ms, times } from '../support/format.mjs';
import { atLeast } from '../support/target.mjs';

export const title = 'HTTP: routes with and without a lock, compared with an application that has no LockModule';
export const oneCaller = true;

const CONNECTIONS = 50;
const WARM_UP_ROUNDS = 2;
/** autocannon stops only when it takes a sample, by default once a second. */
const SAMPLE_INTERVAL_MS = 20;
/** Locked requests per second beside a measured route. Few, so that their own work does not count. */
const BACKGROUND_RATE = 20;

/**
 * Each application is a process of its own, because before Node 24 the first use of an AsyncLocalStorage slows every
 * later promise. `without` has no LockModule, `idle` has it but never locks, and `locking` takes locks.
 */
const APPLICATIONS = ['without', 'idle', 'locking'];

const CASES = {
  without: { label: 'no LockModule', app: 'without', route: 'plain' },
  plain: { label: 'no lock', app: 'idle', route: 'plain', target: 0.95 },
  besideLocks: { label: 'no lock, while other routes lock', app: 'locking', route: 'plain', background: 'redis' },
  bare: { label: 'bare pair, Redis, no LockModule', app: 'without', route: 'bare' },
  redis: { label: '@DistributedLock, Redis', app: 'locking', route: 'redis' },
  memory: { label: '@DistributedLock, memory', app: 'locking', route: 'memory' },
  write: { label: 'writes a row, no LockModule', app: 'without', route: 'write', baseline: 'write' },
  lockedWrite: { label: 'writes a row, @DistributedLock, Redis', app: 'locking', route: 'write', baseline: 'write' },
};

export async function run({ redisUrl, postgresUrl, processors, quick }) {
  const [rounds, duration] = quick ? [1, 0.25] : [7, 0.4];
  const results = {};
  const problems = [];
  for (const platform of ['express', 'fastify']) {
    const starting = APPLICATIONS.map(async (name) => [name, await start(platform, name, redisUrl, postgresUrl)]);
    // The applications keep the CPU of the process that is measured.
    if (processors) place(process.pid, processors.servers);
    const apps = Object.fromEntries(await Promise.all(starting));
    const taken = Object.fromEntries(Object.keys(CASES).map((name) => [name, []]));
    for (let round = -WARM_UP_ROUNDS; round < rounds; round += 1) {
      for (const [name, { app, route, background }] of Object.entries(CASES)) {
        const result = await measure(apps[app], { route, background, duration });
        if (result.failed > 0) problems.push(`${result.failed} requests of ${name} on ${platform} failed`);
        if (round >= 0) taken[name].push(result);
      }
    }
    for (const { child } of Object.values(apps)) child.kill();
    if (processors) place(process.pid, processors.client);
    results[platform] = Object.fromEntries(
      Object.entries(CASES).map(([name, { baseline = 'without' }]) => [name, summarize(taken[name], taken[baseline])]),
    );
  }
  return { connections: CONNECTIONS, results, problems };
}

async function start(...args) {
  const child = fork(fileURLToPath(new URL('../support/shop.process.mjs', import.meta.url)), args);
  const [url] = await once(child, 'message');
  return { child, url };
}

/** Returns the CPU time that an application has used, in microseconds. */
async function cpuTime({ child }) {
  child.send('cpu');
  const [{ user, system }] = await once(child, 'message');
  return user + system;
}

async function measure(app, { route, background, duration }) {
  const load = (name, options) =>
    autocannon({ url: app.url, requests: [orders(name)], duration, sampleInt: SAMPLE_INTERVAL_MS, ...options });
  const before = await cpuTime(app);
  // A turn is shorter than a second, and autocannon sends the requests of each second at its start.
  const loads = await Promise.all([
    load(route, { connections: CONNECTIONS }),
    ...(background ? [load(background, { connections: 1, overallRate: Math.ceil(BACKGROUND_RATE * duration) })] : []),
  ]);
  const [{ requests, latency, duration: seconds }] = loads;
  return {
    rate: requests.total / seconds,
    cpu: ((await cpuTime(app)) - before) / requests.total,
    latency,
    failed: loads.reduce((sum, { non2xx, errors }) => sum + non2xx + errors, 0),
  };
}

/** Each request is for another order, so none waits for a lock. */
function orders(route) {
  let last = 0;
  return { method: 'GET', setupRequest: (request) => ({ ...request, path: `/${route}/${(last += 1)}` }) };
}

function summarize(rounds, baseline) {
  const over = (value, unit) => figure(rounds.map(value), unit);
  return {
    requestsPerSecond: over(({ rate }) => rate, '/s'),
    ratio: over(({ rate }, index) => baseline[index].rate / rate, '×'),
    cpuPerRequest: over(({ cpu }) => cpu, 'µs'),
    latencyMs: {
      p50: median(rounds.map(({ latency }) => latency.p50)),
      p99: median(rounds.map(({ latency }) => latency.p99)),
    },
  };
}

export function print({ results }, render = table) {
  const rows = Object.entries(results).flatMap(([platform, cases]) =>
    Object.entries(cases).map(([name, { requestsPerSecond, ratio, cpuPerRequest, latencyMs }]) => [
      `${platform}: ${CASES[name].label}`,
      Math.round(requestsPerSecond.median),
      times(1 / ratio.median),
      CASES[name].target ? atLeast(CASES[name].target, 1 / ratio.median) : '',
      `${Math.round(cpuPerRequest.median)} µs`,
      ms(latencyMs.p50),
      ms(latencyMs.p99),
    ]),
  );
  return render(
    [`${CONNECTIONS} connections`, 'requests/s', 'of no LockModule', 'target', 'CPU/request', 'p50', 'p99'],
    rows,
  );
}

export function chart({ results }) {
  const bars = Object.entries(results).flatMap(([platform, cases]) =>
    Object.entries(cases).map(([name, { ratio }]) => ({
      name: `${platform}, ${CASES[name].label}`,
      value: 1 / ratio.median,
      label: times(1 / ratio.median),
      kind: CASES[name].app === 'without' ? 'base' : 'ours',
    })),
  );
  return { title: 'Requests per second, relative to an application without LockModule (more is better)', bars };
}
