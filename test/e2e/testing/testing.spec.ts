// The examples of docs/guides/testing.md are here word for word, and run: the last test compares them.
// test/package/docs/scaffold.redis.spec.ts runs the other tests with Vitest too, in a project of `nest new`.
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Controller, Inject, Injectable, Module, Param, Post } from '@nestjs/common';
import type { INestApplication } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { DistributedLock, LOCK_MODULE_OPTIONS, LockModule, LockService, OnOneInstance } from 'nestjs-distributed-lock';
import { IDEMPOTENCY_MODULE_OPTIONS, IdempotencyModule, Idempotent } from 'nestjs-distributed-lock/idempotency';
import { memoryRecords } from 'nestjs-distributed-lock/memory';
import { redisRecords, redisStore } from 'nestjs-distributed-lock/redis';
import {
  fakeLockService,
  fireTick,
  manualClock,
  testIdempotency,
  testLocks,
  withTestLocks,
} from 'nestjs-distributed-lock/testing';
import { readFileSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import request from 'supertest';
import { silent } from '../../support/fakes/silent-logger.js';

@Injectable()
class Shop {
  async charge(_orderId: string): Promise<void> {}
  async markPaid(_orderId: string, _fencingToken: bigint): Promise<void> {}
}

@Injectable()
class OrderService {
  constructor(
    @Inject(Shop) private readonly shop: Shop,
    @Inject(LockService) private readonly locks: LockService,
  ) {}

  @DistributedLock('order:<orderId>', { wait: '5s' })
  async pay(orderId: string): Promise<void> {
    const lock = this.locks.current()!;
    await this.shop.charge(orderId);
    lock.throwIfLost();
    await this.shop.markPaid(orderId, lock.fencingToken);
  }
}

@Controller('orders')
class OrderController {
  constructor(@Inject(OrderService) private readonly orders: OrderService) {}

  @Post(':id/pay')
  pay(@Param('id') id: string): Promise<void> {
    return this.orders.pay(id);
  }

  @Post(':id/ship')
  @Idempotent('ship:<id>', { scope: 'global' })
  async ship(@Param('id') id: string): Promise<string> {
    return `${id} at ${performance.now()}`;
  }
}

@Module({
  imports: [
    LockModule.forRoot({ store: redisStore({ url: 'redis://redis.internal:6379' }) }),
    IdempotencyModule.forRoot({ records: redisRecords({ url: 'redis://redis.internal:6379' }) }),
  ],
  controllers: [OrderController],
  providers: [OrderService, Shop],
})
class AppModule {}

@Injectable()
class StockService {
  @DistributedLock('stock:<sku>', { wait: 0 })
  async buy(sku: string) {
    return `bought ${sku}`;
  }
}

it('refuses a purchase while the item is locked', async () => {
  const locks = testLocks();
  const app = await Test.createTestingModule({
    imports: [LockModule.forRoot(locks.options)],
    providers: [StockService],
  }).compile();
  const stock = app.get(StockService);

  const rival = locks.contend('stock:tea');
  await expect(stock.buy('tea')).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
  rival.release();
  await expect(stock.buy('tea')).resolves.toBe('bought tea');
  await app.close();
});

describe('a unit test', () => {
  const locks = testLocks();
  const shop = new Shop();
  let app: TestingModule;
  let orders: OrderService;

  beforeEach(async () => {
    app = await Test.createTestingModule({
      imports: [LockModule.forRoot(locks.options)],
      providers: [OrderService, { provide: Shop, useValue: shop }],
    })
      .setLogger(silent)
      .compile();
    orders = app.get(OrderService);
  });

  afterEach(async () => {
    await app.close();
    locks.reset();
  });

  it('pays an order under its lock', async () => {
    shop.charge = async () => {
      expect(locks.held('order:7')).toBe(true);
    };
    await orders.pay('7');
    expect(locks.held('order:7')).toBe(false);
    expect(locks.taken.map(({ key }) => key)).toEqual(['order:7']);
  });

  it('gives the fencing token to the shop', async () => {
    const tokens: bigint[] = [];
    shop.charge = async () => undefined;
    shop.markPaid = async (_orderId, token) => void tokens.push(token);
    await orders.pay('7');
    expect(tokens).toEqual([locks.taken[0]?.fencingToken]);
  });

  it('waits while the order is being paid already', async () => {
    const rival = locks.contend('order:7');
    const paying = orders.pay('7');
    await rival.met(); // the call has found the key taken, and waits
    expect(locks.taken).toEqual([]);
    rival.release();
    await paying;
  });

  it('does not mark an order as paid once its lock is lost', async () => {
    const marked: string[] = [];
    shop.charge = async () => locks.lose('order:7');
    shop.markPaid = async (orderId) => void marked.push(orderId);
    await expect(orders.pay('7')).rejects.toMatchObject({ code: 'LOCK_LOST' });
    expect(marked).toEqual([]);
  });

  it('charges nobody while the store is out of reach', async () => {
    locks.unavailable();
    await expect(orders.pay('7')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    expect(locks.taken).toEqual([]);
  });

  it('never lets two instances pay one order at the same time', async () => {
    const other = await Test.createTestingModule({
      imports: [LockModule.forRoot({ ...locks.options, instance: 'other:1' })],
      providers: [OrderService, { provide: Shop, useValue: shop }],
    }).compile();
    let running = 0;
    shop.charge = async () => {
      expect((running += 1)).toBe(1);
      await setImmediate();
      running -= 1;
    };
    await Promise.all([orders.pay('7'), other.get(OrderService).pay('7')]);
    expect(locks.taken.map(({ holder }) => holder)).toContain('other:1');
    await other.close();
  });
});

describe('a test with a clock', () => {
  it('gives up after five seconds, without taking them', async () => {
    const clock = manualClock();
    const locks = testLocks({ clock });
    const app = await Test.createTestingModule({
      imports: [LockModule.forRoot(locks.options)],
      providers: [OrderService, Shop],
    }).compile();
    const rival = locks.contend('order:7');
    const paying = app.get(OrderService).pay('7');
    const refused = expect(paying).rejects.toMatchObject({ code: 'LOCK_CONTENDED', holder: 'somebody else' });
    await rival.met();
    await clock.advance(5_000);
    await refused;
    await app.close();
  });
});

it('an e2e test starts without the server of the application', async () => {
  const moduleFixture = await Test.createTestingModule({ imports: [AppModule] })
    .overrideProvider(LOCK_MODULE_OPTIONS)
    .useValue(testLocks().options)
    .overrideProvider(IDEMPOTENCY_MODULE_OPTIONS) // if the application has IdempotencyModule
    .useValue(testIdempotency())
    .compile();
  const app = await moduleFixture.createNestApplication({ logger: silent }).init();
  await request(app.getHttpServer()).post('/orders/7/pay').expect(201);
  const { text } = await request(app.getHttpServer()).post('/orders/7/ship').expect(201);
  await request(app.getHttpServer()).post('/orders/7/ship').expect(201, text);
  await app.close();
});

describe('an e2e test', () => {
  const clock = manualClock();
  const locks = testLocks({ clock });
  let app: INestApplication;

  beforeEach(async () => {
    const module = await Test.createTestingModule({ imports: [AppModule] })
      .overrideProvider(LOCK_MODULE_OPTIONS)
      .useValue(locks.options)
      .overrideProvider(IDEMPOTENCY_MODULE_OPTIONS)
      .useValue(testIdempotency())
      .setLogger(silent)
      .compile();
    app = module.createNestApplication();
    await app.init();
  });

  afterEach(async () => {
    await app.close();
    locks.reset();
  });

  it('answers 423 while another request pays the order', async () => {
    const rival = locks.contend('order:7');
    const afterwards = rival.met().then(() => clock.advance(5_000));
    await request(app.getHttpServer()).post('/orders/7/pay').expect(423);
    await afterwards;
  });

  it('answers 503 while the store is out of reach', async () => {
    locks.unavailable();
    await request(app.getHttpServer()).post('/orders/7/pay').expect(503);
  });

  it('answers 201 when it has paid the order', async () => {
    await request(app.getHttpServer()).post('/orders/7/pay').expect(201);
    expect(locks.taken.map(({ key }) => key)).toEqual(['order:7']);
  });
});

describe('without Nest', () => {
  const shop = new Shop();

  it('pays', async () => {
    const lockService = fakeLockService();
    const orders = withTestLocks(new OrderService(shop, lockService), lockService);
    await orders.pay('7');
  });

  const bank = { settled: [] as Date[] };
  class Settlement {
    constructor(
      private readonly locks: LockService,
      private readonly books: typeof bank,
    ) {}

    @OnOneInstance({ key: 'settle', catchUp: '3d', retries: 3 })
    async settle(): Promise<void> {
      this.books.settled.push(new Date(this.locks.currentTick()!.scheduledAt));
    }
  }

  it('settles the night that was missed', async () => {
    const lockService = fakeLockService();
    const settlement = withTestLocks(new Settlement(lockService, bank), lockService);
    const night = new Date('2030-01-01T03:00:00Z');
    await fireTick(settlement, 'settle', night);
    expect(bank.settled).toEqual([night]);
  });

  class CartController {
    @Post('checkout')
    @DistributedLock('cart:<ctx.user.id>')
    async checkOut(): Promise<string> {
      return 'checked out';
    }
  }

  it('checks out', async () => {
    const carts = withTestLocks(new CartController(), fakeLockService({ enabled: false }));
    await expect(carts.checkOut()).resolves.toBe('checked out');
  });
});

it('with locks off, a request needs no user for a key with <ctx.user.id>', async () => {
  @Controller()
  class Carts {
    @Post('checkout')
    @DistributedLock('cart:<ctx.user.id>')
    async checkOut(): Promise<void> {}
  }
  for (const [enabled, status] of [
    [false, 201],
    [true, 400],
  ] as const) {
    const imports = [LockModule.forRoot({ ...testLocks().options, enabled })];
    const module = await Test.createTestingModule({ imports, controllers: [Carts] })
      .setLogger(silent)
      .compile();
    const app = await module.createNestApplication().init();
    await request(app.getHttpServer()).post('/checkout').expect(status);
    await app.close();
  }
});

describe('one application for all tests', () => {
  const locks = testLocks();
  const idempotency = testIdempotency();
  // imports: [LockModule.forRoot(locks.options), IdempotencyModule.forRoot(idempotency)]

  afterEach(() => {
    locks.reset();
    idempotency.reset();
  });

  const archive = testLocks();
  const { store, ...options } = locks.options;
  const records = { default: memoryRecords({ singleProcess: true }), archive: memoryRecords({ singleProcess: true }) };
  const imports = [
    LockModule.forRoot({ ...options, stores: { default: store, archive: archive.options.store } }),
    IdempotencyModule.forRoot({ ...idempotency, records }),
  ];

  @Injectable()
  class Reports {
    @Idempotent('send:<reportId>', { store: 'archive', fingerprint: () => null })
    @DistributedLock('report:<reportId>', { minHold: '1m', wait: 0 })
    @DistributedLock('archive', { store: 'archive' })
    async send(reportId: string, text: string): Promise<string> {
      return `${reportId}: ${text}`;
    }
  }
  let app: TestingModule;

  beforeAll(async () => {
    app = await Test.createTestingModule({ imports, providers: [Reports] })
      .setLogger(silent)
      .compile();
    await app.init();
  });
  afterEach(() => archive.reset());
  afterAll(() => app.close());

  it.each(['first', 'second'])('runs the %s test on free keys and without records', async (text) => {
    expect(await app.get(Reports).send('7', text)).toBe(`7: ${text}`);
    expect([locks, archive].map(({ taken }) => taken.map(({ key }) => key))).toEqual([['report:7'], ['archive']]);
  });
});

it('matches the examples in docs/guides/testing.md', () => {
  const [section] = readFileSync('docs/guides/testing.md', 'utf8').split('\n## A test that rolls back');
  const source = plain(readFileSync('test/e2e/testing/testing.spec.ts', 'utf8'));
  const examples = [...(section ?? '').matchAll(/```ts\n(.*?)```/gs)].map(([, example]) => example!);
  expect(examples.length).toBeGreaterThan(5);
  for (const example of examples) {
    // An import is the same in every file of a user's, and cannot be in the middle of one here.
    const pieces = example.split(/\n\n|\n *…\n/).filter((piece) => !piece.startsWith('import '));
    for (const piece of pieces) expect(source).toContain(plain(piece));
  }
});

/** Without the indentation that a test has in its file. */
function plain(text: string): string {
  return text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '')
    .join('\n');
}
