// Two operations, or two clients, share a record only if the application says so.
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { applyDecorators, Controller, Inject, Post, type ModuleMetadata } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  header,
  IdempotencyModule,
  IdempotencyService,
  Idempotent,
  type IdempotencyModuleOptions,
} from '../../../lib/idempotency/index.js';
import { DistributedLock, isLockError } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { testIdempotency, withTestLocks } from '../../../lib/testing/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { nextTurn } from '../../support/time.js';

const apps: TestingModule[] = [];
afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())));

async function start(
  { imports = [], ...metadata }: ModuleMetadata,
  options: IdempotencyModuleOptions = { records: memoryRecords() },
) {
  const module = Test.createTestingModule({ imports: [IdempotencyModule.forRoot(options), ...imports], ...metadata });
  const app = await (await module.setLogger(silent).compile()).init();
  apps.push(app);
  return app;
}

type Use = Parameters<typeof Idempotent>;

/** Returns a provider whose method returns `result`, or its region. */
function handlerWith(use: Use, result?: string) {
  class Handler {
    readonly kind = 'pay';
    region: string | undefined;

    @Idempotent(...use)
    async handle(id: string): Promise<string | undefined> {
      return id && (result ?? this.region);
    }
  }
  return Handler;
}

describe('two methods', () => {
  const USES: readonly Use[] = [
    ['pay:<id>'],
    ['pay:<0>'],
    ['pay-<id>'],
    ['pay-x-<id>'],
    ['<this.kind>:<id>'],
    ['pay:<id>', { name: 'refund' }],
    ['<id>', { name: 'mail' }],
    [(id: string) => id, { name: 'mail' }],
    [(id: string) => id, { name: 'pay' }],
    [(id: string) => `pay:${id}`, { name: '<this.kind>' }],
  ];
  const IDS = ['1', 'x-1', 'pay:1', 'pay-1', '["pay","1"]'];

  it('never receive the result of each other or of run(), or else the application does not start', async () => {
    const pairs = USES.flatMap((one, index) => USES.slice(index).map((other) => [one, other]));
    for (const pair of pairs) {
      const providers = pair.map((use, index) => handlerWith(use, `method ${index}`));
      const app = await start({ providers }).catch((error: unknown) => {
        if (!isLockError(error) || !error.message.includes('the same key or name')) throw error;
      });
      if (app === undefined) continue;
      for (const id of IDS) expect(await app.get(IdempotencyService).run(id, () => 'run()')).toBe('run()');
      for (const [index, provider] of providers.entries())
        for (const id of IDS) expect(await app.get(provider).handle(id)).toBe(`method ${index}`);
    }
  });

  it.each<[string, Use, Use]>([
    ['only their parameter names differ', ['pay:<id>'], ['pay:<0>']],
    ['a property has the same value', ['<this.kind>:<id>'], ['pay:<id>']],
    ['only one of them is shared', ['pay:<id>', { shared: true }], ['pay:<id>']],
  ])('are refused if %s', async (_, one, other) => {
    await expect(start({ providers: [handlerWith(one), handlerWith(other)] })).rejects.toThrow('the same key or name');
  });

  it('fail at the call if the start-up cannot see that they clash', async () => {
    const Base = handlerWith(['notify:<id>'], 'sent');
    const [Mail, Sms] = [1, 2].map(
      () =>
        class extends Base {
          override handle(id: string) {
            return super.handle(id);
          }
        },
    );
    const [Eager, Late] = [handlerWith(['pay:<id>'], 'paid'), handlerWith(['pay:<id>'])];
    const Regional = handlerWith(['<this.region>:<id>']);
    const app = await start({ providers: [Mail!, Sms!, Eager, Regional] });
    app.get(Regional).region = 'pay';

    expect(await app.get(Mail!).handle('1')).toBe('sent');
    for (const other of [app.get(Sms!), await app.get(ModuleRef).create(Late), app.get(Regional)])
      await expect(other.handle('1')).rejects.toThrow('would return the result of the other');
    expect(await app.get(Eager).handle('1')).toBe('paid');
  });

  it('share their records if both say so', async () => {
    const providers = ['first', 'second'].map((result) => handlerWith(['pay:<id>', { shared: true }], result));
    const app = await start({ providers });
    for (const provider of providers) expect(await app.get(provider).handle('1')).toBe('first');
  });

  it('stay apart in two stores, even if they are shared', async () => {
    const stores = ['default', 'other'];
    const providers = stores.map((store) => handlerWith(['pay:<id>', { shared: true, store }], store));
    const app = await start({ providers }, { records: { default: memoryRecords(), other: memoryRecords() } });
    expect(await Promise.all(providers.map((provider) => app.get(provider).handle('1')))).toEqual(stores);
  });

  it('refuse an encrypted result that was copied from the other', async () => {
    const records = memoryRecords();
    const complete = records.complete.bind(records);
    let copied: unknown;
    records.complete = (key, owner, content, retain) => complete(key, owner, (copied ??= content), retain);
    const [Mail, Ship] = ['mail', 'ship'].map((name) => handlerWith([(id: string) => id, { name }], name));
    const encryption = { keys: { k1: Buffer.alloc(32, 1) }, current: 'k1' };
    const app = await start({ providers: [Mail!, Ship!] }, { records, encryption });
    for (const provider of [Mail!, Ship!]) await app.get(provider).handle('1');
    expect(await app.get(Mail!).handle('1')).toBe('mail');
    await expect(app.get(Ship!).handle('1')).rejects.toMatchObject({ code: 'IDEMPOTENCY_NOT_REPLAYABLE' });
  });

  it('stay apart in two applications with one store, and a renamed class keeps its records', async () => {
    const options = { records: memoryRecords() };
    const results = [];
    for (const [index, name] of ['mail', 'ship', 'mail'].entries()) {
      const provider = handlerWith([(id: string) => id, { name }], `${name} ${index}`);
      Object.defineProperty(provider, 'name', { value: `Version${index}` });
      results.push(await (await start({ providers: [provider] }, options)).get(provider).handle('1'));
    }
    expect(results).toEqual(['mail 0', 'ship 1', 'mail 0']);
  });
});

describe('an operation', () => {
  it.each<[Use, RegExp]>([
    [[(id: string) => id], /the key function does not name the operation.*Add a name/],
    [['pay:<this.kind>'], /all calls would get the first result/],
    [['<id>'], /does not name the operation.*'send-receipt:<id>'/],
    [[(id: string) => id, { name: 'pay:<id>' }], /can have only <this.…> placeholders/],
    [[header('Key', { scope: 'global' }), { name: 'pay' }], /do not apply to a header\(\) key/],
  ])('needs a name that does not depend on the call: %p', (use, message) => {
    expect(() => handlerWith(use)).toThrow(message);
  });

  it.each(['', ':', ',', '","'])(
    'shares no record with one whose name ends where its key begins: %p',
    async (between) => {
      const First = handlerWith([(id: string) => `out${between}${id}`, { name: 'pay' }], 'first');
      const Second = handlerWith([(id: string) => id, { name: `pay${between}out` }], 'second');
      const app = await start({ providers: [First, Second] });
      expect([await app.get(First).handle('7'), await app.get(Second).handle('7')]).toEqual(['first', 'second']);
    },
  );

  it('refuses a list of keys, of which the first could be that of another call', async () => {
    const Handler = handlerWith([(id: string) => ['tenant', id] as never, { name: 'pay' }]);
    const app = await start({ providers: [Handler] });
    await expect(app.get(Handler).handle('1')).rejects.toThrow('the call has several keys');
  });

  it('frees its own record, in its own store, after a lost reply', async () => {
    const other = memoryRecords();
    const acquire = other.acquire.bind(other);
    jest
      .spyOn(other, 'acquire')
      .mockImplementationOnce((...args) => acquire(...args).then(() => Promise.reject(new Error('no reply'))));
    const Handler = handlerWith(['pay:<id>', { store: 'other', wait: 0 }], 'paid');
    const app = await start({ providers: [Handler] }, { records: { default: memoryRecords(), other } });
    await expect(app.get(Handler).handle('1')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    await nextTurn();
    expect(await app.get(Handler).handle('1')).toBe('paid');
  });
});

describe('a class that is provided twice', () => {
  function regions(use: Use) {
    const Handler = handlerWith(use);
    Inject('region')(Handler.prototype, 'region');
    class SyncModule {}
    const register = (useValue: string) => ({
      module: SyncModule,
      providers: [Handler, { provide: 'region', useValue }],
    });
    return { Handler, imports: ['eu', 'us'].map(register) };
  }

  it.each<Use>([
    ['sync:<id>', {}],
    [(id: string) => id, { name: 'sync' }],
  ])('is refused: %p', async (...use) => {
    await expect(start({ imports: regions(use).imports })).rejects.toThrow(/provided twice.*<this\.region>/);
  });

  it('is not confused with one that is called in onModuleInit()', async () => {
    class Early extends handlerWith(['pay:<id>']) {
      onModuleInit() {
        return this.handle('1');
      }
    }
    await expect(start({ providers: [Early] })).resolves.toBeDefined();
  });

  it.each<Use>([
    ['sync:<this.region>:<id>', {}],
    [(id: string) => id, { name: 'sync:<this.region>' }],
  ])('runs on each instance if a property distinguishes them: %p', async (...use) => {
    const { Handler, imports } = regions(use);
    const handlers = (await start({ imports })).get(Handler, { each: true, strict: false });
    expect((await Promise.all(handlers.map((handler) => handler.handle('1')))).sort()).toEqual(['eu', 'us']);
  });
});

describe('in a unit test', () => {
  function ordersWith(...decorators: MethodDecorator[]) {
    @Controller()
    class Orders {
      runs = 0;

      @Post()
      @applyDecorators(...decorators)
      async create(_id: string) {
        return (this.runs += 1);
      }
    }
    return Orders;
  }
  const byHeader = () => Idempotent(header('Idempotency-Key', { scope: 'global', required: true }));

  it.each([
    ['a header', byHeader(), [1, 2]],
    ['the request', Idempotent('order:<ctx.user.id>'), [1, 2]],
    ['an argument', Idempotent('order:<0>'), [1, 1]],
  ])('a handler whose key comes from %s can be called', async (_, decorator, expected) => {
    const Orders = ordersWith(decorator);
    const module = Test.createTestingModule({
      imports: [IdempotencyModule.forRoot(testIdempotency())],
      controllers: [Orders],
    });
    const compiled = await module.compile();
    apps.push(compiled);
    for (const orders of [compiled.get(Orders), withTestLocks(new Orders())])
      expect([await orders.create('7'), await orders.create('7')]).toEqual(expected);
  });

  it('one call sets up both a lock and a record', async () => {
    const Orders = ordersWith(DistributedLock('order:<0>') as MethodDecorator, byHeader());
    expect(await withTestLocks(new Orders()).create('7')).toBe(1);
  });

  it('each error names a set-up that works', async () => {
    const Orders = ordersWith(byHeader());
    const advice = 'IdempotencyModule.forRoot(testIdempotency())';
    await expect(new Orders().create('7')).rejects.toThrow('withTestLocks(new …)');
    await expect(Test.createTestingModule({ controllers: [Orders] }).compile()).rejects.toThrow(advice);
    await expect((await start({ controllers: [Orders] })).get(Orders).create('7')).rejects.toThrow(advice);
  });
});
