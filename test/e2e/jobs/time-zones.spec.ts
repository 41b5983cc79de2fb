import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Cron, CronExpression } from '@nestjs/schedule';
import { DispatchJobs, OnOneInstance, WithoutOverlapping } from '../../../lib/index.js';
import { advanceTo, jobOf, useFleet } from '../../support/job-fleet.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const fleet = useFleet();
afterEach(() => void jest.restoreAllMocks());

describe('a job without timeZone', () => {
  function start(
    timeZone: string,
    schedule: MethodDecorator,
    decorator = OnOneInstance('settle'),
    NODE_ENV = 'production',
  ) {
    jest.restoreAllMocks();
    const { DateTimeFormat } = Intl;
    jest
      .spyOn(Intl, 'DateTimeFormat')
      .mockImplementation((locale, options) => new DateTimeFormat(locale, { timeZone, ...options }));
    jest.replaceProperty(process, 'env', { ...process.env, NODE_ENV });
    return fleet.start('a', [jobOf(() => undefined, schedule, decorator)]);
  }

  it.each([
    ['0 3 * * *', 'Europe/Berlin'],
    ['@daily', 'Europe/London'],
    ['0 * * * 1-5', 'America/New_York'],
    ['0 * * * *', 'Asia/Colombo'],
  ])('is refused with "%s" on a host in %s', async (cronTime, zone) => {
    for (const decorator of [OnOneInstance('settle'), DispatchJobs()]) {
      await expect(start(zone, Cron(cronTime), decorator)).rejects.toThrow(`add { timeZone: '${zone}' }`);
      jest.clearAllTimers();
    }
  });

  it.each([
    ['0 3 * * *', 'UTC'],
    ['0 3 * * *', 'Atlantic/Reykjavik'],
    [CronExpression.EVERY_HOUR, 'Europe/Berlin'],
    ['*/5 * * * *', 'Asia/Kathmandu'],
    [new Date('2031-01-01'), 'Europe/Berlin'],
  ])('starts with "%s" on a host in %s', async (cronTime, zone) => {
    expect(await start(zone, Cron(cronTime))).toHaveProperty('get');
  });

  it.each<[string, MethodDecorator, MethodDecorator?, string?]>([
    ['in development', Cron('0 3 * * *'), OnOneInstance('settle'), 'development'],
    ['with utcOffset', Cron('0 3 * * *', { utcOffset: 0 })],
    ['if it claims no tick', Cron('0 3 * * *'), WithoutOverlapping('settle')],
  ])('starts %s', async (_, ...rest) => {
    expect(await start('Europe/Berlin', ...rest)).toHaveProperty('get');
  });
});

it('a decorated job ignores the extra firing of cron when the clocks go back', async () => {
  jest.setSystemTime(new Date('2030-10-26T22:00:00Z'));
  const runs: string[] = [];
  const schedule = Cron('0 3 * * *', { timeZone: 'Europe/Berlin' });
  await fleet.start('a', [jobOf(() => runs.push(new Date().toISOString()), schedule, OnOneInstance('settle'))]);
  await advanceTo(Date.parse('2030-10-27T05:00:00Z'));
  expect([runs, fleet.log]).toEqual([['2030-10-27T02:00:00.000Z'], []]);
});
