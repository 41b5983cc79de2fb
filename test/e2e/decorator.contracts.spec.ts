// With ts-rest and oRPC, a handler only returns the implementation of a contract, and their interceptor runs it.
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import {
  Controller,
  ServiceUnavailableException,
  UseInterceptors,
  type INestApplication,
  type NestInterceptor,
  type Type,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { oc } from '@orpc/contract';
import { Implement, implement, ORPCError } from '@orpc/nest';
import { initContract } from '@ts-rest/core';
import { TsRestHandler } from '@ts-rest/nest';
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { map, retry, Subject, takeUntil, throwIfEmpty, type Observable } from 'rxjs';
import { header, IdempotencyModule, Idempotent, type IdempotentOptions } from '../../lib/idempotency/index.js';
import { DistributedLock, LockService, WithoutOverlapping } from '../../lib/index.js';
import { memoryRecords } from '../../lib/stores/memory/index.js';
import { manualClock, type ManualClock } from '../../lib/testing/index.js';
import { classesOf, examples } from '../support/documentation.js';
import { ErrorLog, keysOf, lockModule, stack } from '../support/nest/application.js';
import { listen, platforms, watchDisconnects } from '../support/nest/platforms.js';
import { Gate, nextTurn, until } from '../support/time.js';

/** What the implementation does. It resolves to the status of the response. */
let work: () => Promise<number>;
let runs: number;
let app: INestApplication | undefined;
let log: ErrorLog;
let clock: ManualClock;

beforeEach(() => {
  work = async () => 200;
  runs = 0;
  log = new ErrorLog();
  clock = manualClock();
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
    return { status: await work(), body: { run } };
  },
};

const orpcContract = {
  pay: oc.route({ method: 'GET', path: '/pay' }),
  refund: oc.route({ method: 'GET', path: '/refund' }),
};
const orpc: Library = {
  forRoute: () => Implement(orpcContract.pay) as MethodDecorator,
  forRouter: () => Implement(orpcContract) as MethodDecorator,
  implementation: () =>
    implement(orpcContract.pay).handler(async () => {
      const run = (runs += 1);
      const status = await work();
      if (status !== 200) throw new ORPCError('FAILED', { status });
      return { run };
    }),
};

/** Starts an application with one handler. Decorators are listed from top to bottom. */
async function start(
  decorators: MethodDecorator[],
  result: () => unknown,
  adapter?: object,
  modules: Type[] = [],
): Promise<string> {
  @Controller()
  class Orders {
    @stack(...decorators)
    async handle(): Promise<unknown> {
      return result();
    }
  }
  const imports = [lockModule({ wait: 0 }), IdempotencyModule.forRoot({ records: memoryRecords(), clock }), ...modules];
  const module = await Test.createTestingModule({ imports, controllers: [Orders] })
    .setLogger(log)
    .compile();
  app = adapter ? module.createNestApplication(adapter as never) : module.createNestApplication();
  return listen(app);
}

const idempotent = (options?: IdempotentOptions): MethodDecorator =>
  Idempotent(header('Idempotency-Key', { scope: 'global' }), options);
type Operator = (source: Observable<unknown>) => Observable<unknown>;

const intercept = (operator: Operator): MethodDecorator =>
  UseInterceptors({ intercept: (_, next) => operator(next.handle()) } satisfies NestInterceptor);

const timeoutAt =
  (signal: Observable<void>): Operator =>
  (source) =>
    source.pipe(
      takeUntil(signal),
      throwIfEmpty(() => new ServiceUnavailableException()),
    );

async function get(url: string, signal?: AbortSignal): Promise<{ status: number; body: string }> {
  const sent = request(url, { headers: { 'idempotency-key': 'k' }, agent: false, signal }).end();
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  return { status: response.statusCode!, body: await text(response) };
}

/** Makes the next run of the implementation wait for the gate, and then end with a status. */
function pauseWork(status = 200): Gate {
  const gate = new Gate();
  work = async () => {
    work = async () => 200;
    await gate.pass();
    return status;
  };
  return gate;
}

/** Sends a request, and disconnects while its implementation runs. */
async function disconnectDuringWork(url: string): Promise<void> {
  const disconnected = watchDisconnects(app!);
  const client = new AbortController();
  const response = get(url, client.signal).catch(() => undefined);
  await until(() => runs === 1);
  client.abort();
  await response;
  await disconnected();
}

const dropsMetadata: MethodDecorator = (_target, _name, descriptor: PropertyDescriptor) => {
  const method = descriptor.value as () => unknown;
  descriptor.value = function (this: unknown) {
    return method.call(this);
  };
};

describe.each([
  ['ts-rest', tsRest],
  ['oRPC', orpc],
])('%s', (_, { forRoute, forRouter, implementation }) => {
  const router = () => ({ pay: implementation(), refund: implementation() });

  describe('@DistributedLock()', () => {
    const lock = () => DistributedLock('order:<ctx.query.id>');

    it('is refused above a router, with the order that works', async () => {
      await expect(start([lock(), forRouter()], router)).rejects.toThrow(
        /on Orders.handle: .*generates handlers.*Place @DistributedLock\(\) below that decorator/,
      );
    });

    it.each([
      ['below a router', () => [forRouter(), lock()], router],
      ['below a router and a decorator that drops metadata', () => [forRouter(), dropsMetadata, lock()], router],
      ['below one route', () => [forRoute(), lock()], implementation],
      ['above one route', () => [lock(), forRoute()], implementation],
    ])('covers the implementation %s, without a warning', async (_name, decorators, result) => {
      const url = await start(decorators(), result);
      const gate = pauseWork();
      const first = get(`${url}/pay?id=7`);
      await Promise.race([first, until(() => runs === 1)]);
      const second = await get(`${url}/pay?id=7`);
      gate.open();
      expect([(await first).status, second.status, runs]).toEqual([200, 423, 1]);
      await until(() => keysOf(app!).free('order:7'));
      expect(log.warnings.filter((warning) => warning.includes('handler'))).toEqual([]);
    });
  });

  it.each([
    ['@Idempotent() with a header', idempotent, /Move @Idempotent\(\) to the service method/],
    ['@Idempotent() with a template', () => Idempotent('pay'), /Move @Idempotent\(\) to the service method/],
    ['a job', () => WithoutOverlapping(), /Move the decorator to the service method/],
  ])('%s is refused above and below a router, and sent to the service', async (_name, ours, advice) => {
    await expect(start([ours(), forRouter()], router)).rejects.toThrow(advice);
    await expect(start([forRouter(), ours()], router)).rejects.toThrow(advice);
  });

  it('a job on one route fails instead of running its work without the lock', async () => {
    const url = await start([forRoute(), WithoutOverlapping()], implementation);
    expect([(await get(`${url}/pay`)).status, runs]).toEqual([500, 0]);
    expect(String(log.errors[0])).toMatch(/returned its implementation.*Move the decorator to the service method/);
  });

  describe.each(platforms.slice(0, 2))('@Idempotent() on one route, on %s', (_name, { adapter }) => {
    const serve = (...decorators: MethodDecorator[]) =>
      start(decorators, implementation, adapter()).then((url) => `${url}/pay`);

    it.each([
      ['above', () => [idempotent(), forRoute()]],
      ['below', () => [forRoute(), idempotent()]],
      ['with a lock', () => [forRoute(), idempotent(), DistributedLock('order')]],
    ])('runs the work again after each failure, and replays the success (%s)', async (_order, decorators) => {
      const url = await serve(...decorators());
      const locks = app!.get(LockService);
      await using _held = await locks.acquire('stock');
      const failures = [
        () => Promise.reject(new Error('failed')),
        () => Promise.reject(new ServiceUnavailableException()),
        () => locks.withLock('stock', () => 200),
        async () => 503,
        async () => 423,
      ];
      for (const [index, failure] of failures.entries()) {
        work = failure;
        expect((await get(url)).status).toBeGreaterThanOrEqual(423);
        expect(runs).toBe(index + 1);
      }
      work = async () => 200;
      const success = { status: 200, body: '{"run":6}' };
      expect([await get(url), await get(url)]).toEqual([success, success]);
    });

    it('replays a refusal', async () => {
      const url = await serve(forRoute(), idempotent());
      work = async () => 404;
      expect([(await get(url)).status, (await get(url)).status, runs]).toEqual([404, 404, 1]);
    });

    it.each([
      ['does not repeat work that succeeds', 200, 410, 1],
      ['repeats work that fails', 503, 200, 2],
    ])('%s after a timeout', async (_title, status, retryStatus, totalRuns) => {
      const timeouts = new Subject<void>();
      const url = await serve(forRoute(), intercept(timeoutAt(timeouts)), idempotent());
      const gate = pauseWork(status);
      const first = get(url);
      await gate.reached;
      timeouts.next();
      expect((await first).status).toBe(503);
      gate.open();
      expect([(await get(url)).status, runs]).toEqual([retryStatus, totalRuns]);
    });

    it('keeps the key of running work after an interceptor has sent its own response', async () => {
      const timer = new Gate();
      const watchdog: NestInterceptor = {
        intercept(context, next) {
          const response = context.switchToHttp().getResponse<{ status(code: number): { send(): void } }>();
          if (runs === 0) void timer.pass().then(() => response.status(503).send());
          return next.handle();
        },
      };
      const url = await serve(forRoute(), UseInterceptors(watchdog), idempotent({ wait: 0 }));
      const gate = pauseWork();
      const first = get(url);
      await gate.reached;
      timer.open();
      const statuses = [(await first).status, (await get(url)).status];
      gate.open();
      expect([statuses, runs]).toEqual([[503, 409], 1]);
    });

    it('runs the work once after a timeout during the wait for a lock, as for any handler', async () => {
      const timeouts = new Subject<void>();
      const lock = DistributedLock('order', { wait: '1h' });
      const url = await serve(forRoute(), intercept(timeoutAt(timeouts)), idempotent(), lock);
      const held = await app!.get(LockService).acquire('order');
      const first = get(url);
      await until(async () => (await keysOf(app!).waiting('order')) === 1);
      timeouts.next();
      expect((await first).status).toBe(503);
      await held.release();
      await until(() => runs === 1);
      expect([(await get(url)).status, runs]).toEqual([410, 1]);
    });

    it('runs the work once if an interceptor retries after a timeout during the wait for a lock', async () => {
      const timeouts = new Subject<void>();
      const retrying = intercept((source) => timeoutAt(timeouts)(source).pipe(retry(1)));
      const url = await serve(forRoute(), retrying, idempotent(), DistributedLock('order', { wait: '1h' }));
      const held = await app!.get(LockService).acquire('order');
      const first = get(url);
      await until(async () => (await keysOf(app!).waiting('order')) === 1);
      timeouts.next();
      await nextTurn();
      await held.release();
      const success = { status: 200, body: '{"run":1}' };
      expect([await first, await get(url), runs]).toEqual([success, success, 1]);
    });
  });
});

describe.each(platforms.slice(0, 2))('@Idempotent() on %s', (_, { adapter }) => {
  const serve = ({ forRoute, implementation }: Library, ...decorators: MethodDecorator[]) =>
    start([forRoute(), ...decorators], implementation, adapter()).then((url) => `${url}/pay`);

  it.each([
    ['replays a success', 200, 1],
    ['runs the work again after a failure', 503, 2],
  ])('with ts-rest, %s that comes long after a disconnect', async (_name, status, run) => {
    const url = await serve(tsRest, idempotent());
    const gate = pauseWork(status);
    await disconnectDuringWork(url);
    await clock.advance(5_000);
    gate.open();
    await nextTurn();
    expect(await get(url)).toEqual({ status: 200, body: `{"run":${run}}` });
  });

  it.each([
    ['has no response to replay after a success', 200, 410, 1],
    ['runs the work again after a failure', 503, 200, 2],
  ])('with oRPC and a client that has disconnected, %s', async (_name, status, retryStatus, totalRuns) => {
    const url = await serve(orpc, idempotent());
    const gate = pauseWork(status);
    await disconnectDuringWork(url);
    gate.open();
    expect([(await get(url)).status, runs]).toEqual([retryStatus, totalRuns]);
  });

  describe('with a procedure of oRPC', () => {
    const builder = implement(orpcContract.pay);
    const serveProcedure = (procedure: unknown) => serve({ ...orpc, implementation: () => procedure }, idempotent());
    const statusesOf = async (url: string) => [(await get(url)).status, (await get(url)).status];
    const count = () => (runs += 1);

    it('does not repeat a handler after which middleware or the validation of its output has failed', async () => {
      const failing = builder.use(({ next }) =>
        Promise.resolve(next()).then(() => Promise.reject(new Error('invalid'))),
      );
      expect([await statusesOf(await serveProcedure(failing.handler(count))), runs]).toEqual([[500, 410], 1]);
    });

    it('frees the key if middleware has failed before the handler', async () => {
      const errors = [new Error('failed')];
      const failing = builder.use(({ next }) => (errors.length > 0 ? Promise.reject(errors.pop()!) : next()));
      expect([await statusesOf(await serveProcedure(failing.handler(count))), runs]).toEqual([[500, 200], 1]);
    });

    it('does not start the handler after a timeout during its middleware, which has freed the key', async () => {
      const [timeouts, gate] = [new Subject<void>(), new Gate()];
      const procedure = builder.use(({ next }) => gate.pass().then(() => next())).handler(count);
      const url = await serve(
        { ...orpc, implementation: () => procedure },
        intercept(timeoutAt(timeouts)),
        idempotent(),
      );
      const first = get(url);
      await gate.reached;
      timeouts.next();
      expect((await first).status).toBe(503);
      gate.open();
      expect([await statusesOf(url), runs]).toEqual([[200, 200], 1]);
    });

    it('lets middleware retry a failure', async () => {
      const retrying = builder.use(({ next }) => Promise.resolve(next()).catch(() => next()));
      const procedure = retrying.handler(() => (count() === 1 ? Promise.reject(new Error('failed')) : 'paid'));
      expect([await statusesOf(await serveProcedure(procedure)), runs]).toEqual([[200, 200], 2]);
    });

    it('accepts a callable one', async () => {
      expect([await statusesOf(await serveProcedure(builder.handler(count).callable())), runs]).toEqual([
        [200, 200],
        1,
      ]);
    });
  });

  it('with ts-rest, does not repeat work after which an interceptor has failed', async () => {
    const failing = intercept((source) =>
      source.pipe(
        map(() => {
          throw new Error('the audit log is down');
        }),
      ),
    );
    const url = await serve(tsRest, failing, idempotent());
    expect([(await get(url)).status, (await get(url)).status, runs]).toEqual([500, 410, 1]);
  });

  it('with ts-rest, lets an interceptor retry a failure', async () => {
    const url = await serve(
      tsRest,
      intercept((source) => source.pipe(retry(1))),
      idempotent(),
    );
    work = async () => (runs === 1 ? Promise.reject(new Error('failed')) : 200);
    const success = { status: 200, body: '{"run":2}' };
    expect([await get(url), await get(url)]).toEqual([success, success]);
  });

  it("with ts-rest, gives storeIf the implementation's error", async () => {
    const url = await serve(tsRest, idempotent({ storeIf: ({ error }) => !error }));
    work = async () => (runs === 1 ? Promise.reject(new Error('failed')) : 200);
    expect([(await get(url)).status, (await get(url)).status]).toEqual([500, 200]);
  });
});

it("oRPC reports contention inside a procedure as 500, and with the guide's module as 423", async () => {
  const { ContractsModule } = await classesOf(examples('ts').find(({ code }) => code.includes('ORPCModule'))!);
  const statuses: number[] = [];
  for (const modules of [[], [ContractsModule!]]) {
    await app?.close();
    const url = await start([orpc.forRoute()], orpc.implementation, undefined, modules);
    const locks = app!.get(LockService);
    await using _held = await locks.acquire('stock');
    work = () => locks.withLock('stock', () => 200);
    statuses.push((await get(`${url}/pay`)).status);
  }
  expect(statuses).toEqual([500, 423]);
});
