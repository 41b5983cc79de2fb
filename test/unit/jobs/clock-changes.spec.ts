// The ticks around a change of the clocks, against a model that reads the local time of each minute from `Intl`.
import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { CronJob } from 'cron';
import { CronJob as CronJob3 } from 'cron3';
import { CronJob as CronJob4 } from 'cron4';
import * as fc from 'fast-check';
import { fakeLockService } from '../../../lib/testing/index.js';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

// Both hemispheres, changes at midnight, by half an hour, and at offsets that are no whole hours.
const ZONES = [
  ...['Europe/Berlin', 'Europe/London', 'Europe/Dublin', 'Europe/Helsinki', 'Atlantic/Azores', 'Africa/Cairo'],
  ...['America/New_York', 'America/Los_Angeles', 'America/St_Johns', 'America/Havana', 'America/Santiago'],
  ...['America/Nuuk', 'Asia/Beirut', 'Asia/Jerusalem', 'Australia/Sydney', 'Australia/Adelaide'],
  ...['Australia/Lord_Howe', 'Pacific/Auckland', 'Pacific/Chatham'],
];

beforeEach(() => void jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask'] }));
afterEach(() => void jest.useRealTimers());

/** Returns the local time at an instant, as if it were UTC. */
function localTimeIn(timeZone: string) {
  const format = new Intl.DateTimeFormat('sv', { timeZone, dateStyle: 'short', timeStyle: 'medium' });
  return (time: number) => Date.parse(`${format.format(time).replace(' ', 'T')}Z`);
}

function changeOf(timeZone: string, season: 'forward' | 'back'): number {
  const local = localTimeIn(timeZone);
  for (let day = Date.UTC(2030, 0, 1); ; day += DAY) {
    if (Math.sign(local(day + DAY) - local(day) - DAY) !== (season === 'forward' ? 1 : -1)) continue;
    let time = day;
    while (local(time) - time === local(day) - day) time += 15 * MINUTE;
    return time;
  }
}

/** When the timers of the last {@link ticksRun} have fired. */
let firings: number[];

interface Instances {
  readonly Job: typeof CronJob;
  readonly cronTime: string;
  readonly timeZone: string;
  readonly starts: readonly number[];
  readonly end: number;
}

/** Returns the ticks that run if instances start at the given times. With `catchUp`, they only look in at `end`. */
async function ticksRun({ Job, cronTime, timeZone, starts, end }: Instances, catchUp?: string) {
  jest.setSystemTime(starts[0]!);
  const locks = fakeLockService();
  const [ticks, skipped]: [number[], string[]] = [[], []];
  locks.on('jobSkipped', ({ reason }) => void (reason === 'claimed' || skipped.push(reason)));
  const run = (tick: CronJob) =>
    locks.runJob('settle', { tick, ...(catchUp && { catchUp }) }, () => ticks.push(locks.currentTick()!.scheduledAt));
  const jobs: CronJob[] = [];
  firings = [];
  for (const start of starts) {
    await jest.advanceTimersByTimeAsync(start - Date.now());
    const job: CronJob = Job.from({
      cronTime,
      timeZone,
      start: !catchUp,
      onTick: () => void (firings.push(Date.now()) && run(job)),
    });
    jobs.push(job);
    if (catchUp && jobs.length === 1) await run(job);
  }
  await jest.advanceTimersByTimeAsync(end - Date.now());
  await Promise.all([catchUp && run(jobs[0]!), jest.advanceTimersByTimeAsync(1_000)]);
  jest.clearAllTimers();
  expect(skipped).toEqual([]);
  return ticks;
}

const iso = (time: number) => new Date(time).toISOString();

// The versions that @nestjs/schedule installs, and the latest.
describe.each([
  ['3.2', CronJob3 as unknown as typeof CronJob],
  ['4.4', CronJob4 as unknown as typeof CronJob],
  ['5', CronJob],
])('on cron %s', (version, Job) => {
  it.each([
    ['0 3 * * *', 'Europe/Berlin', '2030-10-27T02:00:00.000Z'],
    ['0 2 * * *', 'America/New_York', '2030-11-03T07:00:00.000Z'],
    ['30 2 * * *', 'Europe/Berlin', '2030-10-27T00:30:00.000Z'],
  ])('"%s" in %s runs once when the clocks go back, also with a start in the repeated hour', async (...row) => {
    const [cronTime, timeZone, tick] = row;
    const change = changeOf(timeZone, 'back');
    const instances = {
      Job,
      cronTime,
      timeZone,
      starts: [change - 6 * HOUR, change + 10 * MINUTE],
      end: change + 6 * HOUR,
    };
    expect((await ticksRun(instances)).map(iso)).toEqual([tick]);
    expect((await ticksRun(instances, '3d')).map(iso)).toEqual([tick]);
  });

  it('runs each local time once, both passes of an hourly job, and a skipped hour, in any zone', async () => {
    const cases = fc.record({
      timeZone: fc.constantFrom(...ZONES),
      season: fc.constantFrom('forward' as const, 'back' as const),
      minute: fc.constantFrom(0, 0, 15, 30, 45),
      hours: fc.option(fc.subarray([0, 1, 2, 3, 4, 23], { minLength: 1, maxLength: 2 }), { freq: 4 }),
      secondStart: fc.integer({ min: -90, max: 90 }),
    });
    const property = fc.property(cases, async ({ timeZone, season, minute, hours, secondStart }) => {
      const [local, change] = [localTimeIn(timeZone), changeOf(timeZone, season)];
      const [start, end] = [change - 5 * HOUR + MINUTE, change + 5 * HOUR + MINUTE];
      const has = (time: number) =>
        new Date(time).getUTCMinutes() === minute && (hours?.includes(new Date(time).getUTCHours()) ?? true);
      const quarters = (from: number, to: number) =>
        Array.from({ length: (to - from) / (15 * MINUTE) }, (_, index) => from + index * 15 * MINUTE);
      const matches = quarters(start + 14 * MINUTE, end + 14 * MINUTE).filter((time) => has(local(time)));
      const once = matches.filter((time) => !hours || matches.find((each) => local(each) === local(time)) === time);
      const isSkipped = season === 'forward' && quarters(local(change - 1_000) + 1_000, local(change)).some(has);

      const starts = [start, change + secondStart * MINUTE + 1_000];
      const instances = { Job, cronTime: `${minute} ${hours?.join() ?? '*'} * * *`, timeZone, starts, end };
      const ticks = await ticksRun(instances, '3d');
      const standsIn = (time: number) => isSkipped && time >= change && time < change + HOUR;
      expect(ticks.filter((time) => once.includes(time) || !standsIn(time)).map(iso)).toEqual(once.map(iso));
      expect(ticks.filter((time) => !once.includes(time)).length).toBeLessThanOrEqual(1);
      expect(ticks.some(standsIn)).toBe(isSkipped);
      // The timer of cron 3 leaves out some ticks, such as the second pass of an hourly job.
      const run = await ticksRun(instances);
      expect(run.map(iso)).toEqual(ticks.filter((time) => version !== '3.2' || firings.includes(time)).map(iso));
    });
    await fc.assert(property, { seed: 1, numRuns: 40 });
  }, 60_000);
});
