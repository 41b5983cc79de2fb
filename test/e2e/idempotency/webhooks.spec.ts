// `webhook: true`: a route without a caller, which compares no content and records only successes.
import { describe, expect, it } from '@jest/globals';
import { Body, Controller, NotFoundException, Post, Res } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { header, IdempotencyModule, Idempotent, type IdempotentOptions } from '../../../lib/idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { listen } from '../../support/nest/platforms.js';

const cleanUps = useCleanUps();

interface Event {
  readonly id?: string;
  readonly account?: string;
  readonly attempt?: number;
  readonly fails?: 'by throwing' | 'by status';
}

describe.each([
  ['a template', 'payment:<event.id>'],
  ['a template that reads a header', 'payment:<ctx.headers.webhook-id>'],
  ['header()', header('webhook-id')],
])('a webhook under %s', (_, key) => {
  async function start(options?: IdempotentOptions) {
    let runs = 0;
    @Controller()
    class Webhooks {
      @Post(':token')
      @Idempotent(key, { webhook: true, ...options })
      async receive(@Body() event: Event, @Res({ passthrough: true }) response: { status(code: number): unknown }) {
        runs += 1;
        if (event.fails === 'by throwing') throw new NotFoundException();
        if (event.fails === 'by status') response.status(404);
        return runs;
      }
    }
    // Neither applies to a webhook.
    const ofModule = { scope: (request: { user?: { id: string } }) => request.user?.id, storeIf: () => true };
    const imports = [IdempotencyModule.forRoot({ records: memoryRecords(), ...ofModule })];
    const module = Test.createTestingModule({ imports, controllers: [Webhooks] }).setLogger(silent);
    const app = (await module.compile()).createNestApplication();
    cleanUps.push(() => app.close());
    const url = await listen(app);
    return async (event: Event, path = '/a') => {
      const headers = { 'content-type': 'application/json', 'webhook-id': 'e1', connection: 'close' };
      const response = await fetch(url + path, {
        method: 'POST',
        headers,
        body: JSON.stringify({ id: 'e1', ...event }),
      });
      return response.ok ? response.json() : response.status;
    };
  }

  it('replays a redelivery with another body, query and path', async () => {
    const deliver = await start();
    expect([await deliver({ attempt: 1 }), await deliver({ attempt: 2 }, '/b?attempt=2')]).toEqual([1, 1]);
  });

  it.each(['by throwing', 'by status'] as const)('runs again after it has failed %s', async (fails) => {
    const deliver = await start();
    expect([await deliver({ fails }), await deliver({}), await deliver({})]).toEqual([404, 2, 2]);
  });

  it('keeps accounts apart with a scope', async () => {
    const deliver = await start({ scope: (request: { body: Event }) => request.body.account });
    const results = [];
    for (const account of ['acme', 'zenith', 'acme']) results.push(await deliver({ account }));
    expect(results).toEqual([1, typeof key === 'string' ? 422 : 2, 1]);
  });

  it('compares a fingerprint', async () => {
    const deliver = await start({ fingerprint: (event: Event) => event.account });
    const results = [];
    for (const [attempt, account] of ['acme', 'zenith', 'acme'].entries())
      results.push(await deliver({ account, attempt }));
    expect(results).toEqual([1, 422, 1]);
  });

  it('applies a storeIf', async () => {
    const deliver = await start({ storeIf: () => true });
    expect([await deliver({ fails: 'by throwing' }), await deliver({})]).toEqual([404, 404]);
  });
});
