import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import {
  Controller,
  Injectable,
  Module,
  Param,
  ParseIntPipe,
  Post,
  Req,
  UseGuards,
  type INestApplication,
  type ModuleMetadata,
  type Type,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Redis } from 'ioredis';
import type { IncomingMessage } from 'node:http';
import { setTimeout } from 'node:timers/promises';
import request from 'supertest';
import {
  DistributedLock,
  isLockError,
  lockKey,
  LockModule,
  LockService,
  LockUnavailableError,
} from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { testLocks } from '../../../lib/testing/index.js';
import { TestServices } from '../../support/test-services.js';
import { exampleWith, runnable } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';

class Catalog {}
class Carts {}
class Mailer {}
class SmsGateway {}
const NEST = { Controller, Injectable, Module, Param, ParseIntPipe, Post, Req, UseGuards };
const DEPENDENCIES = { Redis, Catalog, Carts, Mailer, SmsGateway };
const SCOPE = { ...NEST, ...DEPENDENCIES, DistributedLock, isLockError, lockKey, LockModule, LockService, redisStore };

let server: RedisServer;
let redis: Redis;
const apps: INestApplication[] = [];

beforeAll(async () => {
  server = await RedisServer.start();
  redis = new Redis(server.url);
});
afterEach(async () => {
  await Promise.all(apps.splice(0).map((app) => app.close()));
  await redis.flushall();
});
afterAll(async () => {
  redis.disconnect();
  await server.stop();
});

/** Returns the class of that name from the page. */
async function classNamed(name: string): Promise<Type> {
  const example = exampleWith(`class ${name} `, 'docs/guides/recipes.md');
  return (await (runnable(example, SCOPE) as () => Promise<Record<string, Type>>)())[name]!;
}

/** The long timeouts keep a busy machine from failing a call. */
const onRedis = () =>
  LockModule.forRoot({ store: redisStore({ url: server.url, commandTimeout: '20s' }), wait: '30s' });

const compile = (metadata: ModuleMetadata) => Test.createTestingModule(metadata).setLogger(silent).compile();

/** Starts applications with the class of that name from the page, and a mock of its dependency. */
async function start(name: string, provide: Type, useValue: object, instances = 2): Promise<Type> {
  const recipe = await classNamed(name);
  const isController = name.endsWith('Controller');
  while (apps.length < instances) {
    const module = await compile({
      imports: [onRedis()],
      controllers: isController ? [recipe] : [],
      providers: [{ provide, useValue }, { provide: Redis, useValue: redis }, ...(isController ? [] : [recipe])],
    });
    const app = module.createNestApplication();
    app.use((request: IncomingMessage, _response: unknown, next: () => void) => {
      const id = Number(request.headers['x-user']);
      Object.assign(request, { user: { id, tenantId: `tenant-${id}` } });
      next();
    });
    apps.push(app);
    await app.listen(0, '127.0.0.1');
  }
  return recipe;
}

const OWNER = 7;
const STRANGER = 8;

/** Sends a request as an authenticated user. */
const post = (instance: number, path: string, user = OWNER) =>
  request(apps[instance]!.getHttpServer()).post(path).set('x-user', String(user));

function gate() {
  let open!: () => void;
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { open, opened };
}

it('the transfer recipe holds both keys, and opposite transfers do not deadlock', async () => {
  const recipe = await start('TransferService', Carts, {});
  const services = apps.map((app) => app.get<{ transfer(...args: unknown[]): Promise<void> }>(recipe));
  const keys: string[] = [];
  for (const app of apps) app.get(LockService).on('acquired', ({ key }) => void keys.push(key));
  await services[0]!.transfer('2', '1', 10);
  expect(keys.sort()).toEqual(['account:1', 'account:2']);

  const opposite = () => [services[0]!.transfer('1', '2', 10), services[1]!.transfer('2', '1', 10)];
  await Promise.all(Array.from({ length: 10 }, opposite).flat());
});

it('the tenant recipe locks the same ID separately for each tenant', async () => {
  await start('InvoicesController', Carts, {}, 1);
  const keys: string[] = [];
  apps[0]!.get(LockService).on('acquired', ({ key }) => void keys.push(key));
  for (const user of [OWNER, STRANGER]) await post(0, '/invoices/1/send', user).expect(201);
  expect(keys).toEqual(['invoice:tenant-7:1', 'invoice:tenant-8:1']);
});

it('the rate limit starts five calls a second across three instances', async () => {
  const { open, opened } = gate();
  const starts: number[] = [];
  const send = () => {
    if (starts.push(performance.now()) === 5) open();
    return opened;
  };
  const recipe = await start('SmsService', SmsGateway, { send }, 3);
  const startedAt = performance.now();
  await Promise.all(Array.from({ length: 11 }, (_, index) => apps[index % 3]!.get(recipe).send('hello')));
  // Timers can fire slightly early.
  expect(starts[5]! - startedAt).toBeGreaterThan(990);
  expect(starts[10]! - startedAt).toBeGreaterThan(1_980);
});

it('a shutdown fails no call that the rate limit would have served', async () => {
  const SmsService = await classNamed('SmsService');

  /** Starts a burst of calls in virtual time, and returns how many of them succeed. */
  async function served(shutsDown: boolean): Promise<number> {
    const app = await compile({
      imports: [LockModule.forRoot({ store: memoryStore() })],
      providers: [SmsService, { provide: SmsGateway, useValue: { send: async () => undefined } }],
    });
    await app.init();
    const calls = Promise.allSettled(Array.from({ length: 200 }, () => app.get(SmsService).send('hello')));
    const closing = shutsDown ? app.close() : calls.then(() => app.close());
    await jest.advanceTimersByTimeAsync(60_000);
    await closing;
    return (await calls).filter(({ status }) => status === 'fulfilled').length;
  }

  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate'] });
  try {
    const usually = await served(false);
    expect(usually).toBeGreaterThanOrEqual(25);
    expect(await served(true)).toBe(usually);
  } finally {
    jest.useRealTimers();
  }
});

describe('the optional lock', () => {
  const services = new TestServices();
  afterEach(() => services.close());

  function loadRecipe() {
    const example = exampleWith('function withOptionalLock', 'docs/guides/recipes.md');
    const code = `${example.code.replace("'2s'", '0')}return withOptionalLock;`;
    type Recipe = (locks: LockService, key: string, work: () => Promise<unknown>) => Promise<unknown>;
    return (runnable({ ...example, code }, SCOPE) as () => Promise<Recipe>)();
  }

  async function optionalLock() {
    const recipe = await loadRecipe();
    const store = testLocks();
    const locks = services.start(store);
    return { store, locks, run: (work: () => Promise<unknown>) => recipe(locks, 'fill', work) };
  }

  it('is held during the work, and refuses a second call', async () => {
    const { run, locks } = await optionalLock();
    await expect(run(() => run(async () => 'second'))).rejects.toThrow();
    expect(await locks.inspect('fill')).toBeUndefined();
  });

  it('runs the work when the store is down', async () => {
    const { run, store } = await optionalLock();
    store.unavailable();
    expect(await run(async () => 'filled')).toBe('filled');
  });

  it('does not repeat work that fails with the same error', async () => {
    const { run } = await optionalLock();
    const work = jest.fn(() => Promise.reject(new LockUnavailableError('an inner lock has failed')));
    await expect(run(work)).rejects.toBeInstanceOf(LockUnavailableError);
    expect(work).toHaveBeenCalledTimes(1);
  });

  it('finishes its work before a shutdown destroys the providers', async () => {
    const steps: string[] = [];
    const app = await compile({
      imports: [onRedis()],
      providers: [{ provide: Catalog, useValue: { onModuleDestroy: () => steps.push('destroyed') } }],
    });
    await app.init();
    const recipe = await loadRecipe();
    let closing: Promise<void> | undefined;
    await recipe(app.get(LockService), 'fill', async () => {
      closing = app.close();
      await setTimeout(100);
      steps.push('finished');
    });
    await closing;
    expect(steps).toEqual(['finished', 'destroyed']);
  });
});

describe('the cache recipe', () => {
  /** Starts ten calls on each instance, and returns once one is loading and the others wait for the lock. */
  async function stampede(load: () => Promise<string>) {
    const recipe = await start('ProductService', Catalog, { load });
    const services = apps.map((app) => app.get<{ describe(sku: string): Promise<string> }>(recipe));
    const calls = services.flatMap((service) => Array.from({ length: 10 }, () => service.describe('tea')));
    const results = Promise.all(calls.map((call) => call.catch((error: unknown) => (error as Error).message)));
    await until(async () => {
      const seen = await Promise.all(apps.map((app) => app.get(LockService).inspect('fill:product:tea')));
      return seen.reduce((sum, each) => sum + (each?.localWaiters ?? 0), 0) === 19;
    });
    return { results };
  }

  it('loads a missing entry once for all callers', async () => {
    const { open, opened } = gate();
    const load = jest.fn(() => opened.then(() => 'green tea'));
    const { results } = await stampede(load);
    open();
    expect(await results).toEqual(Array(20).fill('green tea'));
    expect(load).toHaveBeenCalledTimes(1);
  });

  it('lets the next waiter load the entry after a failure', async () => {
    const { open, opened } = gate();
    const load = jest.fn(async () => 'green tea');
    load.mockImplementationOnce(() => opened.then(() => Promise.reject(new Error('database down'))));
    const { results } = await stampede(load);
    open();
    expect((await results).sort()).toEqual(['database down', ...Array(19).fill('green tea')]);
    expect(load).toHaveBeenCalledTimes(2);
  });
});

describe('the double-submit recipe', () => {
  const belongsTo = async (_cartId: number, userId: number) => userId === OWNER;

  it('rejects a duplicate while the first request runs', async () => {
    const { open, opened } = gate();
    const charge = jest.fn(() => opened);
    await start('CheckoutController', Carts, { belongsTo, charge });
    const first = post(0, '/carts/7/checkout').then(({ status }) => status);
    await until(() => charge.mock.calls.length === 1);
    await post(0, '/carts/7/checkout').expect(423);
    await post(1, '/carts/7/checkout').expect(423);
    open();
    expect(await first).toBe(201);
    expect(charge).toHaveBeenCalledTimes(1);
  });

  it('rejects a duplicate right after the first request, but not another cart', async () => {
    const charge = jest.fn();
    await start('CheckoutController', Carts, { belongsTo, charge });
    await post(0, '/carts/7/checkout').expect(201);
    await post(1, '/carts/7/checkout').expect(423);
    await post(1, '/carts/007/checkout').expect(423);
    await post(1, '/carts/8/checkout').expect(201);
    expect(charge.mock.calls).toEqual([[7], [8]]);
  });

  it("does not let a stranger block the owner's cart", async () => {
    await start('CheckoutController', Carts, { belongsTo, charge: jest.fn() });
    await post(0, '/carts/7/checkout', STRANGER).expect(403);
    await post(1, '/carts/7/checkout').expect(201);
  });
});

describe('the cool-down recipe', () => {
  it('sends the rest of the cool-down in Retry-After, from every instance', async () => {
    const sendCode = jest.fn();
    await start('VerificationController', Mailer, { sendCode });
    const startedAt = performance.now();
    await post(0, '/account/verification-code').expect(201);
    // The response does not wait until the lease has been extended from the ttl of 30 s to minHold.
    await until(async () => (await redis.pttl('{lock::verification-code:7}')) > 30_000);

    for (const instance of [0, 1]) {
      const { headers } = await post(instance, '/account/verification-code').expect(423);
      const elapsed = (performance.now() - startedAt) / 1000;
      expect(Number(headers['retry-after'])).toBeGreaterThanOrEqual(60 - elapsed);
      expect(Number(headers['retry-after'])).toBeLessThanOrEqual(60);
    }
    await post(1, '/account/verification-code', STRANGER).expect(201);
    expect(sendCode.mock.calls).toEqual([[7], [8]]);
  });

  it('also applies after the method has thrown', async () => {
    await start('VerificationController', Mailer, { sendCode: () => Promise.reject(new Error('mail server down')) });
    await post(0, '/account/verification-code').expect(500);
    await post(1, '/account/verification-code').expect(423);
  });
});
