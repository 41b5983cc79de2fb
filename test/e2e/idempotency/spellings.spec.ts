// One key, however a client spells it.
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Body, Controller, Param, Post, type INestApplication } from '@nestjs/common';
import type { AbstractHttpAdapter } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { LockStoreError } from '../../../lib/core/errors/index.js';
import { header, IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { serialize } from '../../../lib/utils/serialization/serialize.js';
import { failureOf } from '../../support/failure.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { watchEvents } from '../../support/idempotency-events.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';
import { Gate, nextTurn } from '../../support/time.js';

const UUID = '3f2b8c1e-6d0a-4b7e-9a55-0c1d2e3f4a5b';
const OBJECT_ID = '507f1f77bcf86cd799439011';
const upper = (id: string): string => id.toUpperCase();

let app: INestApplication;
let runs: number;

@Controller()
class Orders {
  @Post(['orders', 'orders/:id/items'])
  @Idempotent(header('Idempotency-Key', { scope: 'global' }))
  async create() {
    return (runs += 1);
  }

  @Post('optional')
  @Idempotent(header('Idempotency-Key', { scope: 'global', required: false }))
  async optional() {
    return (runs += 1);
  }

  @Post('refund/:id')
  @Idempotent('refund:<id>')
  async refund(@Param('id') id: string) {
    return id && (runs += 1);
  }

  @Post('pay')
  @Idempotent((dto: { orderId: string }) => `pay:${dto.orderId}`, { name: 'pay' })
  async pay(@Body() _dto: object) {
    return (runs += 1);
  }
}

async function start(adapter?: AbstractHttpAdapter, records = memoryRecords()) {
  runs = 0;
  const imports = [IdempotencyModule.forRoot({ scope: () => 'user', records })];
  const module = Test.createTestingModule({ imports, controllers: [Orders] }).setLogger(silent);
  app = (await module.compile()).createNestApplication(adapter!);
  const url = await listen(app);
  return async (path: string, key?: string | string[], body = {}) => {
    const headers = { 'content-type': 'application/json', ...(key !== undefined && { 'idempotency-key': key }) };
    const sent = request(url + path, { method: 'POST', headers, agent: false }).end(JSON.stringify(body));
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    return `${response.statusCode} ${await text(response)}`;
  };
}

afterEach(() => app.close());

describe.each(http1Platforms)('on %s', (_, { adapter }) => {
  it.each<[string | string[], string | string[]]>([
    ['"k"', 'k'],
    [['k', 'k'], 'k'],
    [['k', '"k"', 'k'], '"k"'],
    ['k,k', 'k'],
    ['"a\\"b\\\\"', 'a"b\\'],
    ['"a,b"', 'a,b'],
    [`"${'k'.repeat(255)}"`, 'k'.repeat(255)],
    [`"${upper(UUID)}"`, UUID],
    [upper(OBJECT_ID), `"${OBJECT_ID}"`],
  ])('%j and %j are one key, in either order', async (one, other) => {
    const post = await start(adapter());
    expect([await post('/orders', one), await post('/orders', other)]).toEqual(['201 1', '201 1']);
    expect([await post('/optional', other), await post('/optional', one)]).toEqual(['201 2', '201 2']);
  });

  it('keeps other keys apart', async () => {
    const post = await start(adapter());
    const keys = ['k', 'K', '"k', 'k,l', '"k, l"', 'nullable'];
    for (const key of keys) await post('/orders', key);
    expect(runs).toBe(keys.length);
  });

  it.each<[string | string[], string]>([
    ['', 'a new value for each operation'],
    ['""', 'a new value for each operation'],
    ['undefined', 'a new value for each operation'],
    ['"null"', 'a new value for each operation'],
    ['None', 'a new value for each operation'],
    ['[object Object]', 'a new value for each operation'],
    ['00000000-0000-0000-0000-000000000000', 'a new value for each operation'],
    [['k', 'l'], 'several different values'],
    ['k'.repeat(256), '1 to 255 printable'],
  ])('refuses %j, also where the header is optional', async (key, cause) => {
    const post = await start(adapter());
    for (const path of ['/orders', '/optional']) expect(await post(path, key)).toMatch(new RegExp(`^400 .*${cause}`));
    expect(runs).toBe(0);
  });

  it('requires the header by default', async () => {
    const post = await start(adapter());
    expect(await post('/orders')).toMatch(/^400 .*Idempotency-Key is required/);
    expect([await post('/optional'), await post('/optional')]).toEqual(['201 1', '201 2']);
  });

  it.each([
    ['/orders?b=2&a=1', '/orders?a=1&b=2', 201],
    ['/orders?a=1&b=2&c=3', '/orders?c=3&a=1&b=2', 201],
    ['/orders?c=3&a[]=1&a[]=2', '/orders?a[]=1&c=3&a[]=2', 201],
    [`/orders/${upper(UUID)}/items`, `/orders/${UUID}/items`, 201],
    ['/orders?a=1&a=2', '/orders?a=2&a=1', 422],
    ['/orders?b=2&a=1', '/orders?a=1&b=3', 422],
    ['/orders?a=1', '/orders?a=1&b=2', 422],
    ['/orders?a=1&b=2', '/orders?a=1', 422],
  ])('after %s, %s receives %d', async (first, second, status) => {
    const post = await start(adapter());
    await post(first, 'k');
    expect(await post(second, 'k')).toMatch(new RegExp(`^${status}`));
    expect(await post(first, 'k', { other: true })).toMatch(/^422/);
    expect(runs).toBe(1);
  });

  it.each([UUID, OBJECT_ID])('refunds and pays %s once in any case', async (id) => {
    const post = await start(adapter());
    const ids = [upper(id), id, upper(id.slice(0, 12)) + id.slice(12)];
    expect(await Promise.all(ids.map((each) => post(`/refund/${each}`)))).toEqual(Array(3).fill('201 1'));
    for (const orderId of ids) expect(await post('/pay', undefined, { orderId })).toBe('201 2');
  });
});

describe('run() with an ID in upper case', () => {
  async function service(records = memoryRecords()) {
    await start(undefined, records);
    const idempotency = app.get(IdempotencyService);
    return { idempotency, events: watchEvents(idempotency) };
  }

  it('waits for the call with the ID in lower case, and reports one outcome', async () => {
    const { idempotency, events } = await service();
    const gate = new Gate();
    const first = idempotency.run(UUID, () => gate.pass().then(() => 'first'));
    await gate.reached;
    const impatient = await failureOf(idempotency.run(upper(UUID), { wait: 0 }, () => 'impatient'));
    const second = idempotency.run(upper(UUID), () => 'second');
    await nextTurn();
    gate.open();
    expect([impatient.code, await first, await second]).toEqual(['IDEMPOTENCY_CONFLICT', 'first', 'first']);
    expect(events).toEqual(['conflict', 'executed', 'replayed']);
  });

  it('writes one record, and replays it with one request', async () => {
    const records = memoryRecords();
    const spies = (['acquire', 'inspect', 'complete'] as const).map((method) => jest.spyOn(records, method));
    const { idempotency } = await service(records);
    for (const _ of [1, 2]) await idempotency.run(upper(UUID), () => 'first');
    expect(spies.map(({ mock }) => mock.calls.map(([key]) => key))).toEqual([[UUID, UUID], [upper(UUID)], [UUID]]);
  });

  describe.each([
    ['inspect()', {}],
    ['only the required methods', { inspect: undefined }],
  ])('with a record of 0.1.0 in a store with %s', (_, methods) => {
    it('waits for its call, replays it, and leaves no lease', async () => {
      const records = Object.assign(memoryRecords(), methods);
      const { idempotency } = await service(records);
      await records.acquire(upper(UUID), 'old', '', 60_000);
      const impatient = await failureOf(idempotency.run(upper(UUID), { wait: 0 }, () => 'again'));
      const repeat = idempotency.run(upper(UUID), () => 'again');
      const outcome = `plain.${serialize({ kind: 'result', data: 'old' }).toString('base64')}`;
      await records.complete(upper(UUID), 'old', outcome, 60_000);
      expect([impatient.code, await repeat]).toEqual(['IDEMPOTENCY_CONFLICT', 'old']);
      expect(await records.acquire(UUID, 'probe', '', 100)).toMatchObject({ state: 'acquired' });
    });

    it('runs once that has expired, and leaves nothing under its spelling', async () => {
      const records = Object.assign(memoryRecords(), methods);
      const { idempotency } = await service(records);
      expect(await idempotency.run(upper(UUID), () => 'new')).toBe('new');
      expect(await records.acquire(upper(UUID), 'probe', '', 100)).toMatchObject({ state: 'acquired' });
    });
  });

  it('does not run, and frees its key, if the other spelling cannot be read', async () => {
    const records = memoryRecords();
    const { idempotency } = await service(records);
    jest.spyOn(records, 'inspect').mockRejectedValueOnce(new LockStoreError('no connection', { unsent: true }));
    expect((await failureOf(idempotency.run(upper(UUID), { wait: 0 }, () => 'first'))).code).toBe('LOCK_UNAVAILABLE');
    await nextTurn();
    expect(await idempotency.run(UUID, { wait: 0 }, () => 'next')).toBe('next');
  });

  it('frees its key after a failure', async () => {
    const { idempotency } = await service();
    await expect(idempotency.run(upper(UUID), () => Promise.reject(new Error('down')))).rejects.toThrow('down');
    expect(await idempotency.run(upper(UUID), { wait: 0 }, () => 'again')).toBe('again');
  });

  it('fails at once within the call with the ID in lower case', async () => {
    const { idempotency } = await service();
    const nested = idempotency.run(UUID, () => idempotency.run(upper(UUID), () => 1));
    await expect(nested).rejects.toThrow('would wait for itself');
  });
});
