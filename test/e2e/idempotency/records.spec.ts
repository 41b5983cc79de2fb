// Reading and forgetting a record with IdempotencyService.
import { describe, expect, it, jest } from '@jest/globals';
import { ConflictException, Controller, Injectable, Post } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import request from 'supertest';
import {
  header,
  IdempotencyConflictError,
  IdempotencyModule,
  IdempotencyService,
  Idempotent,
  type IdempotencyModuleOptions,
  type RecordStore,
} from '../../../lib/idempotency/index.js';
import { RecordCodec } from '../../../lib/idempotency/records/record-codec.js';
import { LockKeyError, LockOptionsError, LockUnavailableError } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { testIdempotency } from '../../../lib/testing/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { Gate } from '../../support/time.js';

const HOUR = 3_600_000;
const ID = '6f9619ff-8b86-d011-b42d-00c04fc964ff';
const UPPER_ID = ID.toUpperCase();
const MIXED_ID = ID.replace('f', 'F');

const cleanUps = useCleanUps();

@Injectable()
class Billing {
  readonly region = 'eu';
  runs = 0;

  @Idempotent('refund:<0>', { fingerprint: () => null })
  async refund(_orderId: number | string, gate?: Gate): Promise<number> {
    await gate?.pass();
    return (this.runs += 1);
  }

  @Idempotent((id: number) => `mail ${id}`, { name: 'receipt:<this.region>' })
  async receipt(_id: number): Promise<number> {
    return (this.runs += 1);
  }

  @Idempotent('ship:<tenant>:parcel:<id>')
  async ship(tenant: string, id: number): Promise<string> {
    return `${tenant} ${id}`;
  }
}

@Controller()
class Orders {
  runs = 0;

  @Post('orders')
  @Idempotent(header('Idempotency-Key', { scope: (request: { headers: { user: string } }) => request.headers.user }))
  async create(): Promise<object> {
    return { order: (this.runs += 1) };
  }

  @Post('hooks')
  @Idempotent(header('Idempotency-Key', { scope: 'global' }))
  async hook(): Promise<never> {
    throw new ConflictException('sold out');
  }
}

async function boot(options: Partial<IdempotencyModuleOptions> = {}, { isAdmin = false } = {}) {
  const imports = [IdempotencyModule.forRoot({ scope: () => 'user', records: memoryRecords(), ...options })];
  const module = Test.createTestingModule({
    imports,
    ...(!isAdmin && { providers: [Billing], controllers: [Orders] }),
  });
  const app = await (await module.setLogger(silent).compile()).createNestApplication().init();
  cleanUps.push(() => app.close());
  const post = (path: string, key: string, user = 'user-1') =>
    request(app.getHttpServer()).post(path).set({ 'Idempotency-Key': key, user });
  return { app, post, service: app.get(IdempotencyService) };
}

/** Returns two stores with the same records, as two processes have. */
function sharedRecords(): [RecordStore, RecordStore] {
  const records = memoryRecords();
  const bound = new Proxy(records, { get: (_, name) => Reflect.get(records, name)?.bind?.(records) });
  return [records, bound];
}

async function write(records: RecordStore, key: string, outcome: object = { kind: 'result', data: 1 }): Promise<void> {
  await records.acquire(key, 'owner', '', HOUR);
  await records.complete(key, 'owner', new RecordCodec(undefined).seal(outcome as never, key).text(), HOUR);
}

const completed = (key: string, operation: string, result: unknown) => ({
  key,
  operation,
  state: 'completed',
  outcome: { kind: 'result', result },
});

describe('the key alone', () => {
  it.each<[string, string, (billing: Billing, service: IdempotencyService) => Promise<number>]>([
    ['refund:7', 'refund:*', (billing) => billing.refund(7)],
    ['mail 7', 'receipt:eu', (billing) => billing.receipt(7)],
    ['sync:7', 'run()', (billing, service) => service.run('sync:7', () => (billing.runs += 1))],
  ])('reads and forgets %s of %s, whose next call runs again', async (key, operation, call) => {
    const { app, service } = await boot();
    const billing = app.get(Billing);
    expect([await service.inspect(key), await service.forget(key)]).toEqual([undefined, false]);
    await call(billing, service);
    await billing.refund(70);

    expect(await service.inspect(key)).toEqual(completed(key, operation, 1));
    expect(await service.forget(key)).toBe(true);
    expect([await call(billing, service), await billing.refund(70)]).toEqual([3, 2]);
  });

  it('finds the record of a template in an application that lacks its method', async () => {
    const [records, shared] = sharedRecords();
    await (await boot({ records })).app.get(Billing).ship('acme', 7);
    const { service } = await boot({ records: shared }, { isAdmin: true });
    const key = 'ship:acme:parcel:7';
    expect(await service.inspect(key)).toEqual(completed(key, 'ship:*:parcel:*', 'acme 7'));
  });

  it('takes a limited number of reads, however many segments it has', async () => {
    const records = memoryRecords();
    const reads = jest.spyOn(records, 'inspect');
    await (await boot({ records }, { isAdmin: true })).service.inspect('a:'.repeat(500) + 'a');
    expect(reads).toHaveBeenCalledTimes(257);
  });

  it('is refused if several operations have a record, and operation selects one', async () => {
    const { app, service } = await boot();
    await app.get(Billing).refund(7);
    await service.run('refund:7', () => 'manual');

    await expect(service.forget('refund:7')).rejects.toThrow(`have a record for "refund:7": 'run()', 'refund:*'.`);
    expect(await service.forget('refund:7', { operation: 'run()' })).toBe(true);
    expect(await service.forget('refund:7', { operation: 'other' })).toBe(false);
    expect(await service.inspect('refund:7')).toEqual(completed('refund:7', 'refund:*', 1));
  });
});

describe('a running call', () => {
  it('is shown, and not forgotten', async () => {
    const { app, service } = await boot();
    const gate = new Gate();
    const running = app.get(Billing).refund(7, gate);
    await gate.reached;
    expect(await service.inspect('refund:7')).toEqual({ key: 'refund:7', operation: 'refund:*', state: 'running' });
    await expect(service.forget('refund:7')).rejects.toThrow(IdempotencyConflictError);
    gate.open();
    expect([await running, await app.get(Billing).refund(7)]).toEqual([1, 1]);
  });

  it('is not forgotten if it starts between the read and the deletion', async () => {
    const records = memoryRecords();
    const { service } = await boot({ records });
    await service.run('a', () => 1);
    const forget = records.forget!.bind(records);
    records.forget = async (key) => {
      await forget(key);
      await records.acquire(key, 'next', '', HOUR);
      return forget(key);
    };
    await expect(service.forget('a')).rejects.toThrow(IdempotencyConflictError);
  });

  it('keeps the record of another spelling too', async () => {
    const records = memoryRecords();
    const { service } = await boot({ records });
    await records.acquire(ID, 'owner', '', HOUR);
    await write(records, UPPER_ID);
    await expect(service.forget(ID)).rejects.toThrow(IdempotencyConflictError);
    expect(await records.inspect!(UPPER_ID)).toMatchObject({ state: 'completed' });
  });
});

describe('the spellings of a key', () => {
  it('count as one record, whose canonical copy is deleted last', async () => {
    const records = memoryRecords();
    const { service } = await boot({ records });
    for (const id of [ID, UPPER_ID, MIXED_ID]) await write(records, id);
    const forget = jest.spyOn(records, 'forget');
    expect(await service.inspect(MIXED_ID)).toEqual(completed(ID, 'run()', 1));
    expect(await service.forget(MIXED_ID)).toBe(true);
    expect(forget.mock.calls.flat()).toEqual([UPPER_ID, MIXED_ID, ID]);
  });

  it('are forgotten by the key in lower case', async () => {
    const { app, service } = await boot();
    await app.get(Billing).refund(UPPER_ID);
    expect(await service.forget(`refund:${ID}`)).toBe(true);
    expect(await app.get(Billing).refund(UPPER_ID)).toBe(2);
  });

  it.each([
    ['"abc"', 'abc', 'user-1'],
    ['abc', '"abc"', 'user-1'],
    ['abc, abc', 'abc', 'user-1'],
    ['abc,abc', 'abc', 'user-1'],
    ['abc', '"abc",abc', 'user-1'],
    ['"a, b"', 'a, b', 'user-1'],
    [`"${UPPER_ID}"`, ID, 'user-1'],
    ['abc', 'abc', UPPER_ID],
  ])('of the header %s are forgotten by %s, for %s', async (sent, given, user) => {
    const { post, service } = await boot();
    await post('/orders', sent, user).expect(201, { order: 1 });
    expect(await service.forget(given, { operation: 'POST /orders', scope: user.toLowerCase() })).toBe(true);
    await post('/orders', sent, user).expect(201, { order: 2 });
  });
});

describe('a header() key', () => {
  it('is found by its value, route and scope', async () => {
    const { post, service } = await boot();
    await post('/orders', '<abc>', '7');
    await post('/orders', '<abc>', '8');
    await post('/hooks', 'abc');

    expect(await service.inspect('<abc>', { operation: 'POST /orders', scope: 8 })).toEqual({
      key: '["POST /orders","8","<abc>"]',
      operation: 'POST /orders',
      state: 'completed',
      outcome: { kind: 'response', status: 201, body: '{"order":2}' },
    });
    expect(await service.inspect('abc', { operation: 'POST /hooks', scope: 'global' })).toMatchObject({
      outcome: { kind: 'response', status: 409, body: expect.stringContaining('sold out') },
    });
    await service.forget('<abc>', { operation: 'POST /orders', scope: '7' });
    await post('/orders', '<abc>', '7').expect(201, { order: 3 });
    await post('/orders', '<abc>', '8').expect(201, { order: 2 });
  });

  it('is found by the key of its event', async () => {
    const { post, service } = await boot();
    let key = '';
    service.on('executed', (event) => (key = event.key));
    await post('/orders', '<abc>');
    expect(await service.forget(key, { operation: 'POST /hooks' })).toBe(false);
    expect(await service.inspect(key)).toMatchObject({ key, operation: 'POST /orders' });
    expect(await service.forget(key, { operation: 'POST /orders' })).toBe(true);
  });
});

describe('the outcome', () => {
  it.each([
    [
      { kind: 'result', data: new Date(0) },
      { kind: 'result', result: new Date(0) },
    ],
    [
      { kind: 'exception', status: 404, response: { a: 1 } },
      { kind: 'response', status: 404, body: { a: 1 } },
    ],
    [
      { kind: 'response', status: 201, headers: { a: 'b' }, body: 'x' },
      { kind: 'response', status: 201, body: 'x' },
    ],
    [
      { kind: 'response', status: 200, headers: {}, body: Buffer.of(255) },
      { kind: 'response', status: 200, body: Buffer.of(255) },
    ],
    [
      { kind: 'not-replayable', reason: 'too large' },
      { kind: 'notReplayable', reason: 'too large' },
    ],
  ])('of %j has only its public fields', async (stored, outcome) => {
    const records = memoryRecords();
    const { service } = await boot({ records });
    await write(records, 'a', { ...stored, origin: 'digest', fingerprint: 'digest' });
    expect(await service.inspect('a')).toEqual({ key: 'a', operation: 'run()', state: 'completed', outcome });
  });

  it('is decrypted, and without the key the record can still be forgotten', async () => {
    const [records, shared] = sharedRecords();
    const { service } = await boot({ records, encryption: { keys: { k1: Buffer.alloc(32) }, current: 'k1' } });
    const admin = (await boot({ records: shared })).service;
    await service.run('a', () => 'secret');
    expect(await service.inspect('a')).toEqual(completed('a', 'run()', 'secret'));
    expect((await admin.inspect('a'))?.outcome).toEqual({
      kind: 'unreadable',
      reason: 'there is no encryption key "k1"',
    });
    expect(await admin.forget('a')).toBe(true);
  });
});

describe('the store', () => {
  it('is selected by name', async () => {
    const { service } = await boot({ records: { default: memoryRecords(), other: memoryRecords() } });
    await service.run('a', { store: 'other' }, () => 1);
    expect([await service.forget('a'), await service.forget('a', { store: 'other' })]).toEqual([false, true]);
  });

  it('needs the optional methods only for inspect() and forget()', async () => {
    const { service } = await boot({ records: Object.assign(memoryRecords(), { inspect: undefined }) });
    expect([await service.run('a', () => 1), await service.run('a', () => 2)]).toEqual([1, 1]);
    await expect(service.inspect('a')).rejects.toThrow(LockOptionsError);
    await expect(service.forget('a')).rejects.toThrow('Implement the methods inspect() and forget()');
  });

  it('is opened by the first call with lazyConnect', async () => {
    const records = memoryRecords();
    const open = jest.spyOn(records, 'open').mockRejectedValueOnce(new Error('down'));
    const { service } = await boot({ records, lazyConnect: true });
    await expect(service.inspect('a')).rejects.toThrow(LockUnavailableError);
    expect(await service.inspect('a')).toBeUndefined();
    expect(open).toHaveBeenCalledTimes(2);
  });

  it.each(['inspect', 'forget'] as const)('is unavailable if its %s() fails', async (method) => {
    const records = memoryRecords();
    const { service } = await boot({ records });
    await service.run('a', () => 1);
    jest.spyOn(records, method).mockRejectedValue(new Error('down'));
    await expect(service.forget('a')).rejects.toMatchObject({
      code: 'LOCK_UNAVAILABLE',
      detail: 'forget(): the record store (memory) failed: down',
    });
  });

  it('is not reported as empty if it keeps a record', async () => {
    const { service } = await boot({ records: Object.assign(memoryRecords(), { forget: async () => false }) });
    await service.run('a', () => 1);
    await expect(service.forget('a')).rejects.toThrow('the record of "a" was kept');
  });

  it('of testIdempotency() shows only the records since its reset()', async () => {
    const options = testIdempotency();
    const { service } = await boot(options);
    await service.run('a', () => 1);
    options.reset();
    expect(await service.inspect('a')).toBeUndefined();
    await service.run('a', () => 2);
    expect(await service.inspect('a')).toEqual(completed('a', 'run()', 2));
  });
});

it.each<[string, object, RegExp | typeof LockKeyError]>([
  ['', {}, LockKeyError],
  ['<operation>:["refund:*","refund:7"]', { operation: 'run()' }, LockKeyError],
  ['a', { scope: 'user-1' }, /Pass its route as operation/],
  ['a', { operation: 'POST /orders', scope: '' }, /scope/],
  ['a', { operation: 'receipt:<this.region>' }, /Replace each <this.…> with its value/],
  ['a', { name: 'receipt' }, /name/],
  ['a', { store: 'other' }, /there is no record store 'other'/],
])('forget(%j, %j) is refused', async (key, options, error) => {
  await expect((await boot()).service.forget(key, options)).rejects.toThrow(error);
});
