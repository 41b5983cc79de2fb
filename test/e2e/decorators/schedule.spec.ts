import { afterEach, describe, expect, it } from '@jest/globals';
import { Inject, Injectable, UseInterceptors, type Provider } from '@nestjs/common';
import { LazyModuleLoader } from '@nestjs/core';
import { Cron, CronExpression, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { hostname } from 'node:os';
import {
  DistributedLock,
  LockInterceptor,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
  type LockModuleOptions,
  type LockStore,
} from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { elapse, until } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';
import { Gauge, lockModule, stack } from '../../support/nest/application.js';

useVirtualTime();

const apps: TestingModule[] = [];
/** All log output, at every level. */
const said: unknown[] = [];
const say = (message: unknown) => void said.push(message);

/** An application instance. Several instances on one store simulate several processes. */
async function start(job: Provider, store: LockStore, options?: LockModuleOptions): Promise<TestingModule> {
  const app = await Test.createTestingModule({
    imports: [lockModule({ store, ...options }), ScheduleModule.forRoot()],
    providers: [job],
  })
    .setLogger({ log: () => undefined, warn: say, error: say })
    .compile();
  apps.push(app);
  await app.init();
  return app;
}

afterEach(async () => {
  await Promise.all(apps.splice(0).map((app) => app.close()));
  said.length = 0;
});

describe('@nestjs/schedule', () => {
  it('runs each tick of a cron job on one of three instances, and the others log nothing', async () => {
    const runs: number[] = [];
    @Injectable()
    class Job {
      @DistributedLock('report', { wait: 0, onContended: 'skip', minHold: '500ms' })
      @Cron(CronExpression.EVERY_SECOND)
      async report(): Promise<void> {
        runs.push(Math.round(Date.now() / 1000));
      }
    }
    const store = memoryStore();
    await Promise.all([start(Job, store), start(Job, store), start(Job, store)]);
    await elapse(3_000);
    expect(runs.length).toBeGreaterThanOrEqual(2);
    expect(new Set(runs).size).toBe(runs.length);
    expect(said).toEqual([]);
  });

  it('skips the ticks of an interval while the previous run is in progress', async () => {
    const gauge = new Gauge();
    @Injectable()
    class Job {
      @Interval(20)
      @DistributedLock('poll', { wait: 0, onContended: 'skip' })
      async poll(): Promise<void> {
        await gauge.run(90);
      }
    }
    await start(Job, memoryStore());
    await until(() => gauge.runs >= 3);
    expect([gauge.most, said]).toEqual([1, []]);
  });

  it('runs a timeout under its lock, and lets the scheduler log its error', async () => {
    const keys: (string | undefined)[] = [];
    @Injectable()
    class Job {
      @Inject(LockService) private readonly locks!: LockService;
      @DistributedLock(() => 'once')
      @Timeout(10)
      async once(): Promise<void> {
        keys.push(this.locks.current()?.key);
      }
      @Timeout(20)
      @DistributedLock(() => 'taken', { wait: 0 })
      async refused(): Promise<void> {
        keys.push('never');
      }
    }
    const store = memoryStore();
    const holder = await start(class {}, store);
    await using _held = await holder.get(LockService).acquire('taken');
    await start(Job, store);
    await until(() => keys.length === 1 && said.length === 1);
    expect([keys, said]).toMatchObject([['once'], [{ code: 'LOCK_CONTENDED', key: 'taken' }]]);
  });
});

describe('a scheduled method with a lock', () => {
  const cron = () => Cron(CronExpression.EVERY_SECOND);
  const lock = (options = {}) => DistributedLock('report', options);
  const REFUSAL = /on Job\.run: the method is scheduled, .* add @OnOneInstance\('report:Job\.run'\)/;

  function jobWith(...decorators: MethodDecorator[]) {
    class Job {
      readonly region = 'eu';

      @stack(...decorators)
      async run(): Promise<void> {}
    }
    return Job;
  }

  it.each<[string, MethodDecorator[], LockModuleOptions?]>([
    ['@Cron', [cron(), lock()]],
    ['@Interval', [Interval(1_000), lock()]],
    ['@Timeout', [Timeout(1_000), lock()]],
    ['the lock above the schedule', [lock(), cron()]],
    ['no wait', [cron(), lock({ wait: 0 })]],
    ['an instance that is only a part of a word of the key', [cron(), lock()], { instance: 'repo' }],
    ['one permit', [cron(), lock({ permits: 1 })]],
    ['two plain locks', [cron(), lock(), DistributedLock('ledger')]],
    ['the interceptor', [cron(), UseInterceptors(LockInterceptor), lock()]],
    ['a disabled schedule', [Cron(CronExpression.EVERY_SECOND, { disabled: true }), lock()]],
    ['locking disabled', [cron(), lock()], { enabled: false }],
    ["the module's minHold turned off", [cron(), lock({ minHold: 0 })], { minHold: '1s' }],
  ])('is refused with %s', async (_, decorators, options = {}) => {
    await expect(start(jobWith(...decorators), memoryStore(), options)).rejects.toThrow(REFUSAL);
  });

  it('is refused if it is inherited, or comes from a factory', async () => {
    const Job = jobWith(cron(), lock());
    await expect(start({ provide: 'job', useFactory: () => new Job() }, memoryStore())).rejects.toThrow(REFUSAL);
    await expect(start(class Heir extends Job {}, memoryStore())).rejects.toThrow("@OnOneInstance('report:Heir.run')");
  });

  describe('in a lazy module', () => {
    const loaderOf = (job: Provider): Provider => ({
      provide: 'loader',
      inject: [LazyModuleLoader],
      useFactory: (loader: LazyModuleLoader) => ({
        onModuleInit: () => loader.load(() => ({ module: class Lazy {}, providers: [job] })),
      }),
    });

    it.each<[string, MethodDecorator, RegExp]>([
      ['a plain lock', lock(), REFUSAL],
      ['@OnOneInstance()', OnOneInstance('job'), /Job\.run: its module was loaded during onModuleInit\(\)/],
    ])('that onModuleInit() loads is refused with %s', async (_, decorator, refusal) => {
      const starting = start(loaderOf(jobWith(cron(), decorator)), memoryStore());
      await expect(starting.then(() => 'started')).rejects.toThrow(refusal);
    });
  });

  it("is advised to claim its ticks in the lock's store, because the default one may not be shared", async () => {
    const options = { store: undefined, stores: { default: memoryStore(), shared: memoryStore() } };
    await expect(start(jobWith(cron(), lock({ store: 'shared' })), memoryStore(), options)).rejects.toThrow(
      "add @OnOneInstance({ key: 'report:Job.run', store: 'shared' })",
    );
  });

  it('misses no tick and never overlaps while the advised form replaces one that runs in turn', async () => {
    const gauge = new Gauge();
    class Old {
      @Cron(CronExpression.EVERY_SECOND)
      async run(): Promise<void> {
        await this.report();
      }

      @DistributedLock('report')
      async report(): Promise<void> {
        await gauge.run(50);
      }
    }
    class Advised {
      @stack(cron(), OnOneInstance('report:Job.run'), lock())
      async run(): Promise<void> {
        await gauge.run(50);
      }
    }
    await elapse(1_500 - (Date.now() % 1_000));
    const store = memoryStore();
    const old = await start(Old, store);
    await Promise.all([start(Advised, store), start(Advised, store)]);
    await elapse(3_000);
    expect(gauge.runs).toBe(6);
    await old.close();
    await elapse(3_000);
    expect([gauge.runs, gauge.most, said]).toEqual([9, 1, []]);
  });

  it.each<[string, MethodDecorator[], LockModuleOptions?]>([
    ['a property in the key', [cron(), DistributedLock('report:<this.region>')]],
    ['a property in one of the keys', [cron(), DistributedLock(['ledger', 'report:<this.region>'])]],
    ['the host in the key', [cron(), DistributedLock(`cache:${hostname()}`)]],
    ['the instance in the key', [cron(), DistributedLock('cache-web-1')], { instance: 'web-1' }],
    ['a key function', [cron(), DistributedLock(() => 'report')]],
    ['the template of a computed key', [cron(), DistributedLock(`cache:${process.pid}`, { template: 'cache:<pid>' })]],
    ["'skip'", [cron(), lock({ onContended: 'skip' })]],
    ["the module's 'skip'", [cron(), lock()], { onContended: 'skip' }],
    ['minHold', [cron(), lock({ minHold: '1s' })]],
    ["the module's minHold", [cron(), lock()], { minHold: '1s' }],
    ['a shared lock', [cron(), lock({ mode: 'shared' })]],
    ['permits', [cron(), lock({ permits: 2 })]],
    ['an inner lock that skips', [cron(), lock(), DistributedLock('ledger', { onContended: 'skip' })]],
    ['@OnOneInstance()', [cron(), OnOneInstance('job'), lock()]],
    ['@WithoutOverlapping()', [cron(), WithoutOverlapping('job'), lock()]],
  ])('starts without a warning with %s', async (_, decorators, options = {}) => {
    await start(jobWith(...decorators), memoryStore(), options);
    expect(said).toEqual([]);
  });

  it('runs on every instance in turn once the lock is on a method of its own', async () => {
    const gauge = new Gauge();
    class Job {
      @Timeout(10)
      async run(): Promise<void> {
        await this.refresh();
      }

      @DistributedLock('report')
      async refresh(): Promise<void> {
        await gauge.run(50);
      }
    }
    const store = memoryStore();
    await Promise.all([start(Job, store), start(Job, store), start(Job, store)]);
    await elapse(1_000);
    expect([gauge.runs, gauge.most, said]).toEqual([3, 1, []]);
  });
});
