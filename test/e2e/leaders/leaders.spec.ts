import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Global, Inject, Injectable, Module, Scope, type Type } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { EventEmitter, once } from 'node:events';
import {
  LeaderElection,
  LockModule,
  LockService,
  type Lock,
  type LockModuleOptions,
  type OnLeadershipAcquired,
  type OnLeadershipLost,
} from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { fakeLockService, testLocks } from '../../../lib/testing/index.js';
import { failureOf } from '../../support/failure.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { ErrorLog } from '../../support/nest/application.js';
import { elapse, Gate, until } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

const apps: TestingModule[] = [];
const errors: string[] = [];
const logger = { ...silent, error: (line: string) => void errors.push(line) };
afterEach(async () => {
  await Promise.all(apps.splice(0).map((app) => app.close()));
  errors.length = 0;
});

async function instance(locks: { options: LockModuleOptions }, name: string, ...providers: Type[]) {
  const options = { ...locks.options, instance: name, shutdownTimeout: 5_000 };
  const module = Test.createTestingModule({ imports: [LockModule.forRoot(options)], providers });
  const app = await module.setLogger(logger).compile();
  apps.push(app);
  return app.init();
}

@Injectable()
@LeaderElection('feed', { ttl: '300ms' })
class Feed implements OnLeadershipAcquired, OnLeadershipLost {
  terms: Lock[] = [];
  ended = 0;
  fail = false;

  async onLeadershipAcquired(lock: Lock): Promise<void> {
    this.terms.push(lock);
    if (this.fail) throw new Error('no feed');
    // Works for as long as it leads.
    if (!lock.signal.aborted) await once(lock.signal, 'abort');
  }

  onLeadershipLost(): void {
    this.ended += 1;
  }
}

describe('@LeaderElection', () => {
  it('elects one instance, and the next one immediately after a shutdown, with a larger token', async () => {
    const locks = testLocks();
    const a = await instance(locks, 'a', Feed);
    await until(() => a.get(Feed).terms.length === 1);
    const b = await instance(locks, 'b', Feed);
    await elapse(30);
    expect(b.get(Feed).terms).toEqual([]);
    expect((await b.get(LockService).inspect('feed'))?.holder).toBe('a');
    const start = performance.now();
    await a.close();
    await until(() => b.get(Feed).terms.length === 1);
    // One poll of the shutdown.
    expect(performance.now() - start).toBeLessThanOrEqual(20);
    expect(a.get(Feed).ended).toBe(1);
    expect(b.get(Feed).terms[0]!.fencingToken).toBeGreaterThan(a.get(Feed).terms[0]!.fencingToken);
  });

  it("leads for its whole lifetime regardless of the module's defaults; with locking disabled every instance leads", async () => {
    const locks = testLocks();
    const short = { options: { ...locks.options, maxHold: '20ms', renew: false } };
    const a = await instance(short, 'a', Feed);
    await until(() => a.get(Feed).terms.length === 1);
    await elapse(400);
    expect(a.get(Feed).terms[0]!.held).toBe(true);

    const off = { options: { ...locks.options, enabled: false } };
    const started = [await instance(off, 'b', Feed), await instance(off, 'c', Feed)];
    await until(() => started.every((app) => app.get(Feed).terms.length === 1));
  });

  it('an instance that has lost its lock ends its work and campaigns again', async () => {
    const locks = testLocks();
    const app = await instance(locks, 'a', Feed);
    const feed = app.get(Feed);
    const events: string[] = [];
    app.get(LockService).on('leadershipLost', ({ key, lost }) => void events.push(`${key} ${lost}`));
    await until(() => feed.terms.length === 1);
    locks.lose('feed');
    await until(() => feed.terms.length === 2);
    expect(feed.ended).toBe(1);
    expect(feed.terms[0]!.signal.aborted).toBe(true);
    expect(events).toEqual(['feed true']);
  });

  it('a leader that fails steps down, so that another can lead', async () => {
    const locks = testLocks();
    const a = await instance(locks, 'a', Feed);
    await until(() => a.get(Feed).terms.length === 1);
    a.get(Feed).fail = true;
    const b = await instance(locks, 'b', Feed);
    b.get(Feed).fail = true;
    locks.lose('feed');
    await until(() => b.get(Feed).terms.length > 0 && a.get(Feed).terms.length > 1);
    expect(b.get(Feed).ended).toBeGreaterThan(0);
  });

  it('has elected its leader on testLocks() when init() returns', async () => {
    const imports = [LockModule.forRoot(testLocks().options)];
    const app = await Test.createTestingModule({ imports, providers: [Feed] }).compile();
    apps.push(app);
    await app.init();
    expect(app.get(Feed).terms).toHaveLength(1);
  });

  it('providers of one election lead together', async () => {
    @Injectable()
    @LeaderElection('feed', { ttl: '300ms' })
    class Other {
      leads = false;
      onLeadershipAcquired(): void {
        this.leads = true;
      }
    }
    const app = await instance(testLocks(), 'a', Feed, Other);
    await until(() => app.get(Other).leads && app.get(Feed).terms.length === 1);
  });

  it('elects in the named store, which all providers of an election must agree on', async () => {
    const options = () => ({ stores: { default: memoryStore(), jobs: memoryStore() } });
    const work = jest.fn((lock: Lock) => lock.store);
    const inJobs = leader(work, 'feed', { store: 'jobs' });
    await instance({ options: options() }, 'a', inJobs);
    await until(() => work.mock.calls.length === 1);
    expect(work).toHaveReturnedWith('jobs');
    const error = await failureOf(instance({ options: options() }, 'b', inJobs, Feed));
    expect(error.message).toContain('a different ttl or store');
  });

  it('a factory provider takes part', async () => {
    const feed = new Feed();
    const providers = [
      { provide: 'feed', useFactory: () => feed },
      { provide: 'value', useValue: feed },
    ];
    await instance(testLocks(), 'a', ...(providers as unknown as Type[]));
    await until(() => feed.terms.length === 1);
  });

  it('is refused with two LockModules, each of which would elect a leader', async () => {
    const stores = [memoryStore(), memoryStore()];
    const closings = stores.map((store) => jest.spyOn(store, 'close'));
    const imports = stores.map((store) => LockModule.forRoot({ store, independent: true }));
    const app = await Test.createTestingModule({ imports, providers: [Feed] })
      .setLogger(logger)
      .compile();
    expect(await app.init().then(() => 'started', String)).toMatch(
      /@LeaderElection\("feed"\) on Feed: .*2 LockModules.*forRoot\(\{ stores/,
    );
    for (const close of closings) expect(close).toHaveBeenCalled();
  });

  it('an invalid candidate is refused at start-up', async () => {
    const start = (...providers: Type[]) =>
      instance(testLocks(), 'a', ...providers).catch((error: unknown) => String(error));
    @Injectable()
    @LeaderElection('nothing')
    class Nothing {}
    expect(await start(Nothing)).toMatch(/@LeaderElection\("nothing"\) on Nothing: .*neither onLeadershipAcquired/);
    @Injectable({ scope: Scope.TRANSIENT })
    @LeaderElection('transient')
    class Transient extends Feed {}
    expect(await start(Transient)).toMatch(/Only a singleton can lead/);
    @Injectable()
    @LeaderElection('feed', { ttl: '5s' })
    class Differs extends Feed {}
    expect(await start(Feed, Differs)).toMatch(/a different ttl or store/);
  });
});

/** A provider whose work ignores the signal, and only stops when `onLeadershipLost()` is called. */
@Injectable()
@LeaderElection('feed', { ttl: '300ms' })
class Loop {
  terms: Lock[] = [];
  ended = 0;
  work: Promise<void> | undefined;
  private gate = new Gate();

  onLeadershipAcquired(lock: Lock): Promise<void> {
    this.terms.push(lock);
    this.gate = new Gate();
    return (this.work = this.gate.pass());
  }

  onLeadershipLost(): void {
    this.ended += 1;
    this.gate.open();
  }
}

function leader(work: (lock: Lock) => unknown, key = 'feed', options = {}): Type {
  @Injectable()
  @LeaderElection(key, { ttl: '300ms', ...options })
  class Leader {
    onLeadershipAcquired = work;
  }
  return Leader;
}

describe('the end of a term', () => {
  it.each(['loss', 'release'])('notifies a working leader of a %s at once, and it campaigns again', async (cause) => {
    const locks = testLocks();
    const a = (await instance(locks, 'a', Loop)).get(Loop);
    await until(() => a.terms.length === 1);
    const b = await instance(locks, 'b', Loop);

    if (cause === 'loss') locks.lose('feed');
    else void a.terms[0]!.release();

    expect([a.terms[0]!.signal.aborted, a.ended]).toEqual([true, 1]);
    await until(() => b.get(Loop).terms.length === 1);
    await b.close();
    await until(() => a.terms.length === 2);
    expect(a.ended).toBe(1);
  });

  it('pauses after a release from inside the hook, and skips providers whose term has not begun', async () => {
    const work = jest.fn((lock: Lock) => lock.release());
    const app = await instance(testLocks(), 'a', leader(work), Loop);
    await elapse(250);
    expect(work).toHaveBeenCalledTimes(3);
    expect(app.get(Loop)).toMatchObject({ terms: [], ended: 0 });
    expect(errors).toEqual([]);
  });

  it('notifies all providers when one fails, and keeps the key until their work has ended', async () => {
    const gate = new Gate();
    const failing = leader(() => Promise.reject(new Error('no feed')));
    const slow = leader(() => gate.pass());
    const loop = (await instance(testLocks(), 'a', Loop, slow, failing)).get(Loop);
    await elapse(1_000);
    expect([loop.ended, loop.terms[0]!.held]).toEqual([1, true]);
    expect(errors).toEqual([expect.stringContaining('so this instance steps down: no feed')]);
    gate.open();
    await until(() => !loop.terms[0]!.held);
  });

  it.each(['root', 'global'])('lets onModuleDestroy() in a %s module await leaders and take locks', async (where) => {
    @Injectable()
    class Worker extends Loop {
      @Inject(LockService) readonly locks!: LockService;
      campaigns: Promise<unknown>[] = [];
      results: unknown[] = [];

      async onModuleDestroy(): Promise<void> {
        await this.work;
        this.results = [...(await Promise.all(this.campaigns)), await this.locks.withLock('flush', () => 'flushed')];
      }
    }
    @Global()
    @Module({ providers: where === 'global' ? [Worker] : [] })
    class Feature {}
    const imports = [LockModule.forRoot(testLocks().options), Feature];
    const module = Test.createTestingModule({ imports, providers: where === 'root' ? [Worker] : [] });
    const app = await (await module.setLogger(logger).compile()).init();
    const worker = app.get(Worker);
    const lead = ({ signal }: Lock) => once(signal, 'abort').then(() => 'led');
    worker.campaigns = [worker.locks.campaign('x', lead), worker.locks.campaign('x', lead).catch(String)];
    await elapse(10);

    await app.close();

    expect(worker).toMatchObject({ ended: 1, results: ['led', expect.stringContaining('shutting down'), 'flushed'] });
  });

  it.each<[string, number, (lock: Lock) => unknown]>([
    ['an AbortError', 0, ({ signal }) => once(new EventEmitter(), 'price', { signal })],
    ["the signal's reason", 0, ({ signal }) => once(signal, 'abort').then(() => signal.throwIfAborted())],
    ['another error', 1, ({ signal }) => once(signal, 'abort').then(() => Promise.reject(new Error('no flush')))],
    ['an AbortError before the shutdown', 1, () => AbortSignal.abort().throwIfAborted()],
  ])('logs %s %i times', async (_, count, work) => {
    const app = await instance(testLocks(), 'a', leader(work));
    await elapse(10);
    await app.close();
    expect(errors).toHaveLength(count);
  });
});

describe('the start of an application with elections', () => {
  const idle = () => undefined;

  it.each([
    [{ store: 'typo' }, {}, /"feed"\) on Leader: there is no store "typo"/],
    [{}, { guarantee: 'correctness', lazyConnect: true } as const, /guarantee is 'correctness'/],
  ])('fails for %j in a module with %j', async (election, module, message) => {
    const options = { store: memoryStore(), ...module };
    await expect(instance({ options }, 'a', leader(idle, 'feed', election))).rejects.toThrow(message);
  });

  it('closes the store when it fails', async () => {
    const store = memoryStore();
    const close = jest.spyOn(store, 'close');
    await expect(instance({ options: { store } }, 'a', leader(idle, 'feed', { store: 'typo' }))).rejects.toThrow(
      'typo',
    );
    expect(close).toHaveBeenCalled();
  });

  it.each([{ ttl: 'soon' }, { ttl: 0 }, { store: 1 }, { wait: 0 }])('is not reached with %j', (options) => {
    expect(() => leader(idle, 'feed', options)).toThrow('@LeaderElection("feed")');
  });
});

describe('an election beside onApplicationBootstrap()', () => {
  /** Starts an application that has a candidate, and a provider with this hook in the root or another module. */
  async function start(hook: () => Promise<unknown>, where = 'root', candidates = [Feed]) {
    const Hook = class {
      onApplicationBootstrap = hook;
    };
    const feature = { module: class Feature {}, global: where === 'global', providers: where === 'root' ? [] : [Hook] };
    const log = new ErrorLog();
    const app = await Test.createTestingModule({
      imports: [LockModule.forRoot(testLocks().options), feature],
      providers: [...candidates, ...(where === 'root' ? [Hook] : [])],
    })
      .setLogger(log)
      .compile();
    const warnings = () => log.warnings.filter((line) => line.includes('onApplicationBootstrap()'));
    return { app, started: app.init(), warnings };
  }

  it.each(['root', 'imported', 'global'])('begins only after the hook of the %s module', async (where) => {
    const gate = new Gate();
    const { app, started, warnings } = await start(() => gate.pass(), where);
    apps.push(app);
    await elapse(1_000);
    const earlyTerms = app.get(Feed).terms.length;
    gate.open();
    await started;
    await elapse(60_000);
    expect([earlyTerms, app.get(Feed).terms.length, warnings()]).toEqual([0, 1, []]);
  });

  it('never begins if the hook throws, and warns if the process lives on', async () => {
    const { app, started, warnings } = await start(() => elapse(10).then(() => Promise.reject(new Error('no cache'))));
    await expect(started).rejects.toThrow('no cache');
    await elapse(60_000);
    expect([app.get(Feed).terms, warnings()]).toEqual([[], [expect.stringContaining('joins no election')]]);
  });

  it.each([
    ['warns once of', [Feed], [expect.stringContaining('joins no election')]],
    ['without a candidate, ignores', [], []],
  ])('%s a hook that takes over 10 s', async (_, candidates, expected) => {
    const { app, started, warnings } = await start(() => elapse(60_000), 'root', candidates);
    apps.push(app);
    await elapse(9_999);
    expect(warnings()).toEqual([]);
    await started;
    expect(warnings()).toEqual(expected);
  });
});

describe('campaign()', () => {
  it('steps down at a release, while the body still runs', async () => {
    const locks = fakeLockService();
    const losses: boolean[] = [];
    locks.on('leadershipLost', ({ lost }) => void losses.push(lost));
    await locks.campaign('x', async ({ signal }) => {
      await locks.current()!.release();
      expect([signal.aborted, losses]).toEqual([true, [false]]);
    });
    expect(losses).toEqual([false]);
  });

  it('reports a term under its template, which defaults to the key', async () => {
    const locks = fakeLockService();
    const templates: unknown[] = [];
    locks.on('leadershipAcquired', ({ template }) => void templates.push(template));
    await locks.campaign('feed', () => undefined);
    await locks.campaign('feed:7', { template: 'feed:<tenant>' }, () => undefined);
    expect(templates).toEqual(['feed', 'feed:<tenant>']);
  });

  it.each([{ mode: 'shared' }, { permits: 2 }])('refuses %j, which would elect several leaders', async (options) => {
    await expect(fakeLockService().campaign('x', options as never, () => 'led')).rejects.toThrow('there is no option');
  });

  it('starts no term once the shutdown has begun, even with locking disabled', async () => {
    const app = await instance({ options: { enabled: false } }, 'a');
    await app.close();
    await expect(app.get(LockService).campaign('x', () => 'led')).rejects.toMatchObject({ code: 'LOCK_SHUTDOWN' });
  });

  it('aborts the signal when the body ends', async () => {
    expect((await fakeLockService().campaign('x', ({ signal }) => signal)).aborted).toBe(true);
  });

  it("frees the key at the end of its term, whatever the module's minHold", async () => {
    const locks = fakeLockService({ minHold: '1m' });
    await locks.campaign('x', () => undefined);
    expect(await locks.inspect('x')).toBeUndefined();
  });

  it("ignores the module's limits on waiting", async () => {
    const locks = fakeLockService({ maxWaiters: 0, onContended: 'skip' });
    const terms = [1, 2].map((term) => locks.campaign('x', () => elapse(10, term)));
    expect(await Promise.all(terms)).toEqual([1, 2]);
  });

  it('runs the callback while leading and returns its result; a signal cancels the wait', async () => {
    const locks = testLocks();
    const [a, b] = [await instance(locks, 'a'), await instance(locks, 'b')];
    const gate = new Gate();
    const first = a.get(LockService).campaign('x', {}, async () => {
      await gate.pass();
      return 'first';
    });
    await gate.reached;
    const caller = new AbortController();
    const given = b.get(LockService).campaign('x', { signal: caller.signal }, () => 'never');
    await elapse(30);
    caller.abort(new Error('timeout'));
    await expect(given).rejects.toThrow(/timeout/);
    const second = b.get(LockService).campaign('x', {}, () => 'second');
    gate.open();
    expect(await Promise.all([first, second])).toEqual(['first', 'second']);
  });

  it('waits indefinitely, even when wait is explicitly undefined', async () => {
    const locks = fakeLockService({ wait: '10ms' });
    const lock = await locks.acquire('x');
    const leads = locks.campaign('x', { wait: undefined } as never, () => 'leads');
    await elapse(50);
    await lock.release();
    await expect(leads).resolves.toBe('leads');
  });

  it("a shutdown aborts the leader's signal immediately, and refuses candidates", async () => {
    const locks = testLocks();
    const [a, b] = [await instance(locks, 'a'), await instance(locks, 'b')];
    const leading = a.get(LockService).campaign('x', {}, async ({ signal, held }) => {
      if (!signal.aborted) await once(signal, 'abort');
      return held;
    });
    await elapse(10);
    const waiting = b
      .get(LockService)
      .campaign('x', {}, () => 'never')
      .catch((error: unknown) => String(error));
    const start = performance.now();
    await Promise.all([b.close(), a.close()]);
    // One poll of the shutdown.
    expect(performance.now() - start).toBeLessThanOrEqual(20);
    expect(await leading).toBe(true);
    expect(await waiting).toMatch(/shutting down/);
  });
});
