import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Inject, Injectable, type Type } from '@nestjs/common';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  DistributedLock,
  isLockError,
  LockModule,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
  type Lock,
} from '../../lib/index.js';
import { memoryStore } from '../../lib/stores/memory/index.js';
import { testLocks } from '../../lib/testing/index.js';
import { silent } from '../support/fakes/silent-logger.js';
import { elapse } from '../support/time.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const apps: TestingModule[] = [];
afterEach(async () => {
  await Promise.all(apps.splice(0).map((app) => app.close()));
});

/** One instance of an application. Those with the same locks contend as processes do. */
async function instance(locks: ReturnType<typeof testLocks>, name: string, ...providers: Type[]) {
  const options = { ...locks.options, instance: name, shutdownTimeout: 5_000 };
  const module = Test.createTestingModule({
    imports: [ScheduleModule.forRoot(), LockModule.forRoot(options)],
    providers,
  });
  const app = await module.setLogger(silent).compile();
  apps.push(app);
  return app.init();
}

@Injectable()
class Reports {
  readonly runs: (Lock | undefined)[] = [];
  work = async (): Promise<unknown> => undefined;

  @Inject(LockService) private readonly locks!: LockService;

  @OnOneInstance()
  async nightly(_day?: string): Promise<string> {
    this.runs.push(this.locks.current());
    await this.work();
    return 'done';
  }

  @WithoutOverlapping('import')
  async import(): Promise<string> {
    this.runs.push(this.locks.current());
    await this.work();
    return 'done';
  }

  @OnOneInstance({ ttl: '1s' })
  @WithoutOverlapping('both')
  async both(): Promise<string> {
    this.runs.push(this.locks.current());
    await this.work();
    return 'done';
  }
}

describe('@OnOneInstance', () => {
  it('runs every call on the first instance that is called, and skips it on the others', async () => {
    const locks = testLocks();
    const [a, b] = [await instance(locks, 'a', Reports), await instance(locks, 'b', Reports)];
    const [first, second] = [a.get(Reports), b.get(Reports)];
    const answers = [await first.nightly(), await second.nightly(), await first.nightly(), await second.nightly()];
    expect(answers).toEqual(['done', undefined, 'done', undefined]);
    expect(first.runs).toHaveLength(2);
    expect(first.runs[0]?.key).toBe('Reports.nightly:owner');
    expect(first.runs[0]?.held).toBe(true);
    expect((await a.get(LockService).inspect('Reports.nightly:owner'))?.holder).toBe('a');
  });

  it('hands the job over when its instance shuts down, after the run and a second of grace', async () => {
    const locks = testLocks();
    const [a, b] = [await instance(locks, 'a', Reports), await instance(locks, 'b', Reports)];
    const [first, second] = [a.get(Reports), b.get(Reports)];
    first.work = () => elapse(200);
    const running = first.nightly();
    await elapse(20);
    const start = performance.now();
    const closed = a.close();
    await elapse(20);
    expect(await first.nightly()).toBeUndefined();
    expect(await running).toBe('done');
    expect(await second.nightly()).toBeUndefined();
    await closed;
    expect(performance.now() - start).toBeGreaterThan(900);
    expect(await second.nightly()).toBe('done');
    expect(second.runs[0]!.fencingToken).toBeGreaterThan(first.runs[0]!.fencingToken);
  });

  it('gives the job to another instance when the lease is lost, and tells the run', async () => {
    const locks = testLocks();
    const [a, b] = [await instance(locks, 'a', Reports), await instance(locks, 'b', Reports)];
    const [first, second] = [a.get(Reports), b.get(Reports)];
    await first.nightly();
    locks.lose('Reports.nightly:owner');
    expect(await second.nightly()).toBe('done');
    expect(await first.nightly()).toBeUndefined();
    expect(first.runs[0]?.signal.aborted).toBe(true);
  });

  it('has its lost lease as the current lock until the run has ended', async () => {
    const locks = testLocks();
    const app = await instance(locks, 'a', Reports);
    let current: Lock | undefined;
    app.get(Reports).work = async () => {
      locks.lose('Reports.nightly:owner');
      current = app.get(LockService).current();
    };
    await app.get(Reports).nightly();
    expect(() => current!.throwIfLost()).toThrow(/not held any more/);
  });

  it('frees an idle job at once when its instance shuts down during a long run of another', async () => {
    @Injectable()
    class Jobs {
      run: Promise<void> = Promise.resolve();
      @OnOneInstance('idle')
      async idle(): Promise<string> {
        return 'done';
      }
      @OnOneInstance('long')
      async long(): Promise<void> {
        await this.run;
      }
    }
    const locks = testLocks();
    const [a, b] = [await instance(locks, 'a', Jobs), await instance(locks, 'b', Jobs)];
    let end!: () => void;
    a.get(Jobs).run = new Promise((resolve) => (end = resolve));
    await a.get(Jobs).idle();
    const long = a.get(Jobs).long();
    const closed = a.close();
    let answer: string | undefined;
    while (answer === undefined) {
      await elapse(20);
      answer = await b.get(Jobs).idle();
    }
    expect(await b.get(LockService).inspect('long:owner')).toMatchObject({ holder: 'a' });
    end();
    await Promise.all([long, closed]);
  });

  it('fails, and does not run, when the store is unavailable', async () => {
    const locks = testLocks();
    const reports = (await instance(locks, 'a', Reports)).get(Reports);
    locks.unavailable();
    const error = await reports.nightly().catch((reason: unknown) => reason);
    expect(isLockError(error, 'LOCK_UNAVAILABLE')).toBe(true);
    expect(reports.runs).toEqual([]);
    locks.available();
    expect(await reports.nightly()).toBe('done');
  });

  it('has a lease in each store', async () => {
    const tasks = ['one', 'two'].map((store) => {
      @Injectable()
      class Task {
        @OnOneInstance({ key: 'shared', store })
        async run() {
          return store;
        }
      }
      return Task;
    });
    const stores = { default: memoryStore(), one: memoryStore(), two: memoryStore() };
    const [a, b] = [0, 1].map(() => ({ options: { stores } }) as unknown as ReturnType<typeof testLocks>);
    const [first, second] = [await instance(a!, 'a', ...tasks), await instance(b!, 'b', ...tasks)];
    const run = (app: TestingModule, task: Type) => (app.get(task) as { run(): Promise<unknown> }).run();
    expect([await run(first, tasks[0]!), await run(second, tasks[1]!)]).toEqual(['one', 'two']);
    expect([await run(first, tasks[1]!), await run(second, tasks[0]!)]).toEqual([undefined, undefined]);
  });

  it('lets the error of a run out, and keeps the job', async () => {
    const locks = testLocks();
    const [a, b] = [await instance(locks, 'a', Reports), await instance(locks, 'b', Reports)];
    a.get(Reports).work = () => Promise.reject(new Error('no paper'));
    await expect(a.get(Reports).nightly()).rejects.toThrow('no paper');
    expect(await b.get(Reports).nightly()).toBeUndefined();
  });
});

describe('@WithoutOverlapping', () => {
  it('skips a call during a run, on every instance, and runs the next', async () => {
    const locks = testLocks();
    const [a, b] = [await instance(locks, 'a', Reports), await instance(locks, 'b', Reports)];
    const [first, second] = [a.get(Reports), b.get(Reports)];
    first.work = () => elapse(50);
    const running = first.import();
    await elapse(10);
    expect([await first.import(), await second.import()]).toEqual([undefined, undefined]);
    expect(await running).toBe('done');
    expect(await second.import()).toBe('done');
    expect(second.runs[0]?.key).toBe('import');
  });

  it('on one instance as well: both decorators share the key, and the run knows both losses', async () => {
    const locks = testLocks();
    const [a, b] = [await instance(locks, 'a', Reports), await instance(locks, 'b', Reports)];
    const [first, second] = [a.get(Reports), b.get(Reports)];
    first.work = () => elapse(60);
    const running = first.both();
    await elapse(10);
    expect([await first.both(), await second.both()]).toEqual([undefined, undefined]);
    const found = await a.get(LockService).list();
    expect(found.map(({ key }) => key).sort()).toEqual(['both', 'both:owner']);
    // Set on one of the two.
    expect(Math.max(...found.map(({ remaining }) => remaining!))).toBeLessThanOrEqual(1_000);
    const { signal } = first.runs[0]!;
    locks.lose('both:owner');
    await running;
    expect(signal.aborted).toBe(true);
  });
});

describe('scheduled jobs', () => {
  @Injectable()
  class Below {
    runs = 0;
    @Interval(50)
    @OnOneInstance('tick')
    async tick(): Promise<void> {
      this.runs += 1;
    }
  }

  @Injectable()
  class Above {
    runs = 0;
    @OnOneInstance('tick')
    @Interval(50)
    async tick(): Promise<void> {
      this.runs += 1;
    }
  }

  it.each([Below, Above])('run on one instance, whichever side the decorator is on', async (Job) => {
    const locks = testLocks();
    const started = [await instance(locks, 'a', Job), await instance(locks, 'b', Job)];
    await elapse(400);
    const runs = started.map((app) => app.get<Below>(Job).runs).sort((one, other) => one - other);
    expect(runs[0]).toBe(0);
    expect(runs[1]).toBeGreaterThan(1);
  });

  it('a plain lock on a scheduled method is a trap that is named at start', async () => {
    @Injectable()
    class Trap {
      @Cron('0 3 * * *')
      @DistributedLock('nightly')
      async run(): Promise<void> {}

      @Cron('0 3 * * *')
      @DistributedLock('minute', { wait: 0, minHold: '30s', onContended: 'skip' })
      async right(): Promise<void> {}
    }
    const logger = { ...silent, warn: jest.fn() };
    const store = memoryStore();
    Object.assign(store, { guarantees: { ...store.guarantees, reach: 'network' } });
    const module = Test.createTestingModule({ imports: [LockModule.forRoot({ store })], providers: [Trap] });
    const app = await module.setLogger(logger).compile();
    apps.push(app);
    await app.init();
    const lines = logger.warn.mock.calls.map(([line]) => String(line)).filter((line) => line.includes('scheduled'));
    expect(lines).toHaveLength(1);
    expect(lines[0]).toMatch(/'nightly'.* on Trap\.run is scheduled: each instance waits .* use @OnOneInstance\(\)/);
  });
});

describe('the keys of jobs', () => {
  const start = (...providers: Type[]) =>
    instance(testLocks(), 'a', ...providers).catch((error: unknown) => String(error));

  it('two jobs share one only if both name it', async () => {
    abstract class Base {
      @OnOneInstance()
      async run(): Promise<void> {}
    }
    @Injectable()
    class One extends Base {}
    @Injectable()
    class Two extends Base {}
    expect(await start(One, Two)).toMatch(/One\.run and Two\.run both use the lock key "Base\.run".*key of its own/);
    expect(await start(One)).toHaveProperty('get');

    const [mail, billing] = [0, 0].map(() => {
      @Injectable()
      class Tasks {
        @WithoutOverlapping()
        async run(): Promise<void> {}
      }
      return Tasks;
    });
    expect(await start(mail!, billing!)).toMatch(/Tasks\.run and Tasks\.run both use the lock key "Tasks\.run"/);

    @Injectable()
    class Left {
      @OnOneInstance('shared')
      async run(): Promise<void> {}
    }
    @Injectable()
    class Right {
      @OnOneInstance({ key: 'shared' })
      async run(): Promise<void> {}
    }
    @Injectable()
    class Lease {
      @WithoutOverlapping('shared:owner')
      async run(): Promise<void> {}
    }
    expect(await start(Left, Right)).toHaveProperty('get');
    expect(await start(Left, Lease)).toMatch(/both use the lock key "shared:owner"/);
  });

  it.each([
    [() => OnOneInstance(''), /the key is ''/],
    [() => OnOneInstance({ ttl: 'soon' } as never), /ttl is 'soon'/],
    [() => OnOneInstance as never, /without parentheses. Write @OnOneInstance\(\)/],
    [() => DistributedLock as never, /without parentheses. Write @DistributedLock\('order:<orderId>'\)/],
    [() => WithoutOverlapping('sync:<tenant>'), /a job's key is no template.*@DistributedLock\("sync:<tenant>"/],
    [() => WithoutOverlapping({ keys: 'x' } as never), /there is no option "keys".*Did you mean "key"/],
  ])('wrong options are refused when the class is defined: %s', (decorator, message) => {
    expect(() => {
      class Wrong {
        @decorator()
        async run(): Promise<void> {}
      }
      return Wrong;
    }).toThrow(message);
  });
});
