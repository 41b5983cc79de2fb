import { describe, expect, it, jest } from '@jest/globals';
import type { DynamicModule } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DatabaseSync } from 'node:sqlite';
import { fencedKey } from '../../../lib/fencing/index.js';
import { IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import {
  createLockService,
  DistributedLock,
  LeaderElection,
  LockModule,
  OnOneInstance,
  WithoutOverlapping,
  type Lock,
} from '../../../lib/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { fakeLockService, manualClock } from '../../../lib/testing/index.js';
import { onceInTransaction } from '../../../lib/transaction/index.js';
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
    ['DistributedLock', 'minHold', 1_234],
    ['LockModule', 'ttl', '1500'],
    ['OnOneInstance', 'catchUp', 86_401],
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
    await declare(where, name, Temporal.Duration.from({ milliseconds: Number(value) }));
  });

  it.each([
    ['LockModule', 'ttl', 30_000],
    ['LockModule', 'ttl', 90_000],
    ['LockModule', 'ttl', '2000'],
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
  const needsUnit = (name: string, value: number | string) => ({
    code: 'LOCK_OPTIONS',
    message: expect.stringContaining(
      `${name} is ${value}, without a unit. Write '${value}s' for seconds, or '${value}ms' for milliseconds. ` +
        'Give a computed value its unit too, as in `${value}ms`.',
    ),
  });
  const never = () => Promise.reject(new Error('the callback has run'));

  it.each([
    ['ttl', 300],
    ['ttl', '30'],
    ['ttl', 3_600],
    ['ttl', 29_999.5],
    ['maxHold', 60],
  ])('is refused if %s is %p', async (name, value) => {
    const locks = fakeLockService();
    const options = { [name]: value };
    const calls = [
      () => locks.withLock('k', options, never),
      () => locks.acquire('k', options),
      () => locks.tryAcquire('k', options),
      () => locks.campaign('k', options, never),
      () => locks.runJob('k', { tick: new Date(), withoutOverlapping: true, ...options }, never),
    ];
    for (const call of calls) await expect(call()).rejects.toMatchObject(needsUnit(name, value));
    expect(await locks.list()).toEqual([]);
  });

  it('is refused by extend() and detach(), which leave the lock as it is', async () => {
    await using lock = await fakeLockService().acquire('k');
    await expect(lock.extend(60)).rejects.toMatchObject(needsUnit('duration', 60));
    await expect(lock.detach(600)).rejects.toMatchObject(needsUnit('ttl', 600));
    expect(lock.held).toBe(true);
  });

  it.each([
    ['retain', 90],
    ['retain', 604_800],
    ['retain', 86_400_000],
    ['lockTtl', 120],
    ['maxHold', 60],
  ])('is refused by run() if %s is %p', async (name, value) => {
    await using app = await compile(IdempotencyModule.forRoot({ records: memoryRecords() }));
    const call = app.get(IdempotencyService).run('k', { [name]: value }, never);
    await expect(call).rejects.toMatchObject(needsUnit(name, value));
  });

  it('is refused if it is the retain of a function that has no module', async () => {
    using database = new DatabaseSync(':memory:');
    database.exec('BEGIN IMMEDIATE');
    const retain = 86_400_000;
    await expect(async () => onceInTransaction(database, 'k', { retain }, never)).rejects.toMatchObject(
      needsUnit('retain', retain),
    );
    await using lock = await fakeLockService().acquire('k');
    expect(() => fencedKey({ eval: never }, lock, 'k', { retain })).toThrow(
      expect.objectContaining(needsUnit('retain', retain)),
    );
  });

  it('is never replaced by the default', async () => {
    const clock = manualClock();
    const locks = fakeLockService({ store: memoryStore({ clock }), clock });
    const records = memoryRecords();
    const [acquire, complete] = [jest.spyOn(records, 'acquire'), jest.spyOn(records, 'complete')];
    await using app = await compile(IdempotencyModule.forRoot({ records }));

    // 9,000 is two and a half hours in seconds.
    expect(Math.ceil((await locks.withLock('k', { ttl: 9_000 }, (lock: Lock) => lock.remaining())) / 1_000)).toBe(9);
    await app.get(IdempotencyService).run('k', { lockTtl: 9_000, retain: '3600ms' }, () => 1);
    expect([acquire.mock.calls[0]?.[3], complete.mock.calls[0]?.[3]]).toEqual([9_000, 3_600]);
  });

  it.each([750, 37, 12.5])('may be a computed wait of %p', async (wait) => {
    await expect(fakeLockService().withLock('k', { wait }, () => 'ran')).resolves.toBe('ran');
  });
});

describe('a Temporal.Duration', () => {
  const retainOf = async (retain: Temporal.Duration) => {
    const records = memoryRecords();
    const complete = jest.spyOn(records, 'complete');
    await using app = await compile(IdempotencyModule.forRoot({ records }));
    await app.get(IdempotencyService).run('k', { retain }, () => 1);
    return complete.mock.calls[0]?.[3];
  };

  it.each([
    ['PT0.09S', 90],
    ['PT1M', 60_000],
    ['PT1H30M', 5_400_000],
    ['P1W1DT1S', 8 * 86_400_000 + 1_000],
  ])('of %s is %i ms', async (text, ms) => {
    expect(await retainOf(Temporal.Duration.from(text))).toBe(ms);
  });

  it.each([
    ['P1M', 'retain is P1M, but months and years have no fixed length. Write them in days.'],
    ['P1Y', 'retain is P1Y, but months and years have no fixed length'],
    ['-PT5S', 'retain is -PT5S, but must be a duration from 1 ms to 365 days'],
    ['P53W', 'retain is P53W, but must be a duration from 1 ms to 365 days'],
  ])('of %s is refused', async (text, message) => {
    await expect(retainOf(Temporal.Duration.from(text))).rejects.toThrow(message);
  });

  it('is taken by a lock, its extension and the clock of a test', async () => {
    const clock = manualClock();
    const locks = fakeLockService({ store: memoryStore({ clock }), clock });
    const seconds = (count: number) => Temporal.Duration.from({ seconds: count });
    const lock = await locks.acquire('k', { ttl: seconds(2), renew: false, wait: seconds(0) });
    await lock.extend(seconds(10));
    await clock.advance(seconds(9));
    expect(lock.held).toBe(true);
    await clock.advance('1s');
    expect(lock.held).toBe(false);
  });
});
