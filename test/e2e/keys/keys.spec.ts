// Keys of decorated methods, where another decorator, a bundler or the database disagrees about what a name or a value
// is.
import { describe, expect, it } from '@jest/globals';
import { Injectable, type Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Binary, ObjectId, UUID } from 'bson';
import { transformSync } from 'esbuild';
import { createInstrumenter } from 'istanbul-lib-instrument';
import { runInNewContext } from 'node:vm';
import { Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, lockKey, LockKey, LockService } from '../../../lib/index.js';
import { fakeLockService, testLocks, withTestLocks } from '../../../lib/testing/index.js';
import { failureOf } from '../../support/failure.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';
import { lockModule } from '../../support/nest/application.js';

const { Transactional } = await import('@nestjs-cls/transactional');

useVirtualTime();

async function start<T>(provider: Type<T>) {
  const app = await Test.createTestingModule({ imports: [lockModule()], providers: [provider] })
    .setLogger(silent)
    .compile();
  return { instance: app.get(provider), locks: app.get(LockService), [Symbol.asyncDispose]: () => app.close() };
}

interface Orders {
  pay(...args: unknown[]): Promise<unknown>;
}

/** Decorates `pay()` of a class as esbuild emits it, without any type metadata. */
function decorateCompiled(source: string, decorator: unknown, options: { minify?: boolean } = {}): Type<Orders> {
  const { code } = transformSync(`(() => { ${source}; result.Orders = Orders })()`, options);
  const result: { Orders?: Type } = {};
  new Function('result', code)(result);
  const prototype = result.Orders!.prototype as object;
  const descriptor = Object.getOwnPropertyDescriptor(prototype, 'pay')!;
  Object.defineProperty(prototype, 'pay', (decorator as MethodDecorator)(prototype, 'pay', descriptor) ?? descriptor);
  return result.Orders!;
}

const Wrapped: MethodDecorator = (_target, _name, descriptor: PropertyDescriptor) => {
  const method = descriptor.value as (...args: unknown[]) => unknown;
  descriptor.value = function (this: unknown, ...args: unknown[]) {
    return method.apply(this, args);
  };
};

describe('<ctx.…> on a method whose parameter names are hidden', () => {
  const AMBIGUOUS = /<ctx\.user\.id> could be the request or parameter \d.*@LockKey\('ctx'\)/;

  describe.each([
    ['@DistributedLock', DistributedLock('user:<ctx.user.id>') as MethodDecorator],
    ['@Idempotent', Idempotent('user:<ctx.user.id>')],
  ])('under %s', (_, Keyed) => {
    it.each([
      ['@Transactional()', Transactional() as MethodDecorator],
      ['a wrapper function', Wrapped],
    ])('is refused above %s when the class loads', (_name, Hiding) => {
      expect(() => {
        class Orders {
          @Keyed
          @Hiding
          async pay(@LockKey('id') _id: string, _ctx: object): Promise<void> {}
        }
        return Orders;
      }).toThrow(AMBIGUOUS);
    });

    it.each([
      ['minified', 'class Orders { async pay(ctx) { return ctx } }', { minify: true }],
      ['renamed', 'const ctx = 1; class Orders { async pay(ctx) { return ctx } }; result.ctx = ctx', {}],
      ['wrapped without type metadata', 'class Orders { async pay(...args) {} }', {}],
    ])('is refused if the method is %s', (_name, source, options) => {
      expect(() => decorateCompiled(source, Keyed, options)).toThrow(AMBIGUOUS);
    });
  });

  it('reads the parameter that @LockKey names, and is accepted if no parameter can be meant', async () => {
    @Injectable()
    class Orders {
      @DistributedLock('user:<ctx.user.id>')
      @Wrapped
      async byParameter(@LockKey('ctx') _context: object): Promise<unknown> {
        return app.locks.current()?.key;
      }

      @DistributedLock('user:<ctx.user.id>')
      @Wrapped
      async withNames(@LockKey('id') _id: string): Promise<void> {}

      @DistributedLock('user:<ctx.user.id>')
      @Wrapped
      async withoutParameters(): Promise<void> {}
    }
    await using app: Awaited<ReturnType<typeof start<Orders>>> = await start(Orders);
    expect(await app.instance.byParameter({ user: { id: 7 } })).toBe('user:7');
    await expect(app.instance.withNames('1')).rejects.toThrow('the call has no request');
  });
});

it('reads the parameters of a method that uses import.meta', () => {
  expect(() => {
    class Orders {
      @DistributedLock('order:<id>')
      async pay(id: string): Promise<string> {
        return import.meta.url + id;
      }
    }
    return Orders;
  }).not.toThrow();
});

it('names the fix when esbuild has renamed a parameter without minifying', () => {
  const source = 'const order = 1; class Orders { async pay(order) { return order } }; result.order = order';
  expect(() => decorateCompiled(source, DistributedLock('order:<order.id>'))).toThrow(
    /available: <order2>\. A bundler.*@LockKey\('order'\)/,
  );
});

describe('a minified method', () => {
  /** Returns the error for a placeholder, and the key of a call if the first position in that error replaces it. */
  async function followAdvice(parameters: string, placeholder: string, args: unknown[]) {
    const source = `class Orders { async pay(${parameters}) {} }`;
    const decorate = (key: string) => decorateCompiled(source, DistributedLock(`account:${key}`), { minify: true });
    const { message } = await failureOf(Promise.resolve(placeholder).then(decorate));
    const Orders = decorate(/<\d.*?>/.exec(message)![0]);
    const locks = testLocks();
    await withTestLocks(new Orders(), fakeLockService(locks.options)).pay(...args);
    return { message, key: locks.taken[0]!.key };
  }

  it.each([
    ['{ accountId }', '<accountId>', [{ accountId: 7 }]],
    ['{ amount, accountId } = {}', '<accountId>', [{ amount: 1, accountId: 7 }]],
    ['{ name }, { accountId }', '<accountId>', [{ accountId: 1 }, { accountId: 7 }]],
    ['{ body: { accountId } }', '<accountId>', [{ body: { accountId: 7 } }]],
    ['{ account }', '<account.id>', [{ account: { id: 7 } }]],
    ['[{ accountId }]', '<accountId>', [[{ accountId: 7 }]]],
    ['{ accountId = Date.now() }', '<accountId>', [{ accountId: 7 }]],
  ])('with (%s) is advised the position of %s, and not @LockKey()', async (parameters, placeholder, args) => {
    const { message, key } = await followAdvice(parameters, placeholder, args);
    expect(key).toBe('account:7');
    expect(message).not.toContain('@LockKey');
  });

  it.each(['user, dto', 'dto'])(
    'with (%s) is advised @LockKey(), and neither a position nor one letter',
    (parameters) => {
      const source = `class Orders { async pay(${parameters}) {} }`;
      const decorate = () => decorateCompiled(source, DistributedLock('account:<dto.accountId>'), { minify: true });
      expect(decorate).toThrow("Mark the parameter with @LockKey('dto').");
      expect(decorate).not.toThrow(/<(\d|[a-z]>)/);
    },
  );

  // The placeholder can mean a parameter that has lost its name. The position of another property would be a guess.
  it.each([
    ['id, { id: ignored, note }', 'use <1.id>'],
    ['user, id, { note }', "mark its parameter with @LockKey('input'), and use <input.id>"],
    ['amount, { accountId: id }', "mark its parameter with @LockKey('input'), and use <input.id>"],
  ])('with (%s) is advised @LockKey() for <id>, and for a property: %s', (parameters, property) => {
    const source = `class Orders { async pay(${parameters}) {} }`;
    expect(() => decorateCompiled(source, DistributedLock('order:<id>'), { minify: true })).toThrow(
      `Mark the parameter with @LockKey('id'). For a destructured property, ${property}.`,
    );
  });
});

it.each([
  ['orderId', true],
  ['dto.id', true],
  ['0', true],
  ['nightly', false],
  ['dto.id:all', false],
])("refuses the key '%s', which another library would substitute: %s", (key, isRefused) => {
  const decorate = () => decorateCompiled('class Orders { async pay(orderId, dto) {} }', DistributedLock(key));
  if (isRefused) expect(decorate).toThrow(`Write <${key}>`);
  else expect(decorate).not.toThrow();
});

describe('a BSON ID', () => {
  const locks = fakeLockService();

  class Orders {
    runs = 0;

    constructor(readonly tenant?: unknown) {}

    @DistributedLock('order:<_order._id>')
    async pay(_order: unknown): Promise<unknown> {
      return locks.current()?.key;
    }

    @Idempotent('ship:<_id>', { name: 'ship:<this.tenant>', fingerprint: (_: unknown, item: unknown) => ({ item }) })
    async ship(_id: unknown, _item: unknown): Promise<number> {
      return ++this.runs;
    }
  }

  describe.each([ObjectId, UUID])('%p', (Id) => {
    const id = new Id();
    const text = id.toString();

    it('gives the same key as its string', async () => {
      expect(await withTestLocks(new Orders(), locks).pay({ _id: id })).toBe(`order:${text}`);
      expect(lockKey`order:${id}`).toBe(`order:${text}`);
    });

    it('identifies an idempotent call as its string does', async () => {
      const orders = withTestLocks(new Orders(id));
      expect([await orders.ship(id, id), await orders.ship(text, text), await orders.ship(new Id(), id)]).toEqual([
        1, 1, 2,
      ]);
      await expect(orders.ship(id, new Id())).rejects.toMatchObject({ name: 'IdempotencyMismatchError' });
    });
  });

  it.each<unknown>([
    { _bsontype: 'ObjectId' },
    { _bsontype: 'ObjectId', toHexString: 'a', toString: 'a' },
    { toHexString: () => 'a' },
    new Binary(Buffer.of(1)),
  ])('cannot be imitated by %j', async (_id) => {
    await expect(withTestLocks(new Orders()).pay({ _id })).rejects.toMatchObject({ name: 'LockKeyError' });
  });
});

describe('under the coverage instrumentation of Jest', () => {
  function instrumented(parameters: string) {
    const locks = fakeLockService();
    const source = createInstrumenter().instrumentSync(`({ async pay(${parameters}) { return key(); } })`, 'orders.js');
    const orders = runInNewContext(source, { key: () => locks.current()?.key }) as { pay: () => Promise<unknown> };
    const descriptor = { value: orders.pay };
    DistributedLock('order:<id>')(orders, 'pay', descriptor);
    return withTestLocks(Object.defineProperty(orders, 'pay', descriptor), locks);
  }

  it.each([
    ["id = 'all'", 'order:all'],
    ['id = `all`', 'order:all'],
    ['id = -1', 'order:-1'],
    ['{ id = 7 } = {}', 'order:7'],
    ['[{ id = false } = {}] = []', 'order:false'],
  ])('the default in (%s) is part of the key', async (parameters, key) => {
    expect(await instrumented(parameters).pay()).toBe(key);
  });

  it.each(['id = next()', 'id = `a${next()}`'])('the computed default in (%s) is refused', (parameters) => {
    expect(() => instrumented(parameters)).toThrow('computed when the method runs');
  });
});

it('one UUID in upper and lower case redeems a coupon once', async () => {
  @Injectable()
  class Coupons {
    readonly redeemed: string[] = [];

    /** Compares as a `uuid` column does. */
    @DistributedLock('coupon:<id>')
    async redeem(id: string): Promise<void> {
      if (this.redeemed.includes(id.toLowerCase())) return;
      await elapse(10);
      this.redeemed.push(id.toLowerCase());
    }
  }
  await using app = await start(Coupons);
  const id = '9b2f6c1e-7d4a-4e0b-a3c5-5f8e1d2c7b6a';
  await Promise.all([id, id.toUpperCase()].map((each) => app.instance.redeem(each)));
  expect(app.instance.redeemed).toHaveLength(1);
});
