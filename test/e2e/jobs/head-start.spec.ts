import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { LockService, OnOneInstance } from '../../../lib/index.js';
import { advanceTo, jobOf, minute, MINUTE, useFleet } from '../../support/job-fleet.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const fleet = useFleet();

let runs: { instance: string; late: number }[];
beforeEach(() => void (runs = []));
const record = ({ instance }: LockService) => void runs.push({ instance, late: Date.now() % MINUTE });
const runners = () => runs.map(({ instance }) => instance);

const everyMinute = () => Cron('0 * * * * *');
const runJob = (locks: LockService) =>
  locks.runJob('report', { tick: new Date(Date.now() - (Date.now() % MINUTE)) }, () => record(locks));

describe.each([
  ['@OnOneInstance', jobOf(record, everyMinute(), OnOneInstance('report'))],
  ['runJob()', jobOf(runJob, everyMinute())],
])('the ticks of %s', (_name, Report) => {
  /** Starts an instance whose start-up fails after the scheduler has begun. */
  async function startAndFail(): Promise<void> {
    const onApplicationBootstrap = () => Promise.reject(new Error('no database'));
    const providers = [Report, { provide: 'database', useValue: { onApplicationBootstrap } }];
    await expect(fleet.start('failed', providers)).rejects.toThrow('no database');
  }

  // In each test, the instance that must not get the ticks starts first, so its timer fires first.
  it('go to a server, on time, and not to a script', async () => {
    await fleet.start('script', [Report], { kind: 'worker' });
    await fleet.start('server', [Report]);
    await advanceTo(minute(3.5));
    expect(runs).toEqual(Array(3).fill({ instance: 'server', late: 0 }));
  });

  it('return to a server from a script that was alone', async () => {
    await fleet.start('script', [Report], { kind: 'worker' });
    await advanceTo(minute(1.5));
    await fleet.start('server', [Report]);
    await advanceTo(minute(3.5));
    expect(runners()).toEqual(['script', 'server', 'server']);
  });

  it('all run on workers, and only the first that a worker takes over is late', async () => {
    const first = await fleet.start('a', [Report], { kind: 'worker' });
    await fleet.start('b', [Report], { kind: 'worker' });
    await advanceTo(minute(2.5));
    await first.close();
    await advanceTo(minute(4.5));
    expect(runs.map(({ instance, late }) => `${instance} +${late}`)).toEqual(['a +400', 'a +50', 'b +400', 'b +50']);
  });

  it.each([
    [['worker'], 'worker'],
    [['worker', 'server'], 'server'],
  ] as const)('are not lost if a worker is stopped while it waits, in the fleet %j', async (kinds, runner) => {
    const [worker] = await Promise.all(kinds.map((kind) => fleet.start(kind, [Report], { kind })));
    await advanceTo(minute(1) + 100);
    await worker!.close();
    expect(runners()).toEqual([runner]);
  });

  it('are not taken from a worker by an instance that has failed to start', async () => {
    await startAndFail();
    await advanceTo(minute(1.5));
    await fleet.start('worker', [Report], { kind: 'worker' });
    await advanceTo(minute(3.5));
    expect(runners().filter((name) => name !== 'failed')).toEqual(['worker', 'worker']);
  });
});

describe.each([{}, { retries: 1 }])('the ticks of an interval with %j', (options) => {
  const Report = jobOf(record, Interval(MINUTE), OnOneInstance({ key: 'report', ...options }));

  it('stay on a server whose timer is later than that of a script', async () => {
    await advanceTo(minute(0.8));
    await fleet.start('server', [Report]);
    await advanceTo(minute(1.1));
    const script = await fleet.start('script', [Report], { kind: 'worker' });
    await advanceTo(minute(4.2));
    await script.close();
    expect(Date.now()).toBeLessThan(minute(4.2) + 100);
    await advanceTo(minute(5));
    expect(runners()).toEqual(Array(4).fill('server'));
  });

  it('return to such a server from a script that was alone', async () => {
    await fleet.start('script', [Report], { kind: 'worker' });
    await advanceTo(minute(1.8));
    await fleet.start('server', [Report]);
    await advanceTo(minute(5));
    expect(runners()).toEqual(['script', 'script', 'server', 'server']);
  });

  it('are on time on a worker that has replaced another', async () => {
    const first = await fleet.start('a', [Report], { kind: 'worker' });
    await advanceTo(minute(1.1));
    await first.close();
    await fleet.start('b', [Report], { kind: 'worker' });
    await advanceTo(minute(2.1) + 500);
    expect(runners()).toEqual(['a', 'b']);
  });

  it('go to a worker when the server has stopped, without a gap', async () => {
    const server = await fleet.start('server', [Report]);
    await elapse(10_000);
    await fleet.start('worker', [Report], { kind: 'worker' });
    await advanceTo(minute(2.5));
    await server.close();
    await advanceTo(minute(6));
    expect(runners()).toEqual(['server', 'server', 'worker', 'worker', 'worker']);
  });
});

it('the head start stays within maxDelay', async () => {
  const onApplicationBootstrap = () => advanceTo(minute(1.5));
  const Report = jobOf(record, everyMinute(), OnOneInstance({ key: 'report', maxDelay: '1s' }));
  await fleet.start('slow', [Report, { provide: 'warm-up', useValue: { onApplicationBootstrap } }]);
  expect(runs).toEqual([{ instance: 'slow', late: 500 }]);
});
