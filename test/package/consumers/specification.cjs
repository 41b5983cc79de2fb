// One specification, given what a test runner makes of the imports of each format.
const { ordersUnder } = require('./exercise.cjs');

exports.specify = ({ test, expect }, { Test, ...imports }) => {
  const { DistributedLock, LockModule, LockService, isLockError, memoryStore, fakeLockService, withTestLocks } =
    imports;

  test('locks with the store in memory', async () => {
    const Orders = ordersUnder(DistributedLock);
    const modules = [LockModule.forRoot({ store: memoryStore({ singleProcess: true }) })];
    const app = await Test.createTestingModule({ imports: modules, providers: [Orders] }).compile();
    await app.init();
    const locks = app.get(LockService);
    const held = await locks.acquire('order:7');
    const error = await locks.withLock('order:7', { wait: 0 }, () => 'never').catch((reason) => reason);
    expect(isLockError(error, 'LOCK_CONTENDED')).toBe(true);
    await held.release();
    expect(await app.get(Orders).pay(7)).toBe('paid 7');
    await app.close();
  });

  test('locks without Nest', async () => {
    const Orders = ordersUnder(DistributedLock);
    const locks = fakeLockService();
    const orders = withTestLocks(new Orders(), locks);
    expect(await orders.pay(7)).toBe('paid 7');
    expect(await locks.withLock('order:7', () => 'ran')).toBe('ran');
    expect(locks instanceof LockService).toBe(true);
    const error = await new Orders().pay(7).catch((reason) => reason);
    expect(isLockError(error, 'LOCK_OPTIONS')).toBe(true);
  });
};
