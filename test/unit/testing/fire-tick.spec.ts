import { describe, expect, it } from '@jest/globals';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LockModule, OnOneInstance, type CurrentTick, type LockService } from '../../../lib/index.js';
import { fakeLockService, fireTick, testLocks, withTestLocks } from '../../../lib/testing/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { jobOf } from '../../support/job-fleet.js';

const NIGHT = new Date('2020-01-01T03:00:00Z');

class Settlement {
  readonly ticks: (CurrentTick | undefined)[] = [];
  failures = 0;

  constructor(private readonly locks: LockService) {}

  @Cron('0 3 * * *')
  @OnOneInstance('report')
  async report(): Promise<number | undefined> {
    return this.locks.currentTick()?.scheduledAt;
  }

  @Cron('0 3 * * *')
  @OnOneInstance({ key: 'settle', catchUp: '3d', retries: 2, retryDelay: '1h' })
  async settle(): Promise<string> {
    if (this.ticks.push(this.locks.currentTick()) <= this.failures) throw new Error('the bank is down');
    return 'settled';
  }

  unrelated(): void {}
}

const create = (locks = fakeLockService()) => withTestLocks(new Settlement(locks), locks);

describe('fireTick()', () => {
  it('runs a tick of any time once among the objects that share a store', async () => {
    const locks = fakeLockService();
    const results = [await fireTick(create(locks), 'report', NIGHT), await fireTick(create(locks), 'report', +NIGHT)];
    expect(results).toEqual([+NIGHT, undefined]);
  });

  it('retries without the delay', async () => {
    const settlement = Object.assign(create(), { failures: 2 });
    expect(await fireTick(settlement, 'settle', NIGHT)).toBe('settled');
    expect(settlement.ticks).toEqual([1, 2, 3].map((attempt) => ({ scheduledAt: +NIGHT, attempt })));
  });

  it('throws the error of the last attempt', async () => {
    await expect(fireTick(Object.assign(create(), { failures: 3 }), 'settle', NIGHT)).rejects.toThrow('bank is down');
  });

  it.each([2020, 2090])('runs only the given ticks of %i in an application whose scheduler is on', async (year) => {
    const seen: number[] = [];
    const Job = jobOf(
      (locks) => seen.push(locks.currentTick()!.scheduledAt),
      Cron('0 0 29 2 *'),
      OnOneInstance({ key: 'settle', catchUp: '365d' }),
    );
    const imports = [ScheduleModule.forRoot(), LockModule.forRoot(testLocks().options)];
    const app = await Test.createTestingModule({ imports, providers: [Job] })
      .setLogger(silent)
      .compile();
    await app.init();
    const times = [Date.UTC(year, 0, 1), Date.UTC(year, 5, 1)];
    for (const time of times) await fireTick(app.get(Job), 'run', time);
    await app.close();
    expect(seen).toEqual(times);
  });

  it('refuses a method that is no job, and a time that is none', async () => {
    await expect(fireTick(create(), 'unrelated', NIGHT)).rejects.toThrow("'unrelated' has neither @OnOneInstance()");
    await expect(fireTick(create(), 'report', new Date(NaN))).rejects.toThrow('a valid Date');
  });
});
