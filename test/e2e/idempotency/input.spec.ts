// An idempotent route responds with 500 to a bug of the application, and to nothing that a client sends.
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Body, Controller, Post, type INestApplication } from '@nestjs/common';
import type { NestExpressApplication } from '@nestjs/platform-express';
import { Test } from '@nestjs/testing';
import * as fc from 'fast-check';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { header, IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { LockOptionsError } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { http1Platforms } from '../../support/nest/platforms.js';
import { slowAfterFirst } from '../../support/slow.js';
import { nextTurn } from '../../support/time.js';

const LARGE_TEXT = `${'x'.repeat(600_000)}€`;
const byHeader = () => Idempotent(header('Idempotency-Key', { scope: 'global' }));

let runs: number;

@Controller()
class Payments {
  @Post('plain')
  async plain() {
    return 'paid';
  }

  @Post('header')
  @byHeader()
  async byHeader() {
    runs += 1;
    return 'paid';
  }

  @Post('scoped')
  @Idempotent(header('Idempotency-Key', { scope: ({ headers }: IncomingMessage) => headers.host }))
  async scoped() {
    return 'paid';
  }

  @Post('template')
  @Idempotent('pay:<body.id>', { fingerprint: (body: unknown) => body })
  async byTemplate(@Body() body: unknown) {
    return typeof body;
  }

  @Post('function')
  @Idempotent((body?: { id: string }) => body?.id as string, {
    name: 'refund',
    fingerprint: (body: { id: { part: string } }) => body.id.part,
  })
  async byFunction(@Body() body: unknown) {
    return typeof body;
  }

  @Post('event')
  @Idempotent('event:<body.id>')
  async byEvent(@Body() body: unknown) {
    return typeof body;
  }

  @Post('account')
  @Idempotent(header('Idempotency-Key', { scope: (request: { body: { id: number } }) => request.body.id }))
  async byAccount() {}

  @Post('numeric')
  @Idempotent(header('Idempotency-Key', { scope: (request: { body: { id: string } }) => Number(request.body.id) }))
  async byNumber() {}

  @Post('faulty-scope')
  @Idempotent(header('Idempotency-Key', { scope: (request: { usr: { id: string } }) => request.usr.id }))
  async faultyScope() {}

  @Post('faulty-key')
  @Idempotent((config: { prefix: string }) => config.prefix, { name: 'faulty' })
  async faultyKey(_config: unknown) {}

  @Post('misconfigured-scope')
  @Idempotent(header('Idempotency-Key', { scope: () => Promise.reject(new LockOptionsError('no such store')) }))
  async misconfiguredScope() {}

  @Post('large')
  @byHeader()
  async large() {
    return { text: LARGE_TEXT };
  }
}

slowAfterFirst(describe, http1Platforms)('on %s', (platform, { adapter }) => {
  let app: INestApplication;
  let warnings: string[];

  beforeAll(async () => {
    const imports = [IdempotencyModule.forRoot({ scope: () => 'user', records: memoryRecords() })];
    const module = await Test.createTestingModule({ imports, controllers: [Payments] })
      .setLogger({ ...silent, warn: (line: string) => warnings.push(line) })
      .compile();
    app = module.createNestApplication(adapter());
    if (platform !== 'Fastify') (app as NestExpressApplication).useBodyParser('json', { limit: '1mb' });
    await app.listen(0, '127.0.0.1');
  });
  afterAll(() => app.close());
  beforeEach(() => {
    runs = 0;
    warnings = [];
  });

  interface Sent {
    readonly body?: string;
    readonly type?: string | undefined;
    readonly key?: string;
    /** Sends the body in chunks, once the server has received the headers. */
    readonly chunked?: boolean;
  }

  async function post(path: string, { body = '', type, key = randomUUID(), chunked = false }: Sent = {}) {
    const headers = {
      'idempotency-key': key,
      ...(type && { 'content-type': type }),
      ...(chunked ? { 'transfer-encoding': 'chunked' } : { 'content-length': Buffer.byteLength(body) }),
    };
    const sending = request(`${await app.getUrl()}/${path}`, { method: 'POST', headers, agent: false });
    const responded = once(sending, 'response');
    // The server may respond, and close the connection, before the body is sent.
    sending.on('error', () => undefined);
    if (chunked) {
      sending.flushHeaders();
      await once(app.getHttpServer(), 'request').then(nextTurn);
    }
    sending.end(body);
    const [response] = (await responded) as [IncomingMessage];
    return { status: response.statusCode, body: await text(response) };
  }

  it('explains the first refusal of a route in the log', async () => {
    for (const _ of [1, 2]) expect((await post('template', { type: 'application/json', body: '{}' })).status).toBe(400);
    expect(warnings).toEqual([
      expect.stringMatching(/Payments\.byTemplate refused .* status 400.*: <body\.id> is undefined/),
    ]);
  });

  it.each(['event', 'account'])('refuses an ID that the JSON parser has rounded, at /%s', async (path) => {
    expect((await post(path, { type: 'application/json', body: '{"id":9007199254740993}' })).status).toBe(400);
    expect(warnings).toEqual([expect.stringContaining('is 9007199254740992, which is not a safe integer')]);
  });

  it.each([
    ['account', {}],
    ['numeric', 'ann'],
  ])('refuses a scope that many clients would share, at /%s with the ID %j', async (path, id) => {
    expect((await post(path, { type: 'application/json', body: JSON.stringify({ id }) })).status).toBe(400);
  });

  it.each([
    ['255 characters', 'k'.repeat(255), 201],
    ['256 characters', 'k'.repeat(256), 400],
    ['a control character', 'k\tk', 400],
    ['a character beyond ASCII', 'ké', 400],
  ])('limits a key to 255 printable ASCII characters: %s', async (_, key, status) => {
    expect((await post('header', { key })).status).toBe(status);
  });

  it.each(['faulty-scope', 'faulty-key', 'misconfigured-scope'])('does not blame the client for /%s', async (path) => {
    expect([(await post(path)).status, warnings]).toEqual([500, []]);
  });

  const nested = (depth: number, leaf = 1) => `{"id":1,"a":${'['.repeat(depth)}${leaf}${']'.repeat(depth)}}`;

  it('compares a deep body', async () => {
    const key = randomUUID();
    const statuses = [];
    for (const leaf of [1, 1, 2])
      statuses.push((await post('header', { type: 'application/json', key, body: nested(990, leaf) })).status);
    expect([statuses, runs]).toEqual([[201, 201, 422], 1]);
  });

  it.each(['header', 'template'])('refuses a body beyond the limit of depth, at /%s', async (path) => {
    expect([(await post(path, { type: 'application/json', body: nested(1_000) })).status, runs]).toEqual([400, 0]);
  });

  it('treats a chunked request without a body like a route without the decorator', async () => {
    const [expected, key] = [await post('plain', { chunked: true }), randomUUID()];
    for (const _ of [1, 2]) expect(await post('header', { chunked: true, key })).toEqual(expected);
    expect(runs).toBe(expected.status === 201 ? 1 : 0);
  });

  it.each([false, true])('refuses a body that no parser reads (chunked: %s)', async (chunked) => {
    expect([(await post('header', { type: 'application/xml', body: '<a/>', chunked })).status, runs]).toEqual([415, 0]);
  });

  it('replays a response of 600 kB with a character beyond Latin-1', async () => {
    const key = randomUUID();
    for (const _ of [1, 2]) {
      const { status, body } = await post('large', { key });
      expect([status, body === JSON.stringify({ text: LARGE_TEXT })]).toEqual([201, true]);
    }
  });

  it('responds to any request with a status below 500', async () => {
    const json = fc.oneof(fc.jsonValue(), fc.record({ id: fc.jsonValue({ stringUnit: 'binary' }) }));
    const sent = fc.record({
      body: fc.oneof(
        json.map((value) => JSON.stringify(value)),
        fc.constantFrom('', 'id[a]=1&id=2', '{"id":"\\ud800"}', '{"id":"<a>","toJSON":1}'),
      ),
      type: fc.constantFrom(
        undefined,
        'application/json',
        'application/x-www-form-urlencoded',
        'text/plain',
        'image/png',
      ),
      key: fc.string({ maxLength: 300, size: 'max' }),
      chunked: fc.boolean(),
    });
    await fc.assert(
      fc.property(fc.constantFrom('header', 'scoped', 'template', 'function', 'event'), sent, async (path, input) => {
        expect((await post(path, input)).status).toBeLessThan(500);
      }),
      {
        seed: 1,
        numRuns: 250,
        examples: [['function', { body: '{"id":["a","b"]}', type: 'application/json', key: 'k', chunked: false }]],
      },
    );
  });
});
