// Runs the gRPC examples of docs/guides/transports.md with @grpc/grpc-js.
import { Metadata, status, type ServiceError } from '@grpc/grpc-js';
import { expect, it } from '@jest/globals';
import { Controller, UseFilters, type Type } from '@nestjs/common';
import { GrpcMethod, RpcException } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockModule, LockService } from 'nestjs-distributed-lock';
import { manualClock, testLocks, type ManualClock } from 'nestjs-distributed-lock/testing';
import { useCleanUps } from '../../support/clean-ups.js';
import { examples, importAll, importedNames, runnable } from '../../support/documentation.js';
import { ErrorLog, keysOf } from '../../support/nest/application.js';
import { grpcEndpoint } from '../../support/nest/grpc.js';
import { until } from '../../support/time.js';

const DEFINITIONS = `
  message Order { int64 id = 1; }
  message Chunk { bytes data = 1; }
  message Summary { int32 size = 1; }
  service Orders {
    rpc Pay (Order) returns (Order);
    rpc Refuse (Order) returns (Order);
    rpc Delegate (Order) returns (Order);
  }
  service Files { rpc Upload (stream Chunk) returns (Summary); }`;

/** Above `Number.MAX_SAFE_INTEGER`. */
const ID = '9007199254740993';

const cleanUps = useCleanUps();

/** Runs the examples as one file, and returns its classes. */
async function classesOfGuide() {
  const blocks = examples('ts').filter(
    ({ file, code }) => file.endsWith('/transports.md') && code.includes('@grpc/grpc-js'),
  );
  const code = blocks.map((block) => block.code).join('\n');
  const run = runnable({ ...blocks[0]!, code }, await importAll(importedNames(code)));
  return (run as () => Promise<Record<'GrpcFilter' | 'OrdersController' | 'FilesService' | 'FilesController', Type>>)();
}

async function start({
  wait = 60_000,
  loader = { longs: String } as object,
  clock = undefined as ManualClock | undefined,
} = {}) {
  const { GrpcFilter, OrdersController, FilesService, FilesController } = await classesOfGuide();

  @Controller()
  @UseFilters(GrpcFilter)
  class OtherHandlers {
    constructor(private readonly locks: LockService) {}

    @GrpcMethod('Orders')
    @DistributedLock('order:<0.id>')
    async refuse(): Promise<never> {
      throw new RpcException('No such order');
    }

    @GrpcMethod('Orders')
    delegate(order: { id: string }): Promise<object> {
      return this.locks.withLock(`order:${order.id}`, () => order);
    }
  }

  const [store, log, grpc] = [testLocks(clock && { clock }), new ErrorLog(), await grpcEndpoint(DEFINITIONS)];
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot({ ...store.options, wait })],
    controllers: [OrdersController, FilesController, OtherHandlers],
    providers: [FilesService],
  })
    .setLogger(log)
    .compile();
  const app = module.createNestApplication({ logger: log });
  app.connectMicroservice({
    ...grpc.transport,
    options: { ...grpc.transport.options, loader, gracefulShutdown: true },
  });
  await app.startAllMicroservices();
  await app.init();
  let closed: Promise<void> | undefined;
  const close = () => (closed ??= app.close());
  cleanUps.push(close, grpc.close);

  const resultOf = (error: ServiceError | null, reply: unknown) =>
    error ? { code: error.code, details: error.details } : reply;
  const call = (name: string) =>
    new Promise((resolve) => grpc.method('Orders', name)({ id: ID }, (...args) => resolve(resultOf(args[0], args[1]))));
  const upload = (id: string, size: number) => {
    const metadata = new Metadata();
    metadata.set('id', id);
    metadata.set('size', String(size));
    let respond!: (result: unknown) => void;
    const result = new Promise((resolve) => (respond = resolve));
    const stream = grpc.method('Files', 'Upload')(metadata, (error, reply) => respond(resultOf(error, reply)));
    return { stream, result, send: (size: number) => stream.write({ data: Buffer.alloc(size) }) };
  };
  return { store, log, close, call, upload, ...keysOf(app) };
}

it('locks an int64 with longs: String', async () => {
  const { call, store } = await start();
  expect(await call('Pay')).toEqual({ id: ID });
  expect(store.taken).toMatchObject([{ key: `order:${ID}` }]);
});

it('names that option if the default loader passes an object', async () => {
  const { call, log } = await start({ loader: {} });
  expect(await call('Pay')).toMatchObject({ code: status.UNKNOWN });
  expect(log.errors.map(String)).toEqual([expect.stringContaining('loader: { longs: String }')]);
});

it.each(['Pay', 'Delegate'])('gives %s a status for contention and for an outage', async (name) => {
  const { call, store } = await start({ wait: 0 });
  store.contend(`order:${ID}`);
  expect(await call(name)).toEqual({ code: status.ABORTED, details: 'Locked' });
  store.unavailable();
  expect(await call(name)).toEqual({ code: status.UNAVAILABLE, details: 'Service Unavailable' });
});

it('reports a call that a shutdown refuses as UNAVAILABLE', async () => {
  const { call, store, close } = await start();
  const rival = store.contend(`order:${ID}`);
  const result = call('Pay');
  await rival.met();
  await close();
  expect(await result).toEqual({ code: status.UNAVAILABLE, details: 'Service Unavailable' });
});

it("does not alter the handler's own exception", async () => {
  const { call } = await start();
  expect(await call('Refuse')).toEqual({ code: status.UNKNOWN, details: 'No such order' });
});

it('runs the uploads of a file one at a time, and loses no chunk that arrives during the wait', async () => {
  const { upload, store, waiting, free } = await start();
  const first = upload('7', 3);
  first.send(1);
  await until(() => store.held('file:7'));
  const others = [upload('7', 100_000), upload('007', 100_000)];
  for (const { send, stream } of others) {
    for (let chunk = 0; chunk < 100; chunk += 1) send(1_000);
    stream.end();
  }
  await until(async () => (await waiting('file:7')) === 2);
  first.send(2);
  first.stream.end();
  const results = await Promise.all([first, ...others].map(({ result }) => result));
  expect(results).toEqual([{ size: 3 }, { size: 100_000 }, { size: 100_000 }]);
  expect(await free('file:7')).toBe(true);
});

it('fails a running and a waiting upload that are cancelled, and frees their key', async () => {
  const { upload, log, waiting, free } = await start();
  const uploads = [upload('7', 2), upload('7', 2)];
  for (const { send } of uploads) send(1);
  await until(async () => (await waiting('file:7')) === 1);
  for (const { stream } of uploads) stream.cancel();
  await until(async () => log.errors.length === 2 && free('file:7'));
});

it('ends the upload of an idle client after maxHold, and frees its key', async () => {
  const clock = manualClock();
  const { upload, store } = await start({ clock });
  const idle = upload('7', 2);
  idle.send(1);
  await until(() => store.held('file:7'));
  await clock.advance(5 * 60_000);
  expect(await idle.result).toMatchObject({ code: status.INTERNAL });
  const next = upload('7', 1);
  next.send(1);
  next.stream.end();
  expect(await next.result).toEqual({ size: 1 });
});

it('refuses a contended upload, and one without a valid ID', async () => {
  const { upload, store } = await start({ wait: 0 });
  store.contend('file:7');
  expect(await upload('7', 0).result).toEqual({ code: status.ABORTED, details: 'Locked' });
  expect(await upload('x', 0).result).toMatchObject({ code: status.INTERNAL });
});
