// The set-ups of docs/guides/testing.md, as a team's own specs use them. Each runner passes what it has imported.
const silent = { log() {}, warn() {}, error() {} };

/** Returns a class whose method `pay()` has these decorators, and passes its argument to `shop.charge()`. */
function ordersWith(...decorators) {
  class Orders {
    constructor(shop = { charge: (orderId) => `paid ${orderId}` }) {
      this.shop = shop;
    }

    async pay(orderId) {
      return this.shop.charge(orderId);
    }
  }
  const { prototype } = Orders;
  const descriptor = Object.getOwnPropertyDescriptor(prototype, 'pay');
  Object.defineProperty(prototype, 'pay', Reflect.decorate(decorators, prototype, 'pay', descriptor));
  return Orders;
}

exports.specifySetUps = ({ afterAll, afterEach, beforeAll, describe, expect, test }, imports) => {
  const { Test, createMock, DistributedLock, LockModule, OnOneInstance, IdempotencyModule, Idempotent } = imports;
  const { fakeLockService, manualClock, testIdempotency, testLocks, withTestLocks } = imports;
  const start = (modules, ...providers) =>
    Test.createTestingModule({ imports: modules, providers })
      .setLogger(silent)
      .compile()
      .then((app) => app.init());

  describe.each([
    ['a cool-down', DistributedLock('order:<orderId>', { minHold: '1m', wait: 0 }), 'returns'],
    ['a lock', DistributedLock('order:<orderId>', { wait: 0 }), 'hangs'],
    ['a record', Idempotent('pay:<orderId>', { wait: 0 }), 'returns'],
    ['a call in flight', Idempotent('pay:<orderId>', { wait: 0 }), 'hangs'],
  ])('with one application, reset() keeps %s from the next test', (_title, decorator, outcome) => {
    const [locks, idempotency, Orders] = [testLocks(), testIdempotency(), ordersWith(decorator)];
    let app;

    beforeAll(async () => {
      app = await start([LockModule.forRoot(locks.options), IdempotencyModule.forRoot(idempotency)], Orders);
    });
    afterEach(() => {
      locks.reset();
      idempotency.reset();
    });
    afterAll(() => app.close());

    test(`the first call ${outcome}`, async () => {
      const orders = app.get(Orders);
      await new Promise((resolve, reject) => {
        orders.shop.charge = () => (outcome === 'hangs' ? new Promise(() => resolve()) : 'first');
        orders.pay(7).then(resolve, reject);
      });
    });

    test('the second one runs', async () => {
      const orders = app.get(Orders);
      orders.shop.charge = () => 'second';
      expect(await orders.pay(7)).toBe('second');
    });
  });

  test.each([
    ['@DistributedLock', DistributedLock('order:<orderId>')],
    ['@OnOneInstance', OnOneInstance('job')],
    ['@Idempotent', Idempotent('pay:<orderId>')],
  ])('a method with %s returns a deep mock', async (_title, decorator) => {
    const shop = createMock();
    const orders = withTestLocks(new (ordersWith(decorator))(shop));
    expect((await orders.pay(7)) === shop.charge(7)).toBe(true);
  });

  test('fakeLockService({ clock }) renews a lock, and grants a free key, after advance()', async () => {
    const clock = manualClock();
    const locks = fakeLockService({ clock });
    const lock = await locks.acquire('order:7');
    await clock.advance(3_600_000);
    expect(lock.held).toBe(true);
    expect(await locks.withLock('order:8', () => 'ran')).toBe('ran');
  });

  test('lose() takes a key from both of its holders', async () => {
    const locks = testLocks();
    const service = fakeLockService(locks.options);
    const permits = await Promise.all([1, 2].map(() => service.acquire('export', { permits: 2 })));
    locks.lose('export');
    expect(permits.map(({ held }) => held)).toEqual([false, false]);
  });

  describe('a decorator that names a store', () => {
    const locked = () => DistributedLock('order:<orderId>', { store: 'archive' });
    const idempotent = () => Idempotent('pay:<orderId>', { store: 'archive' });

    test('runs with enabled: false', async () => {
      const Orders = ordersWith(locked());
      const app = await start([LockModule.forRoot({ enabled: false })], Orders);
      expect(await app.get(Orders).pay(7)).toBe('paid 7');
      await app.close();
    });

    test.each([
      ['a lock', locked],
      ['a record', idempotent],
    ])('runs in withTestLocks(), for %s', async (_title, decorator) => {
      expect(await withTestLocks(new (ordersWith(decorator()))()).pay(7)).toBe('paid 7');
    });

    test('uses the test locks that were given that name', async () => {
      const [locks, archive, Orders] = [testLocks(), testLocks(), ordersWith(locked())];
      const { store, ...options } = locks.options;
      const stores = { default: store, archive: archive.options.store };
      const app = await start([LockModule.forRoot({ ...options, stores })], Orders);
      await app.get(Orders).pay(7);
      expect([locks.taken.length, archive.taken.length]).toEqual([0, 1]);
      await app.close();
    });
  });

  describe('a direct call of a method whose key reads the request', () => {
    const Orders = ordersWith(DistributedLock('user:<ctx.user.id>'));

    test('runs with locks off', async () => {
      expect(await withTestLocks(new Orders(), fakeLockService({ enabled: false })).pay(7)).toBe('paid 7');
    });

    test('fails with advice for a test with locks on', async () => {
      await expect(withTestLocks(new Orders()).pay(7)).rejects.toThrow(/In a test, .*enabled: false/);
    });
  });
};
