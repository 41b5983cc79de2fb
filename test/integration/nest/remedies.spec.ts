// Provokes a message, does what it says, and checks the promise that the code had.
import {
  Metadata,
  status,
  type sendUnaryData,
  type ServerDuplexStream,
  type ServerReadableStream,
} from '@grpc/grpc-js';
import { describe, expect, it } from '@jest/globals';
import { Controller, Injectable, type ModuleMetadata, type Type } from '@nestjs/common';
import { GrpcStreamCall, GrpcStreamMethod } from '@nestjs/microservices';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { addAbortSignal, PassThrough, type Readable } from 'node:stream';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import {
  DispatchJobs,
  DistributedLock,
  LockContendedError,
  LockKey,
  lockKey,
  LockService,
  OnOneInstance,
  type LockStore,
} from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { pages } from '../../support/documentation.js';
import { failureOf } from '../../support/failure.js';
import { ErrorLog, Gauge, keysOf, lockModule, stack } from '../../support/nest/application.js';
import { grpcEndpoint, type GrpcEndpoint } from '../../support/nest/grpc.js';
import { elapse, until } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

const { ClsModule } = await import('nestjs-cls');
const { ClsPluginTransactional, NoOpTransactionalAdapter, Transactional } = await import('@nestjs-cls/transactional');

const cleanUps = useCleanUps();

async function compile({ imports = [], ...metadata }: ModuleMetadata, store: LockStore = memoryStore()) {
  const log = new ErrorLog();
  const app = await Test.createTestingModule({ imports: [lockModule({ store }), ...imports], ...metadata })
    .setLogger(log)
    .compile();
  return { app, log };
}

async function start(metadata: ModuleMetadata, store?: LockStore) {
  const { app, log } = await compile(metadata, store);
  await app.init();
  cleanUps.push(() => app.close());
  return { app, log };
}

async function serveGrpc(metadata: ModuleMetadata, grpc: GrpcEndpoint) {
  const { app, log } = await compile(metadata);
  const server = app.createNestMicroservice({ ...grpc.transport, logger: log });
  await server.listen();
  cleanUps.push(() => server.close(), grpc.close);
  return server;
}

const messageOf = async (provoke: () => unknown) => (await failureOf(Promise.resolve().then(provoke))).message;

describe('a name that @Transactional() hides', () => {
  useVirtualTime();

  /** Defines `pay(userId, order)`. The second parameter gets the name `marked`. */
  function define(Keyed: MethodDecorator, marked?: string) {
    const gauge = new Gauge();
    @Injectable()
    class Orders {
      @Keyed
      @Transactional()
      async pay(_userId: string, @(marked === undefined ? () => undefined : LockKey(marked)) _order: unknown) {
        await gauge.run();
      }
    }
    return { Orders, gauge };
  }

  async function startOrders(Keyed: MethodDecorator, marked: string | undefined) {
    const { Orders, gauge } = define(Keyed, marked);
    const adapter = new NoOpTransactionalAdapter({ tx: {}, disableWarning: true });
    const imports = [
      ClsModule.forRoot({ plugins: [new ClsPluginTransactional({ adapter })] }),
      IdempotencyModule.forRoot({ records: memoryRecords() }),
    ];
    return { orders: (await start({ imports, providers: [Orders] })).app.get(Orders), gauge };
  }

  describe.each([
    ['a parameter', 'changed or removed the names.', (id: string) => id],
    ['a destructured property', 'For a destructured property,', (orderId: string) => ({ orderId })],
  ])('of %s', (_name, beforeRemedy, order) => {
    /** Applies the first remedy for this kind of name: a mark on the parameter, another placeholder, or both. */
    async function follow(Keyed: (key: string) => MethodDecorator) {
      const message = await messageOf(() => define(Keyed('order:<orderId>')));
      const [remedy = ''] = message.split(beforeRemedy)[1]!.split(/\. | or /);
      const placeholder = /<.+?>/.exec(remedy)?.[0] ?? '<orderId>';
      return startOrders(Keyed(`order:${placeholder}`), /@LockKey\('(\w+)'\)/.exec(remedy)?.[1]);
    }

    it('still keeps two users from working on one order', async () => {
      const { orders, gauge } = await follow(DistributedLock);
      await Promise.all([orders.pay('ada', order('7')), orders.pay('bob', order('7'))]);
      expect(gauge).toMatchObject({ runs: 2, most: 1 });
    });

    it('still charges each order of a user once', async () => {
      const { orders, gauge } = await follow((key) => Idempotent(key, { fingerprint: (userId: string) => userId }));
      for (const id of ['7', '8', '7']) await orders.pay('ada', order(id));
      expect(gauge.runs).toBe(2);
    });
  });

  it('is advised no position', async () => {
    expect(await messageOf(() => define(DistributedLock('order:<orderId>')))).not.toMatch(/<\d/);
  });
});

describe("a deployed key with another tool's placeholder", () => {
  const DEPLOYED = 'order:{orderId}';
  type Key = string | ((dto: { orderId: string }) => string | string[]);

  function define(key: Key) {
    class Orders {
      @DistributedLock(key, { wait: 0 })
      async pay(_dto: { orderId: string }) {}
    }
    return Orders;
  }

  /** Returns whether a call is kept out by an instance of the previous deploy that holds `held`. */
  async function isExcluded(key: Key, held: string): Promise<boolean> {
    const Orders = define(key);
    const { app } = await start({ providers: [Orders] });
    await using _previous = await app.get(LockService).acquire(held);
    return await app
      .get(Orders)
      .pay({ orderId: '7' })
      .then(
        () => false,
        (error: unknown) => error instanceof LockContendedError,
      );
  }

  it('is kept by the first remedy, and the second says that it makes another key', async () => {
    const message = await messageOf(() => define(DEPLOYED));
    const [, kept, placeholder] = /\(\) => '(.+?)'|(<.+?>)/.exec(message)!;
    expect(await isExcluded(kept ? () => kept : `order:${placeholder}`, DEPLOYED)).toBe(true);
    expect(message).toMatch(/<_?dto\.orderId>.* does not exclude .*"Changing a key"/);
  });

  it('is changed in two deploys that each exclude the one before', async () => {
    const both = (dto: { orderId: string }) => ['order:{orderId}', lockKey`order:${dto.orderId}`];
    const guide = pages().find(({ file }) => file === 'docs/guides/changing-a-running-system.md')!.text;
    expect(guide).toContain("=> ['order:{orderId}', lockKey`order:${dto.orderId}`]");
    expect([await isExcluded(both, DEPLOYED), await isExcluded(both, 'order:7')]).toEqual([true, true]);
  });
});

describe('on three instances', () => {
  useVirtualTime();

  const EVERY_SECOND = '* * * * * *';

  /** Returns the decorator that the refusal of a scheduled lock shows. */
  const advisedIn = (message: string) => OnOneInstance(/add @OnOneInstance\('(.+?)'\)/.exec(message)![1]!);

  async function startInstances(providers: ModuleMetadata['providers'] = [], store = memoryStore()) {
    const instances = [];
    for (let count = 0; count < 3; count += 1)
      instances.push(await start({ imports: [ScheduleModule.forRoot()], providers }, store));
    return instances;
  }

  it('a scheduled lock then runs each tick once, and one run at a time', async () => {
    const jobWith = (decorators: MethodDecorator[], body: () => Promise<void>) => {
      class Mails {
        @stack(Cron(EVERY_SECOND), ...decorators)
        async send() {
          await body();
        }
      }
      return Mails;
    };
    const lock = DistributedLock('mails');
    const message = await messageOf(() => startInstances([jobWith([lock], async () => undefined)]));

    const gauge = new Gauge();
    const decorators = /keep the lock/.test(message) ? [advisedIn(message), lock] : [advisedIn(message)];
    // The first run outlasts two ticks.
    const body = () => gauge.run(gauge.runs === 0 ? 2_500 : 10);
    await elapse(1_500 - (Date.now() % 1_000));
    const instances = await startInstances([jobWith(decorators, body)]);
    await elapse(5_000);
    expect(gauge).toMatchObject({ runs: 5, most: 1 });
    expect(instances.flatMap(({ log }) => [...log.warnings, ...log.errors])).toEqual([]);
  });

  it('scheduled locks of the same name in two applications then each run once per tick', async () => {
    const runs: string[] = [];
    const deployments = [
      ['billing', 'invoices'],
      ['shop', 'carts'],
    ] as const;
    const services: Type[] = [];
    for (const [application, key] of deployments) {
      const serviceWith = (...decorators: MethodDecorator[]) => {
        class TasksService {
          @stack(Cron(EVERY_SECOND), ...decorators, DistributedLock(key))
          async handleCron() {
            runs.push(application);
          }
        }
        return TasksService;
      };
      services.push(serviceWith(advisedIn(await messageOf(() => start({ providers: [serviceWith()] })))));
    }

    await elapse(1_500 - (Date.now() % 1_000));
    const store = memoryStore();
    for (const service of services) await startInstances([service], store);
    await elapse(1_000);
    expect(runs.sort()).toEqual(['billing', 'shop']);
  });

  it("a job's key with an argument then gives each tenant one report per tick", async () => {
    const message = await messageOf(() => {
      class Reports {
        @OnOneInstance('report:<tenant>')
        async send(_tenant: string) {}
      }
      return Reports;
    });
    expect(message).toMatch(/runJob\(\).* from a method with @DispatchJobs\(\)/);
    expect(message).not.toMatch(/@DistributedLock|Date/);

    const sent: string[] = [];
    let started = 0;
    @Injectable()
    class Reports {
      /** The instances reach a tick at different times, so that a lock alone would let each of them send. */
      private readonly delay = 100 * started++;

      constructor(private readonly locks: LockService) {}

      @Cron(EVERY_SECOND)
      @DispatchJobs()
      async sendAll() {
        await elapse(this.delay);
        for (const tenant of ['north', 'south'])
          await this.locks.runJob(lockKey`report:${tenant}`, {}, () => sent.push(tenant));
      }
    }
    await elapse(1_500 - (Date.now() % 1_000));
    await startInstances([Reports]);
    await elapse(2_000);
    expect(sent).toEqual(['north', 'south', 'north', 'south']);
  });
});

it('a @GrpcStreamMethod() then receives every message, also those that arrive while it waits', async () => {
  @Controller()
  class Refused {
    @GrpcStreamMethod('Files')
    @DistributedLock('file')
    async upload() {}
  }
  expect(await messageOf(() => start({ controllers: [Refused] }))).toContain(
    'Use @GrpcStreamCall(), and move the decorator to a service method, as in "Streams from the client"',
  );

  @Injectable()
  class Files {
    @DistributedLock('file', { wait: '1m' })
    async save(call: Readable) {
      const parts: number[] = [];
      for await (const { part } of call as AsyncIterable<{ part: number }>) parts.push(part);
      return { parts };
    }
  }
  @Controller()
  class Uploads {
    constructor(private readonly files: Files) {}

    @GrpcStreamCall('Files')
    async upload(call: ServerReadableStream<object, object>, respond: sendUnaryData<object>) {
      respond(null, await this.files.save(call));
    }
  }
  const grpc = await grpcEndpoint(`message Chunk { int32 part = 1; } message Summary { repeated int32 parts = 1; }
    service Files { rpc Upload (stream Chunk) returns (Summary); }`);
  const server = await serveGrpc({ controllers: [Uploads], providers: [Files] }, grpc);

  const rival = await server.get(LockService).acquire('file');
  const reply = new Promise((resolve) => {
    const stream = grpc.method('Files', 'Upload')(new Metadata(), (error, summary) => resolve(error ?? summary));
    for (const part of [1, 2, 3, 4, 5]) stream.write({ part });
    stream.end();
  });
  await until(async () => (await keysOf(server).waiting('file')) === 1);
  await rival.release();
  expect(await reply).toEqual({ parts: [1, 2, 3, 4, 5] });
});

describe('a bidirectional call', () => {
  type Call = ServerDuplexStream<object, object>;

  const guide = pages().find(({ file }) => file === 'docs/guides/transports.md')!.text;

  /** Serves a method whose locked part is `read`. `talk()` opens a call. */
  async function serveChat(read: (call: Call, signal: AbortSignal) => Promise<void>, maxHold?: string) {
    @Injectable()
    class Rooms {
      constructor(private readonly locks: LockService) {}

      @DistributedLock('room', { wait: 0, maxHold })
      async join(call: Call) {
        await read(call, this.locks.current()!.signal);
      }
    }
    @Controller()
    class Chat {
      constructor(private readonly rooms: Rooms) {}

      @GrpcStreamCall('Chat')
      async talk(call: Call) {
        try {
          await this.rooms.join(call);
          call.end();
        } catch {
          call.emit('error', { code: status.ABORTED });
        }
      }
    }
    const grpc = await grpcEndpoint(`message Line { string text = 1; }
      service Chat { rpc Talk (stream Line) returns (stream Line); }`);
    const server = await serveGrpc({ controllers: [Chat], providers: [Rooms] }, grpc);
    return { locks: server.get(LockService), talk: () => grpc.method('Chat', 'Talk')() };
  }

  it('then ends, with its replies or with the status of a busy key', async () => {
    for (const form of ['call.iterator({ destroyOnReturn: false })', 'call.end()', "call.emit('error', error)"])
      expect(guide).toContain(form);

    const { locks, talk } = await serveChat(async (call) => {
      for await (const line of call.iterator({ destroyOnReturn: false })) call.write(line as object);
    });
    const greet = () => talk().end({ text: 'hello' }).toArray();
    expect(await greet()).toEqual([{ text: 'hello' }]);
    await using _rival = await locks.acquire('room');
    await expect(greet()).rejects.toMatchObject({ code: status.ABORTED });
  });

  it('then ends with its lock, even if the client is idle and replies are buffered', async () => {
    expect(guide).toContain('call.pipe(new PassThrough({ objectMode: true }))');

    const { talk } = await serveChat(async (call, signal) => {
      signal.addEventListener('abort', () => ['good', 'bye'].forEach((text) => call.write({ text })));
      const lines = addAbortSignal(signal, call.pipe(new PassThrough({ objectMode: true })));
      for await (const line of lines) call.write(line as object);
    }, '200ms');
    await expect(talk().toArray()).rejects.toMatchObject({ code: status.ABORTED });
  });
});
