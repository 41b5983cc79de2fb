import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable, Logger, Module, type ModuleMetadata, type Type } from '@nestjs/common';
import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { CronJob } from 'cron4';
import type { LockStore } from '../../../lib/core/contract/index.js';
import {
  DispatchJobs,
  DistributedLock,
  LeaderElection,
  lockKey,
  LockModule,
  LockService,
  OnOneInstance,
} from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { fireTick, testLocks } from '../../../lib/testing/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { exampleWith, runnable } from '../../support/documentation.js';
import { Gauge } from '../../support/nest/application.js';
import { silent } from '../../support/fakes/silent-logger.js';

const NEST = { Cron, Injectable, Logger, Module, ScheduleModule, SchedulerRegistry };
const LOCKS = { DispatchJobs, lockKey, LockModule, LockService, OnOneInstance };
const SCRIPT = { RUN_JOBS: 'false' };

const cleanUps = useCleanUps();
let store: LockStore;
let errors: string[];

beforeEach(() => {
  jest.useFakeTimers({ now: new Date('2030-01-01T02:59:50Z'), doNotFake: ['nextTick', 'setImmediate'] });
  cleanUps.push(() => jest.useRealTimers());
  store = memoryStore();
  errors = [];
});

const passTick = () => jest.advanceTimersByTimeAsync(15_000);

/** Returns the classes of the example that contains `text`. Its store is in memory, so that time can be virtual. */
function load(text: string, env = {}, page = 'docs/guides/jobs.md'): Promise<Record<string, Type>> {
  const example = exampleWith(text, page);
  const scope = { ...NEST, ...LOCKS, redisStore: () => store, process: { env } };
  return (runnable(example, scope) as () => Promise<Record<string, Type>>)();
}

async function boot(env: object, { imports = [], providers = [] }: ModuleMetadata) {
  const { AppModule } = await load('RUN_JOBS', env);
  const app = await Test.createTestingModule({ imports: [AppModule!, ...imports], providers })
    .setLogger({ ...silent, error: (message) => void errors.push(String(message)) })
    .compile();
  cleanUps.push(() => app.close());
  return app.init();
}

describe.each([
  ['@Cron', Cron('0 3 * * *', { timeZone: 'UTC' })],
  ['@Interval', Interval(10_000)],
  ['@Timeout', Timeout(10_000)],
])('jobs.md: a script whose %s fires before that of a server', (_name, Scheduled) => {
  async function runners(env: object, imports: ModuleMetadata['imports'] = []): Promise<string[]> {
    const runs: string[] = [];
    const jobOf = (instance: string) => {
      class Job {
        @Scheduled
        @OnOneInstance('export')
        async run() {
          runs.push(instance);
        }
      }
      return Job;
    };
    await boot(env, { imports, providers: [jobOf('script')] });
    await boot({}, { providers: [jobOf('server')] });
    await passTick();
    return runs;
  }

  it('leaves the tick to the server', async () => {
    expect(await runners(SCRIPT)).toEqual(['server']);
  });

  it('takes the tick without the variable', async () => {
    expect(await runners({})).toEqual(['script']);
  });

  it('takes the tick with a second ScheduleModule.forRoot()', async () => {
    expect(await runners(SCRIPT, [ScheduleModule.forRoot()])).toEqual(['script']);
  });
});

it('jobs.md: a script without a scheduler can still be elected', async () => {
  @LeaderElection('price-feed')
  class PriceFeed {
    onLeadershipAcquired = jest.fn();
  }
  const app = await boot(SCRIPT, { providers: [PriceFeed] });
  await passTick();
  expect(app.get(PriceFeed).onLeadershipAcquired).toHaveBeenCalledTimes(1);
});

it('jobs.md: the report of each tenant starts once, also after an outage, and each failure is logged', async () => {
  const { TenantReports } = await load('runJob', {}, 'docs/reference/jobs.md');
  const send = jest.fn((_tenant: string, _night: Date) => Promise.reject(new Error('no mail server')));
  Object.assign(TenantReports!.prototype, { send });
  const start = () => boot({}, { providers: [TenantReports!] });
  store = testLocks().options.store;
  const apps = [await start(), await start()];
  await passTick();
  expect(errors.filter((line) => line.startsWith('The report')).sort()).toEqual([
    expect.stringContaining('north'),
    expect.stringContaining('south'),
  ]);
  await Promise.all(apps.map((app) => app.close()));
  await jest.advanceTimersByTimeAsync(25 * 3_600_000);
  const app = await start();
  await passTick();
  await expect(fireTick(app.get(TenantReports!), 'sendAll', new Date('2030-01-03T03:00:00Z'))).resolves.toBeUndefined();
  expect(send.mock.calls.map(([tenant, night]) => `${night.getUTCDate()} ${tenant}`).sort()).toEqual(
    [1, 2, 3].flatMap((day) => [`${day} north`, `${day} south`]),
  );
});

it('jobs.md: the settlement catches up on a night, and repeats a failed one with the same key', async () => {
  const { Settlement } = await load('class Settlement');
  const settle = jest.fn<(request: object) => Promise<void>>().mockRejectedValueOnce(new Error('the bank is down'));
  const useFactory = (locks: LockService): unknown => new Settlement!(locks, { settle });
  const start = () => boot({}, { providers: [{ provide: Settlement!, useFactory, inject: [LockService] }] });
  store = testLocks().options.store;
  const first = await start();
  await jest.advanceTimersByTimeAsync(1_000);
  await first.close();
  await jest.advanceTimersByTimeAsync(3_600_000);
  await Promise.all([start(), start()]);
  await jest.advanceTimersByTimeAsync(120_000);
  const until = new Date('2030-01-01T03:00:00Z');
  expect(settle.mock.calls).toEqual(Array(2).fill([{ until, idempotencyKey: `settle:${until.getTime()}` }]));
});

it('jobs.md: two jobs with a common lock each run once, one after the other', async () => {
  const gauge = new Gauge();
  const update = jest.fn((_step: string) => gauge.run(60_000));
  @Injectable()
  class LedgerJobs {
    @Cron('0 * * * *', { timeZone: 'UTC' })
    @OnOneInstance('import')
    @DistributedLock('ledger', { wait: '30m' })
    async importOrders() {
      await update('import');
    }

    @Cron('0 3 * * *', { timeZone: 'UTC' })
    @OnOneInstance('settle')
    @DistributedLock('ledger', { wait: '30m' })
    async settle() {
      await update('settle');
    }
  }
  for (let count = 0; count < 2; count += 1) await boot({}, { providers: [LedgerJobs] });
  await jest.advanceTimersByTimeAsync(300_000);
  expect(update.mock.calls.sort()).toEqual([['import'], ['settle']]);
  expect(gauge.most).toBe(1);
  expect(errors).toEqual([]);
});

it('jobs.md: your own CronJob runs each tick once, and logs an outage', async () => {
  const send = jest.fn<(tenant: string) => void>();
  const locks = testLocks();
  store = locks.options.store;
  for (let count = 0; count < 2; count += 1) {
    const app = await boot({}, {});
    const service = app.get(LockService);
    const job: CronJob = CronJob.from({
      cronTime: '0 * * * *',
      timeZone: 'UTC',
      onTick: async () => {
        try {
          await service.runJob('report:north', { tick: job, template: 'report:<tenant>' }, () => send('north'));
        } catch (error) {
          errors.push(`The report for north failed: ${String(error)}`);
        }
      },
    });
    app.get(SchedulerRegistry).addCronJob('report:north', job);
    job.start();
  }
  await passTick();
  expect(errors).toEqual([]);
  locks.unavailable();
  await jest.advanceTimersByTimeAsync(65 * 60_000);
  expect(send.mock.calls).toEqual([['north']]);
  expect(errors).toEqual(Array(2).fill(expect.stringMatching(/north failed: LockUnavailableError/)));
});
