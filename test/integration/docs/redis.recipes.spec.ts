import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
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
import { elapse, until } from '../../support/time.js';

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

/** The code of the recipes that the page describes without an example. */
const FIXTURES: Readonly<Record<string, string>> = {
  InvoicesController: `
@Controller('invoices')
export class InvoicesController {
  @Post(':id/send')
  @DistributedLock('invoice:<ctx.user.tenantId>:<id>')
  async send(@Param('id', ParseIntPipe) id: number) {}
}`,
  CheckoutController: `
@Injectable()
export class CartOwnerGuard implements CanActivate {
  constructor(private readonly carts: Carts) {}

  canActivate(context: ExecutionContext) {
    const { user, params } = context.switchToHttp().getRequest();
    return this.carts.belongsTo(Number(params.cartId), user.id);
  }
}

@Controller('carts')
export class CheckoutController {
  constructor(private readonly carts: Carts) {}

  @Post(':cartId/checkout')
  @UseGuards(CartOwnerGuard)
  @DistributedLock('checkout:<cartId>', { wait: 0, minHold: '10s' })
  async checkout(@Param('cartId', ParseIntPipe) cartId: number) {
    await this.carts.charge(cartId);
  }
}`,
};

/** Returns the class of that name from the page or the fixtures. */
async function classNamed(name: string): Promise<Type> {
  const code = FIXTURES[name];
  const example =
    code === undefined
      ? exampleWith(`class ${name} `, 'docs/guides/recipes.md')
      : { file: name, line: 1, language: 'ts', info: '', code };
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
  interface Products {
    describe(sku: string): Promise<string>;
  }

  /** Resolves to the result or the error message of each call. */
  const stampede = (services: Products[], callsEach: number) =>
    Promise.all(
      services.flatMap((service) =>
        Array.from({ length: callsEach }, () =>
          service.describe('tea').catch((error: unknown) => (error as Error).message),
        ),
      ),
    );

  it('loads a missing entry once for all instances, and again as soon as it is deleted', async () => {
    const load = jest.fn(() => setTimeout(100, 'black tea')).mockImplementationOnce(() => setTimeout(100, 'green tea'));
    const recipe = await start('ProductService', Catalog, { load });
    const services = apps.map((app) => app.get<Products>(recipe));
    expect(await stampede(services, 10)).toEqual(Array(20).fill('green tea'));
    await redis.del('product:tea');
    expect(await stampede(services, 10)).toEqual(Array(20).fill('black tea'));
    expect(await redis.get('product:tea')).toBe('black tea');
    expect(load).toHaveBeenCalledTimes(2);
  });

  describe('with the default options, and a load of 7 s', () => {
    beforeEach(() => void jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate'] }));
    afterEach(() => void jest.useRealTimers());

    /** Makes 100 calls on each of three instances, in virtual time. */
    async function outcomes(load: () => Promise<string>): Promise<string[]> {
      const ProductService = await classNamed('ProductService');
      const [store, entries] = [memoryStore(), new Map<string, string>()];
      const cache = { get: async (key: string) => entries.get(key) ?? null, set: entries.set.bind(entries) };
      const providers = [ProductService, { provide: Redis, useValue: cache }, { provide: Catalog, useValue: { load } }];
      const instances = [];
      while (instances.length < 3) {
        const app = await compile({ imports: [LockModule.forRoot({ store })], providers });
        instances.push(await app.init());
      }
      const services = instances.map((app) => app.get<Products>(ProductService));
      const results = stampede(services, 100);
      await jest.advanceTimersByTimeAsync(120_000);
      await Promise.all(instances.map((app) => app.close()));
      return results;
    }

    it('gives the value to all of 300 callers', async () => {
      const load = jest.fn(() => elapse(7_000, 'green tea'));
      expect(await outcomes(load)).toEqual(Array(300).fill('green tea'));
      expect(load).toHaveBeenCalledTimes(1);
    });

    it('fails the callers of one instance with the error of its load, and lets the next instance load', async () => {
      const load = jest.fn(() => elapse(7_000, 'green tea'));
      load.mockImplementationOnce(() => elapse(7_000).then(() => Promise.reject(new Error('database down'))));
      expect(await outcomes(load)).toEqual([...Array(100).fill('database down'), ...Array(200).fill('green tea')]);
      expect(load).toHaveBeenCalledTimes(2);
    });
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
