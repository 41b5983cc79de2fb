import { describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockService, WithoutOverlapping, type Lock } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { fakeLockService, manualClock, testLocks, withTestLocks } from '../../../lib/testing/index.js';
import { nextTurn } from '../../support/time.js';

Logger.overrideLogger(false);

class OrderService {
  readonly paid: string[] = [];
  current = 0;
  most = 0;

  constructor(private readonly repository: { save(id: string): Promise<void> }) {}

  @DistributedLock('order:<id>')
  async pay(id: string): Promise<string> {
    this.most = Math.max(this.most, (this.current += 1));
    await this.repository.save(id);
    this.current -= 1;
    this.paid.push(id);
    return `paid ${id}`;
  }

  @DistributedLock('order:<id>', { wait: 0 })
  async refund(id: string): Promise<string> {
    return `refunded ${id}`;
  }
}

const repository = { save: () => nextTurn() };

describe('withTestLocks()', () => {
  it('makes the decorated methods of a plain instance lock', async () => {
    const orders = withTestLocks(new OrderService(repository));
    expect(orders).toBeInstanceOf(OrderService);
    expect(await Promise.all(['7', '7', '7'].map((id) => orders.pay(id)))).toEqual(Array(3).fill('paid 7'));
    expect(orders.most).toBe(1);
    expect(withTestLocks(new OrderService(repository))).toEqual(new OrderService(repository));
  });

  it('shares locks that the test controls between several objects', async () => {
    const test = testLocks();
    const locks = fakeLockService(test.options);
    const [one, other] = [
      withTestLocks(new OrderService(repository), locks),
      withTestLocks(new OrderService(repository), locks),
    ];
    const paying = one.pay('7');
    await expect(other.refund('7')).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    await paying;
    expect(await other.refund('7')).toBe('refunded 7');
    test.unavailable();
    await expect(other.refund('7')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  });

  it('finds inherited decorated methods, and rejects an object without any', async () => {
    class Special extends OrderService {}
    expect(await withTestLocks(new Special(repository)).refund('7')).toBe('refunded 7');
    for (const wrong of [new Date(), {}, null, OrderService]) {
      expect(() => withTestLocks(wrong as object)).toThrow(/withTestLocks\(\): .* has no method with @DistributedLock/);
    }
  });

  it('rejects a value that is not a LockService, and names the fix', () => {
    for (const wrong of [testLocks(), testLocks().options, {}, null]) {
      expect(() => withTestLocks(new OrderService(repository), wrong as never)).toThrow(
        /must be a LockService.*fakeLockService\(locks\.options\)/,
      );
    }
  });
});

describe('fakeLockService()', () => {
  it('is a LockService that runs bodies under locks', async () => {
    const locks: LockService = fakeLockService();
    expect(locks).toBeInstanceOf(LockService);
    expect(await locks.withLock('k', async (lock: Lock) => [lock.held, typeof lock.fencingToken])).toEqual([
      true,
      'bigint',
    ]);
    const held = await locks.acquire('k');
    expect(await locks.tryAcquire('k')).toBeNull();
    expect(await locks.inspect('k')).toMatchObject({ key: 'k' });
    expect(await held.release()).toBe(true);
    await expect(locks.withLock('', async () => undefined)).rejects.toMatchObject({ code: 'LOCK_KEY' });
    await expect(locks.withLock('k', { ttl: 'soon' }, async () => undefined)).rejects.toMatchObject({
      code: 'LOCK_OPTIONS',
    });
  });

  it('takes the options of the module', async () => {
    expect(await fakeLockService({ enabled: false }).withLock('k', async () => 'ran')).toBe('ran');
    expect(() => fakeLockService({ ttl: 'soon' })).toThrow(/ttl is 'soon'/);
    const impatient = fakeLockService({ wait: 0 });
    const held = await impatient.acquire('k');
    await expect(impatient.acquire('k')).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    await held.release();
    const strict = { guarantee: 'correctness' } as const;
    expect(await fakeLockService().withLock('k', strict, async () => 'ran')).toBe('ran');
    const archived = fakeLockService({ stores: { default: memoryStore(), archive: memoryStore() } });
    expect(await archived.withLock('k', { store: 'archive' }, async () => 'ran')).toBe('ran');
  });
});

describe('the clock of fakeLockService()', () => {
  it('is also that of its store', async () => {
    const clock = manualClock();
    const locks = fakeLockService({ clock });
    const [renewed, expiring] = [await locks.acquire('a'), await locks.acquire('b', { renew: false })];
    await clock.advance(3_600_000);
    expect([renewed.held, expiring.held]).toEqual([true, false]);
    expect(await locks.withLock(['b', 'c'], () => 'ran')).toBe('ran');
  });

  it('is also that of the records of withTestLocks()', async () => {
    class Payments {
      runs = 0;

      @Idempotent('pay', { retain: '1h' })
      async pay(): Promise<number> {
        return (this.runs += 1);
      }
    }
    const clock = manualClock();
    const payments = withTestLocks(new Payments(), fakeLockService({ clock }));
    expect([await payments.pay(), await payments.pay()]).toEqual([1, 1]);
    await clock.advance(3_600_000);
    expect(await payments.pay()).toBe(2);
  });
});

describe('a named store', () => {
  class Archive {
    runs = 0;

    @Idempotent('add', { store: 'records' })
    @DistributedLock('archive', { store: 'locks' })
    @WithoutOverlapping({ key: 'job', store: 'jobs' })
    async add(): Promise<number> {
      return (this.runs += 1);
    }
  }

  it.each([{}, { enabled: false }, { enabled: false, store: memoryStore() }])(
    'needs no set-up in withTestLocks() with the options %j',
    async (options) => {
      const archive = withTestLocks(new Archive(), fakeLockService(options));
      expect([await archive.add(), await archive.add()]).toEqual([1, 1]);
    },
  );

  it('has keys of its own in fakeLockService()', async () => {
    const locks = fakeLockService();
    const taken = [];
    for (const store of ['default', 'archive', 'archive']) taken.push(await locks.tryAcquire('k', { store }));
    expect(taken.map((lock) => lock?.store)).toEqual(['default', 'archive', undefined]);
  });

  it('must exist if the test has given the stores, because it would escape their control', async () => {
    const archive = withTestLocks(new Archive(), fakeLockService(testLocks().options));
    await expect(archive.add()).rejects.toThrow('there is no store "locks"');
  });
});

describe('a direct call of a method whose key reads the request', () => {
  class Carts {
    constructor(private readonly locks: LockService) {}

    @DistributedLock('cart:<ctx.user.id>:<cartId>')
    async checkOut(cartId: string | undefined): Promise<string> {
      return `${cartId} under ${this.locks.current()?.key}`;
    }

    @DistributedLock('cart:<ctx.user.id>', { enabled: true })
    async alwaysLocked(): Promise<void> {}
  }
  const cartsWith = (locks: LockService) => withTestLocks(new Carts(locks), locks);

  it('runs with locks off, but its arguments are still validated', async () => {
    const carts = cartsWith(fakeLockService({ enabled: false }));
    expect(await carts.checkOut('7')).toBe('7 under cart:ctx.user.id:7');
    await expect(carts.checkOut(undefined)).rejects.toThrow('<cartId> is undefined');
  });

  it('fails with advice for a test with locks on', async () => {
    const advice = /the call has no request.*In a test, send a request.*enabled: false/;
    await expect(cartsWith(fakeLockService()).checkOut('7')).rejects.toThrow(advice);
    await expect(cartsWith(fakeLockService({ enabled: false })).alwaysLocked()).rejects.toThrow(advice);
  });
});
