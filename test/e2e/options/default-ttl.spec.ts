import { describe, expect, it, jest } from '@jest/globals';
import type { DynamicModule } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockModule, LockService, type Lock } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const cleanUps = useCleanUps();

async function start(module: DynamicModule) {
  const app = await Test.createTestingModule({ imports: [module] })
    .setLogger(silent)
    .compile();
  cleanUps.push(() => app.close());
  return app.init();
}

describe('a store whose failover is slow', () => {
  const slow = <S extends object>(store: S) => Object.assign(store, { defaultTtl: 70_000 });
  const leaseOf = (lock: Lock) => Math.ceil(lock.remaining() / 1_000);

  it('supplies the ttl of its own locks, jobs and leaders', async () => {
    const app = await start(LockModule.forRoot({ stores: { default: memoryStore(), slow: slow(memoryStore()) } }));
    const locks = app.get(LockService);
    const store = 'slow';
    const job = { store, tick: new Date(), withoutOverlapping: true };

    expect({
      other: await locks.withLock('k', leaseOf),
      lock: await locks.withLock('k', { store }, leaseOf),
      given: await locks.withLock('k', { store, ttl: '5s' }, leaseOf),
      leader: await locks.campaign('k', { store }, leaseOf),
      job: await locks.runJob('k', job, () => leaseOf(locks.current()!)),
    }).toEqual({ other: 30, lock: 70, given: 5, leader: 70, job: 70 });
  });

  it("gives way to the module's ttl", async () => {
    const app = await start(LockModule.forRoot({ store: slow(memoryStore()), ttl: '30s' }));
    expect(await app.get(LockService).withLock('k', leaseOf)).toBe(30);
  });

  it.each([
    [{}, 70_000],
    [{ lockTtl: '20s' }, 20_000],
  ])('supplies the lockTtl of a module with %j', async (options, expected) => {
    const records = slow(memoryRecords());
    const acquire = jest.spyOn(records, 'acquire');
    const app = await start(IdempotencyModule.forRoot({ records, ...options }));
    await app.get(IdempotencyService).run('k', () => 1);
    expect(acquire.mock.calls[0]?.[3]).toBe(expected);
  });

  it('lets a repeated call outlast the lease of a crashed process', async () => {
    const records = slow(memoryRecords());
    const acquire = jest.spyOn(records, 'acquire');
    const idempotency = (await start(IdempotencyModule.forRoot({ records }))).get(IdempotencyService);
    await idempotency.run('k', { storeIf: () => false }, () => 'first');
    const [key, , fingerprint, lockTtl] = acquire.mock.calls[0]!;
    await records.acquire(key, 'crashed', fingerprint, lockTtl);

    expect(await Promise.race([idempotency.run('k', () => 'repeat'), elapse(75_000)])).toBe('repeat');
  });
});

describe('a method that is idempotent and locked', () => {
  class Payments {
    @Idempotent('pay:<id>')
    @DistributedLock('order:<id>')
    async pay(id: string) {
      return `paid ${id}`;
    }

    @Idempotent('refund:<id>')
    @DistributedLock('order:<id>', { wait: '1s' })
    async refund(id: string) {
      return `refunded ${id}`;
    }
  }

  /** Leaves what a crash does: a lease that was last renewed `age` ms ago, and a lock with `left` ms to go. */
  async function afterCrash(method: keyof Payments, age: number, left: number) {
    const records = memoryRecords();
    const acquire = jest.spyOn(records, 'acquire');
    const imports = [IdempotencyModule.forRoot({ records }), LockModule.forRoot({ store: memoryStore() })];
    const app = await start({ module: class AppModule {}, imports, providers: [Payments] });
    await app.get(Payments)[method]('0');
    const [key, , fingerprint, lockTtl] = acquire.mock.calls[0]!;
    await records.acquire(key.replace(':0', ':7'), 'crashed', fingerprint, lockTtl - age);
    await app.get(LockService).acquire('order:7', { ttl: `${left}ms`, renew: false });
    return { payments: app.get(Payments), locks: app.get(LockService) };
  }

  it.each([
    ['just after both were renewed', 0, 30_000],
    ['just before the lease was to be renewed', 10_000, 30_000],
  ])('runs the repeat of a call that crashed %s', async (_, age, left) => {
    expect(await (await afterCrash('pay', age, left)).payments.pay('7')).toBe('paid 7');
  });

  it('runs a repeat that arrives 22 s after the crash', async () => {
    const { payments } = await afterCrash('pay', 0, 30_000);
    await elapse(22_000);
    expect(await payments.pay('7')).toBe('paid 7');
  });

  it('keeps a wait that the application has set, and the default for any other call', async () => {
    const { payments, locks } = await afterCrash('refund', 10_000, 30_000);
    const contended = (wait: number) => ({ code: 'LOCK_CONTENDED', waited: expect.closeTo(wait, -2) });
    await expect(payments.pay('7')).rejects.toMatchObject(contended(5_000));
    await expect(payments.refund('7')).rejects.toMatchObject(contended(1_000));
    await locks.forceRelease('order:7');
  });
});
