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
  type Type,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Redis } from 'ioredis';
import type { IncomingMessage } from 'node:http';
import request from 'supertest';
import { DistributedLock, lockKey, LockModule, LockService } from '../../../lib/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { examples, runnable } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';

class Catalog {}
class Carts {}
class Mailer {}
const NEST = { Controller, Injectable, Module, Param, ParseIntPipe, Post, Req, UseGuards };
const SCOPE = { ...NEST, DistributedLock, lockKey, LockModule, LockService, redisStore, Redis, Catalog, Carts, Mailer };

let server: RedisServer;
let redis: Redis;
let apps: INestApplication[] = [];

beforeAll(async () => {
  server = await RedisServer.start();
  redis = new Redis(server.url);
});
afterEach(async () => {
  await Promise.all(apps.map((app) => app.close()));
  await redis.flushall();
});
afterAll(async () => {
  redis.disconnect();
  await server.stop();
});

/** Starts two applications with the class of that name from the page, and a mock of its dependency. */
async function start(name: string, provide: Type, useValue: object): Promise<Type> {
  const example = examples('ts').find(
    ({ file, code }) => file === 'docs/guides/recipes.md' && code.includes(`class ${name} `),
  )!;
  const recipe = (await (runnable(example, SCOPE) as () => Promise<Record<string, Type>>)())[name]!;
  const isController = name.endsWith('Controller');
  apps = [];
  while (apps.length < 2) {
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot({ store: redisStore({ url: server.url, commandTimeout: '20s' }) })],
      controllers: isController ? [recipe] : [],
      providers: [{ provide, useValue }, { provide: Redis, useValue: redis }, ...(isController ? [] : [recipe])],
    })
      .setLogger(silent)
      .compile();
    const app = module.createNestApplication();
    app.use((request: IncomingMessage, _response: unknown, next: () => void) => {
      Object.assign(request, { user: { id: Number(request.headers['x-user']) } });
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
