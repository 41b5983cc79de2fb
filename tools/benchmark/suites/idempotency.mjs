import { Idempotency } from '@node-idempotency/core';
import { RedisStorageAdapter } from '@node-idempotency/storage-adapter-redis';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { IdempotencyModule, IdempotencyService } from 'nestjs-distributed-lock/idempotency';
import { postgresRecords, postgresStore } from 'nestjs-distributed-lock/postgres';
import { redisRecords, redisStore } from 'nestjs-distributed-lock/redis';
import { table } from '../../shared/table.mjs';
import { times, us } from '../support/format.mjs';
import { locksApp } from '../support/locks-app.mjs';
import { inRounds, medians, ratiosTo } from '../support/rounds.mjs';

export const title =
  'Idempotency beside a lock, and beside @node-idempotency/core, which @node-idempotency/nestjs calls';
export const oneCaller = true;

/** A first run may take so many times what a locked call takes. */
const MOST = 1.5;
const PAYLOAD = { amount: 5, currency: 'EUR' };
const body = () => ({ paid: true });

export async function run({ redisUrl, postgresUrl, quick }) {
  const peer = await nodeIdempotency(redisUrl);
  const redis = await ours(redisStore({ url: redisUrl, prefix: 'bench' }), redisRecords({ url: redisUrl }));
  const postgres = await ours(postgresStore({ connection: postgresUrl }), postgresRecords({ connection: postgresUrl }));
  const results = {
    redis: await measure({ ...redis.cases, ...peer.cases }, quick),
    postgres: await measure(postgres.cases, quick),
  };
  await Promise.all([peer, redis, postgres].map(({ close }) => close()));
  const problems = Object.entries(results).flatMap(([name, { ratios }]) =>
    !quick && ratios.first > MOST ? [`${name}: a first run takes ${times(ratios.first)} of a locked call`] : [],
  );
  return { results, problems };
}

async function measure(cases, quick) {
  let key = 0;
  const each = (call) => async (calls) => {
    for (let made = 0; made < calls; made += 1) await call((key += 1));
  };
  const measured = await inRounds(Object.fromEntries(Object.entries(cases).map(([name, call]) => [name, each(call)])), {
    rounds: quick ? 3 : 15,
    calls: quick ? 100 : 300,
  });
  return { microseconds: medians(measured), ratios: ratiosTo('locked', measured) };
}

async function ours(store, records) {
  class App {}
  Module({ imports: [IdempotencyModule.forRoot({ records, retain: '1m' })] })(App);
  const app = await NestFactory.createApplicationContext(App, { logger: ['error', 'warn'] });
  const { locks, close } = await locksApp(store);
  const idempotency = app.get(IdempotencyService);
  const run = (key) => idempotency.run(`order:${key}`, { fingerprint: PAYLOAD }, body);
  const before = `${process.pid}:${Date.now()}`;
  return {
    cases: {
      locked: (id) => locks.withLock(`order:${id}`, body),
      first: (id) => run(`${before}:${id}`),
      repeated: () => run('repeated'),
    },
    close: () => Promise.all([app.close(), close()]),
  };
}

/** As its interceptor for Nest calls it, which takes Nest 9 and 10 alone. */
async function nodeIdempotency(url) {
  const storage = new RedisStorageAdapter({ url });
  await storage.connect();
  const idempotency = new Idempotency(storage, { cacheTTLMS: 60_000 });
  const run = async (key) => {
    const request = { method: 'POST', path: '/orders', headers: { 'idempotency-key': key }, body: PAYLOAD };
    const found = await idempotency.onRequest(request);
    if (found) return found.body;
    const result = body();
    await idempotency.onResponse(request, { body: result });
    return result;
  };
  const before = `${process.pid}:${Date.now()}`;
  return {
    cases: { peerFirst: (id) => run(`${before}:${id}`), peerRepeated: () => run('repeated') },
    close: () => storage.disconnect(),
  };
}

const LABELS = {
  locked: 'a locked call',
  first: 'a first run, whose result is stored',
  repeated: 'a repeated call, which gets that result',
  peerFirst: 'a first run by @node-idempotency/core',
  peerRepeated: 'a repeated call by @node-idempotency/core',
};

export function print({ results }) {
  return Object.entries(results)
    .map(([name, { microseconds, ratios }]) => {
      const rows = Object.keys(microseconds).map((each) => [LABELS[each], us(microseconds[each]), times(ratios[each])]);
      return table([name, 'takes', 'to a locked call'], rows);
    })
    .join('\n\n');
}
