import { afterEach, describe, expect, it } from '@jest/globals';
import { Inject, Injectable, type Type } from '@nestjs/common';
import { Cron, CronExpression, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { DistributedLock, LockService, type LockStore } from '../../lib/index.js';
import { memoryStore } from '../../lib/stores/memory/index.js';
import { elapse, until } from '../support/time.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { Gauge, lockModule } from '../support/nest/application.js';

useVirtualTime();

const apps: TestingModule[] = [];
/** All log output, at every level. */
const said: unknown[] = [];
const say = (message: unknown) => void said.push(message);

/** An application instance. Several instances on one store simulate several processes. */
async function start(job: Type, store: LockStore): Promise<TestingModule> {
  const app = await Test.createTestingModule({
    imports: [lockModule({ store }), ScheduleModule.forRoot()],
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
      @DistributedLock('once')
      @Timeout(10)
      async once(): Promise<void> {
        keys.push(this.locks.current()?.key);
      }
      @Timeout(20)
      @DistributedLock('taken', { wait: 0 })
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
