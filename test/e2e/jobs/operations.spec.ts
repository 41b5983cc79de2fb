// Listing, rerunning, pausing and resuming durable jobs.
import { AsyncLocalStorage } from 'node:async_hooks';
import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { CronJob } from 'cron';
import { LockService, OnOneInstance, type LockStore, type OnOneInstanceOptions } from '../../../lib/index.js';
import { testLocks } from '../../../lib/testing/index.js';
import { advanceTo, jobOf, minute, MINUTE, START, useFleet } from '../../support/job-fleet.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const fleet = useFleet();
const DAY = 24 * 60 * MINUTE;

/** Each as `minute#attempt`. */
let runs: string[];
let runners: string[];
let work: (run: string) => unknown;
beforeEach(() => {
  [runs, runners, work] = [[], [], () => undefined];
});

function record(locks: LockService): unknown {
  const { scheduledAt, attempt } = locks.currentTick()!;
  runs.push(`${(scheduledAt - START) / MINUTE}#${attempt}`);
  runners.push(`${locks.instance} ${locks.current()?.key}`);
  return work(runs.at(-1)!);
}

const failing =
  (...failed: string[]) =>
  (run: string) =>
    failed.includes(run) && Promise.reject(new Error(`no bank in ${run}`));
const BOTH = { catchUp: '1h', retries: 1, retryDelay: '5s' };

const start = (name: string, options: OnOneInstanceOptions, module?: Parameters<typeof fleet.start>[2]) =>
  fleet.start(name, [jobOf(record, Cron('0 * * * * *'), OnOneInstance({ key: 'settle', ...options }))], module);
/** An instance without the job. */
const operator = async (module?: Parameters<typeof fleet.start>[2]) =>
  (await fleet.start('operator', [], module)).get(LockService);
const failedTicks = async (locks: LockService) => (await locks.inspectJob('settle')).failedTicks;
const minutesOf = async (locks: LockService) =>
  (await failedTicks(locks)).map(({ scheduledAt }) => (scheduledAt - START) / MINUTE);

/** Starts an instance, and returns a function after which the store hears nothing more of it. */
async function startMortal(options: OnOneInstanceOptions): Promise<() => Promise<void>> {
  let isUp = true;
  const { store } = fleet.locks.options;
  const renew: LockStore['renew'] = (requests) => (isUp ? store.renew!(requests) : Promise.reject(new Error('down')));
  const app = await start('mortal', options, { store: fleet.storeWith({ renew }), shutdownTimeout: 0 });
  return () => {
    isUp = false;
    return app.close();
  };
}

describe('the list of failed ticks', () => {
  it('keeps a tick without retries left through later successes, for 30 days', async () => {
    work = failing('1#1', '1#2', '2#1');
    const [app, locks] = [await start('a', BOTH), await operator()];
    await advanceTo(minute(3.5));
    await app.close();
    const tick = { scheduledAt: minute(1), reason: 'failed', attempts: 2, instance: 'a', error: 'no bank in 1#2' };
    expect(await locks.listJobs()).toEqual([{ key: 'settle', store: 'default', failedTicks: [tick] }]);
    await elapse(15 * DAY);
    await advanceTo(START + 30 * DAY);
    expect(await failedTicks(locks)).toEqual([tick]);
    await advanceTo(START + 30 * DAY + 5 * MINUTE);
    expect([await failedTicks(locks), await locks.listJobs()]).toEqual([[], []]);
  });

  it('has the latest 50, of which ticks that are too old displace no failure', async () => {
    work = failing('1#1');
    const old = await start('old', { catchUp: '10m' });
    await advanceTo(minute(1.5));
    await old.close();
    await advanceTo(minute(200.5));
    const locks = (await start('a', { catchUp: '10m' })).get(LockService);
    await elapse(1_000);
    expect(await minutesOf(locks)).toEqual([1, ...Array.from({ length: 49 }, (_, index) => 142 + index)]);
    expect((await failedTicks(locks))[1]).toEqual({
      scheduledAt: minute(142),
      reason: 'expired',
      attempts: 0,
      instance: 'a',
    });
    expect(runs[1]).toBe('191#1');
  });

  it.each([
    [new Error(`a\tb\n\0${'😀'.repeat(1e6)}`), /^a\\u0009b\\u000a\\u0000😀.{270,}$/s],
    [{ code: 7 }, /code: 7/],
  ])('has the error on one bounded line (%#)', async (error, text) => {
    work = () => Promise.reject(error as Error);
    const locks = (await start('a', { catchUp: '1h' })).get(LockService);
    await advanceTo(minute(1.5));
    const listed = (await failedTicks(locks))[0]!.error!;
    expect([listed, listed.length <= 300, listed.isWellFormed()]).toEqual([expect.stringMatching(text), true, true]);
  });

  it.each([
    ['has failed', failing('1#1'), 'no bank in 1#1'],
    ['has crashed', (run: string) => run === '1#1' && new Promise(() => undefined), 'mortal did not finish its run'],
  ])('gets a tick that %s, instead of a retry that is overdue', async (_, first, error) => {
    work = first;
    const options = { catchUp: '2m', retries: 3, retryDelay: '1m' };
    const kill = await startMortal(options);
    await advanceTo(minute(1.5));
    await kill();
    await advanceTo(minute(10.5));
    const locks = (await start('a', options)).get(LockService);
    await elapse(1_000);
    expect(runs).toEqual(['1#1', '9#1', '10#1']);
    const [listed] = await failedTicks(locks);
    expect(listed).toMatchObject({
      reason: 'expired',
      attempts: 1,
      instance: 'mortal',
      error: expect.stringContaining(error),
    });
    await locks.rerunJob('settle', minute(1));
    await elapse(3_000);
    expect(runs.at(-1)).toBe('1#2');
  });

  it('does not get a run that has crashed just now, after lasting longer than catchUp', async () => {
    work = (run) => run === '1#1' && new Promise(() => undefined);
    const options = { catchUp: '2m', retries: 1 };
    const kill = await startMortal(options);
    await advanceTo(minute(20.1));
    await kill();
    await advanceTo(minute(21.1));
    await start('a', options);
    await elapse(20_000);
    expect(runs.slice(0, 2)).toEqual(['1#1', '1#2']);
  });
});

describe('rerunJob()', () => {
  async function afterFailure(...alsoFailing: string[]) {
    work = failing('1#1', '1#2', ...alsoFailing);
    const old = await start('old', BOTH);
    await advanceTo(minute(2.1));
    await old.close();
    [runs, runners] = [[], []];
    return operator();
  }

  it('runs the tick once, on a server and under the lock, and removes it from the list', async () => {
    const locks = await afterFailure();
    await start('worker', BOTH, { kind: 'worker' });
    await elapse(1_000);
    await Promise.all(['a', 'b'].map((name) => start(name, BOTH)));
    await Promise.all([locks.rerunJob('settle', minute(1)), locks.rerunJob('settle', new Date(minute(1)))]);
    expect(await failedTicks(locks)).toMatchObject([{ rerun: 'requested' }]);
    await elapse(20_000);
    expect([runs, runners]).toEqual([['1#3'], [expect.stringMatching(/^[ab] settle:durable-run$/)]]);
    expect(await locks.listJobs()).toEqual([]);
    await expect(locks.rerunJob('settle', minute(1))).rejects.toThrow('has no failed tick of 2030-01-01T00:01:00.000Z');
  });

  it('keeps the request while no instance is up, and does not retry a failure', async () => {
    const locks = await afterFailure('1#3');
    await locks.rerunJob('settle', minute(1));
    for (const days of [20, 20]) await elapse(days * DAY);
    await start('a', { ...BOTH, coalesce: true });
    await elapse(40_000);
    expect(runs.filter((run) => run.startsWith('1#'))).toEqual(['1#3']);
    expect(await failedTicks(locks)).toMatchObject([
      { attempts: 3, instance: 'a', error: 'no bank in 1#3', rerun: undefined },
    ]);
  });

  it('lists a crash of that run, and does not repeat it', async () => {
    const locks = await afterFailure();
    work = (run) => run === '1#3' && new Promise(() => undefined);
    const kill = await startMortal(BOTH);
    await locks.rerunJob('settle', minute(1));
    await elapse(5_000);
    await start('a', BOTH);
    await elapse(5_000);
    expect(await failedTicks(locks)).toMatchObject([{ rerun: 'running' }]);
    await kill();
    await advanceTo(minute(3.5));
    expect(runs).toEqual(['1#3', '3#1']);
    expect(await failedTicks(locks)).toMatchObject([{ error: expect.stringContaining('mortal did not finish') }]);
  });

  it('does not wait for the retry delay of another tick', async () => {
    const locks = await afterFailure('3#1');
    await start('a', { ...BOTH, retryDelay: '30m' });
    await advanceTo(minute(3.5));
    await locks.rerunJob('settle', minute(1));
    await elapse(3_000);
    expect(runs).toEqual(['3#1', '1#3']);
  });
});

describe('pauseJob()', () => {
  it.each([
    [BOTH, ['1#2', '2#1', '3#1', '4#1']],
    [{ ...BOTH, coalesce: true }, ['1#2', '4#1']],
    [{ ...BOTH, catchUp: '2m' }, ['3#1', '4#1']],
    [{ retries: 1, retryDelay: '5s' }, ['1#2']],
  ])('holds for ticks and retries across a deploy, and %j then runs %j', async (options, missed) => {
    work = failing('1#1');
    const [old, locks] = [await start('old', options), await operator()];
    await advanceTo(minute(1) + 1_000);
    await locks.pauseJob('settle');
    await advanceTo(minute(2.5));
    await old.close();
    await Promise.all(['a', 'b'].map((name) => start(name, options)));
    await advanceTo(minute(4.5));
    expect([runs, await locks.inspectJob('settle')]).toMatchObject([['1#1'], { pausedAt: minute(1) + 1_000 }]);
    expect(fleet.log).toContainEqual(expect.stringContaining('Skipped the job "settle": it is paused'));
    await locks.resumeJob('settle');
    await elapse(3_000);
    expect(runs).toEqual(['1#1', ...missed]);
    await advanceTo(minute(5.5));
    expect(runs).toEqual(['1#1', ...missed, '5#1']);
  });

  it('ends a backlog after the run in progress, and holds back a rerun', async () => {
    work = (run) => failing('1#1')(run) || elapse(3 * MINUTE);
    const locks = (await start('a', { catchUp: '1h' })).get(LockService);
    await advanceTo(minute(4.5));
    await locks.pauseJob('settle');
    await locks.rerunJob('settle', minute(1));
    await advanceTo(minute(9));
    expect(runs).toEqual(['1#1', '2#1']);
  });

  it('works right after the start-up, and refuses a key of no durable job', async () => {
    await (await start('a', BOTH)).get(LockService).pauseJob('settle');
    await expect((await operator()).pauseJob('setle')).rejects.toThrow('no durable job has the key "setle"');
  });

  it('finds the store of the job, and asks if two have it', async () => {
    const stores = { default: testLocks().options.store, jobs: fleet.locks.options.store };
    const module = { store: undefined as never, stores };
    await start('a', { ...BOTH, store: 'jobs' }, module);
    const locks = await operator(module);
    await locks.pauseJob('settle');
    expect(await locks.listJobs()).toMatchObject([{ key: 'settle', store: 'jobs' }]);
    await start('b', BOTH, module);
    await expect(locks.resumeJob('settle')).rejects.toThrow('"default" and "jobs" both have the job');
  });
});

describe('a job of runJob()', () => {
  it('is resumed and rerun in the async context of its last call, but gets no tick that was not asked for', async () => {
    const tenant = new AsyncLocalStorage<string>();
    const [locks, admin] = [(await fleet.start('a', [])).get(LockService), await operator()];
    const tenants: unknown[] = [];
    work = (run) => tenants.push(tenant.getStore()) && failing('1#1')(run);
    let isCustomer = true;
    const call = () => locks.runJob('settle', { tick, catchUp: '1h' }, () => record(locks)).catch(() => undefined);
    const onTick = () => void (isCustomer && tenant.run('north', call));
    const tick: CronJob = CronJob.from({ cronTime: '0 * * * * *', start: true, onTick });
    await advanceTo(minute(1.5));
    await admin.pauseJob('settle');
    await advanceTo(minute(2.5));
    isCustomer = false;
    await advanceTo(minute(4.5));
    await admin.resumeJob('settle');
    await elapse(3_000);
    await admin.rerunJob('settle', minute(1));
    await advanceTo(minute(6.5));
    await tick.stop();
    expect([runs, tenants]).toEqual([['1#1', '2#1', '1#2'], Array(3).fill('north')]);
  });

  it('is rerun within seconds among a thousand that have failed', async () => {
    const locks = (await fleet.start('a', [])).get(LockService);
    work = failing('0#1', '0#2');
    const options = { tick: new Date(START), retries: 1, retryDelay: 0 };
    await Promise.allSettled(
      Array.from({ length: 1_000 }, (_, id) => locks.runJob(`report:${id}`, options, () => record(locks))),
    );
    runs = [];
    for (const id of [500, 999]) await locks.rerunJob(`report:${id}`, START);
    await elapse(2_100);
    expect(runs).toEqual(['0#3', '0#3']);
  });

  it('is not polled while it is healthy', async () => {
    const { store } = fleet.locks.options;
    const inspect = jest.fn<LockStore['inspect']>((key) => store.inspect(key));
    const locks = (await fleet.start('a', [], { store: fleet.storeWith({ inspect }) })).get(LockService);
    await locks.runJob('settle', { tick: new Date(START), retries: 1 }, () => undefined);
    await elapse(10 * MINUTE);
    expect(inspect).toHaveBeenCalledTimes(2);
  });
});
