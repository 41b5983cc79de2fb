import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { applyDecorators, Inject, Injectable, type DynamicModule, type Provider, type Type } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { Cron, Interval, ScheduleExplorer, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import type * as cron4 from 'cron4';
import { createRequire } from 'node:module';
import { defer, Observable } from 'rxjs';
import { CLAIM_PREFIX } from '../../../lib/core/keys/index.js';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import {
  DistributedLock,
  LeaderElection,
  LockModule,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
  type LockEventName,
  type LockEvents,
  type LockModuleOptions,
  type LockStore,
} from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { testLocks, withTestLocks } from '../../../lib/testing/index.js';
import { failureOf } from '../../support/failure.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { slow } from '../../support/slow.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

// The scheduler's own copy, whose classes the tests spy on.
const scheduler = createRequire(import.meta.url).resolve('@nestjs/schedule');
const { CronJob, CronTime } = createRequire(scheduler)('cron') as typeof cron4;
type CronJob = cron4.CronJob;

useVirtualTime();

const MINUTE = 60_000;
const EVERY_MINUTE = '0 * * * * *';
const START = Date.UTC(2030, 0, 1);
const FIRST_TICK = START + MINUTE;

const apps: TestingModule[] = [];
let locks: ReturnType<typeof testLocks>;
/** The instance of each run. */
let runs: string[];
let warnings: string[];
let logged: string[];
let work: (service: LockService) => Promise<unknown>;

beforeEach(() => {
  jest.setSystemTime(START + 1_000);
  locks = testLocks();
  runs = [];
  warnings = [];
  logged = [];
  work = async () => undefined;
});
afterEach(async () => {
  jest.restoreAllMocks();
  await Promise.all(apps.splice(0).map((app) => app.close()));
});

/** Starts one instance of an application. The instances of a test share a store. */
async function instance(
  name: string,
  providers: Provider[],
  options: LockModuleOptions = {},
  imports = [ScheduleModule.forRoot()],
) {
  const lockModule = LockModule.forRoot({ ...locks.options, instance: name, shutdownTimeout: 5_000, ...options });
  const module = Test.createTestingModule({
    imports: [...imports, lockModule, IdempotencyModule.forRoot({ records: memoryRecords() })],
    providers,
  });
  const app = await module
    .setLogger({ ...silent, warn: (line: string) => warnings.push(line), log: (line: string) => logged.push(line) })
    .compile();
  apps.push(await app.init());
  return app;
}

/** Returns a provider whose method has the decorators, outermost first. */
function jobWith(...decorators: MethodDecorator[]) {
  @Injectable()
  class Report {
    @Inject(LockService) readonly service!: LockService;

    @applyDecorators(...decorators.reverse())
    async run(): Promise<string> {
      runs.push(this.service.instance);
      await work(this.service);
      return 'done';
    }
  }
  return Report;
}

const cron = () => Cron(EVERY_MINUTE, { name: 'report' });
const Report = jobWith(cron(), OnOneInstance('report'));
const pair = async (job: Provider = Report, options?: LockModuleOptions) =>
  [await instance('a', [job], options), await instance('b', [job], options)] as const;
const advanceTo = (time: number) => elapse(time - Date.now());

function eventsOf<E extends LockEventName>(app: TestingModule, name: E): LockEvents[E][] {
  const events: LockEvents[E][] = [];
  app.get(LockService).on(name, (event) => events.push(event));
  return events;
}

/** Lists the keys in a store, including the claims. */
const storedKeys = (store: LockStore = locks.options.store) => store.list!({ prefix: '', limit: 100 });

/** Returns the shared store with some members replaced. */
function storeWith(overrides: Partial<LockStore>): LockStore {
  return new Proxy(locks.options.store, {
    get(store, name) {
      const member: unknown = Reflect.get(name in overrides ? overrides : store, name);
      return typeof member === 'function' ? member.bind(store) : member;
    },
  });
}

/** Wraps a method without copying its metadata. */
const opaque: MethodDecorator = (_target, _name, descriptor: PropertyDescriptor) => {
  const method = descriptor.value as () => unknown;
  descriptor.value = function (this: unknown) {
    return method.call(this);
  };
};

class Overriding extends jobWith(OnOneInstance('Report.run')) {
  @cron()
  override run(): Promise<string> {
    return super.run();
  }
}

class Delegating extends jobWith(OnOneInstance('Report.run')) {
  @cron()
  @WithoutOverlapping('Delegating.run')
  override run(): Promise<string> {
    return super.run();
  }
}

/** Lets a tick pass while `cron` computes its next timeout. */
function stallCronUntil(tick: number): void {
  jest.spyOn(console, 'warn').mockImplementation(() => undefined);
  jest.spyOn(CronTime.prototype, 'getTimeout').mockImplementationOnce(() => {
    jest.setSystemTime(tick + 5);
    return -5;
  });
}

describe('@OnOneInstance with @Cron', () => {
  it('claims a tick that fires while the scheduler starts', async () => {
    await instance('a', [Report]);
    await advanceTo(FIRST_TICK + 1);
    stallCronUntil(FIRST_TICK);
    await instance('b', [Report]);
    await elapse(1_000);
    expect(runs).toEqual(['a']);
  });

  it('runs once when a stalled timer fires twice', async () => {
    await instance('a', [Report]);
    stallCronUntil(FIRST_TICK + MINUTE);
    await elapse(MINUTE);
    expect(runs).toEqual(['a']);
  });

  it('claims the tick of an override that has a job decorator of its own', async () => {
    const started = eventsOf(await instance('a', [Delegating]), 'jobStarted');
    await elapse(MINUTE);
    expect(started.at(-1)).toMatchObject({ key: 'Report.run', scheduledAt: FIRST_TICK });
  });

  it.each<[string, Provider]>([
    ['below @Cron', Report],
    ['below a wrapper that drops metadata', jobWith(cron(), opaque, OnOneInstance('Report.run'))],
    [
      'with such a wrapper between the job decorators',
      jobWith(cron(), WithoutOverlapping(), opaque, OnOneInstance('Report.run')),
    ],
    ['called by an override', Overriding],
    [
      'from a factory',
      { provide: 'job', inject: [ModuleRef, LockService], useFactory: (ref: ModuleRef) => ref.create(Report) },
    ],
    ['above @Cron', jobWith(OnOneInstance('Report.run'), cron())],
    [
      'below an asynchronous wrapper',
      jobWith(cron(), DistributedLock('outer') as MethodDecorator, OnOneInstance('Report.run')),
    ],
    ['with @WithoutOverlapping', jobWith(WithoutOverlapping(), Cron(EVERY_MINUTE), OnOneInstance('Report.run'))],
  ])('starts each tick once, %s', async (_, job) => {
    const started = (await pair(job)).map((app) => eventsOf(app, 'jobStarted'));
    await elapse(3 * MINUTE);
    expect(runs).toHaveLength(3);
    expect(
      started
        .flat()
        .map(({ scheduledAt }) => scheduledAt)
        .sort(),
    ).toEqual([1, 2, 3].map((n) => START + n * MINUTE));
    expect(warnings).toEqual([]);
  });

  it('runs a tick although the last runner died a second before it', async () => {
    const connection: Partial<LockStore> = {};
    await instance('a', [Report], { store: storeWith(connection) });
    await instance('b', [Report]);
    await advanceTo(FIRST_TICK + MINUTE - 1_000);
    connection.acquire = () => new Promise(() => undefined);
    await elapse(2_000);
    expect(runs).toEqual(['a', 'b']);
  });

  it('runs a tick on an instance that is ahead, when the last runner stops before its own tick', async () => {
    const a = await instance('a', [Report]);
    await advanceTo(FIRST_TICK + 1_000);
    // Only timers that are set from now on fire 500 ms sooner.
    jest.setSystemTime(Date.now() + 500);
    await instance('b', [Report]);
    await advanceTo(FIRST_TICK + MINUTE + 250);
    await a.close();
    expect(runs).toEqual(['a', 'b']);
  });

  it.each([2_000, MINUTE - 1_000])(
    'does not repeat a tick after a deploy to an instance that is %d ms behind',
    async (skew) => {
      const a = await instance('a', [Report], { ttl: '100ms', maxHold: '100ms' });
      await advanceTo(FIRST_TICK + 10);
      await a.close();
      jest.setSystemTime(Date.now() - skew);
      const skipped = eventsOf(await instance('b', [Report]), 'jobSkipped');
      await advanceTo(FIRST_TICK + 10);
      expect(runs).toEqual(['a']);
      expect(skipped).toMatchObject([{ reason: 'claimed', holder: 'a', scheduledAt: FIRST_TICK }]);
    },
  );

  it.each([OnOneInstance, WithoutOverlapping])(
    'starts no tick of %p once the shutdown has begun',
    async (decorator) => {
      const job = jobWith(cron(), decorator('report'));
      const slowToClose = { provide: 'database', useValue: { onModuleDestroy: () => elapse(2 * MINUTE) } };
      const a = await instance('a', [job, slowToClose]);
      await instance('b', [job]);
      const skipped = eventsOf(a, 'jobSkipped');
      await a.close();
      apps.shift();
      expect(runs).toEqual(['b', 'b']);
      expect(skipped).toMatchObject([{ reason: 'shutdown' }, { reason: 'shutdown' }]);
      expect(warnings.filter((line) => line.startsWith('Skipped'))).toEqual([
        expect.stringContaining('Skipped the job "report": the application is shutting down'),
      ]);
    },
  );

  it('runs a direct call without taking a tick from the others', async () => {
    const Disabled = jobWith(Cron(EVERY_MINUTE, { disabled: true }), OnOneInstance('report'));
    const a = await instance('a', [Disabled]);
    const b = await instance('b', [Report]);
    expect(await a.get(Disabled).run()).toBe('done');
    await advanceTo(FIRST_TICK + 1);
    expect(await b.get(Report).run()).toBe('done');
    await b.get(SchedulerRegistry).getCronJob('report').fireOnTick();
    await elapse(1);
    expect(runs).toEqual(['a', 'b', 'b', 'b']);
  });

  it('continues on the others after deleteCronJob()', async () => {
    const [a] = await pair();
    await elapse(MINUTE);
    a.get(SchedulerRegistry).deleteCronJob('report');
    await elapse(MINUTE);
    expect(runs).toEqual(['a', 'b']);
  });

  it.each([
    ['0 3 * * *', { timeZone: 'Asia/Kathmandu' }, '2030-01-01T21:15Z'],
    ['0 3 * * *', { utcOffset: -300 }, '2030-01-01T08:00Z'],
    ['0 * * * *', { timeZone: 'Europe/Berlin' }, '2030-03-31T01:00Z'],
    ['0 * * * *', { timeZone: 'Europe/Berlin' }, '2030-10-27T01:00Z'],
    [new Date('2030-01-01T05:00Z'), {}, '2030-01-01T05:00Z'],
  ])('knows the scheduled time of a late timer: %s %j at %s', async (schedule, zone, time) => {
    const scheduledAt = Date.parse(time);
    jest.setSystemTime(scheduledAt - MINUTE);
    const started = eventsOf(
      await instance('a', [jobWith(Cron(schedule, zone), OnOneInstance('Report.run'))]),
      'jobStarted',
    );
    jest.setSystemTime(Date.now() + 45_000);
    await elapse(2 * MINUTE);
    expect(started).toMatchObject([{ scheduledAt }]);
  });

  it('skips, with a warning, a tick whose claim may have expired', async () => {
    await instance('a', [jobWith(cron(), OnOneInstance({ key: 'report', maxDelay: '5s' }))]);
    jest.setSystemTime(Date.now() + 6_000);
    await elapse(MINUTE);
    expect(runs).toEqual([]);
    expect(warnings).toEqual([expect.stringContaining('maxDelay')]);
  });

  it('runs a tick after a short outage', async () => {
    await pair();
    locks.unavailable({ retry: true });
    await advanceTo(FIRST_TICK + 20_000);
    expect(runs).toEqual([]);
    locks.available();
    await elapse(2_000);
    expect(runs).toHaveLength(1);
  });

  it('runs a tick whose claim was won with a lost reply, even during the shutdown', async () => {
    const connection: Partial<LockStore> = {
      async acquire(request) {
        delete connection.acquire;
        await locks.options.store.acquire(request);
        throw new Error('timeout');
      },
    };
    const a = await instance('a', [Report], { store: storeWith(connection) });
    await instance('b', [Report]);
    work = (service) => elapse(1_000).then(() => service.withLock('nested', () => runs.push('finished')));
    await advanceTo(FIRST_TICK + 1);
    await a.close();
    expect(runs).toEqual(['a', 'finished']);
  });

  it('leaves a tick to the others if its claim is unconfirmed when the shutdown stops waiting', async () => {
    const slowToClose = { provide: 'database', useValue: { onModuleDestroy: () => elapse(20_000) } };
    const recoveringAt = (time: number) =>
      storeWith({
        acquire: (request) =>
          Date.now() < time ? Promise.reject(new Error('timeout')) : locks.options.store.acquire(request),
      });
    const a = await instance('a', [Report, slowToClose], { store: recoveringAt(FIRST_TICK + 7_000) });
    await instance('b', [Report], { store: recoveringAt(FIRST_TICK + 12_000) });
    await advanceTo(FIRST_TICK + 1);
    await a.close();
    expect(runs).toEqual(['b']);
  });

  it('gives back a claim that is confirmed only after the shutdown has stopped waiting', async () => {
    const slowToClose = { provide: 'database', useValue: { onModuleDestroy: () => elapse(20_000) } };
    const store = storeWith({ acquire: (request) => elapse(7_000).then(() => locks.options.store.acquire(request)) });
    const a = await instance('a', [Report, slowToClose], { store });
    // Keeps the store open, which would otherwise drop the claim when it closes.
    await instance('b', []);
    await advanceTo(FIRST_TICK + 1);
    await a.close();
    expect({ runs, claims: await storedKeys() }).toEqual({ runs: [], claims: [] });
  });

  it('retries a claim that no instance has won', async () => {
    const connection: Partial<LockStore> = {
      async acquire() {
        delete connection.acquire;
        return { acquired: false };
      },
    };
    await instance('a', [Report], { store: storeWith(connection) });
    await elapse(MINUTE);
    expect(runs).toEqual(['a']);
    expect(await storedKeys()).toMatchObject([{ label: 'a' }]);
  });

  it('does not call the decorators above it for a skipped tick', async () => {
    // Each instance has its own records.
    const [, b] = await pair(jobWith(cron(), Idempotent('once'), OnOneInstance('Report.run')));
    await elapse(MINUTE);
    expect(runs).toEqual(['a']);
    await apps.shift()!.close();
    await elapse(2 * MINUTE);
    expect(runs).toEqual(['a', b.get(LockService).instance]);
  });

  it('keeps only recent claims, and does not list them as locks', async () => {
    const service = (await instance('a', [Report])).get(LockService);
    await elapse(10 * MINUTE);
    expect(await storedKeys()).toHaveLength(2);
    await using _lock = await service.acquire(`report:tick:${START + 10 * MINUTE}`);
    expect(await service.list({ limit: 1 })).toMatchObject([{ key: _lock.key }]);
  });

  it('starts each tick once with two ScheduleModules', async () => {
    for (const name of ['a', 'b'])
      await instance(name, [Report], {}, [ScheduleModule.forRoot(), ScheduleModule.forRoot()]);
    await elapse(2 * MINUTE);
    expect(runs).toHaveLength(2);
  });

  it('follows setTime()', async () => {
    for (const app of await pair())
      app.get(SchedulerRegistry).getCronJob('report').setTime(new CronTime('*/10 * * * * *'));
    await elapse(MINUTE);
    expect(runs).toHaveLength(6);
  });

  it('runs fireOnTick() after waitForCompletion has dropped a tick', async () => {
    const Slow = jobWith(Cron(EVERY_MINUTE, { name: 'report', waitForCompletion: true }), OnOneInstance('Report.run'));
    const [a] = await pair(Slow);
    work = ({ instance: name }) => elapse(name === 'a' ? 70_000 : 0);
    await advanceTo(FIRST_TICK + 80_000);
    work = async () => undefined;
    await a.get(SchedulerRegistry).getCronJob('report').fireOnTick();
    expect(runs).toEqual(['a', 'b', 'a']);
  });
});

describe.each([
  ['@Cron', () => Cron('0 0 1 1 *')],
  ['@Interval', () => Interval(60 * MINUTE)],
  ['@Timeout', () => Timeout(60 * MINUTE)],
])('a direct call of a job with %s', (_, schedule) => {
  const TENANTS = ['a', 'b', 'c'];

  @Injectable()
  class Sync {
    @schedule()
    @OnOneInstance('sync')
    async run(tenant: string): Promise<void> {
      runs.push(tenant);
      await elapse(10);
    }
  }

  const CALLERS: Record<string, (sync: Sync) => Promise<unknown>> = {
    'one after another': async (sync) => {
      for (const tenant of TENANTS) await sync.run(tenant);
    },
    concurrently: (sync) => Promise.all(TENANTS.map((tenant) => sync.run(tenant))),
  };

  describe.each(Object.entries(CALLERS))('for each tenant, %s,', (_name, call) => {
    it.each([
      ['a plain cron job', []],
      ['a job that has claimed its tick', [OnOneInstance('Report.run')]],
    ])('always runs, from %s', async (_caller, decorators) => {
      const app = await instance('a', [Sync, jobWith(cron(), ...decorators)]);
      const started = eventsOf(app, 'jobStarted');
      work = () => call(app.get(Sync));
      await elapse(MINUTE);
      expect(runs.slice(1)).toEqual(TENANTS);
      expect(started.filter(({ key }) => key === 'sync').map(({ scheduledAt }) => scheduledAt)).toEqual(
        TENANTS.map(() => undefined),
      );
    });
  });

  it('runs from a CronJob of the application', async () => {
    const app = await instance('a', [Sync]);
    const onTick = () => void CALLERS['concurrently']!(app.get(Sync));
    app.get(SchedulerRegistry).addCronJob('own', CronJob.from({ cronTime: EVERY_MINUTE, onTick, start: true }));
    await elapse(MINUTE);
    expect(runs).toEqual(TENANTS);
  });
});

describe('@OnOneInstance with other timers', () => {
  it.each([
    ['@Interval runs once per period', Interval(10 * MINUTE), 3],
    ['@Interval does so when it replaces @Cron', applyDecorators(cron(), Interval(10 * MINUTE)), 3],
    ['@Timeout runs once for instances that start together', Timeout(1_000), 1],
  ])('%s', async (_, schedule, expected) => {
    const job = jobWith(schedule, OnOneInstance('Report.run'));
    await instance('a', [job]);
    await elapse(MINUTE);
    await instance('b', [job]);
    await elapse(35 * MINUTE);
    expect(runs).toHaveLength(expected);
  });

  it('@Interval runs once per period on instances that start far apart', async () => {
    const job = jobWith(Interval(10 * MINUTE), OnOneInstance('Report.run'));
    await instance('a', [job]);
    await elapse(9 * MINUTE);
    await instance('b', [job]);
    await elapse(20.5 * MINUTE);
    expect(runs).toEqual(['a', 'a']);
  });
});

describe('@WithoutOverlapping', () => {
  it('refuses a method that is declared to return a stream', () => {
    expect(() => {
      class Feed {
        // @ts-expect-error JavaScript and applyDecorators() have no type check
        @WithoutOverlapping()
        read(): Observable<void> {
          return new Observable();
        }
      }
      return Feed;
    }).toThrow('Feed.read: the method returns a stream');
  });

  it('refuses an undeclared stream, which would run after the release', async () => {
    @Injectable()
    class Feed {
      // @ts-expect-error JavaScript and applyDecorators() have no type check
      @WithoutOverlapping('job')
      read(): unknown {
        return defer(async () => undefined);
      }
    }
    const app = await instance('a', [Feed]);
    await expect(app.get(Feed).read()).rejects.toThrow('Feed.read: the method returns a stream');
  });

  it('reports the ticks that a hung run blocks, until maxHold ends it', async () => {
    const [a] = await pair(jobWith(cron(), OnOneInstance('report'), WithoutOverlapping({ maxHold: '90s' })));
    const skipped = eventsOf(a, 'jobSkipped');
    const signals: AbortSignal[] = [];
    work = (service) => new Promise(() => signals.push(service.current()!.signal));
    await elapse(3 * MINUTE);
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, false]);
    expect(skipped).toMatchObject([{ key: 'report', reason: 'overlap', scheduledAt: FIRST_TICK + MINUTE }]);
    expect(warnings).toEqual([expect.stringMatching(/Skipped the job "report": a run is still in progress/)]);
  });

  it('skips calls during a run on every instance, whatever the module defaults are', async () => {
    const job = jobWith(WithoutOverlapping('Report.run'));
    const [a, b] = await pair(job, { maxHold: '100ms', wait: MINUTE });
    work = () => elapse(2_000);
    const running = a.get(job).run();
    await elapse(1_000);
    expect([await a.get(job).run(), await b.get(job).run()]).toEqual([undefined, undefined]);
    await running;
    expect(await b.get(job).run()).toBe('done');
  });
});

describe("whatever the module's defaults are, a job with @WithoutOverlapping", () => {
  const Exclusive = jobWith(WithoutOverlapping('Report.run'));

  it('skips a call that its own run makes', async () => {
    const job = (await instance('a', [Exclusive], { reentrant: true })).get(Exclusive);
    work = async () => runs.length === 1 && job.run();
    await job.run();
    expect(runs).toEqual(['a']);
  });

  it('holds its lock for exactly as long as a run', async () => {
    const [a, b] = await pair(Exclusive, { ttl: '1s', renew: false, minHold: '1m' });
    work = () => elapse(5_000);
    const running = a.get(Exclusive).run();
    await elapse(4_000);
    expect(await b.get(Exclusive).run()).toBeUndefined();
    await running;
    expect(await b.get(Exclusive).run()).toBe('done');
  });
});

it.each([
  ['outer', [OnOneInstance({ key: 'Report.run', store: 'jobs' }), WithoutOverlapping()]],
  ['inner', [OnOneInstance('Report.run'), WithoutOverlapping({ store: 'jobs' })]],
])('a job keeps its claim and its lock in the store that its %s decorator names', async (_, decorators) => {
  const jobs = memoryStore();
  await instance('a', [jobWith(cron(), ...decorators)], { store: undefined, stores: { default: memoryStore(), jobs } });
  let keys: string[] = [];
  work = async () => (keys = (await storedKeys(jobs)).map(({ key }) => key));
  await elapse(MINUTE);
  expect(keys).toEqual([expect.stringContaining(CLAIM_PREFIX), 'Report.run']);
});

describe('the lock of a claimed tick', () => {
  const Both = jobWith(cron(), OnOneInstance('report'), WithoutOverlapping());

  /** Returns a store that serves claims, but loses its replies for locks until `end`. It never confirms a clean-up. */
  function losingReplies(end: number, error = new Error('timeout')): LockStore {
    return storeWith({
      async acquire(request) {
        const result = await locks.options.store.acquire(request);
        if (request.key.startsWith(CLAIM_PREFIX) || Date.now() >= end) return result;
        throw error;
      },
      abandon: () => Promise.reject(error),
    });
  }

  it.each<[string, Provider]>([
    ['both decorators', Both],
    ['an inherited @OnOneInstance', Delegating],
  ])('is retried with %s, and its own grant is no overlap', async (_name, job) => {
    await pair(job, { store: losingReplies(FIRST_TICK + 50_000) });
    await advanceTo(FIRST_TICK + 52_000);
    expect({ runs, warnings }).toEqual({ runs: ['a'], warnings: [] });
  });

  it('is retried during the shutdown', async () => {
    const app = await instance('a', [Both], { store: losingReplies(FIRST_TICK + 2_000) });
    await advanceTo(FIRST_TICK + 1);
    await app.close();
    expect(runs).toEqual(['a']);
  });

  it('is skipped if a retry finds another run', async () => {
    const skipped = eventsOf(await instance('a', [Both], { store: losingReplies(FIRST_TICK + 2_000) }), 'jobSkipped');
    const other = (await instance('b', [])).get(LockService);
    await other.withLock('report', () => advanceTo(FIRST_TICK + 5_000));
    await elapse(10_000);
    expect({ runs, skipped }).toMatchObject({ runs: [], skipped: [{ reason: 'overlap', holder: 'b' }] });
  });

  it.each([
    ['after maxDelay', new Error('timeout'), 20],
    ['at once if a retry cannot help', Object.assign(new Error('denied'), { retryable: false }), 0],
  ])('fails %s', async (_name, cause, seconds) => {
    const service = (await instance('a', [], { store: losingReplies(Infinity, cause) })).get(LockService);
    const tick = new Date();
    const run = service.runJob('job', { tick, maxDelay: '20s', withoutOverlapping: true }, () => 'ran');
    await expect(run).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE', cause });
    expect(Math.floor((Date.now() - tick.getTime()) / 1_000)).toBe(seconds);
  });

  it('is cleaned up if its first request had no reply and its retry finds another run', async () => {
    const abandon = jest.fn(async () => undefined);
    const connection: Partial<LockStore> = { abandon };
    const service = (await instance('a', [], { store: storeWith(connection) })).get(LockService);
    await using _otherRun = await (await instance('b', [])).get(LockService).acquire('job');
    connection.acquire = (request) => {
      if (request.key !== 'job') return locks.options.store.acquire(request);
      delete connection.acquire;
      return Promise.reject(new Error('timeout'));
    };
    expect(await service.runJob('job', { tick: new Date(), withoutOverlapping: true }, () => 'ran')).toBeUndefined();
    await elapse(1);
    expect(abandon.mock.calls).toEqual([['job', expect.any(String)]]);
  });

  it('does not make a direct call wait for the store', async () => {
    const app = await instance('a', [Both], { store: losingReplies(FIRST_TICK + 5_000) });
    await advanceTo(FIRST_TICK + 1_000);
    await expect(app.get(Both).run()).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    await elapse(10_000);
    expect(runs).toEqual(['a']);
  });
});

describe('a run during the shutdown', () => {
  const cutOff = 'The shutdown did not wait for the end of the job "report". Raise shutdownTimeout of LockModule.';
  const locked = jobWith(cron(), OnOneInstance('report'), WithoutOverlapping('report'));

  it.each<[string, Provider, typeof work, unknown[]]>([
    ['is logged once if it outlasts shutdownTimeout', Report, () => elapse(MINUTE), [cutOff]],
    ['causes no warning beside the error for its lost lock', locked, () => elapse(MINUTE), []],
    ['is not logged if it ends in time', Report, () => elapse(1_000), []],
    ['is not logged if it fails in time', Report, () => elapse(1_000).then(() => Promise.reject(new Error())), []],
  ])('%s', async (_, job, run, expected) => {
    work = run;
    const app = await instance('a', [job]);
    await advanceTo(FIRST_TICK + 100);
    warnings = [];
    await app.close();
    await app.close();
    expect([runs, warnings]).toEqual([['a'], expected]);
  });
});

describe('LockService.runJob()', () => {
  it('runs each key once per tick of a CronJob', async () => {
    for (const app of await pair(jobWith(cron()))) {
      const tick = app.get(SchedulerRegistry).getCronJob('report');
      for (const key of ['tenant:1', 'tenant:2']) {
        tick.addCallback(() => app.get(LockService).runJob(key, { tick }, () => void runs.push(key)));
      }
    }
    await elapse(2 * MINUTE);
    expect(runs.filter((run) => run.startsWith('tenant'))).toEqual(['tenant:1', 'tenant:2', 'tenant:1', 'tenant:2']);
  });

  slow(() => {
    it.each(['one CronJob', 'a CronJob each'])('searches for the tick once for 200 tenants with %s', async (form) => {
      const app = await instance('a', []);
      const started = eventsOf(app, 'jobStarted');
      const create = () => CronJob.from({ cronTime: '7 * * * *', start: true, onTick: () => undefined });
      const shared = create();
      const jobs = Array.from({ length: 200 }, () => (form === 'one CronJob' ? shared : create()));
      await advanceTo(START + 7 * MINUTE);
      for (const job of [shared, ...jobs]) void job.stop();

      const search = jest.spyOn(CronTime.prototype, 'getNextDateFrom');
      await Promise.all(jobs.map((tick, id) => app.get(LockService).runJob(`tenant:${id}`, { tick }, () => id)));
      expect(started.map(({ scheduledAt }) => scheduledAt)).toEqual(Array(200).fill(START + 7 * MINUTE));
      expect(search.mock.calls.length).toBeLessThan(10);
    });
  });

  it('keeps apart the ticks of schedules that fire in the same second', async () => {
    const app = await instance('a', []);
    const started = eventsOf(app, 'jobStarted');
    const schedules = [
      [new CronTime('0 * * * *', 'UTC'), 60],
      [new CronTime('0 * * * *', 'Asia/Kathmandu'), 75],
      [new CronTime('0 * * * *', null, 330), 30],
      [new CronTime('20 * * * *', 'UTC'), 80],
    ] as const;
    await advanceTo(START + 85 * MINUTE);
    for (const [cronTime, minute] of schedules) {
      const tick = { cronTime, lastDate: () => new Date() };
      await app.get(LockService).runJob(`job:${minute}`, { tick, maxDelay: '1h' }, () => undefined);
    }
    expect(started).toMatchObject(schedules.map(([, minute]) => ({ scheduledAt: START + minute * MINUTE })));
  });

  it('passes on the error of a run, and does not repeat its tick', async () => {
    const service = (await instance('a', [])).get(LockService);
    const run = () => service.runJob('job', { tick: new Date(START) }, () => Promise.reject(new Error('no paper')));
    await expect(run()).rejects.toThrow('no paper');
    await expect(run()).resolves.toBeUndefined();
  });

  it('keeps the claim of a late tick for maxDelay + maxClockSkew', async () => {
    const service = (await instance('a', [])).get(LockService);
    await service.runJob('job', { tick: new Date(START), maxDelay: '10s', maxClockSkew: '5s' }, () => undefined);
    expect(await storedKeys()).toMatchObject([{ remaining: 15_000 }]);
  });

  it('does not take a malformed reply for a claim, and gives back what it may have won', async () => {
    const store = storeWith({
      acquire: (request) => locks.options.store.acquire(request).then(() => ({ acquired: 'no' }) as never),
    });
    const service = (await instance('a', [], { store })).get(LockService);
    const run = service.runJob('job', { tick: new Date(), maxDelay: '1s' }, () => 'ran');
    await expect(run).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    expect(await storedKeys()).toEqual([]);
  });

  it('does not take its own claim for that of another instance', async () => {
    // As when a quorum has been missed, although some of the nodes have granted the key.
    const connection: Partial<LockStore> = {
      async acquire(request) {
        delete connection.acquire;
        await locks.options.store.acquire(request);
        return { acquired: false };
      },
    };
    const service = (await instance('a', [], { store: storeWith(connection) })).get(LockService);
    expect(await service.runJob('job', { tick: new Date() }, () => 'ran')).toBe('ran');
  });

  it('claims in the named store, and reports no key as the template', async () => {
    const jobs = memoryStore();
    const app = await instance('a', [], { store: undefined, stores: { default: memoryStore(), jobs } });
    const started = eventsOf(app, 'jobStarted');
    await app.get(LockService).runJob('report:jane', { tick: new Date(), store: 'jobs' }, () => undefined);
    expect(await storedKeys(jobs)).toHaveLength(1);
    expect(started).toMatchObject([{ key: 'report:jane', template: undefined }]);
  });

  it('fails if an outage outlasts maxDelay', async () => {
    const service = (await instance('a', [])).get(LockService);
    locks.unavailable({ retry: true });
    await expect(service.runJob('job', { tick: new Date(START) }, () => 1)).rejects.toMatchObject({
      code: 'LOCK_UNAVAILABLE',
    });
  });

  it.each([
    [{}, /tick is missing/],
    [{ tick: new Date(NaN) }, /valid Date/],
    [{ tick: new Date(START), maxHold: '1m' }, /withoutOverlapping: true/],
  ])('refuses %j', async (options, message) => {
    const service = (await instance('a', [])).get(LockService);
    await expect(service.runJob('job', options as never, () => 1)).rejects.toThrow(message);
  });
});

describe('at start-up', () => {
  it.each([OnOneInstance, WithoutOverlapping])('an unknown store is refused: %p', async (decorator) => {
    await expect(instance('a', [jobWith(cron(), decorator({ key: 'report', store: 'typo' }))])).rejects.toThrow(
      'Report.run: there is no store "typo"',
    );
  });

  it('a store whose claims end with their session is refused, unless that is accepted', async () => {
    locks = testLocks({ guarantees: { expiry: 'session' } });
    const refusal = /can run that tick again\. To accept that, pass allowDataLoss: true/;
    await expect(instance('a', [Report])).rejects.toThrow(refusal);
    const app = await instance('b', [jobWith(cron(), WithoutOverlapping('report'))]);
    await expect(app.get(LockService).runJob('export', { tick: new Date() }, () => 'ran')).rejects.toThrow(refusal);
    await app.close();

    await pair(Report, { store: storeWith({ allowDataLoss: true }) });
    await elapse(MINUTE);
    expect({ runs, warnings }).toEqual({ runs: ['a'], warnings: [] });
  });

  it("with guarantee: 'correctness', the advice on a session store can be followed", async () => {
    const { store: consensus } = testLocks({
      guarantees: { expiry: 'session', reach: 'network', survivesFailover: true },
    }).options;
    const stores = { default: consensus!, jobs: memoryStore() };
    const start = (store: string, guarantee: LockModuleOptions['guarantee']) =>
      instance('a', [jobWith(cron(), OnOneInstance({ key: 'report', store }))], {
        store: undefined,
        stores,
        guarantee,
      });

    await expect(start('default', 'correctness')).rejects.toThrow(
      /move guarantee: 'correctness' from the module to the locks.*, and set the job's store/,
    );
    await expect(start('jobs', 'correctness')).rejects.toThrow('for a job or @LeaderElection(), in the module');
    await start('jobs', undefined);
    expect(warnings).toEqual([]);
  });

  describe.each([
    ['@OnOneInstance', () => OnOneInstance('report')],
    ['@WithoutOverlapping', () => WithoutOverlapping('report')],
    ['a lock', () => DistributedLock('report', { onContended: 'skip' })],
  ])('with %s', (_name, decorator) => {
    it.each([NaN, undefined, '5m', 0, -1, 2 ** 31, Infinity])('@Interval(%p) is refused', async (period) => {
      await expect(instance('a', [jobWith(Interval('sync', period as number), decorator())])).rejects.toThrow(
        /@Interval\(\) on Report\.run: the delay is .* every millisecond/,
      );
    });

    it.each([NaN, 2 ** 31])('@Timeout(%p) is refused', async (delay) => {
      await expect(instance('a', [jobWith(Timeout(delay), decorator())])).rejects.toThrow('the method at once');
    });

    it.each([
      ['the longest interval', () => Interval(2 ** 31 - 1)],
      ['digits from the environment', () => Interval('sync', '60000' as never)],
      ['a timeout of 0', () => Timeout(0)],
    ])('%s is accepted', async (_timer, timer) => {
      expect(await instance('a', [jobWith(timer(), decorator())])).toHaveProperty('get');
    });
  });

  it('@OnOneInstance without a schedule is refused', async () => {
    await expect(instance('a', [jobWith(OnOneInstance('Report.run'))])).rejects.toThrow('no tick to claim');
  });

  it('a schedule may be turned off by its option, an override or a mock', async () => {
    class Manual extends Report {
      override async run(): Promise<string> {
        return 'by hand';
      }
    }
    await instance('a', [Manual, jobWith(OnOneInstance('disabled'), Cron('* * * * *', { disabled: true }))]);
    using _mock = jest.spyOn(Report.prototype, 'run').mockResolvedValue('mocked');
    await instance('b', [Report]);
    expect(warnings).toEqual([]);
  });

  it('a missing ScheduleModule causes a warning', async () => {
    await instance('a', [Report], {}, []);
    expect(warnings).toEqual([expect.stringMatching(/ScheduleModule is missing.*Report\.run/)]);
  });

  it('each job is logged with its time zone', async () => {
    const jobs = [
      jobWith(Cron('0 3 * * *', { timeZone: 'Asia/Tokyo' }), OnOneInstance('zoned')),
      jobWith(Cron('0 3 * * *'), OnOneInstance('local')),
      jobWith(Interval(MINUTE), WithoutOverlapping('periodic')),
    ];
    await instance('a', jobs);
    const local = new Intl.DateTimeFormat().resolvedOptions().timeZone;
    expect(logged.filter((line) => line.startsWith('The job'))).toEqual([
      'The job "zoned" is declared to run at "0 3 * * *" in the time zone Asia/Tokyo.',
      expect.stringContaining(`"local" is declared to run at "0 3 * * *" in the time zone of this process, ${local}.`),
      'The job "periodic" is declared to run every 60000 ms.',
    ]);
  });

  it('a scheduler whose calls cannot be identified is refused', async () => {
    jest.spyOn(ScheduleExplorer.prototype, 'explore').mockImplementation(function (this: ScheduleExplorer) {
      ScheduleExplorer.prototype.lookupSchedulers.call(this, Report.prototype as never, 'run');
    });
    await expect(instance('a', [Report])).rejects.toThrow('every instance would run the job');
    await elapse(MINUTE);
    expect(runs).toEqual([]);
  });

  it.each(['SCHEDULER_TYPE', 'SCHEDULE_CRON_OPTIONS'])('a scheduler that has renamed %s is refused', async (key) => {
    const renamed: MethodDecorator = (_target, _name, { value }: PropertyDescriptor) => {
      Reflect.defineMetadata(`${key}_V2`, Reflect.getMetadata(key, value), value);
      Reflect.deleteMetadata(key, value);
    };
    jest.spyOn(ScheduleExplorer.prototype, 'lookupSchedulers').mockReturnValue();
    await expect(instance('a', [jobWith(OnOneInstance('Report.run'), renamed, cron())])).rejects.toThrow(
      'every instance would run the job. Use a tested version (4 to 12)',
    );
  });

  it('a job does not run if cron cannot tell its scheduled time', async () => {
    const app = await instance('a', []);
    const tick = { cronTime: { source: EVERY_MINUTE }, lastDate: () => new Date() };
    const run = app.get(LockService).runJob('report', { tick }, () => runs.push('a'));
    await expect(run).rejects.toThrow('cannot be read from this version of cron, so the job was not run');
    expect(runs).toEqual([]);
  });

  it('a test can mock the registry, the explorer or the method', async () => {
    await instance('a', [Report, { provide: SchedulerRegistry, useValue: {} }], {}, []);
    const imports = [ScheduleModule.forRoot(), LockModule.forRoot(locks.options)];
    const module = () => Test.createTestingModule({ imports, providers: [Report] }).setLogger(silent);
    const stubbed = await module().compile();
    jest.spyOn(stubbed.get(Report), 'run');
    for (const app of [stubbed, await module().overrideProvider(ScheduleExplorer).useValue({}).compile()])
      apps.push(await app.init());
    await elapse(MINUTE);
    expect(runs).toEqual([]);
  });

  it('objects from useValue and useFactory claim their ticks', async () => {
    @Injectable()
    class Export {
      @Cron(EVERY_MINUTE)
      @OnOneInstance('job')
      run(): void {
        runs.push('export');
      }
    }
    await instance('a', [{ provide: Export, useValue: new Export() }]);
    await instance('b', [{ provide: Export, useFactory: () => new Export() }]);
    await elapse(MINUTE);
    expect(runs).toEqual(['export']);
  });
});

describe.each<[string, (name?: string) => MethodDecorator, (registry: SchedulerRegistry) => string[]]>([
  ['@Cron', (name) => Cron(EVERY_MINUTE, name ? { name } : {}), (registry) => [...registry.getCronJobs().keys()]],
  ['@Interval', (name) => (name ? Interval(name, MINUTE) : Interval(MINUTE)), (registry) => registry.getIntervals()],
  ['@Timeout', (name) => (name ? Timeout(name, MINUTE) : Timeout(MINUTE)), (registry) => registry.getTimeouts()],
])('an unnamed %s', (_, schedule, namesIn) => {
  it('has the same name on every instance, by which monitoring groups its runs', async () => {
    const instances = await pair(jobWith(schedule(), OnOneInstance('Report.run')));
    expect(instances.map((app) => namesIn(app.get(SchedulerRegistry)))).toEqual(Array(2).fill(['Report.run (1)']));
  });

  it('displaces neither a schedule that is named after its method, nor that of a class with the same name', async () => {
    const jobs = ['first', 'second'].map((key) => jobWith(schedule(), OnOneInstance(key)));
    await instance('a', [jobWith(schedule('Report.run')), ...jobs]);
    await elapse(MINUTE + 100);
    expect(runs).toHaveLength(3);
  });
});

describe('the keys of jobs', () => {
  const start = (...providers: Type[]) => instance('a', providers).catch((error: unknown) => String(error));

  it('jobs without a key are refused together, each with the key that its claims and locks had in 0.1.0', async () => {
    abstract class Invoices {
      @cron()
      @OnOneInstance({ maxDelay: '5m' })
      @WithoutOverlapping()
      async send(): Promise<void> {}
    }
    @Injectable()
    class Billing extends Invoices {
      @WithoutOverlapping()
      async reconcile(): Promise<void> {}
    }
    expect(await start(Billing)).toMatch(
      /needs a key.*Write @WithoutOverlapping\('Billing\.reconcile'\), @OnOneInstance\('Invoices\.send'\),/,
    );
  });

  it('a job without a key does not run outside an application either', async () => {
    const Keyless = jobWith(WithoutOverlapping());
    await expect(withTestLocks(new Keyless()).run()).rejects.toThrow("Write @WithoutOverlapping('Report.run')");
  });

  it('two jobs share a key only if they do not compete for ticks', async () => {
    abstract class Base {
      @Cron(EVERY_MINUTE)
      @OnOneInstance('base')
      async run(): Promise<void> {}
    }
    @Injectable()
    class One extends Base {}
    @Injectable()
    class Two extends Base {}
    expect(await start(One, Two)).toMatch(/One\.run and Two\.run both use the key "base".*<this\.region>'\./);
    expect(await start(One)).toHaveProperty('get');

    @Injectable()
    class Left {
      @Cron(EVERY_MINUTE)
      @OnOneInstance('shared')
      async run(): Promise<void> {}
    }
    @Injectable()
    class Right {
      @WithoutOverlapping({ key: 'shared' })
      async run(): Promise<void> {}
    }
    @Injectable()
    class Rival {
      @Cron(EVERY_MINUTE)
      @OnOneInstance('shared')
      async run(): Promise<void> {}
    }
    expect(await start(Left, Right)).toHaveProperty('get');
    expect(await start(Left, Rival)).toMatch(/both use the key "shared".*its own key.*common lock.*@DistributedLock/);
  });

  it('subclasses that inherit a job are advised a key with a property, which runs each of them once', async () => {
    const subclasses = (key: string) => {
      abstract class Sync {
        abstract readonly region: string;

        @Cron(EVERY_MINUTE)
        @OnOneInstance(key)
        async run(): Promise<void> {
          runs.push(this.region);
        }
      }
      @Injectable()
      class Europe extends Sync {
        readonly region = 'eu';
      }
      @Injectable()
      class America extends Sync {
        readonly region = 'us';
      }
      return [Europe, America];
    };
    const { message } = await failureOf(instance('refused', subclasses('sync')));
    const [, advised] = /as in '(.*?)'/.exec(message) ?? [];
    expect(advised).toBe('sync:<this.region>');
    for (const name of ['a', 'b']) await instance(name, subclasses(advised!));
    await elapse(MINUTE);
    expect(runs.sort()).toEqual(['eu', 'us']);
  });

  it('two jobs with one key are advised to keep its placeholders', async () => {
    @Injectable()
    class Regional {
      readonly region = 'eu';

      @Cron(EVERY_MINUTE)
      @OnOneInstance('sync:<this.region>')
      async sync(): Promise<void> {}

      @Cron(EVERY_MINUTE)
      @OnOneInstance('sync:<this.region>')
      async export(): Promise<void> {}
    }
    expect(await start(Regional)).toContain("its own key, and keep any placeholders, as in 'export:<this.region>'");
  });

  it('a job whose lock has another key than its claim is referred to a common lock', () => {
    expect(() => jobWith(OnOneInstance('import'), WithoutOverlapping('ledger'))).toThrow(/one key.*@DistributedLock/);
  });

  /** Returns a module that is registered for two regions, and provides one class with the decorators. */
  function regions(decorators: MethodDecorator[], names = ['eu', 'us']): DynamicModule[] {
    class Sync {
      @Inject('region') readonly region!: string;

      @applyDecorators(...decorators)
      async run(): Promise<void> {
        runs.push(this.region);
      }
    }
    class SyncModule {}
    const register = (useValue: string) => ({ module: SyncModule, providers: [Sync, { provide: 'region', useValue }] });
    return [ScheduleModule.forRoot(), ...names.map(register)];
  }

  it.each([
    ['@OnOneInstance', [Cron(EVERY_MINUTE), OnOneInstance('sync')]],
    ['a scheduled @WithoutOverlapping', [Cron(EVERY_MINUTE), WithoutOverlapping('sync')]],
  ])('a class that is provided twice is refused: %s', async (_, decorators) => {
    await expect(instance('a', [], {}, regions(decorators))).rejects.toThrow(
      /Sync\.run is provided twice.*<this\.region>/,
    );
  });

  it('the instances of a class are separate jobs if their keys differ by a property', async () => {
    const decorators = () => [Cron(EVERY_MINUTE), OnOneInstance('sync:<this.region>'), WithoutOverlapping()];
    for (const name of ['a', 'b']) await instance(name, [], {}, regions(decorators()));
    await elapse(MINUTE);
    expect(runs.sort()).toEqual(['eu', 'us']);
    await expect(
      instance('c', [], {}, regions([Cron(EVERY_MINUTE), OnOneInstance('sync:<this.typo>')], ['eu'])),
    ).rejects.toThrow('<this.typo> is undefined');
  });

  it.each([':', '-', '/', '😀'])(
    'different properties never give one key, with the separator %s',
    async (separator) => {
      class Sync {
        constructor(
          readonly tenant: string,
          readonly region: string,
        ) {}

        @Cron(EVERY_MINUTE)
        @OnOneInstance(`sync:<this.tenant>${separator}<this.region>`)
        run(): void {
          runs.push(this.tenant);
        }
      }
      // On separate instances, no check at start-up could find the collision.
      await instance('a', [{ provide: Sync, useValue: new Sync(`x${separator}y`, 'z') }]);
      await instance('b', [{ provide: Sync, useValue: new Sync('x', `y${separator}z`) }]);
      await elapse(MINUTE);
      expect(runs).toHaveLength(2);
    },
  );

  it('a job is reported with its template, which has none of its values', async () => {
    const app = await instance('a', [], {}, regions([Cron(EVERY_MINUTE), OnOneInstance('sync:<this.region>')], ['eu']));
    const started = eventsOf(app, 'jobStarted');
    await elapse(MINUTE);
    expect(started).toMatchObject([{ key: 'sync:eu', template: 'sync:<this.region>' }]);
  });

  it('a job cannot have the key of an election, whose leader would block every run', async () => {
    @LeaderElection('feed')
    class Feed {
      onLeadershipAcquired(): void {}
    }
    expect(await start(Feed, jobWith(WithoutOverlapping('feed')))).toMatch('@LeaderElection("feed") both use the key');
  });

  it('an alias is not a second instance', async () => {
    const Unnamed = jobWith(Cron(EVERY_MINUTE), OnOneInstance('Report.run'));
    await instance('a', [Unnamed, { provide: 'alias', useExisting: Unnamed }]);
    await elapse(MINUTE);
    expect(runs).toEqual(['a']);
  });

  it.each([
    [() => OnOneInstance(''), /the key is ''/],
    [() => OnOneInstance({ maxClockSkew: 'soon' } as never), /maxClockSkew is 'soon'/],
    [() => OnOneInstance as never, /without parentheses. Write @OnOneInstance\(\)/],
    [() => DistributedLock as never, /without parentheses. Write @DistributedLock\('order:<orderId>'\)/],
    [
      () => WithoutOverlapping('sync:<tenant>'),
      /a job's key can have only <this.…>.*runJob\(\).*withoutOverlapping: true/,
    ],
    [() => WithoutOverlapping({ keys: 'x' } as never), /there is no option "keys".*Did you mean "key"/],
  ])('invalid options are refused when the class is defined: %s', (decorator, message) => {
    expect(() => {
      class Wrong {
        @decorator()
        async run(): Promise<void> {}
      }
      return Wrong;
    }).toThrow(message);
  });
});
