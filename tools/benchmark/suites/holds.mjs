import { redisStore } from 'nestjs-distributed-lock/redis';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { table } from '../../shared/table.mjs';
import { locksApp } from '../support/locks-app.mjs';

export const title = 'Many locks held at once, and renewed';

const LOCKS = 10_000;
const TTL = 6_000;
/** Some renewals of each lock. */
const WATCHED = 10_000;
const AT_ONCE = 500;
/** Of the delays of the event loop, in ms. */
const LONGEST_P99 = 10;
const MOST_BYTES = 2_000;
const FEWEST_IN_ONE_BATCH = 500;

export async function run({ redisUrl }) {
  const stores = { memory: memoryStore(), redis: redisStore({ url: redisUrl, prefix: 'holds' }) };
  const results = {};
  for (const [name, store] of Object.entries(stores)) results[name] = await measure(store);
  return { results, problems: [...problemsOf(results)] };
}

async function measure(store) {
  const batches = [];
  const renew = store.renew.bind(store);
  store.renew = (requests) => {
    batches.push(requests.length);
    return renew(requests);
  };
  const { locks, close } = await locksApp(store);
  const take = (from, to) =>
    Promise.all(Array.from({ length: to - from }, (_, index) => locks.acquire(`held:${from + index}`, { ttl: TTL })));
  await Promise.all((await take(0, AT_ONCE)).map((lock) => lock.release()));
  const before = await heapUsed();
  const held = [];
  for (let from = 0; from < LOCKS; from += AT_ONCE) held.push(...(await take(from, from + AT_ONCE)));
  const bytes = ((await heapUsed()) - before) / LOCKS;
  batches.length = 0;
  const delays = monitorEventLoopDelay({ resolution: 1 });
  delays.enable();
  await sleep(WATCHED);
  delays.disable();
  const renewals = batches.reduce((sum, size) => sum + size, 0);
  const lost = held.filter((lock) => !lock.held).length;
  for (let from = 0; from < LOCKS; from += AT_ONCE)
    await Promise.all(held.slice(from, from + AT_ONCE).map((lock) => lock.release()));
  await close();
  return {
    bytes,
    renewals,
    inOneBatch: renewals / batches.length,
    delay: { p50: delays.percentile(50) / 1e6 - 1, p99: delays.percentile(99) / 1e6 - 1, max: delays.max / 1e6 - 1 },
    lost,
  };
}

async function heapUsed() {
  for (let turn = 0; turn < 3; turn += 1) {
    await sleep(20);
    globalThis.gc();
  }
  return process.memoryUsage().heapUsed;
}

function* problemsOf(results) {
  for (const [name, { bytes, inOneBatch, delay, lost }] of Object.entries(results)) {
    if (lost > 0) yield `${name}: ${lost} locks were lost`;
    if (bytes > MOST_BYTES) yield `${name}: ${Math.round(bytes)} bytes for each lock, more than ${MOST_BYTES}`;
    if (inOneBatch < FEWEST_IN_ONE_BATCH) yield `${name}: ${Math.round(inOneBatch)} renewals in one batch`;
    if (delay.p99 > LONGEST_P99) yield `${name}: the event loop was late by ${delay.p99.toFixed(1)} ms (p99)`;
  }
}

export function print({ results }) {
  const rows = Object.entries(results).map(([name, { bytes, renewals, inOneBatch, delay }]) => [
    name,
    `${Math.round(bytes)} B`,
    renewals,
    Math.round(inOneBatch),
    ...[delay.p50, delay.p99, delay.max].map((ms) => `${ms.toFixed(1)} ms`),
  ]);
  return table([`${LOCKS} locks`, 'heap, each', 'renewals', 'in one batch', 'loop delay p50', 'p99', 'max'], rows);
}
