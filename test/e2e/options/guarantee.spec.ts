import { describe, expect, it } from '@jest/globals';
import { Injectable, Module } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockModule, LockService, type LockStore, type StoreGuarantees } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { fakeLockService } from '../../../lib/testing/index.js';
import { silent } from '../../support/fakes/silent-logger.js';

/** A store that declares stronger guarantees than it has. */
function promising(promises: Partial<StoreGuarantees>): LockStore {
  const store = memoryStore();
  const guarantees = { ...store.guarantees, reach: 'network', survivesFailover: true, ...promises } as const;
  return Object.defineProperty(store, 'guarantees', { value: guarantees });
}

const start = (...imports: NonNullable<Parameters<typeof Test.createTestingModule>[0]['imports']>) =>
  Test.createTestingModule({ imports })
    .setLogger(silent)
    .compile()
    .then((app) => app.init());

describe('guarantee: correctness', () => {
  it.each<[string, LockStore, RegExp]>([
    ['memory', memoryStore(), /"default" \(memory\).*no effect outside this thread/],
    ['a store of one process', promising({ reach: 'process' }), /no effect outside this process/],
    ['sqlite', sqliteStore({ filename: 'never-opened.db' }), /one host only/],
    [
      'redis',
      redisStore({ url: 'redis://localhost' }),
      /a granted lock may be lost in a failover.*etcdStore\(\).*fencing token/,
    ],
    ['a store that does not verify the owner', promising({ ownership: false }), /does not verify ownership/],
    ['a quorum without tokens', promising({ fencing: 'none' }), /no fencing tokens/],
  ])('is refused at start-up for %s, with the reason and the alternatives', async (_, store, message) => {
    const module = LockModule.forRoot({ store, guarantee: 'correctness', lazyConnect: true });
    await expect(start(module)).rejects.toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringMatching(message),
    });
  });

  it('is refused at start-up when a method requires it', async () => {
    @Injectable()
    class Payouts {
      @DistributedLock('payout', { guarantee: 'correctness', store: 'jobs' })
      async pay(): Promise<void> {}
    }
    @Module({ providers: [Payouts] })
    class AppModule {}
    const stores = { default: promising({}), jobs: memoryStore() };
    await expect(start(LockModule.forRoot({ stores }), AppModule)).rejects.toThrow(
      /^@DistributedLock\('payout'\) on Payouts\.pay: guarantee is 'correctness', which the store "jobs" \(memory\)/,
    );
  });

  it('is refused when a method selects an unsuitable store, even if the default store is suitable', async () => {
    @Injectable()
    class Payouts {
      @DistributedLock('payout', { store: 'jobs' })
      async pay(): Promise<void> {}
    }
    @Module({ providers: [Payouts] })
    class AppModule {}
    const stores = { default: promising({}), jobs: memoryStore() };
    await expect(start(LockModule.forRoot({ stores, guarantee: 'correctness' }), AppModule)).rejects.toThrow(/"jobs"/);
  });

  it('is accepted for a store that survives a failover, as a module or a call option', async () => {
    const stores = { default: promising({}), jobs: memoryStore() };
    const app = await start(LockModule.forRoot({ stores, guarantee: 'correctness' }));
    const locks = app.get(LockService);
    expect(await locks.withLock('k', () => 'ran')).toBe('ran');
    await expect(locks.withLock('k', { store: 'jobs' }, () => 'ran')).rejects.toMatchObject({ code: 'LOCK_OPTIONS' });
    expect(await locks.withLock('k', { store: 'jobs', guarantee: 'efficiency' }, () => 'ran')).toBe('ran');
    // Inspection needs no guarantee.
    expect(await locks.inspect('k', { store: 'jobs' })).toBeUndefined();
    await app.close();
  });

  it.each<[string, (locks: LockService, store: string) => Promise<unknown>]>([
    ['a shared lock', (locks, store) => locks.withLock('k', { store, mode: 'shared' }, () => 'ran')],
    ['a permit', (locks, store) => locks.withLock('k', { store, permits: 2 }, () => 'ran')],
    ['acquire()', (locks, store) => locks.acquire('k', { store })],
    ['tryAcquire()', (locks, store) => locks.tryAcquire('k', { store })],
    ['campaign()', (locks, store) => locks.campaign('k', { store }, () => 'ran')],
    ['runJob()', (locks, store) => locks.runJob('k', { store, tick: new Date() }, () => 'ran')],
    [
      'resume()',
      async (locks, store) =>
        locks.resume(await locks.withLock('k', { store, guarantee: 'efficiency' }, (lock) => lock.detach())),
    ],
  ])('of the module refuses an unsuitable store for %s', async (_, call) => {
    const locks = fakeLockService({
      stores: { default: promising({}), jobs: memoryStore() },
      guarantee: 'correctness',
    });
    await expect(call(locks, 'jobs')).rejects.toThrow(`guarantee is 'correctness', which the store "jobs"`);
  });

  it('is not enforced when locking is disabled, as in tests', async () => {
    @Injectable()
    class Payouts {
      @DistributedLock('payout', { guarantee: 'correctness' })
      async pay(): Promise<string> {
        return 'paid';
      }
    }
    @Module({ providers: [Payouts] })
    class AppModule {}
    const app = await start(LockModule.forRoot({ store: memoryStore(), enabled: false }), AppModule);
    expect(await app.get(Payouts).pay()).toBe('paid');
    await app.close();
  });

  it("must be 'efficiency' or 'correctness'", async () => {
    const module = LockModule.forRoot({ store: memoryStore(), guarantee: 'safety' as never });
    await expect(start(module)).rejects.toThrow(/guarantee is 'safety', but must be 'efficiency' or 'correctness'/);
  });
});
