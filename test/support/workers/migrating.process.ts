// Runs the migrations of docs/guides/migrating.md against the real packages, and prints as JSON what is in Redis
// meanwhile. Not in Jest, which cannot load Nest 12 from the CommonJS of these packages.
import 'reflect-metadata';
import { ConflictException, Injectable } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Redis } from 'ioredis';
import { DistributedLock, LockModule, LockService } from 'nestjs-distributed-lock';
import { redisStore } from 'nestjs-distributed-lock/redis';
import { redlockStore } from 'nestjs-distributed-lock/redlock';
import { withTestLocks } from 'nestjs-distributed-lock/testing';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { LOCK_RUNTIME } from '../../../lib/nest/runtime-ref.js';
import { exampleWith, runnable, type Example } from '../documentation.js';
import { SAMPLES } from './migrating-samples.js';

/* eslint-disable @typescript-eslint/no-explicit-any -- Half of these packages have no types, or types of another Nest. */
const load = createRequire(resolve('tools/benchmark/package.json')) as (name: string) => any;
const common = load('@nestjs/common');
const core = load('@nestjs/core');
const url = process.argv[2]!;
const redis = new Redis(url);

function sample(name: string, when: 'before' | 'after'): Example {
  return { file: `${name}, ${when}`, line: 1, language: 'ts', info: '', code: SAMPLES[name]![when] };
}

const seen: Record<string, unknown> = {};
/** What the examples do under their lock. */
const shopFor = (name: string) => ({
  charge: async () => {
    seen[name] = (await redis.keys('*')).filter((key) => !key.endsWith(':fence'));
  },
});

const application = (store: ReturnType<typeof redisStore>) =>
  NestFactory.createApplicationContext(LockModule.forRoot({ store }), { logger: ['error'] });
const app = await application(redisStore({ url }));
const locks = app.get(LockService);

/** Runs the new example: statements, members of a class, or a class. */
async function runNew(name: string): Promise<void> {
  const shop = shopFor(`${name}, new`);
  const example = sample(name, 'after');
  const made = runnable(example, { DistributedLock, Injectable }) as any;
  if (!example.code.includes('@DistributedLock')) return made.call({ locks, shop });
  const Service = made.name === 'Example' ? made : (await made()).OrderService;
  await withTestLocks(Object.assign(new Service(shop), { shop }), locks).pay('7');
}

async function runOld(name: string, scope: Record<string, unknown>): Promise<void> {
  await (runnable(sample(name, 'before'), { redis, ...scope }) as any).call({ shop: shopFor(`${name}, old`) });
}

const SET_NX = 'your own `SET NX` lock';
await runOld(SET_NX, { ConflictException });

// Both versions of redlock, and instances of our own beside them.
const Redlock5 = load('redlock-5').default;
await runOld('redlock', { Redlock: Redlock5 });
const beside = await application(redlockStore({ redlock: new Redlock5([redis]) }));
const Redlock4 = createRequire(import.meta.url)('redlock') as any;
for (const [version, take] of Object.entries({
  4: () => new Redlock4([redis]).lock('order:7', 30_000),
  5: () => new Redlock5([redis]).acquire(['order:7'], 30_000),
})) {
  const theirs: any = await take();
  const during = await beside.get(LockService).tryAcquire('order:7');
  await (theirs.release ?? theirs.unlock).call(theirs);
  const afterwards = await beside.get(LockService).tryAcquire('order:7');
  seen[`redlock ${version} excludes redlockStore`] = during === null && afterwards !== null;
  await afterwards?.release();
}
await beside.close();

await runOld('redis-semaphore', createRequire(import.meta.url)('redis-semaphore'));

const murlock = load('murlock');
const OrderService = runnable(sample('murlock', 'before'), murlock) as new () => object;
const WithBoth = runnable(exampleWith('@MurLock', 'docs/guides/migrating.md'), {
  ...murlock,
  DistributedLock,
}) as new () => object;
for (const each of [OrderService, WithBoth]) common.Injectable()(each);
// This application runs on another copy of Nest, so it cannot import LockModule. It receives what that module would
// inject.
const ref = Reflect.get(withTestLocks(new WithBoth(), locks), LOCK_RUNTIME.property) as object;
class MurLockApp {}
common.Module({
  imports: [murlock.MurLockModule.forRoot({ redisOptions: { url }, wait: 100, maxAttempts: 1, logLevel: 'error' })],
  providers: [OrderService, WithBoth, { provide: ref.constructor, useValue: ref }],
})(MurLockApp);
const murApp = await core.NestFactory.createApplicationContext(MurLockApp, { logger: ['error'] });
await Object.assign(murApp.get(OrderService), { shop: shopFor('murlock, old') }).pay('7');
await Object.assign(murApp.get(WithBoth) as any, { shop: shopFor('murlock, both') }).pay('7');
await murApp.close();

const simple = load('nestjs-simple-redis-lock');
const service = new simple.RedisLockService({ getClient: () => redis }, {});
const made: any = await (runnable(sample('nestjs-simple-redis-lock', 'before'), { ...simple, Injectable }) as any)();
await new made.OrderService(service, shopFor('nestjs-simple-redis-lock, old')).pay('7');
await service.lock('busy');
class GivesUp {
  readonly lockService = service;
  @simple.RedisLock('busy', 60_000, 1, 1)
  async pay(): Promise<void> {}
}
await new GivesUp().pay().catch(() => undefined);
await redis.ping();
seen['nestjs-simple-redis-lock keeps the lock of another call'] = (await redis.exists('lock:busy')) === 1;

for (const name of [SET_NX, 'redlock', 'redis-semaphore', 'murlock', 'nestjs-simple-redis-lock']) await runNew(name);
await app.close();
console.log(JSON.stringify(seen));
process.exit();
