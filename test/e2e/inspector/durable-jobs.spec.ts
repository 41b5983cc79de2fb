import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import type { Provider } from '@nestjs/common';
import { Cron, Interval, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { CronJob } from 'cron4';
import {
  LockModule,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
  type LockModuleOptions,
  type OnOneInstanceOptions,
} from '../../../lib/index.js';
import { LockInspectorModule } from '../../../lib/inspector/index.js';
import type { InspectorState, LocksPage } from '../../../lib/inspector/inspector-state.js';
import { InspectorService } from '../../../lib/inspector/inspector.service.js';
import { runKey } from '../../../lib/jobs/durable/cursor.js';
import { progressOf } from '../../../lib/jobs/durable/job-inspection.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { advanceTo, jobOf, minute, MINUTE, useFleet } from '../../support/job-fleet.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const fleet = useFleet();

const apps: TestingModule[] = [];
afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())));

let work: () => unknown;
beforeEach(() => {
  work = () => undefined;
});

const fail = () => Promise.reject(new Error('the bank is down'));
const hang = () => new Promise(() => undefined);
const CATCH_UP = { catchUp: '1d' };
const IDLE = { store: 'default', lastFailure: null, ownRuns: null };
const NO_BACKLOG = { since: null, ticks: 0, isExact: true };

const everyMinute = (disabled = false) => Cron('0 * * * * *', { name: 'settle', disabled });
const settle = (options: OnOneInstanceOptions, schedule = everyMinute(), ...others: MethodDecorator[]) => [
  jobOf(() => work(), schedule, OnOneInstance({ key: 'settle', ...options }), ...others),
];

async function start(instance: string, providers: Provider[], options?: LockModuleOptions): Promise<TestingModule> {
  const imports = [
    ScheduleModule.forRoot(),
    LockModule.forRoot({ ...fleet.locks.options, instance, shutdownTimeout: 0, ...options }),
    LockInspectorModule.forRoot({ guard: { canActivate: () => true } }),
  ];
  const app = await Test.createTestingModule({ imports, providers }).setLogger(silent).compile();
  apps.push(app);
  return app.init();
}

function stateOf(app: TestingModule): Promise<InspectorState> {
  app.get(InspectorService).refresh();
  return app.get(InspectorService).state({ store: 'default', prefix: '', order: 'age', page: 0 });
}

const shownJob = async (app: TestingModule) => (await stateOf(app)).jobs[0]!;
const progress = async (app: TestingModule) => (await shownJob(app)).progress;

/** Lets an instance run the tick of minute 1, and no instance any other until the minute `end`. */
async function downtime(options: OnOneInstanceOptions, end: number): Promise<void> {
  const app = await start('old', settle(options));
  await advanceTo(minute(1.5));
  await app.close();
  await advanceTo(minute(end));
}

describe('the state of a durable job', () => {
  it('is new until its first tick, and then has succeeded', async () => {
    const app = await start('a', settle(CATCH_UP));
    await elapse(1_000);
    expect(await shownJob(app)).toMatchObject({
      name: 'settle',
      nextTick: minute(1),
      running: null,
      progress: { state: 'new', lastSuccess: null, backlog: NO_BACKLOG },
    });
    await advanceTo(minute(2.5));
    expect(await progress(app)).toEqual({
      state: 'succeeded',
      tick: minute(2),
      attempt: 1,
      instance: 'a',
      lastSuccess: minute(2),
      backlog: NO_BACKLOG,
    });
  });

  it('is running, on an instance that does not schedule it too', async () => {
    work = hang;
    await start('a', settle(CATCH_UP));
    const viewer = await start('b', settle(CATCH_UP, everyMinute(true)));
    await advanceTo(minute(1.5));
    expect(await shownJob(viewer)).toMatchObject({
      running: { holder: 'a' },
      progress: { state: 'running', tick: minute(1), instance: 'a', backlog: NO_BACKLOG },
    });
  });

  it('is interrupted once the lock of its run has ended', async () => {
    work = hang;
    const app = await start('a', settle(CATCH_UP));
    await advanceTo(minute(1.5));
    fleet.locks.lose(runKey('settle'));
    expect(await shownJob(app)).toMatchObject({ running: null, progress: { state: 'interrupted', instance: 'a' } });
  });

  it('is not interrupted if its run ends between two requests of the inspector', async () => {
    work = () => elapse(7_000);
    await start('a', settle(CATCH_UP));
    const { store } = fleet.locks.options;
    const inspect = async (key: string) => {
      if (key === runKey('settle')) await elapse(3_000);
      return store.inspect(key);
    };
    const viewer = await start('b', settle(CATCH_UP, everyMinute(true)), { store: fleet.storeWith({ inspect }) });
    await advanceTo(minute(1.1));
    expect(await progress(viewer)).toMatchObject({ state: 'succeeded', lastSuccess: minute(1) });
  });

  it('is retrying, and has failed when no retry is left', async () => {
    const app = await start('a', settle({ retries: 1, retryDelay: '20s' }));
    await advanceTo(minute(1.5));
    work = fail;
    await advanceTo(minute(2.1));
    const failed = { tick: minute(2), instance: 'a', lastSuccess: minute(1) };
    const backlog = { since: minute(2), ticks: 1, isExact: true };
    expect(await progress(app)).toEqual({ ...failed, state: 'retrying', attempt: 1, backlog });
    await advanceTo(minute(2.5));
    expect(await progress(app)).toEqual({ ...failed, state: 'failed', attempt: 2, backlog: NO_BACKLOG });
  });

  it('shows a direct call that holds the lock against overlap', async () => {
    const providers = settle(CATCH_UP, everyMinute(), WithoutOverlapping());
    const app = await start('a', providers);
    await elapse(1_000);
    work = hang;
    void app.get(providers[0]!).run();
    await elapse(1_000);
    expect(await shownJob(app)).toMatchObject({ running: { holder: 'a' }, progress: { state: 'new' } });
  });

  it('is not shown once the job is plain again', async () => {
    await downtime(CATCH_UP, 1.6);
    const app = await start('a', settle({}));
    await advanceTo(minute(2.5));
    expect(await shownJob(app)).toEqual({
      ...IDLE,
      name: 'settle',
      lastTick: { time: minute(2), instance: 'a', outcome: 'succeeded' },
      nextTick: minute(3),
    });
  });

  it('is unavailable while the store is down, without the message of its error', async () => {
    const app = await start('a', settle(CATCH_UP));
    await advanceTo(minute(1.5));
    fleet.locks.unavailable();
    expect(await shownJob(app)).toMatchObject({ name: 'settle', unavailable: 'no response' });
    fleet.locks.available();
    expect(await progress(app)).toMatchObject({ lastSuccess: minute(1) });
  });
});

describe('the backlog', () => {
  it.each([
    ['counts the ticks that wait', 5.5, { since: minute(3), ticks: 3, isExact: true }],
    ['stops counting at 100', 150.5, { since: minute(3), ticks: 100, isExact: false }],
  ])('%s', async (_, end, backlog) => {
    await downtime(CATCH_UP, end);
    work = hang;
    const app = await start('a', settle(CATCH_UP));
    await elapse(1_000);
    expect(await progress(app)).toMatchObject({ state: 'running', tick: minute(2), lastSuccess: minute(1), backlog });
  });

  it('has the ticks of an interval', async () => {
    work = hang;
    const app = await start('a', settle(CATCH_UP, Interval(MINUTE)));
    await advanceTo(minute(4.5));
    expect(await progress(app)).toMatchObject({ tick: minute(1), backlog: { since: minute(2), ticks: 3 } });
  });

  it('leaves out the ticks that are older than catchUp', async () => {
    work = hang;
    const app = await start('a', settle({ catchUp: '2m' }));
    await advanceTo(minute(9.5));
    expect((await progress(app))?.backlog).toEqual({ since: minute(8), ticks: 2, isExact: true });
  });

  it('is empty if every missed tick is older than catchUp', async () => {
    work = hang;
    const app = await start('a', settle({ catchUp: '10s' }));
    await advanceTo(minute(9.5));
    expect((await progress(app))?.backlog).toEqual(NO_BACKLOG);
  });

  it('leaves out the ticks that a plain instance has run', async () => {
    work = hang;
    const app = await start('a', settle(CATCH_UP));
    await advanceTo(minute(1.5));
    const cronJob = app.get(SchedulerRegistry).getCronJob('settle');
    void cronJob.stop();
    const plain = await start('plain', settle({}));
    await advanceTo(minute(2.5));
    await plain.close();
    cronJob.start();
    await advanceTo(minute(4.5));
    expect((await progress(app))?.backlog).toEqual({ since: minute(3), ticks: 2, isExact: true });
  });

  it('without catchUp, has only the ticks that have fired', async () => {
    const options = { retries: 1, retryDelay: '1h', maxDelay: '150s' };
    work = fail;
    await downtime(options, 3.5);
    const app = await start('a', settle(options));
    await advanceTo(minute(4.2));
    expect((await progress(app))?.backlog).toEqual({ since: minute(1), ticks: 2, isExact: true });
    await advanceTo(minute(7.2));
    expect((await progress(app))?.backlog).toEqual({ since: minute(1), ticks: 5, isExact: true });
  });

  it.each([
    ['has its oldest tick', '1d', 1],
    ['promises no run if its oldest tick is older than catchUp', '1m', 0],
  ])('without a schedule, %s', async (_, catchUp, ticks) => {
    await downtime({ catchUp }, 5.5);
    const viewer = await start('b', settle({ catchUp }, everyMinute(true)));
    expect((await progress(viewer))?.backlog).toEqual({ since: minute(2), ticks, isExact: false });
  });
});

describe('a job of runJob()', () => {
  const KEY = 'report:jane.doe';

  async function startReports(options: () => OnOneInstanceOptions): Promise<TestingModule> {
    const app = await start('a', settle(CATCH_UP, everyMinute(true)));
    const tick: CronJob = CronJob.from({
      cronTime: '0 * * * * *',
      onTick: () => void app.get(LockService).runJob(KEY, { ...options(), tick }, () => work()),
    });
    app.get(SchedulerRegistry).addCronJob('report', tick);
    tick.start();
    return app;
  }

  const report = async (app: TestingModule) => (await stateOf(app)).jobs[1]!;

  it('has its progress, under a hidden name', async () => {
    const app = await startReports(() => CATCH_UP);
    await advanceTo(minute(1.5));
    work = hang;
    await advanceTo(minute(4.5));
    expect(await report(app)).toMatchObject({
      name: expect.stringMatching(/^hidden \w{12}$/),
      running: { holder: 'a' },
      progress: { state: 'running', lastSuccess: minute(1), backlog: { since: minute(3), ticks: 2, isExact: false } },
    });
    const state = await stateOf(app);
    expect((state.locks as LocksPage).rows).toMatchObject([{ shows: 'hash', holder: 'a' }]);
    expect(JSON.stringify(state)).not.toContain('jane');
  });

  it('has no progress once it is plain again', async () => {
    let options: OnOneInstanceOptions = CATCH_UP;
    const app = await startReports(() => options);
    await advanceTo(minute(1.5));
    options = {};
    await advanceTo(minute(3.5));
    expect(await report(app)).toEqual({
      ...IDLE,
      name: expect.any(String),
      lastTick: { time: minute(3), instance: 'a', outcome: 'succeeded' },
      nextTick: null,
    });
  });
});

it('keeps the progress of a job for the command line while a plain instance wins ticks beside a durable one', async () => {
  await fleet.start('old', settle({}));
  const { runtime } = (await start('new', settle(CATCH_UP))).get(LockService);
  await advanceTo(minute(1.5));
  const job = { key: 'settle', backend: runtime.backend(undefined, 'jobs'), claimed: [minute(1)] };
  expect(await progressOf(runtime, job)).toMatchObject({ state: 'new', backlog: { ticks: 0 } });
});

it('names the lock of a declared durable run while keys are hidden, and lists neither cursors nor claims', async () => {
  work = hang;
  const app = await start('a', settle(CATCH_UP));
  await advanceTo(minute(1.5));
  expect(((await stateOf(app)).locks as LocksPage).rows).toMatchObject([{ name: 'settle:durable-run', holder: 'a' }]);
});
