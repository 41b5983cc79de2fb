import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron, Interval, Timeout } from '@nestjs/schedule';
import { DispatchJobs, LockService, OnOneInstance, type RunJobOptions } from '../../../lib/index.js';
import { fakeLockService, fireTick } from '../../../lib/testing/index.js';
import { advanceTo, jobOf, minute, MINUTE, START, useFleet } from '../../support/job-fleet.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const fleet = useFleet();

let runs: string[];
let tenants: string[];
let work: (tenant: string) => unknown;
beforeEach(() => {
  [runs, tenants, work] = [[], ['north', 'south'], () => undefined];
});

const CATCH_UP = { catchUp: '1h' };
const everyTenMinutes = (options = {}) => Cron('0 */10 * * * *', options);

function reports(options: RunJobOptions, ...decorators: MethodDecorator[]) {
  const sendAll = async (locks: LockService) => {
    for (const tenant of tenants) {
      await locks.runJob(`report:${tenant}`, options, () => {
        runs.push(`${tenant} ${(locks.currentTick()!.scheduledAt - START) / MINUTE}`);
        return work(tenant);
      });
    }
  };
  return jobOf(sendAll, ...(decorators.length > 0 ? decorators : [everyTenMinutes()]), DispatchJobs());
}

describe('@DispatchJobs()', () => {
  it.each([
    ['a cron job', everyTenMinutes],
    ['an interval', () => Interval(10 * MINUTE)],
  ])('gives plain jobs the ticks of %s, and none at the start-up', async (_, schedule) => {
    for (const name of ['a', 'b']) await fleet.start(name, [reports({}, schedule())]);
    await advanceTo(minute(21));
    expect(runs.sort()).toEqual(['north 10', 'north 20', 'south 10', 'south 20']);
  });

  it('catches up after an outage', async () => {
    const old = await fleet.start('old', [reports(CATCH_UP)]);
    await advanceTo(minute(1));
    await old.close();
    await advanceTo(minute(25));
    await fleet.start('a', [reports(CATCH_UP)]);
    await elapse(1_000);
    expect([runs, fleet.log]).toEqual([['north 10', 'north 20', 'south 10', 'south 20'], []]);
  });

  it('catches up once an initialDelay has passed', async () => {
    await fleet.start('a', [reports(CATCH_UP, everyTenMinutes({ initialDelay: 12 * MINUTE }))]);
    await advanceTo(minute(12.1));
    expect(runs).toEqual(['north 10', 'south 10']);
  });

  it('runs the first tick of a new tenant behind a slow one', async () => {
    await fleet.start('a', [reports(CATCH_UP)]);
    await advanceTo(minute(1));
    tenants = ['north', 'new'];
    work = () => elapse(3 * MINUTE);
    await advanceTo(minute(19));
    expect([runs, fleet.log]).toEqual([['north 10', 'new 10'], []]);
  });

  it('is left out by a script without a scheduler', async () => {
    await fleet.start('script', [reports(CATCH_UP)], { scheduler: { cronJobs: false } });
    await advanceTo(minute(11));
    expect(await fleet.locks.options.store.list!({ prefix: '', limit: 1 })).toEqual([]);
  });

  it('gives a direct call no tick', async () => {
    const Reports = reports(CATCH_UP);
    await expect((await fleet.start('a', [Reports])).get(Reports).run()).rejects.toThrow('tick is missing');
  });

  it('gives no tick to a call in the body of a job, which may be catching up', async () => {
    const app = await fleet.start('a', [reports({})]);
    work = () => app.get(LockService).runJob('part', {}, () => undefined);
    await advanceTo(minute(11));
    expect(fleet.log).toEqual([expect.stringContaining('tick is missing')]);
  });

  it.each([
    [[Timeout(0)], 'has no @Cron() or @Interval()'],
    [[everyTenMinutes(), OnOneInstance('reports')], 'must run on every instance'],
  ])('refuses other decorators (%#)', async (decorators, message) => {
    await expect(fleet.start('a', [reports({}, ...decorators)])).rejects.toThrow(message);
  });
});

describe('fireTick()', () => {
  it.each([-1e6, 1e6])('runs the jobs of such a method at minute %i, with their retries', async (time) => {
    const Reports = reports({ ...CATCH_UP, retries: 1, retryDelay: () => '1h' });
    const service = Object.assign(new Reports(), { locks: fakeLockService() });
    work = () => runs.length === 1 && Promise.reject(new Error('the mail server is down'));
    const startedAt = Date.now();
    await fireTick(service, 'run', minute(time));
    await fireTick(service, 'run', minute(time));
    expect([runs, Date.now() - startedAt < 1_000]).toEqual([[`north ${time}`, `north ${time}`, `south ${time}`], true]);
  });

  it('lets a job pass its tick in the future to runJob()', async () => {
    const fanOut = (locks: LockService) =>
      locks.runJob('part', { tick: new Date(locks.currentTick()!.scheduledAt) }, () => 'ran');
    const Job = jobOf(fanOut, everyTenMinutes(), OnOneInstance('whole'));
    expect(await fireTick((await fleet.start('a', [Job])).get(Job), 'run', minute(1e6))).toBe('ran');
  });
});
