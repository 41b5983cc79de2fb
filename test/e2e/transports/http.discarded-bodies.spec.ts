import multipart from '@fastify/multipart';
import { afterAll, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import {
  Controller,
  Logger,
  Param,
  Post,
  Req,
  RequestTimeoutException,
  UseGuards,
  UseInterceptors,
  type INestApplication,
} from '@nestjs/common';
import { FastifyAdapter, type NestFastifyApplication } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { once, type EventEmitter } from 'node:events';
import { request as http1Request } from 'node:http';
import { connect, constants } from 'node:http2';
import type { Readable, Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { from, mergeMap, race, throwError } from 'rxjs';
import { IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockService } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { watchEvents } from '../../support/idempotency-events.js';
import { keysOf, lockModule } from '../../support/nest/application.js';
import { listen, platforms } from '../../support/nest/platforms.js';
import { slowAfterFirst } from '../../support/slow.js';
import { Gate, nextTurn, until } from '../../support/time.js';

type Request = Readable & { file?(): Promise<{ file: Readable }> };

interface Content {
  readonly type?: string;
  readonly body?: string;
  /** Whether the length is declared. Otherwise the body is chunked on HTTP/1. */
  readonly hasLength?: boolean;
  readonly isPartial?: boolean;
}

const type = 'multipart/form-data; boundary=x';
const body = '--x\r\nContent-Disposition: form-data; name="f"; filename="f"\r\n\r\ncontent\r\n--x--\r\n';
const UPLOAD: Content = { type, body, hasLength: true };

const DISCARDED: [string, Content][] = [
  ['a whole upload', UPLOAD],
  ['a whole upload without a length', { type, body }],
  ['a part of an upload', { type, body: body.slice(0, 20), isPartial: true }],
  ['the headers of an upload', { type, body: '', isPartial: true }],
];
const NOT_DISCARDED: [string, Content][] = [
  ['no body', {}],
  ['an empty body', { type, body: '', hasLength: true }],
  ['an empty body without a length', { type, body: '' }],
  ['JSON', { type: 'application/json', body: '{"a":1}', hasLength: true }],
  ['JSON without a length', { type: 'application/json', body: '{"a":1}' }],
];

/** The ID of each handler that has started. */
let started: string[];
/** Suspends the handler that holds an idempotency key. */
let holder: Gate;
/** Is reached when a request has passed its body parser. Opening it makes the request time out. */
let timeout: Gate;

const timeLimit = UseInterceptors({
  intercept: (_context, next) =>
    race(next.handle(), from(timeout.pass()).pipe(mergeMap(() => throwError(() => new RequestTimeoutException())))),
});
let guard: Gate;

async function handle(id: string, request: Request): Promise<string> {
  started.push(id);
  if (!id.startsWith('read')) return 'ran';
  return text(request.file ? (await request.file()).file : request);
}

@Controller()
class Files {
  @Post('locked/:id')
  @timeLimit
  @DistributedLock('file:<id>')
  async locked(@Param('id') id: string, @Req() request: Request): Promise<string> {
    return handle(id, request);
  }

  @Post('both/:id')
  @timeLimit
  @Idempotent('both:<id>', { wait: '1h', fingerprint: () => null })
  @DistributedLock('file:<id>')
  async both(@Param('id') id: string, @Req() request: Request): Promise<string> {
    return handle(id, request);
  }

  @Post('idempotent/:id')
  @timeLimit
  @Idempotent('file:<id>', { wait: '1h', fingerprint: () => null })
  async idempotent(@Param('id') id: string, @Req() request: Request & { url: string }): Promise<string> {
    if (!request.url.endsWith('?hold')) return handle(id, request);
    await holder.pass();
    throw new Error('This frees the key without a record.');
  }

  @Post('unlocked/:id')
  @UseGuards({ canActivate: () => guard.pass().then(() => true) })
  @DistributedLock('file:<id>', { enabled: false })
  async unlocked(@Param('id') id: string, @Req() request: Request): Promise<string> {
    return handle(id, request);
  }
}

slowAfterFirst(describe, platforms)('on %s', (name, { adapter }) => {
  const warn = jest.spyOn(Logger.prototype, 'warn');
  let app: INestApplication;
  let url: string;
  let requests = 0;
  /** Resolves when the server has seen the connection, or HTTP/2 stream, of the latest request close. */
  let closed: Promise<void>;

  beforeAll(async () => {
    const module = await Test.createTestingModule({
      imports: [lockModule(), IdempotencyModule.forRoot({ scope: () => 'user', records: memoryRecords() })],
      controllers: [Files],
    })
      .setLogger(silent)
      .compile();
    const http = adapter();
    if (http instanceof FastifyAdapter) await http.register(multipart as never);
    app = module.createNestApplication(http, { logger: false });
    url = await listen(app);
    app
      .getHttpServer()
      .prependListener('request', ({ socket, stream }: { socket: EventEmitter; stream?: EventEmitter }) => {
        closed = new Promise((resolve) => (stream ?? socket).once('close', resolve)).then(() => nextTurn());
      });
  });
  beforeEach(() => void (started = []));
  afterAll(() => app.close());

  function post(path: string, { type, body, hasLength, isPartial }: Content) {
    timeout = new Gate();
    const headers = { ...(type && { 'content-type': type }), ...(hasLength && { 'content-length': body!.length }) };
    const session = name.includes('HTTP/2') ? connect(url) : undefined;
    const stream = session?.request({ ':method': 'POST', ':path': path, ...headers }, { endStream: !type });
    const client = stream ?? http1Request(url + path, { method: 'POST', headers, agent: false });
    if (body !== undefined && 'flushHeaders' in client) client.flushHeaders();
    if (body) (client as Writable).write(body);
    if (!isPartial) client.end();
    const answer = once(client, 'response').then(async ([response]) => {
      const content = await text(stream ?? response);
      session?.close();
      return [response.statusCode ?? response[':status'], content];
    });
    answer.catch(() => undefined);
    async function leave(): Promise<void> {
      // close() would first end a partial body.
      if (stream && !isPartial) stream.close(constants.NGHTTP2_CANCEL);
      else client.destroy(new Error('cancelled'));
      session?.close();
      await closed;
    }
    return { answer, leave };
  }

  /** Takes the key of a route, and returns a function that frees it. */
  async function occupy(route: string, id: string): Promise<() => Promise<unknown>> {
    if (route !== 'idempotent') {
      const lock = await app.get(LockService).acquire(`file:${id}`);
      return () => lock.release();
    }
    holder = new Gate();
    const { answer } = post(`/idempotent/${id}?hold`, {});
    await holder.reached;
    return () => (holder.open(), answer);
  }

  /** Sends a request that waits for its key. */
  async function queue(route: string, id: string, content: Content) {
    const free = await occupy(route, id);
    const request = post(`/${route}/${id}`, content);
    await timeout.reached;
    if (route === 'idempotent') await nextTurn();
    else await until(async () => (await keysOf(app).waiting(`file:${id}`)) === 1);
    return { ...request, free };
  }

  const UPLOADED = [201, expect.stringContaining('content')];

  describe.each(['locked', 'idempotent', 'both'])('the route "%s"', (route) => {
    it.each(DISCARDED)('does not start for a client that has left after %s, and frees its key', async (_, content) => {
      const id = `read-${(requests += 1)}`;
      const { leave, free } = await queue(route, id, content);
      await leave();
      await free();
      await nextTurn();
      expect(started).toEqual([]);
      expect(await post(`/${route}/${id}`, UPLOAD).answer).toEqual(UPLOADED);
      expect(warn).toHaveBeenCalledWith(
        expect.stringMatching(`Files.${route} failed after its caller had gone: it was not started.*body`),
      );
    });

    it.each(NOT_DISCARDED)('still runs for a client that has left after %s', async (_, content) => {
      const { leave, free } = await queue(route, `${(requests += 1)}`, content);
      await leave();
      await free();
      await until(() => started.length === 1);
    });

    it('reads the upload of a client that has waited', async () => {
      const { answer, free } = await queue(route, `read-${(requests += 1)}`, UPLOAD);
      await free();
      expect(await answer).toEqual(UPLOADED);
    });
  });

  it('an idempotent route reports a call that it has not started as cancelled', async () => {
    const events = watchEvents(app.get(IdempotencyService));
    const { leave, free } = await queue('idempotent', `read-${(requests += 1)}`, UPLOAD);
    await leave();
    await free();
    await nextTurn();
    expect(events).toEqual(['executed', 'cancelled']);
  });

  it.each([
    ...DISCARDED.slice(0, 2).map(([what, content]) => ['does not start', what, content, 0] as const),
    ...NOT_DISCARDED.map(([what, content]) => ['still runs', what, content, 1] as const),
  ])('a locked route %s if a timeout has responded to %s', async (_verb, _what, content, runs) => {
    const id = `${(requests += 1)}`;
    const { answer, free } = await queue('locked', id, content);
    timeout.open();
    expect((await answer)[0]).toBe(408);
    await closed;
    await free();
    await until(() => keysOf(app).free(`file:${id}`));
    expect(started).toHaveLength(runs);
  });

  if (name === 'Fastify') {
    it.each([
      ['still runs', 'no body', {}, 1],
      ['does not start', 'an upload', { headers: { 'content-type': type }, payload: body }, 0],
    ])('under inject(), a locked route %s if a timeout has responded to %s', async (_verb, _what, content, runs) => {
      const id = `${(requests += 1)}`;
      const free = await occupy('locked', id);
      timeout = new Gate();
      const response = (app as NestFastifyApplication).inject({ method: 'POST', url: `/locked/${id}`, ...content });
      await until(async () => (await keysOf(app).waiting(`file:${id}`)) === 1);
      timeout.open();
      expect((await response).statusCode).toBe(408);
      await free();
      await until(() => keysOf(app).free(`file:${id}`));
      expect(started).toHaveLength(runs);
    });
  }

  it('a route whose lock is disabled always runs', async () => {
    guard = new Gate();
    const { leave } = post('/unlocked/1', UPLOAD);
    await guard.reached;
    await leave();
    guard.open();
    await until(() => started.length === 1);
  });
});
