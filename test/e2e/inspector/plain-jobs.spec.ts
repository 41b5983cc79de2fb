import { afterEach, describe, expect, it, jest } from '@jest/globals';
import type { Provider } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { jobsCommand } from '../../../lib/cli/jobs-command.js';
import { LockModule, LockService, OnOneInstance, WithoutOverlapping, type LockStore } from '../../../lib/index.js';
import { LockInspectorModule } from '../../../lib/inspector/index.js';
import { InspectorService } from '../../../lib/inspector/inspector.service.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { advanceTo, jobOf, minute, MINUTE, useFleet } from '../../support/job-fleet.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const fleet = useFleet();

const apps: TestingModule[] = [];
afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())));

const fail = () => Promise.reject(new Error('the bank is down'));
const hang = () => new Promise<never>(() => undefined);
const everyMinute = (work: () => unknown, ...decorators: MethodDecorator[]) =>
  jobOf(work, Cron('0 * * * * *'), ...decorators);

interface Options {
  readonly showKeys?: boolean;
  readonly stores?: Record<string, LockStore>;
}

async function start(instance: string, providers: Provider[], { showKeys = true, stores }: Options = {}) {
  const { store, ...options } = fleet.locks.options;
  const imports = [
    ScheduleModule.forRoot(),
    LockModule.forRoot({ ...options, stores: { default: store, ...stores }, instance, shutdownTimeout: 0 }),
    LockInspectorModule.forRoot({ guard: { canActivate: () => true }, showKeys }),
  ];
  const app = await Test.createTestingModule({ imports, providers }).setLogger(silent).compile();
  apps.push(app);
  return app.init();
}

const stateOf = (app: TestingModule) =>
  app.get(InspectorService).state({ store: 'default', prefix: '', order: 'age', page: 0 });
const shownJob = async (app: TestingModule) => (await stateOf(app)).jobs[0]!;
/** An age in ms, to within the head start of an instance. */
const about = (minutes: number) => expect.closeTo(minutes * MINUTE, -3.5);

it('shows no new run of a stuck job, on the winner and on the loser of its claims', async () => {
  const job = everyMinute(hang, OnOneInstance('export'), WithoutOverlapping());
  const winner = await start('a', [job]);
  await advanceTo(minute(1.5));
  const loser = await start('b', [job]);
  await advanceTo(minute(2.5));
  expect(await shownJob(winner)).toMatchObject({
    lastTick: { time: minute(2), outcome: 'overlap', instance: 'a' },
    ownRuns: { count: 1, age: about(1.5) },
  });
  expect(await shownJob(loser)).toMatchObject({
    lastTick: { time: minute(2), outcome: 'claimed', instance: 'a' },
    running: { holder: 'a', age: about(1.5) },
    ownRuns: null,
  });
});

it('shows a stuck run without a lock, although later runs succeed', async () => {
  let runs = 0;
  const app = await start('a', [everyMinute(() => (runs += 1) === 1 && hang(), OnOneInstance('export'))]);
  await advanceTo(minute(1.5));
  expect(await shownJob(app)).toMatchObject({ lastTick: { outcome: 'started' } });
  await advanceTo(minute(3.5));
  expect(await shownJob(app)).toMatchObject({
    lastTick: { time: minute(3), outcome: 'succeeded' },
    ownRuns: { count: 1, age: about(2.5) },
  });
});

it.each([
  ['@OnOneInstance', OnOneInstance('export'), true],
  ['@WithoutOverlapping', WithoutOverlapping('export'), false],
])('keeps the last failure of a job with %s', async (_, decorator, showKeys) => {
  let work: () => unknown = fail;
  const app = await start('a', [everyMinute(() => work(), decorator)], { showKeys });
  await advanceTo(minute(1.5));
  const lastFailure = { time: expect.closeTo(minute(1), -3.5), error: showKeys ? 'the bank is down' : undefined };
  expect(await shownJob(app)).toMatchObject({ lastTick: { outcome: 'failed' }, lastFailure, ownRuns: null });
  work = () => undefined;
  await advanceTo(minute(2.5));
  expect(await shownJob(app)).toMatchObject({ lastTick: { outcome: 'succeeded' }, lastFailure });
});

it('does not pass an earlier success off as the last tick after an outage', async () => {
  const app = await start('a', [everyMinute(() => undefined, WithoutOverlapping('export'))]);
  await advanceTo(minute(1.5));
  fleet.locks.unavailable();
  await advanceTo(minute(2.5));
  fleet.locks.available();
  expect((await shownJob(app)).lastTick).toEqual({ time: minute(2), outcome: 'due', instance: 'a' });
});

it('keeps the failure of a tick that runJob() is called for again, and tells two stores apart', async () => {
  const app = await start('a', [], { stores: { second: fleet.storeWith({}) } });
  const [locks, tick] = [app.get(LockService), new Date()];
  await expect(locks.runJob('export', { tick }, fail)).rejects.toThrow();
  for (const store of ['default', 'second']) await locks.runJob('export', { tick, store }, fail);
  expect((await stateOf(app)).jobs).toMatchObject([
    { store: 'default', lastTick: { outcome: 'failed' } },
    { store: 'second', lastTick: { outcome: 'claimed' }, lastFailure: null },
  ]);
});

it('responds before the page gives up, although a store never does', async () => {
  const jobs = ['default', 'second'].map((store) => everyMinute(hang, WithoutOverlapping({ key: store, store })));
  const app = await start('a', jobs, { stores: { second: fleet.storeWith({ inspect: hang }) } });
  const state = await Promise.race([stateOf(app), elapse(9_000)]);
  expect(state?.jobs.map(({ unavailable }) => unavailable)).toEqual([undefined, 'no response']);
});

describe('the secret for hidden keys', () => {
  it.each([true, false])('is stored only if it is needed, and is no job, with showKeys: %s', async (showKeys) => {
    const app = await start('a', [], { showKeys });
    const state = await stateOf(app);
    const secret = await fleet.locks.options.store.inspect('<tick>:<inspector>:secret');
    expect(secret === undefined).toBe(showKeys);
    expect(JSON.stringify(state)).not.toContain(secret?.owner ?? '<inspector>');
    using log = jest.spyOn(console, 'log').mockImplementation(() => undefined);
    await jobsCommand(app.get(LockService), true);
    expect(log.mock.calls).toEqual([['[]']]);
  });

  it('is not required of a store that refuses writes, nor reported as a failed call', async () => {
    const app = await start('a', [], { showKeys: false, stores: { default: fleet.storeWith({ acquire: fail }) } });
    const onUnavailable = jest.fn();
    app.get(LockService).on('unavailable', onUnavailable);
    expect((await stateOf(app)).locks).toMatchObject({ total: 0 });
    expect(onUnavailable).not.toHaveBeenCalled();
  });
});
