// The callback of a manual call returns a stream, which would run after the call has ended.
import { describe, expect, it } from '@jest/globals';
import {
  Controller,
  Get,
  Injectable,
  UseInterceptors,
  type CallHandler,
  type ExecutionContext,
  type INestApplicationContext,
  type ModuleMetadata,
  type NestInterceptor,
  type Type,
} from '@nestjs/common';
import { EventPattern, MessagePattern, Transport } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { Readable } from 'node:stream';
import { BehaviorSubject, defer, from, lastValueFrom, map, of, Subject, type Observable } from 'rxjs';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { LockService } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { freePort } from '../../../tools/servers/ports.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { failureOf } from '../../support/failure.js';
import { Gauge, keysOf, lockModule } from '../../support/nest/application.js';
import { listen } from '../../support/nest/platforms.js';
import { clientOf } from '../../support/nest/rpc-client.js';
import { until } from '../../support/time.js';

const cleanUps = useCleanUps();

function compile(metadata: ModuleMetadata = {}) {
  const imports = [lockModule(), IdempotencyModule.forRoot({ records: memoryRecords() })];
  return Test.createTestingModule({ imports, ...metadata })
    .setLogger(silent)
    .compile();
}

async function start() {
  const app = await (await compile()).init();
  cleanUps.push(() => app.close());
  return app;
}

/** Starts a microservice over TCP. `received` lists the patterns that it has handled. */
async function startPayments() {
  const received: string[] = [];
  @Controller()
  class Payments {
    @MessagePattern('charge')
    charge() {
      return received.push('charge');
    }

    @EventPattern('paid')
    paid(_event: unknown) {
      received.push('paid');
    }
  }
  const transport = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
  const app = (await compile({ controllers: [Payments] })).createNestMicroservice({ ...transport, logger: silent });
  await app.listen();
  const client = clientOf(transport);
  cleanUps.push(
    () => app.close(),
    () => client.close(),
  );
  return { app, client, received };
}

type ManualCall = (app: INestApplicationContext, callback: () => unknown) => Promise<unknown>;

describe.each<[string, ManualCall]>([
  ['withLock()', (app, callback) => app.get(LockService).withLock('k', callback)],
  ['runJob()', (app, callback) => app.get(LockService).runJob('k', { tick: new Date() }, callback)],
  ['campaign()', (app, callback) => app.get(LockService).campaign('k', callback)],
  ['run()', (app, callback) => app.get(IdempotencyService).run('k', callback)],
])('%s', (callSite, call) => {
  const observable = (work: () => number) => defer(() => of(work()));
  async function* generator(work: () => number) {
    yield work();
  }

  it.each<[string, (work: () => number) => unknown, string]>([
    ['an Observable', observable, 'lastValueFrom'],
    ['a promise of an Observable', async (work) => observable(work), 'lastValueFrom'],
    ['the operators on a Subject', (work) => new BehaviorSubject(0).pipe(map(work)), 'lastValueFrom'],
    ['an async generator', generator, 'for await'],
  ])('refuses %s before its work has begun, and frees the key', async (_, stream, remedy) => {
    const app = await start();
    let runs = 0;
    const error = await failureOf(call(app, () => stream(() => (runs += 1))));
    expect(error.code).toBe('LOCK_OPTIONS');
    expect(error.message).toContain(`${callSite}: the callback returned a stream`);
    expect(error.message).toContain(remedy);
    expect(runs).toBe(0);
    expect(await keysOf(app).free('k')).toBe(true);
  });

  it.each([
    ['a Subject', () => new Subject()],
    ['a Readable', () => Readable.from([])],
  ])('returns %s', async (_, create) => {
    const result = create();
    expect(await call(await start(), () => result)).toBe(result);
  });

  it('returns the result of emit(), whose event is sent without a subscriber', async () => {
    const { app, client, received } = await startPayments();
    await call(app, () => client.emit('paid', {}));
    await until(() => received.includes('paid'));
  });
});

it.each([undefined, () => false])('run() records a refusal, which follows the work (storeIf: %s)', async (storeIf) => {
  const idempotency = (await start()).get(IdempotencyService);
  let runs = 0;
  const run = () => failureOf(idempotency.run('order:7', { storeIf }, async () => of((runs += 1))));
  const errors = [await run(), await run(), await run()];
  expect(errors.map(({ code }) => code)).toEqual(['LOCK_OPTIONS', ...Array(2).fill('IDEMPOTENCY_NOT_REPLAYABLE')]);
  expect(runs).toBe(1);
});

it('the refusal has a remedy for a stream that need not end, which lastValueFrom() would wait for', async () => {
  const locks = (await start()).get(LockService);
  await expect(locks.withLock('k', () => new Subject().asObservable())).rejects.toThrow(
    'If it only reports events, as for @Sse(), create it outside the callback',
  );
});

it('onContended may return an Observable', async () => {
  const locks = (await start()).get(LockService);
  await using _held = await locks.acquire('k');
  const fallback = of('busy');
  expect(await locks.withLock('k', { wait: 0, onContended: () => fallback }, () => 'ran')).toBe(fallback);
});

describe('an interceptor that calls withLock()', () => {
  async function serve(Interceptor: Type<NestInterceptor>) {
    const gauge = new Gauge();
    @Controller()
    @UseInterceptors(Interceptor)
    class Greetings {
      @Get('text')
      async text() {
        await gauge.run();
        return 'hello';
      }

      @Get('nothing')
      async nothing() {
        await gauge.run();
      }
    }
    const app = (await compile({ controllers: [Greetings] })).createNestApplication({ forceCloseConnections: true });
    cleanUps.push(() => app.close());
    const url = await listen(app);
    return { gauge, get: (path: string) => fetch(`${url}/${path}`) };
  }

  it('does not run the handler without the lock', async () => {
    @Injectable()
    class Locking implements NestInterceptor {
      constructor(private readonly locks: LockService) {}

      intercept(_: ExecutionContext, next: CallHandler): Promise<Observable<unknown>> {
        return this.locks.withLock('k', () => next.handle());
      }
    }
    const { gauge, get } = await serve(Locking);
    expect((await get('text')).status).toBe(500);
    expect(gauge.runs).toBe(0);
  });

  it('runs one handler at a time, and keeps the responses, in the form that the error advises', async () => {
    @Injectable()
    class Locking implements NestInterceptor {
      constructor(private readonly locks: LockService) {}

      intercept(_: ExecutionContext, next: CallHandler): Observable<unknown> {
        return from(this.locks.withLock('k', () => lastValueFrom(next.handle(), { defaultValue: undefined })));
      }
    }
    const { gauge, get } = await serve(Locking);
    const responses = await Promise.all([get('text'), get('nothing')]);
    expect(responses.map(({ status }) => status)).toEqual([200, 200]);
    expect(await Promise.all(responses.map((response) => response.text()))).toEqual(['hello', '']);
    expect(gauge).toMatchObject({ runs: 2, most: 1 });
  });
});
