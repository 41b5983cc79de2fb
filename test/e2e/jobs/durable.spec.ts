import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron, Interval, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import type { TestingModule } from '@nestjs/testing';
import { CronJob } from 'cron4';
import {
  DistributedLock,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
  type LockEventName,
  type LockEvents,
  type LockStore,
  type OnOneInstanceOptions,
} from '../../../lib/index.js';
import { cursorKey } from '../../../lib/jobs/durable/cursor.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { testLocks } from '../../../lib/testing/index.js';
import { advanceTo, jobOf, minute, MINUTE, START, useFleet } from '../../support/job-fleet.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const fleet = useFleet();

interface Run {
  /** The minute of the tick, followed by the attempt of a retry, as in `3#2`. */
  readonly tick: string;
  readonly instance: string;
  readonly at: number;
}

let runs: Run[];
let running: number;
let mostRunning: number;
let work: (run: Run, locks: LockService) => unknown;
beforeEach(() => {
  [runs, running, mostRunning] = [[], 0, 0];
  work = () => undefined;
});
afterEach(() => void jest.restoreAllMocks());

async function record(locks: LockService): Promise<unknown> {
  const { scheduledAt, attempt } = locks.currentTick()!;
  const tick = `${(scheduledAt - START) / MINUTE}${attempt > 1 ? `#${attempt}` : ''}`;
  const run = { tick, instance: locks.instance, at: Date.now() };
  runs.push(run);
  mostRunning = Math.max(mostRunning, ++running);
  try {
    return await work(run, locks);
  } finally {
    running -= 1;
  }
}

const ticks = () => runs.map(({ tick }) => tick).join(' ');
const fail = () => Promise.reject(new Error('the bank is down'));
const hang = () => new Promise(() => undefined);
const everyMinute = () => Cron('0 * * * * *', { name: 'settle' });
const settle = (options: OnOneInstanceOptions = {}, schedule = everyMinute(), ...others: MethodDecorator[]) => [
  jobOf(record, schedule, OnOneInstance({ key: 'settle', ...options }), ...others),
];
const CATCH_UP = { catchUp: '1h' };
const RETRIES = { retries: 2, retryDelay: '5s' };

function eventsOf<E extends LockEventName>(app: TestingModule, name: E): LockEvents[E][] {
  const events: LockEvents[E][] = [];
  app.get(LockService).on(name, (event) => events.push(event));
  return events;
}

/** Returns the shared store, whose requests can be made to fail for one instance. */
function connection() {
  const state = { isUp: true };
  const { store } = fleet.locks.options;
  const methods = ['acquire', 'transfer', 'inspect', 'renew', 'abandon'] as const;
  const request =
    (name: (typeof methods)[number]) =>
    async (...args: never[]) => {
      if (!state.isUp) throw new Error('no route to host');
      return (store[name] as (...args: never[]) => unknown).apply(store, args);
    };
  return Object.assign(state, {
    store: fleet.storeWith(Object.fromEntries(methods.map((name) => [name, request(name)]))),
  });
}

/** Starts an instance, and returns a function after which the store hears nothing more of it. */
async function startMortal(name: string, options: OnOneInstanceOptions): Promise<() => void> {
  const link = connection();
  const app = await fleet.start(name, settle(options), { store: link.store, shutdownTimeout: 0 });
  return () => {
    link.isUp = false;
    void app.get(SchedulerRegistry).getCronJob('settle').stop();
  };
}

/** Runs an instance until a minute, and then lets no instance be up until another. */
async function downtime(
  options: OnOneInstanceOptions,
  from: number,
  to: number,
  schedule = everyMinute,
): Promise<void> {
  const app = await fleet.start('old', settle(options, schedule()));
  await advanceTo(minute(from));
  await app.close();
  await advanceTo(minute(to));
}

/** Creates the cursor of the job. */
const plant = (label: string) =>
  fleet.locks.options.store.acquire({
    ...{ key: cursorKey('settle'), owner: 'a'.repeat(32), label, ttl: 60 * MINUTE, wait: false },
    mode: { kind: 'exclusive', limit: 1 },
    signal: new AbortController().signal,
    onStatus: () => undefined,
  });

describe('catchUp', () => {
  it('runs the missed ticks at start-up, each once, oldest first and one at a time', async () => {
    await downtime(CATCH_UP, 1.5, 5.5);
    work = () => elapse(1_000);
    await Promise.all(['a', 'b', 'c'].map((name) => fleet.start(name, settle(CATCH_UP))));
    await elapse(10_000);
    expect(ticks()).toBe('1 2 3 4 5');
    await advanceTo(minute(7.5));
    expect({ ticks: ticks(), mostRunning, log: fleet.log }).toEqual({
      ticks: '1 2 3 4 5 6 7',
      mostRunning: 1,
      log: [],
    });
  });

  it('runs a tick that was missed before the first run', async () => {
    await downtime(CATCH_UP, 0.5, 1.5);
    await fleet.start('a', settle(CATCH_UP));
    await elapse(1_000);
    expect(ticks()).toBe('1');
  });

  it('drops the ticks that are too old, with one warning', async () => {
    await downtime({ catchUp: '2m' }, 1.5, 9.5);
    await Promise.all(['a', 'b'].map((name) => fleet.start(name, settle({ catchUp: '2m' }))));
    await elapse(10_000);
    expect(ticks()).toBe('1 8 9');
    expect(fleet.log).toEqual([expect.stringMatching(/older than catchUp .* 2030-01-01T00:02:00.000Z/)]);
  });

  it.each([
    ['was plain', {}],
    ['had only retries', RETRIES],
  ])('runs no tick from when the job %s', async (_, before) => {
    await downtime(before, 1.5, 4.5);
    const app = await fleet.start('a', settle({ ...before, ...CATCH_UP }));
    await elapse(10_000);
    await app.close();
    await advanceTo(minute(5.5));
    await fleet.start('b', settle({ ...before, ...CATCH_UP }));
    await elapse(10_000);
    expect(ticks()).toBe('1 5');
  });

  it('runs no tick from before the store lost its data, also if that is during a run', async () => {
    await downtime(CATCH_UP, 1.5, 4.5);
    fleet.locks.reset();
    work = () => elapse(20_000);
    await Promise.all(['a', 'b'].map((name) => fleet.start(name, settle(CATCH_UP))));
    await advanceTo(minute(5.1));
    fleet.locks.reset();
    await advanceTo(minute(6.5));
    expect(ticks()).toBe('1 5 6');
    expect(fleet.log.filter((line) => line.includes('Skipped'))).toEqual([]);
  });

  it.each([
    ['stopped at once', 0],
    ['killed a minute later', MINUTE],
  ])('runs a tick that is missed after the loss of the data, if its instance is %s', async (_, killedAfter) => {
    const hourly = () => settle(CATCH_UP, Cron('0 0 * * * *', { name: 'settle' }));
    const link = connection();
    const app = await fleet.start('old', hourly(), { store: link.store });
    await advanceTo(minute(10.5));
    fleet.locks.reset();
    await elapse(killedAfter);
    link.isUp = killedAfter === 0;
    await app.close();
    await advanceTo(minute(61));
    await fleet.start('new', hourly());
    await elapse(1_000);
    expect(ticks()).toBe('60');
  });

  it.each([
    ['is slow', () => advanceTo(minute(4.5)), '1 2 3 4'],
    ['fails', () => advanceTo(minute(4.5)).then(fail), ''],
  ])('runs nothing during a start-up that %s', async (_, onApplicationBootstrap, expected) => {
    await downtime(CATCH_UP, 0.5, 2.5);
    const providers = [...settle(CATCH_UP), { provide: 'database', useValue: { onApplicationBootstrap } }];
    await fleet.start('a', providers).catch(() => undefined);
    await elapse(5_000);
    expect([ticks(), runs.filter(({ at }) => at < minute(4.5))]).toEqual([expected, []]);
  });

  const [AFTER_TICK, BEFORE_TICK] = [minute(61), minute(60) - 1_000];
  it.each([
    ['a script of 20 s leaves the backlog to the server', 'server', '1h', AFTER_TICK, 20_000, 'server'],
    ['a process without HTTP that stays gets the backlog of a server', 'server', '1h', AFTER_TICK, 70_000, 'other'],
    ['a worker gets the backlog of another at once', 'worker', '1h', AFTER_TICK, 1_000, 'other'],
    ['a script of 20 s leaves a new tick to the server', 'server', '1h', BEFORE_TICK, 20_000, 'server'],
    ['a process without HTTP that stays gets a new tick', 'server', '1h', BEFORE_TICK, 70_000, 'other'],
    ['a process without HTTP runs a new tick before it expires', 'server', '20s', BEFORE_TICK, 20_000, 'other'],
  ] as const)('during a deploy, %s', async (_, kind, catchUp, otherStartsAt, lifetime, runner) => {
    const hourly = () => settle({ catchUp }, Cron('0 0 * * * *'));
    const first = await fleet.start('first', hourly(), { kind });
    await elapse(5_000);
    await first.close();
    await advanceTo(otherStartsAt);
    const other = await fleet.start('other', hourly(), { kind: 'worker' });
    await elapse(lifetime);
    await other.close();
    await fleet.start('server', hourly());
    await elapse(1_000);
    expect(runs).toMatchObject([{ tick: '60', instance: runner }]);
  });

  it('ends the call of a new worker once a server has run the tick', async () => {
    await fleet.start('server', settle(CATCH_UP));
    await advanceTo(minute(1.9));
    work = () => elapse(1_000);
    const skipped = eventsOf(await fleet.start('worker', settle(CATCH_UP), { kind: 'worker' }), 'jobSkipped');
    await advanceTo(minute(2.1));
    expect(skipped).toMatchObject([{ scheduledAt: minute(2), reason: 'claimed', holder: 'server' }]);
  });

  it('keeps the new ticks of a worker from expiring behind the backlog of a server', async () => {
    const frequent = () => settle({ catchUp: '30s' }, Cron('*/15 * * * * *'));
    const server = await fleet.start('server', frequent());
    await advanceTo(minute(0.3));
    await server.close();
    await advanceTo(minute(0.6));
    await fleet.start('worker', frequent(), { kind: 'worker' });
    await advanceTo(minute(1.8));
    expect(ticks()).toBe('0.25 0.5 0.75 1 1.25 1.5 1.75');
  });

  it.each([
    ['an earlier tick', 1.5],
    ['the run of the last tick', 3.1],
  ])('repeats nothing if the store restarts from a snapshot with %s', async (_, snapshotAt) => {
    work = () => elapse(10_000);
    for (const name of ['a', 'b']) await fleet.start(name, settle({ ...CATCH_UP, ...RETRIES }));
    await advanceTo(minute(snapshotAt));
    const snapshot = fleet.locks.holder(cursorKey('settle'))!;
    await advanceTo(minute(3.5));
    fleet.locks.reset();
    await plant(snapshot);
    await advanceTo(minute(4.9));
    expect(ticks()).toBe('1 2 3 4');
  });

  it('does not invent ticks for the time before the schedule changed', async () => {
    await downtime(CATCH_UP, 10.5, 13.5, () => Cron('0 */10 * * * *'));
    await fleet.start('a', settle(CATCH_UP));
    await advanceTo(minute(15.5));
    expect(ticks()).toBe('10 14 15');
  });

  it('catches up on the new schedule as soon as an instance has had it', async () => {
    await downtime(CATCH_UP, 10.5, 11.2, () => Cron('0 */10 * * * *'));
    await downtime(CATCH_UP, 11.5, 13.5);
    await fleet.start('a', settle(CATCH_UP));
    await elapse(1_000);
    expect(ticks()).toBe('10 12 13');
  });

  it('queues the ticks that fire during a long run, and warns of them', async () => {
    work = ({ tick }) => tick === '1' && elapse(2.5 * MINUTE);
    await Promise.all(['a', 'b'].map((name) => fleet.start(name, settle(CATCH_UP))));
    await advanceTo(minute(4.5));
    expect({ ticks: ticks(), mostRunning }).toEqual({ ticks: '1 2 3 4', mostRunning: 1 });
    expect(fleet.log[0]).toMatch(
      /tick of \S+02:00.000Z of the job "settle" waits for that of \S+01:00.000Z, which a has/,
    );
  });

  it('begins once an initialDelay has passed, with the ticks of that delay', async () => {
    await fleet.start('a', settle(CATCH_UP, Cron('0 */10 * * * *', { initialDelay: 12 * MINUTE })));
    await advanceTo(minute(11.9));
    expect(ticks()).toBe('');
    await advanceTo(minute(12.1));
    expect(ticks()).toBe('10');
  });

  it('runs a tick that is missed after an instance has ended within its initialDelay', async () => {
    await downtime(CATCH_UP, 0.5, 1.5, () => Cron('0 * * * * *', { initialDelay: 5 * MINUTE }));
    await fleet.start('a', settle(CATCH_UP));
    await elapse(1_000);
    expect(ticks()).toBe('1');
  });

  it('is not started by another CronJob that has taken the name of its own', async () => {
    const registry = (await fleet.start('a', settle(CATCH_UP))).get(SchedulerRegistry);
    registry.deleteCronJob('settle');
    await advanceTo(minute(2.5));
    registry.addCronJob('settle', CronJob.from({ cronTime: '0 * * * * *', start: true, onTick: () => undefined }));
    await elapse(5_000);
    expect(runs).toEqual([]);
  });

  it('works off a backlog on a worker without a head start for each tick', async () => {
    await (await fleet.start('old', settle(CATCH_UP), { kind: 'worker' })).close();
    await advanceTo(minute(50.5));
    await fleet.start('a', settle(CATCH_UP), { kind: 'worker' });
    await elapse(500);
    expect(runs).toHaveLength(50);
  });

  it('runs only the latest of the missed ticks with coalesce, and lists none', async () => {
    const options = { catchUp: '5m', coalesce: true };
    await downtime(options, 1.5, 20.5);
    work = ({ tick }) => tick === '20' && elapse(4 * MINUTE);
    const [app] = await Promise.all(['a', 'b'].map((name) => fleet.start(name, settle(options))));
    await advanceTo(minute(25.5));
    expect(ticks()).toBe('1 20 24 25');
    expect(await app!.get(LockService).listJobs()).toEqual([]);
  });

  it('leaves the rest to the next instance at a shutdown, which waits only for the run in progress', async () => {
    await downtime(CATCH_UP, 0.5, 4.1);
    work = () => elapse(3_000);
    const first = await fleet.start('a', settle(CATCH_UP));
    await elapse(4_000);
    await first.close();
    expect({ ticks: ticks(), running }).toEqual({ ticks: '1 2', running: 0 });
    await fleet.start('b', settle(CATCH_UP));
    await elapse(10_000);
    expect({ ticks: ticks(), log: fleet.log }).toEqual({ ticks: '1 2 3 4', log: [] });
  });

  it('runs the ticks of an outage that outlasts maxDelay', async () => {
    const link = connection();
    await fleet.start('a', settle(CATCH_UP), { store: link.store });
    await advanceTo(minute(1.5));
    link.isUp = false;
    await advanceTo(minute(5.5));
    link.isUp = true;
    await elapse(5_000);
    expect(ticks()).toBe('1 2 3 4 5');
    expect(fleet.log).toContainEqual(expect.stringContaining('keep failing, and are retried: no route to host'));
  });

  it('drops a tick that has become too old during an outage that began with its claim', async () => {
    await downtime({ catchUp: '2m' }, 0.5, 1.5);
    const { store } = fleet.locks.options;
    const acquire: LockStore['acquire'] = (request) => (Date.now() < minute(6.5) ? fail() : store.acquire(request));
    await fleet.start('a', settle({ catchUp: '2m' }), { store: fleet.storeWith({ acquire }) });
    await advanceTo(minute(6.9));
    expect(ticks()).toBe('5 6');
  });

  it('does not repeat a run that has failed or crashed, and reports both', async () => {
    work = ({ tick }) => (tick === '1' ? fail() : tick === '2' && hang());
    const kill = await startMortal('a', CATCH_UP);
    await advanceTo(minute(2.1));
    kill();
    await fleet.start('b', settle(CATCH_UP));
    await advanceTo(minute(3.5));
    expect(ticks()).toBe('1 2 3');
    expect(fleet.log.filter((line) => line.includes('no retry is left'))).toEqual([
      expect.stringMatching(/01:00.000Z failed.*the bank is down/),
      expect.stringMatching(/02:00.000Z failed.*a did not finish its run/),
    ]);
  });

  it('reports a crashed run even if the instance that finds it is cut off while recording that', async () => {
    work = ({ instance }) => instance === 'a' && hang();
    const kill = await startMortal('a', CATCH_UP);
    await advanceTo(minute(1.1));
    kill();
    const { store } = fleet.locks.options;
    const transfer: LockStore['transfer'] = (request) => store.transfer!(request).then(() => hang() as Promise<never>);
    const app = await fleet.start('b', settle(CATCH_UP), { store: fleet.storeWith({ transfer }), shutdownTimeout: 0 });
    const failed = eventsOf(app, 'jobFailed');
    await advanceTo(minute(1.9));
    expect(failed).toMatchObject([{ scheduledAt: minute(1), willRetry: false }]);
  });

  it('runs each period of an interval', async () => {
    await downtime(CATCH_UP, 1.5, 4.5, () => Interval(MINUTE));
    await fleet.start('a', settle(CATCH_UP, Interval(MINUTE)));
    await elapse(1_000);
    expect(ticks()).toBe('1 2 3 4');
    await advanceTo(minute(6.9));
    expect(ticks()).toBe('1 2 3 4 5 6');
  });

  it('follows the time zone of the schedule through a change of the clocks', async () => {
    jest.setSystemTime(Date.UTC(2030, 2, 29, 12));
    const daily = () => settle({ catchUp: '7d' }, Cron('0 9 * * *', { timeZone: 'Europe/Berlin' }));
    const times: string[] = [];
    work = (_, locks) => times.push(new Date(locks.currentTick()!.scheduledAt).toISOString().slice(5, 16));
    await (await fleet.start('old', daily()).then((app) => elapse(1_000, app))).close();
    jest.setSystemTime(Date.UTC(2030, 3, 1, 12));
    await fleet.start('a', daily());
    await elapse(1_000);
    expect(times).toEqual(['03-30T08:00', '03-31T07:00', '04-01T07:00']);
  });

  it.each([
    ['the scheduler is off', everyMinute(), { cronJobs: false }],
    ['the job is disabled', Cron('0 * * * * *', { disabled: true }), undefined],
  ])('runs nothing where %s', async (_, schedule, scheduler) => {
    await downtime(CATCH_UP, 0.5, 2.5);
    await fleet.start('script', settle(CATCH_UP, schedule), scheduler && { scheduler });
    await elapse(10_000);
    expect(runs).toEqual([]);
  });

  it('leaves ticks, a backlog and retries to a server, not to a script', async () => {
    await downtime(CATCH_UP, 0.5, 3.2);
    work = ({ tick }) => (tick === '4' ? fail() : elapse(1_000));
    await fleet.start('script', settle({ ...CATCH_UP, ...RETRIES }), { kind: 'worker' });
    await fleet.start('server', settle({ ...CATCH_UP, ...RETRIES }));
    await advanceTo(minute(5.5));
    expect(ticks()).toBe('1 2 3 4 4#2 5');
    expect(new Set(runs.map(({ instance }) => instance))).toEqual(new Set(['server']));
  });
});

describe('retries', () => {
  it('repeat a failed run after the delay, until it succeeds', async () => {
    work = ({ tick }) => tick === '1' && fail();
    const app = await fleet.start('a', settle(RETRIES));
    const [finished, failed] = [eventsOf(app, 'jobFinished'), eventsOf(app, 'jobFailed')];
    await advanceTo(minute(2.5));
    expect(runs.map(({ tick, at }) => [tick, at - START])).toEqual([
      ['1', 60_000],
      ['1#2', 65_000],
      ['2', 120_000],
    ]);
    const about = { key: 'settle', store: 'default', template: 'settle', scheduledAt: minute(1) };
    expect(failed).toEqual([{ ...about, attempt: 1, error: new Error('the bank is down'), willRetry: true }]);
    expect(finished[0]).toEqual({ ...about, attempt: 2, duration: 0 });
    expect(fleet.log).toEqual([expect.stringMatching(/^Attempt 1 of the job "settle" .* retried: the bank is down/)]);
  });

  it('are counted across instances, and the next tick runs when none is left', async () => {
    work = ({ tick }) => tick.startsWith('1') && fail();
    const first = await fleet.start('a', settle(RETRIES));
    await advanceTo(minute(1) + 1_000);
    await first.close();
    await Promise.all(['b', 'c'].map((name) => fleet.start(name, settle(RETRIES))));
    await advanceTo(minute(2.5));
    expect(ticks()).toBe('1 1#2 1#3 2');
    expect(runs[1]!.at).toBe(minute(1) + 5_000);
  });

  it('repeat the run of a killed process on an instance that was waiting', async () => {
    work = ({ instance }) => instance === 'a' && hang();
    const kill = await startMortal('a', RETRIES);
    await fleet.start('b', settle(RETRIES));
    await advanceTo(minute(1) + 1_000);
    kill();
    await advanceTo(minute(1.9));
    expect(runs).toMatchObject([{ instance: 'a' }, { tick: '1#2', instance: 'b' }]);
  });

  it('repeat it on an instance that starts much later, which runs no missed tick without catchUp', async () => {
    work = ({ instance }) => instance === 'a' && hang();
    const kill = await startMortal('a', RETRIES);
    await advanceTo(minute(1) + 1_000);
    kill();
    await advanceTo(minute(30.2));
    await fleet.start('b', settle(RETRIES));
    await advanceTo(minute(31.5));
    expect(ticks()).toBe('1 1#2 31');
  });

  it('do not repeat a success that arrives after the lock was lost', async () => {
    work = ({ tick }) => tick === '1' && elapse(45_000);
    const link = connection();
    const options = { retries: 2, retryDelay: '20s' };
    await fleet.start('a', settle(options), { store: link.store });
    const failed = eventsOf(await fleet.start('b', settle(options)), 'jobFailed');
    await advanceTo(minute(1) + 1_000);
    link.isUp = false;
    await advanceTo(minute(1) + 47_000);
    link.isUp = true;
    await advanceTo(minute(2.5));
    expect({ ticks: ticks(), failed }).toMatchObject({ ticks: '1 2', failed: [{ attempt: 1, willRetry: true }] });
  });

  it.each(['request', 'reply'])('run each tick once although every other %s of a write is lost', async (lost) => {
    const { store } = fleet.locks.options;
    let writes = 0;
    const transfer: LockStore['transfer'] = async (request) => {
      if (writes++ % 2 === 1) return store.transfer!(request);
      if (lost === 'reply') await store.transfer!(request);
      throw new Error('connection reset');
    };
    for (const name of ['a', 'b']) await fleet.start(name, settle(RETRIES), { store: fleet.storeWith({ transfer }) });
    await advanceTo(minute(3.5));
    expect({ ticks: ticks(), log: fleet.log }).toEqual({ ticks: '1 2 3', log: [] });
  });

  it('do not spend an attempt on a run that a shutdown has kept from starting', async () => {
    const { store } = fleet.locks.options;
    const transfer: LockStore['transfer'] = (request) => elapse(1_000).then(() => store.transfer!(request));
    const first = await fleet.start('a', settle(RETRIES), { store: fleet.storeWith({ transfer }) });
    await advanceTo(minute(1) + 500);
    await first.close();
    await fleet.start('b', settle(RETRIES));
    await elapse(1_000);
    expect(runs).toMatchObject([{ tick: '1', instance: 'b' }]);
  });

  it('make later ticks wait, and run each that was claimed in time', async () => {
    work = ({ tick }) => tick.split('#')[0] === '1' && fail();
    await fleet.start('a', settle({ retries: 3, retryDelay: '3m' }));
    await advanceTo(minute(11.5));
    expect(ticks()).toBe('1 1#2 1#3 1#4 2 3 4 5 6 7 8 9 10 11');
    await elapse(2.1 * MINUTE);
    const stored = await fleet.locks.options.store.list!({ prefix: '<tick>:settle:18', limit: 20 });
    expect(stored).toHaveLength(2);
  });

  it('leave the waiting ticks to the next instance, but not those of a downtime', async () => {
    work = ({ tick }) => tick === '1' && fail();
    const options = { retries: 1, retryDelay: '20m' };
    await downtime(options, 4.5, 6.5);
    await downtime(options, 8.5, 300.5);
    await fleet.start('a', settle(options));
    await advanceTo(minute(301.5));
    expect(ticks()).toBe('1 1#2 2 3 4 7 8 301');
  });

  it('stop with the CronJob of their instance, and go on when it is started', async () => {
    work = fail;
    const app = await fleet.start('a', settle({ retries: 4, retryDelay: '5s' }));
    const cronJob = app.get(SchedulerRegistry).getCronJob('settle');
    await advanceTo(minute(1) + 1_000);
    await cronJob.stop();
    await advanceTo(minute(3.1));
    expect(ticks()).toBe('1');
    cronJob.start();
    await advanceTo(minute(3.9));
    expect(ticks()).toBe('1 1#2 1#3 1#4 1#5');
  });

  it('stop with a deleted interval', async () => {
    work = fail;
    const app = await fleet.start('a', settle(RETRIES, Interval('settle', MINUTE)));
    await advanceTo(minute(1) + 2_000);
    app.get(SchedulerRegistry).deleteInterval('settle');
    await advanceTo(minute(3));
    expect(ticks()).toBe('1');
  });

  it('of a single date go on, although its CronJob has stopped by itself', async () => {
    work = fail;
    await fleet.start('a', settle(RETRIES, Cron(new Date(minute(1)))));
    await advanceTo(minute(2));
    expect(ticks()).toBe('1 1#2 1#3');
  });

  it('wait for as long as a function of the attempt and the error says, until it ends them', async () => {
    work = ({ tick }) => Promise.reject(new Error(tick === '1#3' ? 'declined' : 'timeout'));
    const retryDelay = (attempt: number, error: unknown) => (error as Error).message === 'timeout' && `${attempt * 7}s`;
    const failed = eventsOf(await fleet.start('a', settle({ retries: 9, retryDelay })), 'jobFailed');
    await advanceTo(minute(1.9));
    expect(runs.map(({ at }) => at - minute(1))).toEqual([0, 7_000, 21_000]);
    expect(failed.map(({ willRetry }) => willRetry)).toEqual([true, true, false]);
  });

  it('take the number that a function has computed for milliseconds', async () => {
    work = ({ tick }) => tick === '1' && fail();
    await fleet.start('a', settle({ retries: 1, retryDelay: () => 2_500 }));
    await advanceTo(minute(1.9));
    expect(runs.map(({ at }) => at - minute(1))).toEqual([0, 2_500]);
  });

  it.each([() => undefined, () => 'soon', () => JSON.parse('{')])('outlast a faulty function: %s', async (delay) => {
    work = ({ tick }) => tick === '1' && fail();
    await fleet.start('a', settle({ retries: 1, retryDelay: delay as never }));
    await advanceTo(minute(1.9));
    expect(runs.map(({ at }) => at - minute(1))).toEqual([0, 10_000]);
    expect(fleet.log[0]).toMatch(/on Report.run: the function retryDelay must return a duration or false/);
  });

  it('do not report a tick as late that another instance has run for longer than maxDelay', async () => {
    work = ({ tick }) => tick === '1' && elapse(1.5 * MINUTE);
    await fleet.start('a', settle(RETRIES));
    const skipped = eventsOf(await fleet.start('b', settle(RETRIES), { kind: 'worker' }), 'jobSkipped');
    await advanceTo(minute(2.9));
    expect(skipped).toMatchObject([1, 2].map((at) => ({ scheduledAt: minute(at), reason: 'claimed', holder: 'a' })));
  });

  it('are not made with retries: 0, which leaves the job plain', async () => {
    work = fail;
    await fleet.start('a', settle({ retries: 0 }));
    await advanceTo(minute(1.9));
    expect([ticks(), fleet.locks.held(cursorKey('settle'))]).toEqual(['1', false]);
  });
});

describe('a durable job beside other locks', () => {
  it('may lock its own key', async () => {
    await fleet.start('a', settle(RETRIES, everyMinute(), DistributedLock('settle')));
    await advanceTo(minute(1.9));
    expect({ ticks: ticks(), log: fleet.log }).toEqual({ ticks: '1', log: [] });
  });

  it('waits with @WithoutOverlapping for the lock of a direct call, instead of skipping', async () => {
    await fleet.start('a', settle(CATCH_UP, everyMinute(), WithoutOverlapping()));
    const rival = fleet.locks.contend('settle');
    await advanceTo(minute(1.5));
    expect(runs).toEqual([]);
    rival.release();
    work = (_, locks) => expect(locks.current()?.key).toBe('settle');
    await elapse(5_000);
    expect({ ticks: ticks(), log: fleet.log }).toEqual({ ticks: '1', log: [] });
  });

  it('goes on after maxHold has ended a run that hangs, even on a single instance', async () => {
    work = ({ tick }) => tick === '1' && hang();
    await fleet.start('a', settle(RETRIES, everyMinute(), WithoutOverlapping({ maxHold: '10s' })));
    await advanceTo(minute(2.5));
    expect(ticks()).toBe('1 1#2 2');
  });

  it('is not skipped by the lock of a method that overrides it', async () => {
    class Override extends jobOf(record, OnOneInstance({ key: 'settle', ...CATCH_UP })) {
      @everyMinute()
      @WithoutOverlapping('ledger')
      override run(): Promise<unknown> {
        return super.run();
      }
    }
    await fleet.start('a', [Override]);
    const rival = fleet.locks.contend('ledger');
    await advanceTo(minute(1.5));
    rival.release();
    await elapse(1_000);
    expect(ticks()).toBe('1');
  });
});

describe('a deploy that adds catchUp', () => {
  const SHORT_CLAIMS = { maxDelay: '1s', maxClockSkew: 0 };
  const durable = () => settle({ ...SHORT_CLAIMS, ...CATCH_UP });

  /** Returns the shared store, with delays for the request and the reply of each acquisition. */
  function slowClaims(requestDelay: number, replyDelay: number): LockStore {
    const { store } = fleet.locks.options;
    return fleet.storeWith({
      acquire: async (request) => elapse(replyDelay, await elapse(requestDelay).then(() => store.acquire(request))),
    });
  }

  it.each(['old', 'new'])('runs each tick once if the %s instance claims first', async (first) => {
    for (const name of first === 'old' ? ['old', 'new'] : ['new', 'old'])
      await fleet.start(name, name === 'old' ? settle(SHORT_CLAIMS) : durable());
    await advanceTo(minute(3.5));
    expect(ticks()).toBe('1 2 3');
    expect(runs[0]!.instance).toBe(first);
  });

  it('does not hand a tick to an old instance when the new one that has claimed it shuts down', async () => {
    await fleet.start('new', settle(CATCH_UP), { store: slowClaims(1_000, 0) });
    await fleet.start('old', settle(), { store: slowClaims(10_000, 0) });
    const leaving = await fleet.start('leaving', settle(CATCH_UP), { store: slowClaims(0, 4_000) });
    await advanceTo(minute(1) + 3_000);
    await leaving.close();
    await advanceTo(minute(1.9));
    expect(runs).toMatchObject([{ tick: '1', instance: 'new' }]);
  });

  it('runs a tick that an old instance has claimed without getting the reply', async () => {
    const { store } = fleet.locks.options;
    let requests = 0;
    const acquire: LockStore['acquire'] = async (request) => {
      const reply = await store.acquire(request);
      return requests++ === 0 ? elapse(2_000).then(fail) : reply;
    };
    await fleet.start('old', settle(), { store: fleet.storeWith({ acquire }) });
    await fleet.start('new', settle(CATCH_UP), { store: slowClaims(1_000, 0) });
    await advanceTo(minute(1.9));
    expect(runs).toMatchObject([{ tick: '1', instance: 'old' }]);
  });

  it('does not repeat a tick that an old instance ran while the new one had a backlog', async () => {
    await downtime(CATCH_UP, 0.5, 2.5);
    work = ({ tick }) => tick === '1' && elapse(2 * MINUTE);
    // As in 0.1.0, this instance knows nothing of cursors.
    await fleet.start('old', settle(SHORT_CLAIMS), { store: fleet.storeWith({ isVolatile: true }) });
    await fleet.start('new', durable());
    await advanceTo(minute(4.9));
    expect(runs.map(({ tick, instance }) => `${tick} ${instance}`)).toEqual(['1 new', '3 old', '4 old', '2 new']);
  });

  it('does not repeat the ticks that old instances ran after it was rolled back', async () => {
    await downtime(CATCH_UP, 1.5, 1.6);
    await downtime(SHORT_CLAIMS, 4.5, 5.5);
    await fleet.start('new', durable());
    await elapse(1_000);
    expect(ticks()).toBe('1 2 3 4 5');
  });

  it('does not repeat such a tick if a request of the old instance has failed', async () => {
    await downtime(CATCH_UP, 1.5, 1.6);
    const { store } = fleet.locks.options;
    let writes = 0;
    const transfer: LockStore['transfer'] = (request) => (writes++ === 0 ? fail() : store.transfer!(request));
    await fleet.start('old', settle(SHORT_CLAIMS), { store: fleet.storeWith({ transfer }) });
    await advanceTo(minute(2.5));
    await fleet.start('new', durable());
    await elapse(1_000);
    expect(ticks()).toBe('1 2');
  });

  it('gets past the ticks of old instances even if checking them takes longer than a period', async () => {
    await downtime(CATCH_UP, 0.5, 0.6);
    await fleet.start('old', settle());
    await advanceTo(minute(20.5));
    const { store } = fleet.locks.options;
    const acquire: LockStore['acquire'] = (request) => elapse(5_000).then(() => store.acquire(request));
    const app = await fleet.start('new', settle(CATCH_UP), { store: fleet.storeWith({ acquire }) });
    const skipped = eventsOf(app, 'jobSkipped');
    await advanceTo(minute(25.5));
    expect(skipped.map(({ scheduledAt }) => scheduledAt)).toEqual([21, 22, 23, 24, 25].map(minute));
  });

  it('leaves nothing in the store once the option is gone for good', async () => {
    await downtime({ catchUp: '2m' }, 1.5, 1.6);
    await downtime(SHORT_CLAIMS, 10.5, 11);
    expect(await fleet.locks.options.store.list!({ prefix: '', limit: 10 })).toEqual([]);
  });
});

describe('runJob()', () => {
  const service = async (name = 'a') => (await fleet.start(name, [])).get(LockService);

  it('retries, and returns the result to the caller that has run the tick', async () => {
    work = ({ tick }) => (tick === '0' ? fail() : 'settled');
    const call = (locks: LockService) =>
      locks.runJob('settle', { tick: new Date(START), ...RETRIES }, () => record(locks));
    const results = await Promise.all([await service('a'), await service('b')].map(call));
    expect({ ticks: ticks(), results: results.sort() }).toEqual({ ticks: '0 0#2', results: ['settled', undefined] });
  });

  it('throws the error of the last attempt', async () => {
    work = fail;
    const locks = await service();
    const options = { tick: new Date(START), retries: 1 };
    await expect(locks.runJob('settle', options, () => record(locks))).rejects.toThrow('the bank is down');
    expect(runs.map(({ at }) => at - runs[0]!.at)).toEqual([0, 10_000]);
  });

  it('fails without catchUp if an outage outlasts maxDelay', async () => {
    const locks = await service();
    fleet.locks.unavailable({ retry: true });
    const call = locks.runJob('settle', { tick: new Date(START), ...RETRIES }, () => record(locks));
    await expect(call).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  });

  it('catches up with a CronJob, before and after that has fired', async () => {
    const locks = await service();
    const cronJob: CronJob = CronJob.from({ cronTime: '0 * * * * *', onTick: () => void call() });
    const call = () => locks.runJob('settle', { tick: cronJob, ...CATCH_UP }, () => record(locks));
    await call();
    await advanceTo(minute(2.5));
    await call();
    expect(ticks()).toBe('1 2');
    await advanceTo(minute(4.5));
    cronJob.start();
    await advanceTo(minute(5.5));
    await cronJob.stop();
    expect(ticks()).toBe('1 2 3 4 5');
  });

  it('lets other work run during a backlog, although the store and the job never wait', async () => {
    const locks = await service();
    const tick = CronJob.from({ cronTime: '0 * * * * *', onTick: () => undefined });
    const call = () => locks.runJob('settle', { tick, ...CATCH_UP }, () => record(locks));
    await call();
    await advanceTo(minute(20.5));
    const [runsBeforeOtherWork] = await Promise.all([elapse(0).then(() => runs.length), call()]);
    expect([runsBeforeOtherWork, runs.length]).toEqual([1, 20]);
  });

  it('sends one request for a plain tick that is a Date, which nothing can catch up on', async () => {
    const inspect = jest.fn<LockStore['inspect']>();
    const locks = (await fleet.start('a', [], { store: fleet.storeWith({ inspect }) })).get(LockService);
    await locks.runJob('report', { tick: new Date(START) }, () => elapse(1_000));
    expect(inspect).not.toHaveBeenCalled();
  });

  it.each([CATCH_UP, RETRIES])(
    'keeps two calls behind a run that hangs, and runs all ticks, with %j',
    async (options) => {
      work = ({ tick }) => tick === '1' && advanceTo(minute(30.5));
      const locks = await service();
      let pending = 0;
      const onTick = async () => {
        pending += 1;
        await locks.runJob('settle', { tick, ...options }, () => record(locks));
        pending -= 1;
      };
      const tick: CronJob = CronJob.from({ cronTime: '0 * * * * *', start: true, onTick });
      await advanceTo(minute(30.2));
      expect(pending).toBe(2);
      await advanceTo(minute(30.9));
      await tick.stop();
      expect(runs.map(({ tick }) => Number(tick))).toEqual(Array.from({ length: 30 }, (_, index) => index + 1));
    },
  );

  it('runs each of 100 waiting dates with its own body, and no more calls wait', async () => {
    const locks = await service();
    const dates = Array.from({ length: 103 }, (_, index) => index);
    const call = (index: number) =>
      locks.runJob('settle', { tick: new Date(START + index), ...RETRIES }, () =>
        record(locks).then(() => elapse(10, index)),
      );
    expect(await Promise.all(dates.map(call))).toEqual([0, undefined, undefined, ...dates.slice(3)]);
    expect(runs).toHaveLength(103);
  });

  it.each([{}, RETRIES])('refuses a tick that is more than maxClockSkew ahead, with %j', async (options) => {
    const locks = await service();
    const call = (ahead: number) =>
      locks.runJob('settle', { tick: new Date(Date.now() + ahead), ...options }, () => 'ran');
    await expect(call(MINUTE + 1)).rejects.toThrow('"settle" is 61 s in the future');
    expect([await call(0), await call(MINUTE)]).toEqual(['ran', 'ran']);
  });

  it('runs a job in time behind hundreds whose part of the store is down', async () => {
    const { store } = fleet.locks.options;
    const inspect: LockStore['inspect'] = (key) => (key.includes('down') ? fail() : store.inspect(key));
    const locks = (await fleet.start('a', [], { store: fleet.storeWith({ inspect }) })).get(LockService);
    const call = (key: string) => locks.runJob(key, { tick: new Date(), maxDelay: '2s', ...RETRIES }, () => 'ran');
    const others = Promise.allSettled(Array.from({ length: 300 }, (_, index) => call(`down:${index}`)));
    expect(await call('up')).toBe('ran');
    await others;
  });

  it('refuses catchUp for a Date, which has no schedule', async () => {
    await expect((await service()).runJob('settle', { tick: new Date(), ...CATCH_UP }, fail)).rejects.toThrow(
      'catchUp needs the schedule',
    );
  });
});

describe('currentTick()', () => {
  it('describes the tick of a plain job too, and no direct call', async () => {
    const seen: unknown[] = [];
    const Job = jobOf((locks) => seen.push(locks.currentTick()), everyMinute(), OnOneInstance('report'));
    const app = await fleet.start('a', [Job]);
    await advanceTo(minute(1.5));
    await app.get(Job).run();
    expect(seen).toEqual([{ scheduledAt: minute(1), attempt: 1 }, undefined]);
  });
});

describe('a cursor that cannot be followed', () => {
  it.each([
    ['of a later release', '{"v":2,"state":"succeeded"} z', 'a format that this release does not know'],
    ['from a clock that was far ahead', `{"v":1,"tick":${minute(50)},"attempt":1,"state":"succeeded"} z`, 'clocks'],
  ])('%s is reported at each tick, and left as it is', async (_, label, message) => {
    await plant(label);
    await fleet.start('a', settle(CATCH_UP));
    await advanceTo(minute(1.5));
    expect({ runs, label: fleet.locks.holder(cursorKey('settle')) }).toEqual({ runs: [], label });
    expect(fleet.log).toEqual(Array(2).fill(expect.stringContaining(message)));
  });
});

describe('at start-up', () => {
  const REFUSAL = /catchUp and retries need a store that keeps a job's progress/;

  it.each([CATCH_UP, RETRIES])('a store without transfer() refuses %j', async (options) => {
    const store = fleet.storeWith({ transfer: undefined as never, allowDataLoss: true });
    await expect(fleet.start('a', settle(options), { store })).rejects.toThrow(REFUSAL);
  });

  it('a memory store refuses them in production, but that of a test never does', async () => {
    jest.replaceProperty(process, 'env', { ...process.env, NODE_ENV: 'production' });
    const store = memoryStore({ singleProcess: true });
    await expect(fleet.start('a', settle(CATCH_UP), { store })).rejects.toThrow(REFUSAL);
    expect(await fleet.start('b', settle(CATCH_UP), { store: testLocks().options.store })).toHaveProperty('get');
  });

  it('@Timeout refuses them', async () => {
    await expect(fleet.start('a', settle(RETRIES, Timeout(0)))).rejects.toThrow('@Timeout() does not have');
  });

  it.each([
    [{ catchUp: 3 }, /catchUp is 3/],
    [{ catchUp: 3_600 }, "Write '3600s' for seconds"],
    [{ retries: 3, retryDelay: 60 }, "Write '60s' for seconds"],
    [{ retries: 1, coalesce: true }, 'Set catchUp too'],
    [{ retries: -1 }, /retries is -1/],
    [{ retryDelay: '1m' }, 'Set retries too'],
  ])('%j is refused', (options, message) => {
    expect(() => settle(options)).toThrow(message);
  });
});
