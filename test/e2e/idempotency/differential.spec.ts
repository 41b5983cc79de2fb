// Every handler is mounted with and without @Idempotent(), on two instances that share their records.
import fastifyCompress from '@fastify/compress';
import fastifyMultipart from '@fastify/multipart';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import {
  All,
  Catch,
  ClassSerializerInterceptor,
  ConflictException,
  Controller,
  HttpCode,
  HttpException,
  NotFoundException,
  Redirect,
  Req,
  Res,
  SerializeOptions,
  StreamableFile,
  UseFilters,
  UseGuards,
  UseInterceptors,
  type ArgumentsHost,
  type INestApplication,
  type NestInterceptor,
  type Type,
} from '@nestjs/common';
import { FileInterceptor } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { FileInterceptor as NodeFileInterceptor } from '@nestjs/platform-node';
import { Test } from '@nestjs/testing';
import { Exclude, Expose, Transform } from 'class-transformer';
import compression from 'compression';
import { AsyncResource } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { defer, from, map, NEVER, of, race, retry, switchMap, timeout, type Observable } from 'rxjs';
import { LockFencedError } from '../../../lib/fencing/index.js';
import {
  header,
  IdempotencyModule,
  IdempotencyService,
  Idempotent,
  type IdempotentOptions,
} from '../../../lib/idempotency/index.js';
import { DistributedLock, LockModule, LockService, WithoutOverlapping, type LockError } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { watchEvents } from '../../support/idempotency-events.js';
import { http1Platforms } from '../../support/nest/platforms.js';
import { slowAfterFirst } from '../../support/slow.js';
import { Gate, nextTurn, until } from '../../support/time.js';

interface Reply {
  readonly raw?: ServerResponse;
  status(code: number): Reply;
  header(name: string, value: string): Reply;
  send(body: unknown): unknown;
  download?(path: string): void;
}
type Body = (reply: Reply, request: { body: object }) => unknown;

const rawOf = (reply: Reply) => reply.raw ?? (reply as unknown as ServerResponse);
const fail = (error: Error): never => {
  throw error;
};

let effects = 0;
let gate = new Gate();
let lastResponse: ServerResponse;
const routes: ((className: string) => Type)[] = [];

/** Mounts a handler and returns its path. Decorators are listed from top to bottom. */
function route(decorators: MethodDecorator[], body: Body, { manual = false } = {}): string {
  const path = `/${routes.length}`;
  routes.push((className) => {
    class Routes {
      async handle(@Req() request: { body: object }, @Res({ passthrough: !manual }) reply: Reply): Promise<unknown> {
        effects += 1;
        lastResponse = rawOf(reply);
        return body(reply, request);
      }
    }
    Object.defineProperty(Routes, 'name', { value: className });
    const descriptor = Object.getOwnPropertyDescriptor(Routes.prototype, 'handle')!;
    for (const decorate of [All(':id'), ...decorators, HttpCode(201)].reverse())
      decorate(Routes.prototype, 'handle', descriptor);
    Object.defineProperty(Routes.prototype, 'handle', descriptor);
    Controller(path)(Routes);
    return Routes;
  });
  return `${path}/1`;
}

const idempotent = (options?: IdempotentOptions) => Idempotent(header('Idempotency-Key', { scope: 'global' }), options);
const locked = (options = {}) => DistributedLock('stock', options) as MethodDecorator;
const intercepted = (operator: (source: Observable<unknown>) => Observable<unknown>) =>
  UseInterceptors({ intercept: (_, next) => operator(next.handle()) } satisfies NestInterceptor);
const serialized = (options = {}) => [UseInterceptors(ClassSerializerInterceptor), SerializeOptions(options)];

class Decimal {
  readonly #digits = '10.50';
  toString() {
    return this.#digits;
  }
}
class Account {
  readonly #iban = 'DE02';
  internal = 'internal';
  @Expose() name = 'ann';
  @Exclude() hash = 'secret';
  @Expose({ groups: ['admin'] }) role = 'owner';
  @Expose({ since: 2 }) nickname = 'a';
  @Expose() @Transform(({ value }) => String(value)) balance = new Decimal();
  @Expose() get iban() {
    return this.#iban;
  }
}
class JsonAccount extends Account {
  toJSON() {
    return { name: this.name, hash: this.hash };
  }
}
class Price {
  @Transform(({ value }) => (value as number) / 100, { toPlainOnly: true }) amount = 1999;
}
class Declined extends Error {}
class SoldOut extends ConflictException {}

@Catch()
class Filter {
  catch(error: Error, host: ArgumentsHost) {
    const status = error instanceof HttpException ? error.getStatus() : 402;
    host
      .switchToHttp()
      .getResponse<Reply>()
      .status(status)
      .header('link', '</help>')
      .send({ type: error.constructor.name });
  }
}

const outsideRequest = new AsyncResource('ConnectionPool');

const HANDLERS: Record<string, { body: Body; decorators?: MethodDecorator[]; manual?: boolean }> = {
  'a compressible object': { body: () => ({ text: 'é'.repeat(3_000), at: new Date(5) }) },
  'a string': { body: () => 'paid' },
  'a buffer': { body: () => Buffer.from([0, 255]) },
  null: { body: () => null },
  'no content': { body: () => undefined, decorators: [HttpCode(204)] },
  'an Observable': { body: () => of(1, { paid: true }) },
  'a redirect': { body: () => undefined, decorators: [Redirect('/done', 303)] },
  'a status and headers': {
    body: (reply) => void reply.status(202).header('location', '/7').header('set-cookie', 'session=1'),
  },
  'send()': { body: (reply) => reply.status(200).send({ paid: true }), manual: true },
  'a late send()': { body: (reply) => void setImmediate(() => reply.send('late')), manual: true },
  'send() without the async context': {
    body: (reply) => void outsideRequest.runInAsyncScope(() => reply.send('paid')),
    manual: true,
  },
  'writeHead()': {
    body: (reply) => void rawOf(reply).writeHead(200, { 'Content-Type': 'image/png' }).end('ff00', 'hex'),
    manual: true,
  },
  'a built-in exception': { body: () => fail(new ConflictException('sold')) },
  'a custom exception': { body: () => fail(new SoldOut()), decorators: [UseFilters(Filter)] },
  'a domain error': { body: () => fail(new Declined()), decorators: [UseFilters(Filter)] },
  '@Exclude() with toJSON()': { body: () => new JsonAccount(), decorators: serialized() },
  'a transformed amount': { body: () => new Price(), decorators: serialized({ type: Price }) },
  ...Object.fromEntries(
    [{}, { excludeExtraneousValues: true }, { version: 1 }, { groups: ['admin'] }, { strategy: 'excludeAll' }].map(
      (options) => [
        `an entity serialized with ${JSON.stringify(options)}`,
        { body: () => new Account(), decorators: serialized(options) },
      ],
    ),
  ),
};
const PIPELINES = {
  alone: [],
  'with an envelope and a filter': [intercepted(map((data) => ({ data }))), UseFilters(Filter)],
};

const MATRIX = Object.entries(HANDLERS).flatMap(([handler, { body, decorators = [], manual }]) =>
  Object.entries(PIPELINES).map(([pipeline, extra]) => {
    const others = [...extra, ...decorators];
    const orders = [
      [idempotent(), locked(), ...others],
      [...others, locked(), idempotent()],
    ];
    return [
      `${handler}, ${pipeline}`,
      route(others, body, { manual }),
      orders.map((order) => route(order, body, { manual })),
    ] as const;
  }),
);

const paid = () => ({ paid: true });
const slow = () => gate.pass().then(paid);
const stream = () => Readable.from(['a', 'b'], { objectMode: false });
const timesOutInBody = intercepted((source) =>
  effects > 0 ? source : race(source, from(gate.reached).pipe(switchMap(() => NEVER.pipe(timeout(1))))),
);
const uploadFolder = mkdtempSync(join(tmpdir(), 'uploads-'));
afterAll(() => rmSync(uploadFolder, { recursive: true }));

const NOT_REPLAYABLE = {
  'a piped stream': route([idempotent()], (reply) => void stream().pipe(rawOf(reply)), { manual: true }),
  'a download': route(
    [idempotent()],
    (reply) => (reply.download ? reply.download(fileURLToPath(import.meta.url)) : reply.send(stream())),
    { manual: true },
  ),
  'a StreamableFile': route([idempotent()], () => new StreamableFile(stream())),
  'a response above maxSize': route([idempotent()], () => 'x'.repeat(20_000)),
  'a response with more bytes than maxSize, but fewer characters': route([idempotent()], () => '€'.repeat(4_000)),
  'status 304': route([idempotent()], (reply) => void reply.status(304)),
  'a body that the handler compressed': route(
    [idempotent()],
    (reply) => reply.header('content-encoding', 'gzip').send(gzipSync('paid')),
    { manual: true },
  ),
  'a result that JSON cannot encode': route([idempotent()], () => ({ amount: 5n })),
  'a failing interceptor': route([intercepted(map(() => fail(new Error('late')))), idempotent()], paid),
};
const RETRYABLE = {
  'an error': route([idempotent()], () => fail(new Error('down'))),
  ...Object.fromEntries(
    [401, 408, 423, 425, 429, 499].map((status) => [
      `status ${status}`,
      route([idempotent()], () => fail(new HttpException('later', status))),
    ]),
  ),
  'a lock error with status 409': route([idempotent()], () => fail(new LockFencedError('refused', 1n))),
  'a 503 that the handler sets': route([idempotent()], (reply) => void reply.status(503)),
  'a 503 that the handler sends': route([idempotent()], (reply) => reply.status(503).send('later'), { manual: true }),
  'a response that storeIf rejects': route([idempotent({ storeIf: ({ status }) => status !== 201 })], paid),
};
const CONTENDED = {
  'a lock times out': route([idempotent(), locked({ wait: 0 })], paid),
  'a lock skips': route([idempotent(), locked({ wait: 0, onContended: 'skip' })], paid),
  'onContended throws': route(
    [idempotent(), locked({ wait: 0, onContended: () => fail(new ConflictException()) })],
    paid,
  ),
  'the inner of two locks skips': route(
    [idempotent(), DistributedLock('free') as MethodDecorator, locked({ wait: 0, onContended: 'skip' })],
    paid,
  ),
  'a job skips': route([idempotent(), WithoutOverlapping('stock')], paid),
};
const TIMEOUTS = {
  above: route([timesOutInBody, idempotent()], slow),
  below: route([idempotent(), timesOutInBody], slow),
};
const retriesInBody = intercepted((source) =>
  defer(() => {
    if (effects === 0) return race(source, from(gate.reached).pipe(switchMap(() => NEVER.pipe(timeout(1)))));
    setImmediate(() => gate.open());
    return source;
  }).pipe(retry(1)),
);
const RETRIED_TIMEOUTS = {
  above: route([retriesInBody, idempotent({ wait: 0 })], slow),
  below: route([idempotent({ wait: 0 }), retriesInBody], slow),
};
const keyedByArgument = (options?: IdempotentOptions) =>
  Idempotent((request: IncomingMessage) => String(request.headers['idempotency-key']), {
    name: `route ${routes.length}`,
    ...options,
  });
const REFUSERS: typeof HANDLERS = {
  'a built-in exception': { body: () => fail(new NotFoundException()) },
  'a domain error': { body: () => fail(new Declined()), decorators: [UseFilters(Filter)] },
  'a status that the handler sets': { body: (reply) => void reply.status(404) },
  'a status that the handler sends': { body: (reply) => reply.status(404).send('no order'), manual: true },
  'a late send()': { body: (reply) => void setImmediate(() => reply.status(404).send('no order')), manual: true },
  "an interceptor's exception for an empty result": {
    body: () => null,
    decorators: [intercepted(map((order) => order ?? fail(new NotFoundException())))],
  },
  'an exception that a filter sends with status 200': {
    body: () => fail(new NotFoundException()),
    decorators: [UseFilters({ catch: (_, host) => host.getArgByIndex<Reply>(1).status(200).send({ code: 404 }) })],
  },
};
const REFUSALS = Object.entries(REFUSERS).map(([name, { body, decorators = [], manual }]) => {
  const under = (decorator: MethodDecorator) => route([decorator, ...decorators], body, { manual });
  return [
    name,
    under(keyedByArgument()),
    under(idempotent()),
    under(keyedByArgument({ storeIf: () => true })),
  ] as const;
});
const LOST_LOCKS = [200, 409, 503].map((status) => {
  const filter = UseFilters({
    catch: ({ code }: LockError, host) => host.getArgByIndex<Reply>(1).status(status).send(code),
  });
  return [status, route([keyedByArgument(), locked({ onLost: 'throw' }), filter], slow)] as const;
});
const PATHS = {
  headers: route([idempotent()], (reply) => void reply.header('x-receipt', '7').header('x-session', 'secret')),
  // Express 4 does this for a body that it has not parsed.
  emptyBody: route(
    [UseGuards({ canActivate: (context) => !!Object.assign(context.getArgByIndex(0), { body: {} }) }), idempotent()],
    paid,
  ),
  byArgument: route([keyedByArgument()], paid),
  rethrown: route([idempotent(), UseFilters({ catch: fail })], paid),
  failsAfterSend: route(
    [idempotent()],
    (reply) => {
      reply.send(paid());
      throw new Error('late');
    },
    { manual: true },
  ),
  modifiesBody: route([idempotent(), intercepted(retry(1))], (_, { body }) => {
    Object.assign(body, { checked: true });
    return effects === 1 ? fail(new Error('once')) : paid();
  }),
  plain: route([idempotent()], paid),
  slow: route([idempotent(), locked()], slow),
  silent: route([idempotent()], slow, { manual: true }),
  waiting: route([idempotent(), locked({ wait: Infinity, abortOnDisconnect: true })], paid),
  retried: route([idempotent(), intercepted(retry(1))], () => (effects === 1 ? fail(new Error('once')) : paid())),
  fingerprinted: route([idempotent({ fingerprint: () => 'same' })], paid),
  guarded: route(
    [
      UseGuards({ canActivate: (context) => !context.getArgByIndex<IncomingMessage>(0).headers['banned'] }),
      idempotent(),
    ],
    paid,
  ),
  multer: route([UseInterceptors(FileInterceptor('file', { dest: uploadFolder })), idempotent()], paid),
  nodeMulter: route([UseInterceptors(NodeFileInterceptor('file', { dest: uploadFolder })), idempotent()], paid),
};

slowAfterFirst(describe, http1Platforms)('on %s', (platform, { adapter }) => {
  const records = memoryRecords();
  const apps: INestApplication[] = [];

  beforeAll(async () => {
    // All controllers of an instance share one name, which differs between the instances.
    for (const className of ['Original', 'Renamed']) {
      const module = await Test.createTestingModule({
        imports: [
          IdempotencyModule.forRoot({ scope: () => 'user', records, maxSize: 10_000, replayHeaders: ['X-Receipt'] }),
          LockModule.forRoot({ store: memoryStore() }),
        ],
        controllers: routes.map((create) => create(className)),
      })
        .setLogger(silent)
        .compile();
      const options = { forceCloseConnections: true };
      const fastify = platform === 'Fastify' ? new FastifyAdapter(options) : undefined;
      const app: INestApplication = fastify
        ? module.createNestApplication(fastify)
        : module.createNestApplication(adapter(), options);
      if (fastify) {
        const server = fastify.getInstance();
        await server.register(fastifyCompress);
        await server.register(fastifyMultipart, className === 'Renamed' ? { attachFieldsToBody: true } : {});
        server.addContentTypeParser('application/xml', (_request, _payload, done) => done(null));
      } else app.use(compression());
      apps.push(app);
      await app.listen(0, '127.0.0.1');
    }
  });
  afterAll(() => Promise.all(apps.map((app) => app.close())));

  /** Resets the counter and the gate, and returns a function that posts with one new key. */
  function client(defaultPath: string) {
    const key = randomUUID();
    effects = 0;
    gate = new Gate();
    return async (
      instance: 0 | 1,
      {
        path = defaultPath,
        headers = {},
        ...init
      }: Pick<RequestInit, 'body' | 'method' | 'signal'> & { path?: string; headers?: object } = {},
    ) => {
      const response = await fetch(`${await apps[instance]!.getUrl()}${path}`, {
        method: 'POST',
        redirect: 'manual',
        headers: { 'Idempotency-Key': key, ...headers },
        ...init,
      });
      const framing = ['date', 'content-length', 'transfer-encoding'];
      return {
        status: response.status,
        headers: Object.fromEntries([...response.headers].filter(([name]) => !framing.includes(name))),
        body: Buffer.from(await response.arrayBuffer()).toString('latin1'),
      };
    };
  }
  const PAID = { status: 201, body: '{"paid":true}' };
  const GONE = { status: 410, body: expect.stringContaining('was processed') };

  it.each(MATRIX)('sends and replays the undecorated response: %s', async (_, undecorated, decorated) => {
    const expected = await client(undecorated)(0);
    expect(expected.status).toBeLessThan(500);
    for (const path of decorated) {
      const post = client(path);
      expect(await post(0)).toEqual(expected);
      expect(await post(1)).toEqual({
        ...expected,
        headers: { ...expected.headers, 'set-cookie': undefined, 'idempotent-replayed': 'true' },
      });
      expect(effects).toBe(1);
    }
  });

  it('compresses a replay for its own client', async () => {
    const post = client(MATRIX[0]![2][0]!);
    const first = await post(0, { headers: { 'accept-encoding': 'gzip' } });
    const second = await post(1, { headers: { 'accept-encoding': 'identity' } });
    expect([first, second].map(({ headers }) => headers['content-encoding'])).toEqual(['gzip', undefined]);
    expect([second.body, effects]).toEqual([first.body, 1]);
  });

  it('replays a custom header only if replayHeaders names it', async () => {
    const post = client(PATHS.headers);
    expect((await post(0)).headers).toMatchObject({ 'x-receipt': '7', 'x-session': 'secret' });
    const { headers } = await post(1);
    expect([headers['x-receipt'], headers['x-session'], effects]).toEqual(['7', undefined, 1]);
  });

  it('stores the record before the response ends', async () => {
    const post = client(PATHS.plain);
    const complete = records.complete.bind(records);
    const spy = jest
      .spyOn(records, 'complete')
      .mockImplementationOnce((...args) => gate.pass().then(() => complete(...args)));
    const first = post(0);
    await gate.reached;
    await nextTurn();
    const finished = lastResponse.writableFinished;
    gate.open();
    spy.mockRestore();
    expect([finished, await first]).toMatchObject([false, PAID]);
  });

  it.each(Object.entries(NOT_REPLAYABLE))('refuses a repeat after %s', async (_, path) => {
    const post = client(path);
    await post(0);
    expect([await post(1), effects]).toMatchObject([GONE, 1]);
  });

  it.each(Object.entries(RETRYABLE))('runs again after %s', async (_, path) => {
    const post = client(path);
    expect(await post(0)).toEqual(await post(1));
    expect(effects).toBe(2);
  });

  it.each(REFUSALS)('records a refusal only under a header() key, or with storeIf: %s', async (_, ...paths) => {
    const runs: number[] = [];
    for (const path of paths) {
      const post = client(path);
      const { status, body } = await post(0);
      expect(await post(1)).toMatchObject({ status, body });
      runs.push(effects);
    }
    expect(runs).toEqual([2, 1, 1]);
  });

  it.each(Object.entries(TIMEOUTS))('neither replays a timeout %s the decorator nor runs again', async (_, path) => {
    const post = client(path);
    expect((await post(0)).status).toBe(500);
    const second = post(1);
    gate.open();
    expect([await second, await post(0), effects]).toMatchObject([GONE, GONE, 1]);
  });

  it.each([
    ['slow', PAID],
    ['silent', GONE],
  ] as const)('does not run a %s handler again after its client left', async (name, expected) => {
    const post = client(PATHS[name]);
    const abort = new AbortController();
    const first = post(0, { signal: abort.signal }).catch(() => undefined);
    await gate.reached;
    abort.abort();
    await Promise.all([first, once(lastResponse, 'close')]);
    gate.open();
    expect([await post(1), effects]).toMatchObject([expected, 1]);
  });

  it.each(LOST_LOCKS)('does not run again after a lost lock that a filter reports as %d', async (status, path) => {
    const post = client(path);
    const first = post(0);
    await gate.reached;
    await apps[0]!.get(LockService).forceRelease('stock');
    gate.open();
    expect(await first).toMatchObject({ status, body: 'LOCK_LOST' });
    expect([await post(1), effects]).toMatchObject([{ body: 'IDEMPOTENCY_NOT_REPLAYABLE' }, 1]);
  });

  it.each(Object.entries(CONTENDED))('leaves no record when %s', async (_, path) => {
    const post = client(path);
    await apps[0]!.get(LockService).withLock('stock', () => post(0));
    expect([effects, await post(1), await post(0), effects]).toMatchObject([0, PAID, PAID, 1]);
  });

  it('leaves no record when abortOnDisconnect cancels the wait for a lock', async () => {
    const post = client(PATHS.waiting);
    const acquire = jest.spyOn(records, 'acquire');
    await apps[0]!.get(LockService).withLock('stock', async () => {
      const abort = new AbortController();
      const first = post(0, { signal: abort.signal }).catch(() => undefined);
      await until(() => acquire.mock.calls.length > 0);
      abort.abort();
      await first;
      expect([await post(1), effects]).toMatchObject([PAID, 1]);
    });
    acquire.mockRestore();
  });

  it('lets an interceptor retry a failed handler', async () => {
    const post = client(PATHS.retried);
    const events = watchEvents(apps[0]!.get(IdempotencyService));
    expect([await post(0), await post(1), effects]).toMatchObject([PAID, PAID, 2]);
    expect(events).toEqual(['executed', 'executed']);
  });

  it.each(Object.entries(RETRIED_TIMEOUTS))(
    'gives a retry %s the decorator the result of the running body',
    async (_, path) => {
      const post = client(path);
      const events = watchEvents(apps[0]!.get(IdempotencyService));
      expect([await post(0), await post(1), effects]).toMatchObject([PAID, PAID, 1]);
      expect(events).toEqual(['executed', 'replayed']);
    },
  );

  it('compares the payload as it was before a failed attempt modified it', async () => {
    const post = client(PATHS.modifiesBody);
    const init = { body: '{}', headers: { 'content-type': 'application/json' } };
    expect([await post(0, init), await post(1, init), effects]).toMatchObject([PAID, PAID, 2]);
  });

  it.each([
    ['a filter rethrows', PATHS.rethrown],
    ['the handler throws after it has responded', PATHS.failsAfterSend],
  ])('replays the response when %s', async (_, path) => {
    const post = client(path);
    expect([await post(0), await post(1), effects]).toMatchObject([PAID, PAID, 1]);
  });

  it('does not replay the empty body of a HEAD request', async () => {
    const post = client(PATHS.byArgument);
    await post(0, { method: 'HEAD' });
    expect([await post(1), effects]).toMatchObject([platform === 'Express' ? GONE : PAID, 1]);
  });

  it('runs guards for a replay', async () => {
    const post = client(PATHS.guarded);
    expect([await post(0), await post(1, { headers: { banned: 'yes' } })]).toMatchObject([PAID, { status: 403 }]);
  });

  it('separates controllers that share a name', async () => {
    const post = client(PATHS.plain);
    expect([await post(0), await post(0, { path: PATHS.guarded }), effects]).toMatchObject([PAID, PAID, 2]);
  });

  it('separates the methods of one path', async () => {
    const post = client(PATHS.plain);
    expect([await post(0), await post(1, { method: 'DELETE' }), effects]).toMatchObject([PAID, PAID, 2]);
  });

  it('compares the query string', async () => {
    const post = client(`${PATHS.plain}?amount=5`);
    expect([await post(0), await post(1, { path: `${PATHS.plain}?amount=9` })]).toMatchObject([PAID, { status: 422 }]);
  });

  it('compares the URL in addition to a custom fingerprint', async () => {
    const post = client(PATHS.fingerprinted);
    expect([await post(0), await post(1, { path: `${PATHS.fingerprinted}2` })]).toMatchObject([PAID, { status: 422 }]);
  });

  function upload(content: string) {
    const body = new FormData();
    body.set('file', new Blob([content]), 'a.txt');
    return { body };
  }

  it.each([
    ['XML', 0, { body: '<a/>', headers: { 'content-type': 'application/xml' } }],
    ['a streamed upload', 0, upload('one')],
    ['an upload attached to the body', 1, upload('one')],
  ] as const)('refuses %s unless the route has a fingerprint', async (_, instance, init) => {
    expect([await client(PATHS.plain)(instance, init), effects]).toMatchObject([{ status: 415 }, 0]);
    expect(await client(PATHS.fingerprinted)(instance, init)).toMatchObject(PAID);
  });

  if (platform !== 'Fastify') {
    it('does not take an empty object for the content of a body that no parser has read', async () => {
      const init = { body: '<a/>', headers: { 'content-type': 'application/xml' } };
      expect([await client(PATHS.emptyBody)(0, init), effects]).toMatchObject([{ status: 415 }, 0]);
    });

    it('compares the content of uploads on disk', async () => {
      const post = client(platform === 'Express' ? PATHS.multer : PATHS.nodeMulter);
      const responses = [await post(0, upload('one')), await post(1, upload('one')), await post(1, upload('two'))];
      expect([...responses, effects]).toMatchObject([PAID, PAID, { status: 422 }, 1]);
    });
  }
});
