// What an application does with the package. The two formats differ in how they come by these names, and in nothing
// else.
const assert = require('node:assert/strict');

/** By hand, as a compiler does it for `@DistributedLock(…)`. */
exports.ordersUnder = (DistributedLock) => {
  class Orders {
    async pay(orderId) {
      return 'paid ' + orderId;
    }
  }
  const descriptor = Object.getOwnPropertyDescriptor(Orders.prototype, 'pay');
  DistributedLock('order:<orderId>')(Orders.prototype, 'pay', descriptor);
  Object.defineProperty(Orders.prototype, 'pay', descriptor);
  return Orders;
};

exports.runApplication = async ({ Module, NestFactory, DistributedLock, LockModule, LockService, store }) => {
  const Orders = exports.ordersUnder(DistributedLock);
  let leader;
  let wasAbortedAtDestroy;
  class App {
    onModuleDestroy() {
      wasAbortedAtDestroy = leader.signal.aborted;
    }
  }
  Module({ imports: [LockModule.forRoot({ store })], providers: [Orders] })(App);
  const app = await NestFactory.createApplicationContext(App, { logger: false, abortOnError: false });
  assert.equal(await app.get(LockService).withLock('order:1', () => 'done'), 'done');
  assert.equal(await app.get(Orders).pay(7), 'paid 7');
  leader = await new Promise((elected) => {
    void app.get(LockService).campaign(`feed:${process.pid}`, (lock) => {
      elected(lock);
      return new Promise((resolve) => lock.signal.addEventListener('abort', resolve));
    });
  });
  await app.close();
  // The order of destroy hooks differs between Nest versions.
  assert.equal(wasAbortedAtDestroy, true);
  console.log('as expected');
};

/** Each of these options refuses to start, and says what its name says. */
exports.refuseToStart = async ({ Module, NestFactory, LockModule }, refused) => {
  for (const [advice, options] of Object.entries(refused)) {
    class App {}
    Module({ imports: [LockModule.forRoot(options)] })(App);
    const started = NestFactory.createApplicationContext(App, { logger: false, abortOnError: false });
    await assert.rejects(started, (error) => {
      assert.equal(error.code, 'LOCK_OPTIONS');
      assert.ok(error.message.includes(advice), error.message);
      assert.match(error.cause.code, /MODULE_NOT_FOUND$/);
      return true;
    });
  }
  console.log('as expected');
};
