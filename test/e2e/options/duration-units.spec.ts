import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { DynamicModule } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { parseRetain } from '../../../lib/core/options/index.js';
import { IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import {
  createLockService,
  DistributedLock,
  LeaderElection,
  LockModule,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
  type Lock,
} from '../../../lib/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { fakeLockService, manualClock } from '../../../lib/testing/index.js';
import { silent } from '../../support/fakes/silent-logger.js';

async function compile(module: DynamicModule) {
  const app = await Test.createTestingModule({ imports: [module] })
    .setLogger(silent)
    .compile();
  return Object.assign(app, { [Symbol.asyncDispose]: () => app.close() });
}
const start = (module: DynamicModule) => compile(module).then((app) => app.close());

function decorate(decorator: (target: object, name: string, descriptor: PropertyDescriptor) => unknown): void {
  class Orders {
    async pay() {}
  }
  decorator(Orders.prototype, 'pay', Object.getOwnPropertyDescriptor(Orders.prototype, 'pay')!);
}

const DECLARATIONS: Record<string, (options: object) => unknown> = {
  LockModule: (options) => start(LockModule.forRoot({ store: memoryStore(), ...options })),
  createLockService: (options) =>
    createLockService({ store: memoryStore(), logger: false, ...options }).then((locks) => locks.close()),
  IdempotencyModule: (options) => start(IdempotencyModule.forRoot({ records: memoryRecords(), ...options })),
  DistributedLock: (options) => decorate(DistributedLock('k', options)),
  Idempotent: (options) => decorate(Idempotent('k', options)),
  OnOneInstance: (options) => decorate(OnOneInstance({ key: 'k', ...options })),
  WithoutOverlapping: (options) => decorate(WithoutOverlapping(options)),
  LeaderElection: (options) => LeaderElection('k', options),
  redisStore: (options) => redisStore({ url: 'redis://localhost', ...options }),
  zookeeperStore: (options) => zookeeperStore({ connectionString: 'localhost:2181', ...options }),
};

describe('a declared duration', () => {
  const declare = async (where: string, name: string, value: unknown) => DECLARATIONS[where]!({ [name]: value });

  it.each([
    ['LockModule', 'ttl', 30],
    ['LockModule', 'ttl', '30'],
    ['LockModule', 'wait', 5],
    ['LockModule', 'shutdownTimeout', 120],
    ['LockModule', 'startupTimeout', 60],
    ['createLockService', 'ttl', 300],
    ['IdempotencyModule', 'retain', 86_400],
    ['IdempotencyModule', 'retain', 86_400_000],
    ['IdempotencyModule', 'lockTtl', 120],
    ['DistributedLock', 'ttl', 30],
    ['DistributedLock', 'maxHold', 3_600],
    ['DistributedLock', 'minHold', 300],
    ['DistributedLock', 'minHold', 2_592_000],
    ['Idempotent', 'retain', 3_600],
    ['Idempotent', 'retain', '604800'],
    ['OnOneInstance', 'maxClockSkew', 60],
    ['OnOneInstance', 'maxDelay', 1_800],
    ['WithoutOverlapping', 'maxHold', 600],
    ['LeaderElection', 'ttl', 30],
    ['redisStore', 'commandTimeout', 30],
    ['zookeeperStore', 'sessionTimeout', 120],
  ])('of %s is refused if %s is %p, and accepted with a unit', async (where, name, value) => {
    await expect(declare(where, name, value)).rejects.toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringContaining(`${name} is ${value}, without a unit. Write '${value}s' for seconds`),
    });
    await declare(where, name, `${value}ms`);
  });

  it.each([
    ['LockModule', 'ttl', 30_000],
    ['LockModule', 'ttl', 90_000],
    ['LockModule', 'ttl', '1500'],
    ['LockModule', 'maxHold', 86_400_000],
    ['LockModule', 'wait', 0],
    ['LockModule', 'wait', 300],
    ['DistributedLock', 'maxHold', Infinity],
    ['DistributedLock', 'minHold', 0],
    ['redisStore', 'commandTimeout', 250],
  ])('of %s is accepted if %s is %p', async (where, name, value) => {
    await expect(declare(where, name, value).then(() => 'accepted')).resolves.toBe('accepted');
  });

  it('keeps a short ttl that has a unit', async () => {
    const locks = fakeLockService({ ttl: '500ms' });
    expect(await locks.withLock('k', (lock) => lock.remaining())).toBeLessThan(500);
  });
});

describe('the duration of one call', () => {
  const leaseOf = (lock: Lock) => Math.ceil(lock.remaining() / 1_000);
  const warn = jest.spyOn(process, 'emitWarning').mockReturnValue();
  beforeEach(() => void warn.mockClear());

  it.each([5, 30, '30', 300, 3_600])('gives way to the default if it is a renewed ttl of %p', async (ttl) => {
    const clock = manualClock();
    const store = memoryStore({ clock });
    await using app = await compile(LockModule.forRoot({ store, clock, ttl: '20s' }));
    const locks = app.get(LockService);
    const options = { tick: new Date(), withoutOverlapping: true, ttl };
    await using acquired = await locks.acquire('acquired', { ttl });

    expect([
      leaseOf(acquired),
      await locks.withLock('k', { ttl }, leaseOf),
      await locks.campaign('k', { ttl }, leaseOf),
      await locks.runJob('k', options, () => leaseOf(locks.current()!)),
    ]).toEqual([20, 20, 20, 20]);
  });

  it('never gives way to a shorter default', async () => {
    const clock = manualClock();
    const locks = fakeLockService({ store: memoryStore({ clock }), clock, ttl: '1s' });
    expect(await locks.withLock('k', { ttl: 5_400 }, leaseOf)).toBe(6);
  });

  it.each([600, 3_600, 86_400, 2_592_000])('gives way to the default if it is a retain of %p', async (retain) => {
    const records = memoryRecords();
    const complete = jest.spyOn(records, 'complete');
    await using app = await compile(IdempotencyModule.forRoot({ records, retain: '2h' }));
    await app.get(IdempotencyService).run('k', { retain }, () => 1);
    expect([complete.mock.calls[0]?.[3], parseRetain(retain, 7_200_000, 'here')]).toEqual([7_200_000, 7_200_000]);
  });

  it('gives way to the default if it is a lockTtl', async () => {
    const records = memoryRecords();
    const acquire = jest.spyOn(records, 'acquire');
    await using app = await compile(IdempotencyModule.forRoot({ records, lockTtl: '15s' }));
    await app.get(IdempotencyService).run('a', { lockTtl: 30 }, () => 1);
    await app.get(IdempotencyService).run('b', { lockTtl: '300ms' }, () => 1);
    expect(acquire.mock.calls.map(([, , , lockTtl]) => lockTtl)).toEqual([15_000, 300]);
  });

  it('otherwise counts as milliseconds', async () => {
    const clock = manualClock();
    const locks = fakeLockService({ store: memoryStore({ clock }), clock });
    await using app = await compile(IdempotencyModule.forRoot({ records: memoryRecords({ clock }), clock }));
    let runs = 0;

    for (const left of [750, 37, 1_234]) {
      const options = { ttl: left, renew: false, wait: left };
      expect(await locks.withLock('k', options, (lock) => lock.remaining())).toBeLessThan(left);
      await app.get(IdempotencyService).run('k', { retain: left }, () => (runs += 1));
      await clock.advance(left);
    }
    expect(runs).toBe(3);
  });

  it('causes one warning if it can end a lock early', async () => {
    const locks = fakeLockService();
    for (const left of [750, 900]) await locks.withLock('k', { maxHold: left, wait: left / 10 }, () => undefined);
    expect(warn.mock.calls).toEqual([[expect.stringContaining('withLock(): maxHold is 750, without a unit')]]);
  });
});
