// With ts-rest and oRPC, a handler only returns the implementation of a contract, and their interceptor runs it.
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import {
  BadRequestException,
  Controller,
  Get,
  Headers,
  Injectable,
  Req,
  Res,
  UseGuards,
  type CanActivate,
  type INestApplication,
  type ModuleMetadata,
  type Type,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { oc } from '@orpc/contract';
import { Implement } from '@orpc/nest';
import { openapi } from '@orpc/openapi';
import { implement } from '@orpc/server';
import { initContract } from '@ts-rest/core';
import { tsRestHandler, TsRestHandler } from '@ts-rest/nest';
import { buildSync } from 'esbuild';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { header, IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockService, OnOneInstance, WithoutOverlapping } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { classesOf, exampleWith } from '../../support/documentation.js';
import { ErrorLog, keysOf, lockModule, stack } from '../../support/nest/application.js';
import { listen } from '../../support/nest/platforms.js';
import { Gate, until } from '../../support/time.js';

/** What the implementation does. */
let work: () => Promise<unknown>;
let runs: number;
let app: INestApplication | undefined;
let log: ErrorLog;

beforeEach(() => {
  work = async () => undefined;
  runs = 0;
  log = new ErrorLog();
});
afterEach(async () => {
  await app?.close();
  app = undefined;
});

interface Library {
  readonly forRoute: () => MethodDecorator;
  readonly forRouter: () => MethodDecorator;
  readonly implementation: () => unknown;
}

const ts = initContract();
const tsContract = ts.router({
  pay: { method: 'GET', path: '/pay', responses: { 200: ts.type<number>() } },
  refund: { method: 'GET', path: '/refund', responses: { 200: ts.type<number>() } },
});
const tsRest: Library = {
  forRoute: () => TsRestHandler(tsContract.pay) as MethodDecorator,
  forRouter: () => TsRestHandler(tsContract) as MethodDecorator,
  implementation: () => async () => {
    const run = (runs += 1);
    await work();
    return { status: 200, body: { run } };
  },
};

const orpcContract = {
  pay: oc.meta(openapi({ method: 'GET', path: '/pay' })),
  refund: oc.meta(openapi({ method: 'GET', path: '/refund' })),
};
const orpc: Library = {
  forRoute: () => Implement(orpcContract.pay) as MethodDecorator,
  forRouter: () => Implement(orpcContract) as MethodDecorator,
  implementation: () =>
    implement(orpcContract.pay).handler(async () => {
      const run = (runs += 1);
      await work();
      return { run };
    }),
};

async function serve(controller: Type, { imports = [], providers = [] }: ModuleMetadata = {}): Promise<string> {
  const ours = [lockModule({ wait: 0 }), IdempotencyModule.forRoot({ scope: () => 'user', records: memoryRecords() })];
  const module = await Test.createTestingModule({
    imports: [...ours, ...imports],
    providers,
    controllers: [controller],
  })
    .setLogger(log)
    .compile();
  app = module.createNestApplication();
  return listen(app);
}

/** Starts an application with one handler. Decorators are listed from top to bottom. */
async function start(decorators: MethodDecorator[], result: () => unknown, imports: Type[] = []): Promise<string> {
  @Controller()
  class Orders {
    @stack(...decorators)
    async handle(): Promise<unknown> {
      return result();
    }
  }
  return serve(Orders, { imports });
}

const idempotent = (): MethodDecorator => Idempotent(header('Idempotency-Key', { scope: 'global' }));

async function get(url: string): Promise<{ status: number; body: string }> {
  const sent = request(url, { headers: { 'idempotency-key': 'k' }, agent: false }).end();
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  return { status: response.statusCode!, body: await text(response) };
}

const dropsMetadata: MethodDecorator = (_target, _name, descriptor: PropertyDescriptor) => {
  const method = descriptor.value as () => unknown;
  descriptor.value = function (this: unknown) {
    return method.call(this);
  };
};

it('@DistributedLock() is refused above a router of ts-rest, with the order that works', async () => {
  await expect(start([DistributedLock('order'), tsRest.forRouter()], () => ({}))).rejects.toThrow(
    /on Orders.handle: .*generates handlers.*Place @DistributedLock\(\) below that decorator/,
  );
});

describe.each([
  ['ts-rest', tsRest],
  ['oRPC', orpc],
])('%s', (library, { forRoute, forRouter, implementation }) => {
  const router = () => ({ pay: implementation(), refund: implementation() });

  describe('@DistributedLock()', () => {
    const lock = () => DistributedLock('order:<ctx.query.id>');

    it.each([
      ['below a router', () => [forRouter(), lock()], router],
      ['below a router and a decorator that drops metadata', () => [forRouter(), dropsMetadata, lock()], router],
      ['below one route', () => [forRoute(), lock()], implementation],
      ['above one route', () => [lock(), forRoute()], implementation],
      // Its generated handlers look the method up at each call.
      ...(library === 'oRPC' ? [['above a router', () => [lock(), forRouter()], router] as const] : []),
    ])('covers the implementation %s, without a warning', async (_name, decorators, result) => {
      const url = await start(decorators(), result);
      const gate = new Gate();
      work = () => gate.pass();
      const first = get(`${url}/pay?id=7`);
      await Promise.race([first, until(() => runs === 1)]);
      const second = await get(`${url}/pay?id=7`);
      gate.open();
      expect([(await first).status, second.status, runs]).toEqual([200, 423, 1]);
      await until(() => keysOf(app!).free('order:7'));
      expect(log.warnings.filter((warning) => warning.includes('handler'))).toEqual([]);
    });
  });

  describe.each([
    ['one route', forRoute],
    ['a router', forRouter],
  ])('on %s', (_name, theirs) => {
    it.each([
      ['@Idempotent() with a header', idempotent],
      ['@Idempotent() with a template', () => Idempotent('pay')],
      ['@WithoutOverlapping()', () => WithoutOverlapping('job')],
      ['@OnOneInstance()', () => OnOneInstance('job')],
    ])('%s is refused in any position, and sent to the service', async (_name, ours) => {
      const advice = /Orders.handle.*ts-rest.*Move the decorator to the service method/;
      await expect(start([ours(), theirs()], router)).rejects.toThrow(advice);
      await expect(start([theirs(), ours()], router)).rejects.toThrow(advice);
      await expect(start([theirs(), dropsMetadata, ours()], router)).rejects.toThrow(advice);
    });
  });
});

it('refuses @Idempotent() on a handler of ts-rest after esbuild has bundled it, which renames its interceptor', async () => {
  const outfile = resolve('test/node_modules/.cache/ts-rest-bundle.mjs');
  const external = ['@nestjs/*', 'rxjs', 'zod'];
  buildSync({ entryPoints: ['@ts-rest/nest'], outfile, external, bundle: true, platform: 'node', format: 'esm' });
  const bundle = (await import(outfile)) as { TsRestHandler: typeof TsRestHandler };
  const theirs = bundle.TsRestHandler(tsContract.pay) as MethodDecorator;
  await expect(start([theirs, idempotent()], tsRest.implementation)).rejects.toThrow('Move the decorator');
});

describe('a handler of neither library', () => {
  it.each([
    ['a function', () => () => undefined],
    ['a class', () => class Receipt {}],
  ])('runs once if it sends its response later, and returns %s', async (_name, result) => {
    @Controller()
    class Orders {
      @Get('pay')
      @idempotent()
      async pay(@Res() response: { send(body: string): void }) {
        const body = `run ${(runs += 1)}`;
        setImmediate(() => response.send(body));
        return result();
      }
    }
    const url = `${await serve(Orders)}/pay`;
    const first = { status: 200, body: 'run 1' };
    expect([await get(url), await get(url)]).toEqual([first, first]);
  });

  it.each([
    ['@DistributedLock()', (name: string) => DistributedLock(name)],
    ['@Idempotent()', (name: string) => Idempotent(name)],
    ['@WithoutOverlapping()', (name: string) => WithoutOverlapping(name)],
  ])('accepts %s on generated routes that share their parameter types', async (_name, ours) => {
    @Controller()
    class Orders {}
    const types: unknown[] = [];
    for (const [index, name] of ['pay', 'refund', 'cancel', 'ship'].entries()) {
      const descriptor = { value: async () => name, configurable: true, writable: true };
      const decorators = index % 2 === 0 ? [ours(name), Get(name)] : [Get(name), ours(name)];
      Object.defineProperty(Orders.prototype, name, descriptor);
      Reflect.defineMetadata('design:paramtypes', types, Orders.prototype, name);
      stack(...decorators)(Orders.prototype, name, descriptor);
    }
    const url = await serve(Orders);
    expect([(await get(`${url}/pay`)).body, (await get(`${url}/refund`)).body]).toEqual(['pay', 'refund']);
  });
});

it('a handler passes the key and the client to an idempotent service', async () => {
  const contract = ts.router({
    createOrder: { method: 'POST', path: '/orders', body: ts.type<object>(), responses: { 201: ts.type<object>() } },
  });
  @Injectable()
  class OrdersService {
    @Idempotent('create-order:<userId>:<key>', { fingerprint: (_userId: string, _key: string, order: object) => order })
    async create(userId: string, key: string, order: object) {
      return { id: randomUUID(), userId, key, order };
    }
  }
  @Controller()
  class OrdersController {
    constructor(private readonly orders: OrdersService) {}

    @TsRestHandler(contract.createOrder)
    create(@Req() incoming: { user: { id: string } }, @Headers('idempotency-key') key = '') {
      if (!/^[\w-]{1,255}$/.test(key)) throw new BadRequestException('Idempotency-Key is missing or invalid');
      return tsRestHandler(contract.createOrder, async ({ body }) => ({
        status: 201,
        body: await this.orders.create(incoming.user.id, key, body),
      }));
    }
  }
  const authenticate: CanActivate = {
    canActivate(context) {
      const request = context.switchToHttp().getRequest<IncomingMessage>();
      return !!Object.assign(request, { user: { id: request.headers['user'] } });
    },
  };
  UseGuards(authenticate)(OrdersController);
  const url = await serve(OrdersController, { providers: [OrdersService] });
  const post = async (user: string, key?: string, sku = 'mug') => {
    const headers = { user, 'content-type': 'application/json', ...(key && { 'idempotency-key': key }) };
    const response = await fetch(`${url}/orders`, { method: 'POST', headers, body: JSON.stringify({ sku }) });
    return { status: response.status, body: await response.text() };
  };

  const first = await post('alice', 'k');
  expect([first.status, await post('alice', 'k')]).toEqual([201, first]);
  expect(await post('bob', 'k')).toEqual({ status: 201, body: expect.not.stringContaining(first.body) });
  const refused = [await post('alice', 'k', 'cup'), await post('alice'), await post('alice', 'k'.repeat(3_000))];
  expect(refused.map(({ status }) => status)).toEqual([422, 400, 400]);
});

it("oRPC reports contention inside a procedure as 500, and with the guide's module as 423", async () => {
  const { ContractsModule } = await classesOf(exampleWith('ORPCModule'));
  const statuses: number[] = [];
  for (const modules of [[], [ContractsModule!]]) {
    await app?.close();
    const url = await start([orpc.forRoute()], orpc.implementation, modules);
    const locks = app!.get(LockService);
    await using _held = await locks.acquire('stock');
    work = () => locks.withLock('stock', () => undefined);
    statuses.push((await get(`${url}/pay`)).status);
  }
  expect(statuses).toEqual([500, 423]);
});
