// Runs one application without the package and with a lock on a free key, and compares what can be observed from the
// outside.
import { S3Client } from '@aws-sdk/client-s3';
import { Upload } from '@aws-sdk/lib-storage';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import { BullModule, getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import {
  Catch,
  ConflictException,
  Controller,
  Get,
  HttpException,
  Inject,
  Injectable,
  InternalServerErrorException,
  Param,
  Sse,
  UseFilters,
  UseInterceptors,
  type ArgumentsHost,
  type CallHandler,
  type ExecutionContext,
  type INestApplication,
  type NestInterceptor,
} from '@nestjs/common';
import { APP_FILTER, ExternalContextCreator } from '@nestjs/core';
import { Args, GraphQLModule, Query, Resolver } from '@nestjs/graphql';
import { MessagePattern, Payload, RpcException, Transport, type TcpOptions } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import * as Sentry from '@sentry/nestjs';
import { SentryGlobalFilter, SentryModule } from '@sentry/nestjs/setup';
import { Queue, type Job } from 'bullmq';
import mongoose from 'mongoose';
import { randomUUID } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { createReadStream } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';
import {
  catchError,
  defer,
  finalize,
  lastValueFrom,
  map,
  NEVER,
  startWith,
  throwError,
  toArray,
  Observable,
} from 'rxjs';
import { DistributedLock, LockService, type LockModuleOptions } from '../../../lib/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { MongodbReplicaSet } from '../../../tools/servers/mongodb-replica-set.js';
import { freePort } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { Gate, nextTurn, until } from '../../support/time.js';
import { ErrorLog, lockModule } from '../../support/nest/application.js';
import { http1Platforms, listen, watchDisconnects, type Platform } from '../../support/nest/platforms.js';
import { clientOf } from '../../support/nest/rpc-client.js';

/** An error of the application that resembles one of the package. */
class OrderError extends Error {
  readonly code = 'IDEMPOTENCY_CONFLICT';
}

class Newsletter {
  readonly name = 'weekly';
  subscribe(): void {}
}

const OUTCOMES: Record<string, () => unknown> = {
  object: () => ({ paid: true }),
  nothing: () => undefined,
  entity: () => new Newsletter(),
  exception: () => Promise.reject(new ConflictException('already paid')),
  'rpc-exception': () => Promise.reject(new RpcException({ code: 5 })),
  bug: () => Promise.reject(new TypeError('a bug')),
  lookalike: () => Promise.reject(new OrderError('a duplicate order')),
  'lookalike-contended': () =>
    Promise.reject(Object.assign(new Error('mine'), { code: 'LOCK_CONTENDED', retryAfter: 9 })),
};

const missingFile = () => createReadStream('missing.pdf');

/** Resolves to the code of the next error of an emitter. Unlike `finished()`, it relies on the event. */
const errorOf = (emitter: EventEmitter): Promise<unknown> =>
  new Promise((resolve) => emitter.on('error', ({ code }: { code: string }) => resolve(code)));

const failing = <T>(create: () => T, consume: (result: T) => Promise<unknown>) => ({
  create,
  consume: (result: unknown) => consume(result as T).catch((error: unknown) => (error as { code: string }).code),
});

/** Results that fail just after they were returned, each with a caller that handles the failure. */
const FAILING_RESULTS = {
  stream: failing(missingFile, errorOf),
  'stream that is read': failing(missingFile, (stream) => stream.toArray()),
  'stream that is awaited': failing(missingFile, (stream) => finished(stream, { cleanup: true })),
  'stream with a listener': failing(() => missingFile().once('error', () => undefined), errorOf),
  property: failing(
    () => ({ name: 'report', stream: missingFile() }),
    ({ stream }) => errorOf(stream),
  ),
  list: failing(
    () => ({ files: [{ stream: missingFile() }] }),
    ({ files }) => errorOf(files[0]!.stream),
  ),
  emitter: failing(() => {
    const emitter = new EventEmitter();
    setImmediate(() => emitter.emit('error', Object.assign(new Error('gone'), { code: 'ENOENT' })));
    return emitter;
  }, errorOf),
};
type FailingResult = keyof typeof FAILING_RESULTS;

@Catch(OrderError)
class OrderFilter {
  catch({ message }: OrderError, host: ArgumentsHost): unknown {
    if (host.getType() === 'rpc') return throwError(() => ({ filtered: message }));
    host
      .switchToHttp()
      .getResponse<{ status(status: number): { send(body: object): void } }>()
      .status(409)
      .send({ filtered: message });
    return undefined;
  }
}

class Translate implements NestInterceptor {
  intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
    const translate = (error: Error) =>
      error instanceof HttpException ? error : new InternalServerErrorException(error.message);
    return next.handle().pipe(catchError((error: Error) => throwError(() => translate(error))));
  }
}

const cleanUps = useCleanUps();
const reported: string[] = [];
let redis: RedisServer | undefined;
const PASSWORD = 's3cret';

beforeAll(async () => {
  Sentry.init({
    dsn: 'http://public@127.0.0.1:1/1',
    defaultIntegrations: false,
    // Jest does not support module hooks.
    enableRuntimeChannelInjection: false,
    beforeSend: ({ exception }) => {
      reported.push(String(exception?.values?.at(-1)?.type));
      return null;
    },
  });
  if (hasServer('redis')) redis = await RedisServer.start({ args: ['--requirepass', PASSWORD] });
});
afterAll(() => Promise.all([Sentry.close(), redis?.stop()]));

type Application = Awaited<ReturnType<typeof start>>;

interface Setup {
  /** Whether the application has a BullMQ queue and its worker, which need Redis. */
  readonly hasQueue?: boolean;
  readonly lockOptions?: Partial<LockModuleOptions>;
}

/** Starts the application. Without `isLocked`, it contains nothing of the package. */
async function start(isLocked: boolean, { adapter, open }: Platform, { hasQueue, lockOptions }: Setup = {}) {
  const Locked = (key: string): MethodDecorator =>
    isLocked ? (DistributedLock(key) as MethodDecorator) : () => undefined;
  const gate = new Gate();
  const effects: string[] = [];
  const act = async (outcome: string): Promise<unknown> => {
    await nextTurn();
    if (outcome === 'gated') await gate.pass();
    effects.push(outcome);
    return OUTCOMES[outcome]?.();
  };

  @Injectable()
  class Orders {
    @Locked('service:<outcome>')
    act(outcome: string): Promise<unknown> {
      return act(outcome);
    }

    @Locked('service-stream:<outcome>')
    observe(outcome: string): Observable<unknown> {
      return defer(() => act(outcome));
    }

    @Locked('export')
    async export(): Promise<Readable> {
      return Readable.from(['a', 'b']);
    }

    @Locked('create')
    async create<T>(factory: () => T): Promise<T> {
      return factory();
    }

    @Locked('open')
    async open(kind: FailingResult): Promise<unknown> {
      return FAILING_RESULTS[kind].create();
    }

    @Locked('outer')
    async openNested(kind: FailingResult): Promise<unknown> {
      return this.open(kind);
    }

    @Locked('open')
    openLazily(kind: FailingResult): Observable<unknown> {
      return defer(async () => FAILING_RESULTS[kind].create());
    }
  }

  @Controller()
  @UseFilters(OrderFilter)
  class Shop {
    @Inject(Orders) private readonly orders!: Orders;

    @Get('plain/:outcome')
    plain(@Param('outcome') outcome: string): Promise<unknown> {
      return act(outcome);
    }

    @Get('handler/:outcome')
    @Locked('handler:<outcome>')
    handler(@Param('outcome') outcome: string): Promise<unknown> {
      return act(outcome);
    }

    @Get('intercepted/:outcome')
    @Locked('intercepted:<outcome>')
    @UseInterceptors(Translate)
    intercepted(@Param('outcome') outcome: string): Promise<unknown> {
      return act(outcome);
    }

    @Get('stream/:outcome')
    @Locked('stream:<outcome>')
    stream(@Param('outcome') outcome: string): Observable<unknown> {
      return defer(() => act(outcome));
    }

    @Get('service/:outcome')
    service(@Param('outcome') outcome: string): Promise<unknown> {
      return this.orders.act(outcome);
    }

    @Get('service-stream/:outcome')
    serviceStream(@Param('outcome') outcome: string): Observable<unknown> {
      return this.orders.observe(outcome);
    }

    @Get('export')
    async export(): Promise<unknown> {
      return (await this.orders.export()).toArray();
    }

    @Get('download/handler')
    @Locked('download')
    async download(): Promise<Readable> {
      return missingFile();
    }

    @Get('download/stream')
    @Locked('download')
    downloadLazily(): Observable<Readable> {
      return defer(async () => missingFile());
    }

    @Get('download/intercepted')
    @Locked('download')
    @UseInterceptors({ intercept: (_, next) => next.handle().pipe(map(missingFile)) } satisfies NestInterceptor)
    async downloadInInterceptor(): Promise<void> {}

    @Get('missing-key')
    missingKey(): Promise<unknown> {
      return this.orders.act('');
    }

    @Sse('events')
    @Locked('events')
    events(): Observable<unknown> {
      return NEVER.pipe(
        startWith({ data: 'first' }),
        finalize(() => effects.push('unsubscribed')),
      );
    }

    @MessagePattern('act')
    @Locked('message:<outcome>')
    message(@Payload() outcome: string): Promise<unknown> {
      return act(outcome);
    }
  }

  @Resolver()
  class Queries {
    @Query('act')
    @Locked('query:<outcome>')
    async act(@Args('outcome') outcome: string): Promise<string | undefined> {
      return JSON.stringify(await act(outcome));
    }
  }

  @Processor('orders')
  class Worker extends WorkerHost {
    @Locked('job:<job.id>')
    override process(job: Job<string>): Promise<unknown> {
      return act(job.data);
    }
  }

  const log = new ErrorLog();
  const connection = { host: '127.0.0.1', port: redis?.port ?? 0, password: PASSWORD };
  const prefix = `bull-${await freePort()}`;
  const module = await Test.createTestingModule({
    imports: [
      SentryModule.forRoot(),
      ...(isLocked ? [lockModule(lockOptions)] : []),
      GraphQLModule.forRoot<ApolloDriverConfig>({
        driver: ApolloDriver,
        // Otherwise Apollo closes the HTTP server in onModuleDestroy().
        stopOnApplicationShutdown: true,
        typeDefs: 'type Query { act(outcome: String!): String }',
      }),
      ...(hasQueue ? [BullModule.forRoot({ connection, prefix }), BullModule.registerQueue({ name: 'orders' })] : []),
    ],
    controllers: [Shop],
    providers: [Orders, Queries, ...(hasQueue ? [Worker] : []), { provide: APP_FILTER, useClass: SentryGlobalFilter }],
  })
    .setLogger(log)
    .compile();
  const app: INestApplication = module.createNestApplication(adapter(), { logger: log });
  const tcp: TcpOptions = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } };
  app.connectMicroservice(tcp);
  await app.startAllMicroservices();
  const url = await listen(app);
  let closing: Promise<void> | undefined;

  return {
    app,
    gate,
    effects,
    log,
    orders: app.get(Orders),
    close: () => (closing ??= app.close()),
    open: (path: string) => open(url, path),
    disconnected: watchDisconnects(app),
    async http(path: string): Promise<unknown> {
      const { status, headers, body } = await open(url, path).answer;
      return { status, body, headers: { ...headers, date: undefined } };
    },
    async graphql(outcome: string): Promise<unknown> {
      const body = JSON.stringify({ query: `{ act(outcome: "${outcome}") }` });
      const headers = { 'content-type': 'application/json', connection: 'close' };
      const response = await fetch(`${url}/graphql`, { method: 'POST', headers, body });
      return [response.status, await response.json()];
    },
    async message(outcome: string): Promise<unknown> {
      const client = clientOf(tcp);
      const reply = lastValueFrom(client.send('act', outcome).pipe(toArray()));
      return Promise.allSettled([reply]).finally(() => client.close());
    },
    queue: () => app.get<Queue>(getQueueToken('orders')),
    /** Counts the jobs through a connection of its own, which outlives the application. */
    async jobCounts(): Promise<Record<string, number>> {
      const queue = new Queue('orders', { connection, prefix });
      return queue.getJobCounts('completed', 'failed', 'waiting').finally(() => queue.close());
    },
  };
}

describe.each(http1Platforms)('an application on %s', (name, platform) => {
  /** Runs a scenario on both applications, requires the same observations, and returns the scenario's result. */
  async function compare<T>(scenario: (application: Application) => Promise<T>, setup?: Setup): Promise<T> {
    const observe = async (isLocked: boolean) => {
      const application = await start(isLocked, platform, setup);
      reported.length = 0;
      try {
        const result = await scenario(application);
        await Sentry.flush();
        return {
          result,
          effects: application.effects,
          logged: application.log.errors.map(String),
          reported: [...reported],
        };
      } finally {
        await application.close();
      }
    };
    const expected = await observe(false);
    expect(await observe(true)).toEqual(expected);
    return expected.result;
  }

  async function forEachOutcome(call: (outcome: string) => Promise<unknown>): Promise<Record<string, unknown>> {
    const results: Record<string, unknown> = {};
    for (const outcome of Object.keys(OUTCOMES)) results[outcome] = await call(outcome);
    return results;
  }

  const ROUTES = ['plain', 'handler', 'intercepted', 'stream', 'service', 'service-stream'];

  it.each(ROUTES)('has the same results and errors on the route /%s', async (route) => {
    const results = await compare(({ http }) => forEachOutcome((outcome) => http(`${route}/${outcome}`)));
    expect(results).toMatchObject({ object: { status: 200 }, exception: { status: 409 }, bug: { status: 500 } });
    if (route !== 'intercepted') expect(reported).toContain('TypeError');
  });

  it('returns the same Readable from a service', async () => {
    expect(await compare(({ http }) => http('export'))).toMatchObject({ body: '["a","b"]' });
  });

  it('returns the same frozen emitter, and lets the caller freeze one', async () => {
    const results = await compare(async ({ orders }) => {
      const emitters = [
        await orders.create(() => Object.freeze(new EventEmitter())),
        Object.freeze(await orders.create(() => new EventEmitter())),
      ];
      await nextTurn();
      return emitters.map((emitter) => Object.isFrozen(emitter));
    });
    expect(results).toEqual([true, true]);
  });

  it('reports the same progress of a returned Upload of the AWS SDK', async () => {
    const bucket = createServer((request, response) => request.resume().on('end', () => response.end()));
    await once(bucket.listen(0, '127.0.0.1'), 'listening');
    process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] = 'true';
    const client = new S3Client({
      endpoint: `http://127.0.0.1:${(bucket.address() as AddressInfo).port}`,
      region: 'local',
      credentials: { accessKeyId: 'key', secretAccessKey: 'secret' },
    });
    cleanUps.push(() => bucket.close(), client.destroy.bind(client));
    const reports = await compare(async ({ orders }) => {
      const loaded: unknown[] = [];
      const upload = await orders.create(() =>
        new Upload({ client, params: { Bucket: 'reports', Key: 'daily', Body: 'report' } }).on(
          'httpUploadProgress',
          (progress) => loaded.push(progress.loaded),
        ),
      );
      await upload.done();
      return loaded;
    });
    expect(reports).toEqual([6]);
  });

  it('has the same results and errors in GraphQL', async () => {
    const results = await compare(({ graphql }) => forEachOutcome(graphql));
    expect(results['object']).toEqual([200, { data: { act: '{"paid":true}' } }]);
  });

  it('has the same results and errors in a microservice', async () => {
    const results = await compare(({ message }) => forEachOutcome(message));
    expect(results['lookalike']).toEqual([{ status: 'rejected', reason: { filtered: 'a duplicate order' } }]);
  });

  it('has the same results and errors when a library calls a method through ExternalContextCreator', async () => {
    const results = await compare(({ app, orders }) => {
      const handler = app.get(ExternalContextCreator).create(orders, orders.act as never, 'act');
      return forEachOutcome((outcome) => Promise.allSettled([handler(outcome)]));
    });
    expect(results['object']).toEqual([{ status: 'fulfilled', value: { paid: true } }]);
  });

  it.each(ROUTES)('finishes the same work on /%s after a disconnect', async (route) => {
    await compare(async ({ open, gate, effects, disconnected, http }) => {
      const { leave } = open(`${route}/gated`);
      await gate.reached;
      leave();
      await disconnected();
      gate.open();
      await until(() => effects.length === 1);
      return http(`${route}/gated`);
    });
  });

  it('ends an event stream with its client', async () => {
    await compare(async ({ open, effects }) => {
      const { begun, leave } = open('events');
      await begun;
      leave();
      await until(() => effects.includes('unsubscribed'));
    });
  });

  it('serves the same requests during a shutdown', async () => {
    const results = await compare(async ({ app, gate, close, http, graphql, message }) => {
      let running: ReturnType<typeof http> | undefined;
      const during: unknown[] = [];
      // As an application does that waits for its load balancer.
      Object.assign(app.get(SentryModule), {
        async beforeApplicationShutdown() {
          running = http('handler/gated');
          await gate.reached;
          during.push(await http('service/object'), await graphql('object'), await message('object'));
          gate.open();
        },
      });
      await close();
      return [await running, ...during];
    });
    expect(results).toHaveLength(4);
    expect(results[0]).toMatchObject({ status: 200 });
  });

  if (hasServer('redis')) {
    describe('with a store that is 10 ms away', () => {
      let proxy: TcpProxy;
      beforeAll(async () => void (proxy = Object.assign(await TcpProxy.start(redis!.port), { roundTrip: 10 })));
      afterAll(() => proxy.stop());
      const remote = (): Setup => ({
        lockOptions: { store: redisStore({ url: `redis://:${PASSWORD}@127.0.0.1:${proxy.port}` }) },
      });

      it.each(Object.keys(FAILING_RESULTS) as FailingResult[])('handles the error of a returned %s', async (kind) => {
        const { consume } = FAILING_RESULTS[kind];
        const codes = await compare(
          async ({ orders }) => [
            await consume(await orders.open(kind)),
            await consume(await orders.openNested(kind)),
            await consume(await lastValueFrom(orders.openLazily(kind))),
          ],
          remote(),
        );
        expect(codes).toEqual(['ENOENT', 'ENOENT', 'ENOENT']);
      });

      if (hasServer('mongodb') && name === 'Express')
        it('delivers the same changes from a returned change stream of Mongoose', async () => {
          const set = await MongodbReplicaSet.start({}, 1);
          cleanUps.push(() => set.stop());
          const connection = await mongoose.createConnection(set.url).asPromise();
          cleanUps.push(() => connection.close());
          const totals = await compare(async ({ orders }) => {
            const model = connection.model(randomUUID(), new mongoose.Schema({ total: Number }));
            await model.init();
            const { operationTime: startAtOperationTime } = await connection.db!.command({ ping: 1 });
            const inserted = await model.insertMany([{ total: 1 }, { total: 2 }, { total: 3 }]);
            const inserts = [{ $match: { operationType: 'insert' } }];
            const changes = await orders.create(() => model.watch(inserts, { startAtOperationTime }));
            const seen: unknown[] = [];
            while (seen.length < inserted.length)
              seen.push(((await changes.next()) as { fullDocument: { total: number } }).fullDocument.total);
            await changes.close();
            return seen;
          }, remote());
          expect(totals).toEqual([1, 2, 3]);
        });

      // Express sends only a StreamableFile, which test/package/consumers/downloads.mjs tests on each version of Nest.
      if (name === 'Fastify')
        it.each(['handler', 'stream', 'intercepted'])(
          'fails the same download of a missing file on /%s',
          async (route) => {
            const response = await compare(({ http }) => http(`download/${route}`), remote());
            expect(response).toMatchObject({ status: 500 });
          },
        );
    });

    it('completes and fails the same jobs', async () => {
      const results = await compare(
        ({ queue }) =>
          forEachOutcome(async (outcome) => {
            const added = await queue().add('act', outcome);
            await until(async () => ['completed', 'failed'].includes(await added.getState()));
            const { returnvalue, failedReason } = (await queue().getJob(added.id!))!;
            return { returnvalue: returnvalue as unknown, failedReason };
          }),
        { hasQueue: true },
      );
      expect(results).toMatchObject({ object: { returnvalue: { paid: true } }, bug: { failedReason: 'a bug' } });
    });

    it('leaves the remaining jobs in their queue at a shutdown', async () => {
      const result = await compare(
        async ({ queue, gate, effects, close, jobCounts }) => {
          await queue().addBulk(
            Array.from({ length: 200 }, (_, index) => ({ name: 'act', data: index === 0 ? 'gated' : 'object' })),
          );
          await gate.reached;
          await Promise.all([close(), nextTurn().then(() => gate.open())]);
          const { completed = 0, failed, waiting = 0 } = await jobCounts();
          // How many jobs start before the worker closes is a matter of timing.
          const ran = effects.splice(0).length;
          return { failed, unaccounted: 200 - completed - waiting, ranWithoutCompleting: ran - completed };
        },
        { hasQueue: true },
      );
      expect(result).toEqual({ failed: 0, unaccounted: 0, ranWithoutCompleting: 0 });
    });
  }

  it('reports a programming error to Sentry, but not contention', async () => {
    const { app, http, close } = await start(true, platform, { lockOptions: { wait: 0 } });
    reported.length = 0;
    const held = await app.get(LockService).acquire('intercepted:object');
    expect(await http('intercepted/object')).toMatchObject({
      status: 423,
      body: '{"statusCode":423,"message":"Locked"}',
    });
    await held.release();
    expect(await http('missing-key')).toMatchObject({ status: 500, body: expect.not.stringContaining('outcome') });
    await close();
    await Sentry.flush();
    expect(reported).toEqual(['LockKeyError']);
  });
});
