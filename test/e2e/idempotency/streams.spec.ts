// Routes that write to the response themselves, with and without a middleware that replaces `end()`.
import { describe, expect, it } from '@jest/globals';
import { Controller, Post, Res, type INestApplication } from '@nestjs/common';
import type { AbstractHttpAdapter } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { Test } from '@nestjs/testing';
import compression from 'compression';
import type { ServerResponse } from 'node:http';
import { header, IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { http1Platforms } from '../../support/nest/platforms.js';
import { Gate, nextTurn } from '../../support/time.js';

const cleanUps = useCleanUps();

/** Starts an application with one route, and returns a function that reads its response. */
async function serve(
  adapter: AbstractHttpAdapter,
  handler: (response: ServerResponse) => void,
  { records = memoryRecords(), logger = silent, compressed = false } = {},
): Promise<() => Promise<string>> {
  @Controller()
  class Exports {
    @Post()
    @Idempotent(header('Idempotency-Key', { scope: 'global' }))
    async create(@Res() reply: ServerResponse & { raw?: ServerResponse }): Promise<void> {
      handler((reply.raw ?? reply).setHeader('content-type', 'text/plain'));
    }
  }
  const module = Test.createTestingModule({
    imports: [IdempotencyModule.forRoot({ records })],
    controllers: [Exports],
  });
  const app: INestApplication = (await module.setLogger(logger).compile()).createNestApplication(adapter, {
    forceCloseConnections: true,
  });
  cleanUps.push(() => app.close());
  if (compressed) app.use(compression());
  await app.listen(0, '127.0.0.1');
  return async () =>
    (await fetch(await app.getUrl(), { method: 'POST', headers: { 'Idempotency-Key': 'one' } })).text();
}

function writeRows(response: ServerResponse): void {
  response.write('first,');
  response.end('last');
}

describe.each(http1Platforms)('on %s', (_, { adapter }) => {
  it('aborts the stream of a handler that has failed, even if its writer ends it later', async () => {
    let stream: ServerResponse;
    // Nest logs the error after it has dealt with the response.
    const logger = { ...silent, error: () => void stream.end() };
    const failing = (response: ServerResponse) => {
      stream = response;
      response.write('first,');
      throw new Error('The cursor has failed.');
    };
    const post = await serve(adapter(), failing, { logger });
    await expect(post()).rejects.toThrow(/terminated|fetch failed/);
  });

  it('stores the record before the end of a stream that begins after the handler has returned', async () => {
    const records = memoryRecords();
    const complete = records.complete.bind(records);
    const gate = new Gate();
    records.complete = (...args) => gate.pass().then(() => complete(...args));
    let stream!: ServerResponse;
    const post = await serve(adapter(), (response) => setImmediate(writeRows, (stream = response)), { records });

    const body = post();
    await gate.reached;
    await nextTurn();
    const finished = stream.writableFinished;
    gate.open();
    expect([finished, await body]).toEqual([false, 'first,last']);
  });

  it('keeps an end() that the handler has replaced', async () => {
    const post = await serve(adapter(), (response) => {
      const end = response.end.bind(response);
      response.end = (chunk: unknown) => end(`${String(chunk)},footer`);
      writeRows(response);
    });
    expect(await post()).toBe('first,last,footer');
  });
});

it('keeps the end() of compression middleware', async () => {
  const post = await serve(new ExpressAdapter(), writeRows, { compressed: true });
  expect(await post()).toBe('first,last');
});
