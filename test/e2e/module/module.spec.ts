import { describe, expect, it } from '@jest/globals';
import { Inject, Injectable, Module } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { AsyncResource } from 'node:async_hooks';
import { inspect } from 'node:util';
import {
  DistributedLock,
  LeaderElection,
  LockModule,
  LockOptionsError,
  LockService,
  WithoutOverlapping,
  type LockModuleOptions,
  type LockStore,
} from '../../../lib/index.js';
import { IdempotencyModule } from '../../../lib/idempotency/index.js';
import { LockInspectorModule } from '../../../lib/inspector/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { manualClock, testLocks } from '../../../lib/testing/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { useVirtualTime } from '../../support/virtual-time.js';
import { failureOf } from '../../support/failure.js';

const compile = (...imports: (ReturnType<typeof LockModule.forRoot> | (new () => unknown))[]) =>
  Test.createTestingModule({ imports }).setLogger(silent).compile();

const fail = (): never => {
  throw new Error('it should have failed');
};

/** A store that counts how often it is opened and closed. */
function counting(open: () => Promise<void> = async () => undefined) {
  const count = { opened: 0, closed: 0 };
  const store: LockStore = Object.assign(memoryStore(), {
    open: async () => {
      count.opened += 1;
      await open();
    },
    close: async () => {
      count.closed += 1;
    },
  });
  return { store, count };
}

@Injectable()
class LockConfig {
  createLockOptions(): LockModuleOptions {
    return { store: memoryStore(), instance: 'configured' };
  }
}

@Module({ providers: [LockConfig], exports: [LockConfig] })
class ConfigModule {}

describe('LockModule', () => {
  it.each([
    ['forRoot', LockModule.forRoot(new LockConfig().createLockOptions())],
    ['useFactory', LockModule.forRootAsync({ useFactory: () => new LockConfig().createLockOptions() })],
    [
      'useFactory with injections',
      LockModule.forRootAsync({
        imports: [ConfigModule],
        inject: [LockConfig],
        useFactory: async (config: LockConfig) => config.createLockOptions(),
      }),
    ],
    ['useClass', LockModule.forRootAsync({ useClass: LockConfig })],
    ['useExisting', LockModule.forRootAsync({ imports: [ConfigModule], useExisting: LockConfig })],
  ])('is configured by %s', async (_, module) => {
    const app = await compile(module);
    const locks = app.get(LockService);
    await locks.withLock('k', async () => {
      expect(await locks.inspect('k')).toMatchObject({ key: 'k', store: 'default', holder: 'configured' });
    });
    await app.close();
  });

  it('opens its stores before their users start, and closes them with the application', async () => {
    const [first, second] = [counting(), counting()];
    const app = await compile(LockModule.forRoot({ stores: { default: first.store, jobs: second.store } }));
    expect([first.count, second.count]).toEqual([
      { opened: 1, closed: 0 },
      { opened: 1, closed: 0 },
    ]);
    await app.close();
    expect([first.count, second.count]).toEqual([
      { opened: 1, closed: 1 },
      { opened: 1, closed: 1 },
    ]);
  });

  it('keeps the keys of different stores separate', async () => {
    const app = await compile(LockModule.forRoot({ stores: { default: memoryStore(), jobs: memoryStore() } }));
    const locks = app.get(LockService);
    await locks.withLock('k', () => locks.withLock('k', { store: 'jobs', wait: 0 }, async () => undefined));
    await expect(locks.acquire('k', { store: 'other' })).rejects.toThrow(
      /no store "other"; the module has "default", "jobs"/,
    );
    await app.close();
  });

  it('does not let a reentrant call run under the same key of another store', async () => {
    const app = await compile(LockModule.forRoot({ stores: { default: memoryStore(), jobs: memoryStore() } }));
    const locks = app.get(LockService);
    const rival = await locks.acquire('k', { store: 'jobs' });
    const nested = () => locks.withLock('k', { store: 'jobs', reentrant: true, wait: 0 }, () => 'ran');
    await expect(locks.withLock('k', nested)).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
    await rival.release();
    await app.close();
  });

  it('resumes, lists, inspects and force-releases a key in the named store only', async () => {
    const app = await compile(LockModule.forRoot({ stores: { default: memoryStore(), jobs: memoryStore() } }));
    const locks = app.get(LockService);
    const store = 'jobs';
    const resumed = await locks.resume(await locks.withLock('k', { store }, (lock) => lock.detach()));
    expect([await locks.list(), await locks.list({ store })]).toMatchObject([[], [{ key: 'k', store }]]);
    expect([await locks.inspect('k'), await locks.inspect('k', { store })]).toMatchObject([undefined, { store }]);
    const other = await locks.acquire('k');
    await locks.forceRelease('k', { store });
    expect([resumed.held, await other.release()]).toEqual([false, true]);
    await app.close();
  });

  it('fails at bootstrap when a store cannot be opened, and closes those already open', async () => {
    const good = counting();
    const bad = counting(() => Promise.reject(new Error('no route to host')));
    await expect(
      compile(LockModule.forRoot({ stores: { default: good.store, jobs: bad.store }, startupTimeout: 0 })),
    ).rejects.toThrow('no route to host');
    expect(good.count).toEqual({ opened: 1, closed: 1 });
  });

  it('opens a store on first use with lazyConnect, and retries after a failure', async () => {
    let reachable = false;
    const { store, count } = counting(() =>
      reachable ? Promise.resolve() : Promise.reject(new Error('no route to host')),
    );
    const app = await compile(LockModule.forRoot({ store, lazyConnect: true, wait: '50ms' }));
    const locks = app.get(LockService);
    expect(count.opened).toBe(0);
    await expect(locks.acquire('k')).rejects.toMatchObject({
      code: 'LOCK_UNAVAILABLE',
      detail: expect.stringContaining('no route to host'),
    });
    await expect(locks.inspect('k')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    reachable = true;
    await expect(locks.withLock('k', async () => 'ran')).resolves.toBe('ran');
    await app.close();
  });

  it('ends a wait immediately on an error that is not retryable', async () => {
    const { store } = counting(() => Promise.reject(new LockOptionsError('the driver is missing')));
    const app = await compile(LockModule.forRoot({ store, lazyConnect: true, wait: '20s' }));
    await expect(app.get(LockService).acquire('k')).rejects.toMatchObject({
      code: 'LOCK_UNAVAILABLE',
      detail: expect.stringContaining('the driver is missing'),
    });
    await app.close();
  });

  it.each<[string, () => LockStore, RegExp]>([
    [
      'a Redis that is not there',
      () => redisStore({ url: 'redis://me:s3cret@127.0.0.1:1', connectTimeout: 300 }),
      /127\.0\.0\.1:1/,
    ],
    ['a directory that is not there', () => sqliteStore({ filename: '/nowhere/at/all/locks.db' }), /nowhere/],
  ])('reports at bootstrap what is wrong with %s', async (_, store, message) => {
    const error = await failureOf(compile(LockModule.forRoot({ store: store(), startupTimeout: 0 })));
    expect(error).toMatchObject({ code: 'LOCK_STORE', message: expect.stringMatching(message) });
    expect(inspect(error, { depth: 10, showHidden: true })).not.toContain('s3cret');
  });

  it('refuses invalid options at bootstrap', async () => {
    await expect(compile(LockModule.forRoot({ store: memoryStore(), ttl: 'soon' }))).rejects.toThrow(
      /LockModule: ttl is 'soon'/,
    );
    await expect(compile(LockModule.forRootAsync({ useFactory: () => ({}) }))).rejects.toThrow(
      /neither store nor stores is given/,
    );
  });

  it.each([
    [
      'forRoot(null)',
      () => LockModule.forRoot(null as never),
      /LockModule\.forRoot\(\): the options are null, but must be an object/,
    ],
    ['forRoot()', () => LockModule.forRoot(undefined as never), /the options are undefined/],
    [
      'forRootAsync()',
      () => LockModule.forRootAsync(undefined as never),
      /forRootAsync\(\): the options are undefined/,
    ],
    [
      'forRootAsync({})',
      () => LockModule.forRootAsync({}),
      /forRootAsync\(\): useFactory is undefined, but must be a function/,
    ],
    [
      'forRootAsync({}) of IdempotencyModule',
      () => IdempotencyModule.forRootAsync({}),
      /^IdempotencyModule\.forRootAsync\(\): useFactory is undefined/,
    ],
    [
      'forRootAsync() of IdempotencyModule',
      () => IdempotencyModule.forRootAsync(undefined as never),
      /^IdempotencyModule\.forRootAsync\(\): the options are undefined/,
    ],
    [
      'forRootAsync({}) of LockInspectorModule',
      () => LockInspectorModule.forRootAsync({} as never),
      /^LockInspectorModule\.forRootAsync\(\): useFactory is undefined/,
    ],
    [
      'options instead of a factory',
      () => LockModule.forRootAsync({ useFactory: { store: memoryStore() } as never }),
      /useFactory is an object/,
    ],
  ])('refuses %s', (_, configure, message) => {
    expect(configure).toThrow(LockOptionsError);
    expect(configure).toThrow(message);
  });

  it('needs no store when locking is disabled', async () => {
    @Injectable()
    class Jobs {
      @DistributedLock('job')
      async run() {
        return 'run';
      }

      @DistributedLock('job', { enabled: true })
      async runLocked() {}
    }
    const imports = [LockModule.forRoot({ enabled: false })];
    const app = await Test.createTestingModule({ imports, providers: [Jobs] })
      .setLogger(silent)
      .compile();
    await app.init();
    const [locks, jobs] = [app.get(LockService), app.get(Jobs)];
    expect(await jobs.run()).toBe('run');
    expect(await locks.withLock('k', async (lock) => lock.held)).toBe(true);
    await expect(jobs.runLocked()).rejects.toMatchObject({
      detail: expect.stringContaining('there is no store, because locking is disabled (enabled: false)'),
    });
    await expect(locks.inspect('k')).rejects.toMatchObject({ detail: expect.stringContaining('there is no store') });
    await app.close();
  });

  it.each([{}, { defaultStore: 'main' }, { store: memoryStore() }])(
    'accepts any store name when locking is disabled, with %j',
    async (options) => {
      @Injectable()
      @LeaderElection('feed', { store: 'leaders' })
      class Jobs {
        onLeadershipAcquired(): void {}

        @DistributedLock('job', { store: 'locks' })
        @WithoutOverlapping({ key: 'job', store: 'jobs' })
        async run() {
          return 'run';
        }
      }
      const imports = [LockModule.forRoot({ ...options, enabled: false })];
      const app = await Test.createTestingModule({ imports, providers: [Jobs] })
        .setLogger(silent)
        .compile();
      await app.init();
      const locks = app.get(LockService);
      expect(await app.get(Jobs).run()).toBe('run');
      expect(await locks.withLock('k', { store: 'other' }, ({ store }) => store)).toBe('other');
      // Not on the default store instead.
      await expect(locks.forceRelease('k', { store: 'other' })).rejects.toMatchObject({
        detail: expect.stringContaining('locking is disabled'),
      });
      await app.close();
    },
  );

  it('fails to start if a class uses another copy of the package', async () => {
    const copy = '../../../lib/lock.service.js?copy';
    const { LockService: OtherService } = (await import(copy)) as { LockService: typeof LockService };
    expect(OtherService).not.toBe(LockService);

    @Injectable()
    class Orders {
      constructor(@Inject(OtherService) readonly locks: LockService) {}
    }
    const imports = [LockModule.forRoot({ store: memoryStore() })];
    await expect(
      Test.createTestingModule({ imports, providers: [Orders] })
        .setLogger(silent)
        .compile(),
    ).rejects.toThrow(/can't resolve dependencies of the Orders/);
  });

  it('refuses the memory store in production, unless singleProcess is set', async () => {
    const before = process.env['NODE_ENV'];
    process.env['NODE_ENV'] = 'production';
    try {
      const start = (options: LockModuleOptions) => compile(LockModule.forRoot(options)).then((app) => app.close());
      await expect(start({ store: memoryStore() })).rejects.toThrow(
        /memoryStore: its locks are local to one thread.*singleProcess: true/,
      );
      expect(() => memoryStore({ singleProcess: 'false' as never })).toThrow(/singleProcess is .*true or false/);
      await start({ store: memoryStore({ singleProcess: true }) });
      await start({ store: memoryStore(), enabled: false });
      await start(testLocks().options);
    } finally {
      process.env['NODE_ENV'] = before;
    }
  });

  it('logs the reach of each store at start-up', async () => {
    const lines: string[] = [];
    const logger = { ...silent, log: (line: string) => void lines.push(line) };
    const imports = [LockModule.forRoot({ stores: { default: memoryStore() } })];
    const app = await Test.createTestingModule({ imports }).setLogger(logger).compile();
    await app.close();
    expect(lines.filter((line) => line.startsWith('The store'))).toEqual([
      expect.stringMatching(/^The store "default" is open: memory\. Its locks are visible to this thread only\.$/),
    ]);
  });

  it("refuses at start-up a method whose options conflict with the module's", async () => {
    @Injectable()
    class Jobs {
      @DistributedLock('job', { minHold: '1m' })
      async run(): Promise<void> {}
    }
    const module = Test.createTestingModule({
      imports: [LockModule.forRoot({ store: memoryStore(), maxHold: '30s' })],
      providers: [Jobs],
    });
    const app = (await module.setLogger(silent).compile()).createNestApplication();
    await expect(app.init()).rejects.toThrow(
      "@DistributedLock('job') on Jobs.run: minHold is 60000 ms, but must not be longer than maxHold, which is 30000 ms.",
    );
    await app.close();
  });

  it('closes its stores when a method prevents the application from starting', async () => {
    @Injectable()
    class Jobs {
      @DistributedLock('job', { store: 'nope' })
      async run(): Promise<void> {}
    }
    const { store, count } = counting();
    const module = Test.createTestingModule({ imports: [LockModule.forRoot({ store })], providers: [Jobs] });
    const app = (await module.setLogger(silent).compile()).createNestApplication();
    await expect(app.init()).rejects.toThrow(/Jobs\.run: .*"?'?nope/);
    expect(count).toEqual({ opened: 1, closed: 1 });
  });

  it('closes in real time even if a test clock does not advance', async () => {
    const app = await compile(
      LockModule.forRoot({ store: memoryStore(), clock: manualClock(), shutdownTimeout: '50ms' }),
    );
    const lock = await app.get(LockService).acquire('never given back');
    await app.close();
    expect(lock.held).toBe(false);
  });

  it.each([
    [false, [expect.stringMatching(/^Locking is disabled \(enabled: false\)/)]],
    [true, []],
  ])('warns once at start-up only if locking is off (enabled: %s)', async (enabled, expected) => {
    const warned: string[] = [];
    const logger = { ...silent, warn: (line: string) => void warned.push(line) };
    const imports = [LockModule.forRoot({ store: memoryStore(), enabled })];
    const app = await (await Test.createTestingModule({ imports }).setLogger(logger).compile()).init();
    await app.get(LockService).withLock('k', () => undefined);
    await app.close();
    expect(warned).toEqual(expected);
  });

  it('runs callbacks without a lock when disabled, and throws when the fencing token is read', async () => {
    const { store, count } = counting();
    store.acquire = () => fail();
    const app = await compile(LockModule.forRoot({ store, enabled: false }));
    const locks = app.get(LockService);
    await expect(locks.withLock('k', async (lock) => lock.held)).resolves.toBe(true);
    await expect(locks.withLock('k', async (lock) => lock.fencingToken)).rejects.toThrow(/locking is disabled/);
    await expect(locks.withLock('k', async (lock) => locks.current() === lock)).resolves.toBe(true);
    const [first, second] = [await locks.acquire('k'), await locks.tryAcquire('k')];
    expect([first.held, second?.held]).toEqual([true, true]);
    expect(count.opened).toBe(0);
    await app.close();
  });

  describe('with a connection that never opens', () => {
    useVirtualTime();

    it('does not make a single attempt wait for a slow first connection', async () => {
      const { store } = counting(() => new Promise(() => undefined));
      const app = await compile(LockModule.forRoot({ store, lazyConnect: true }));
      const before = Date.now();
      await expect(app.get(LockService).tryAcquire('k')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
      expect(Date.now() - before).toBeLessThan(4000);
    });
  });

  it('uses the clock that a test shares with its store', async () => {
    const clock = manualClock();
    const app = await compile(LockModule.forRoot({ store: memoryStore({ clock }), clock, ttl: '10s', renew: false }));
    const locks = app.get(LockService);
    const lock = await locks.acquire('k');
    await clock.advance(9_000);
    expect([lock.held, lock.signal.aborted]).toEqual([true, false]);
    await clock.advance(1_000);
    expect([lock.held, lock.signal.aborted, await locks.inspect('k')]).toEqual([false, true, undefined]);
    await app.close();
  });

  it('emits events to listeners, even if they throw', async () => {
    const app = await compile(LockModule.forRoot({ store: memoryStore() }));
    const locks = app.get(LockService);
    const seen: unknown[] = [];
    locks.on('acquired', () => fail());
    locks.on('acquired', (async () => fail()) as () => void);
    locks.on('acquired', ({ key, handedOff }) => seen.push(['acquired', key, handedOff]));
    locks.on('contended', ({ key, holder }) => seen.push(['contended', key, typeof holder]));
    const stop = locks.on('released', ({ key }) => seen.push(['released', key]));
    await locks.withLock('k', () => locks.tryAcquire('other').then((lock) => lock?.release()));
    stop();
    const lock = await locks.acquire('k');
    expect(await locks.tryAcquire('k')).toBeNull();
    await lock.release();
    expect(seen).toEqual([
      ['acquired', 'k', false],
      ['acquired', 'other', false],
      ['released', 'other'],
      ['released', 'k'],
      ['acquired', 'k', false],
      ['contended', 'k', 'string'],
    ]);
    await app.close();
  });

  it("returns a callback's own lock as current, even when it is lost, and never the lock of another key", async () => {
    const clock = manualClock();
    const app = await compile(LockModule.forRoot({ store: memoryStore({ clock }), clock, ttl: '10s' }));
    const locks = app.get(LockService);
    let later: (() => unknown) | undefined;
    await locks.withLock('outer', () =>
      locks.withLock('inner', { renew: false }, async (lock) => {
        later = AsyncResource.bind(() => locks.current());
        await clock.advance(10_000);
        expect(lock.held).toBe(false);
        expect([locks.current()?.key, locks.current('inner')?.held, locks.current('outer')?.held]).toEqual([
          'inner',
          false,
          true,
        ]);
        expect(() => locks.current()?.throwIfLost()).toThrow(/is no longer held/);
        await locks.withLock('innermost', () => expect(locks.current('inner')?.held).toBe(false));
      }),
    );
    expect([locks.current(), later?.()]).toEqual([undefined, undefined]);
    await app.close();
  });

  it('emits events for a hand-off and for renewals', async () => {
    const clock = manualClock();
    const app = await compile(LockModule.forRoot({ store: memoryStore({ clock }), clock, ttl: '9s' }));
    const locks = app.get(LockService);
    const seen: unknown[] = [];
    for (const name of ['released', 'renewalFailed', 'lost'] as const)
      locks.on(name, ({ template }) => seen.push([name, template]));
    locks.on('acquired', ({ template, handedOff }) => seen.push(['acquired', template, handedOff]));
    locks.on('renewed', ({ template, remaining }) => seen.push(['renewed', template, Math.round(remaining / 1_000)]));
    const first = await locks.acquire('k', { template: 'first' });
    const second = locks.acquire('k', { template: 'second' });
    await first.release();
    const lock = await second;
    await clock.advance(3_000);
    await lock.extend('20s');
    await lock.release();
    expect(seen).toEqual([
      ['acquired', 'first', false],
      ['released', 'first'],
      ['acquired', 'second', true],
      ['renewed', 'second', 9],
      ['renewed', 'second', 20],
      ['released', 'second'],
    ]);
    await app.close();
  });
});

describe('an application that starts again in one process', () => {
  it('names the fix if a custom store cannot be opened again', async () => {
    const { store, count } = counting(async () => {
      if (count.opened > 1) throw new Error('the store is closed');
    });
    const imported = LockModule.forRoot({ store });
    await (await (await compile(imported)).init()).close();
    const error = await failureOf(compile(imported));
    expect(error).toBeInstanceOf(LockOptionsError);
    expect(error.message).toMatch(/closed with an earlier application.*forRootAsync\(\{ useFactory/);
  });
});

describe('LockService with bad input', () => {
  it.each<[string, (locks: LockService) => Promise<unknown>, string, RegExp]>([
    ['no key', (locks) => locks.acquire(undefined as never), 'LOCK_KEY', /acquire\(\): the key is undefined/],
    [
      'several keys for one handle',
      (locks) => locks.acquire(['a', 'b'] as never),
      'LOCK_KEY',
      /acquire\(\) takes one key, and was given an array\. To lock several keys together, use withLock\(\[key, …\], callback\)/,
    ],
    [
      'several keys to try',
      (locks) => locks.tryAcquire(['a', 'b'] as never),
      'LOCK_KEY',
      /tryAcquire\(\) takes one key/,
    ],
    ['an empty key', (locks) => locks.tryAcquire(''), 'LOCK_KEY', /tryAcquire\(\): the key is ''/],
    ['half a surrogate pair', (locks) => locks.acquire('a\ud800'), 'LOCK_KEY', /surrogate/],
    [
      'a template as the key of a job',
      (locks) => locks.runJob('report:<tenant>', { tick: new Date() }, () => undefined),
      'LOCK_KEY',
      /runJob\(\).*all calls would share one key/,
    ],
    [
      'a template as the key of an election',
      (locks) => locks.campaign('feed:<tenant>', () => undefined),
      'LOCK_KEY',
      /campaign\(\).*all calls would share one key/,
    ],
    ['no keys', (locks) => locks.withLock([], async () => undefined), 'LOCK_KEY', /list of keys is empty/],
    [
      'a key that is none',
      (locks) => locks.withLock(['a', 5 as never], async () => undefined),
      'LOCK_KEY',
      /the key is 5/,
    ],
    [
      'options after the body',
      (locks) => locks.withLock('k', (() => 1) as never, { wait: 0 } as never),
      'LOCK_OPTIONS',
      /before the callback/,
    ],
    ['no body', (locks) => locks.withLock('k', {}, undefined as never), 'LOCK_OPTIONS', /the callback is undefined/],
    ['a wrong option', (locks) => locks.acquire('k', { wait: -1 }), 'LOCK_OPTIONS', /acquire\(\): wait is -1/],
    [
      'an unknown option',
      (locks) => locks.acquire('k', { reentrant: true } as never),
      'LOCK_OPTIONS',
      /no option "reentrant"/,
    ],
    ['options that are none', (locks) => locks.acquire('k', 5 as never), 'LOCK_OPTIONS', /the options are 5/],
    [
      'a wrong duration',
      (locks) => locks.withLock('k', (lock) => lock.extend('soon')),
      'LOCK_OPTIONS',
      /extend\(\): duration is 'soon'/,
    ],
    [
      'an unknown event',
      async (locks) => locks.on('typo' as never, () => undefined),
      'LOCK_OPTIONS',
      /no event 'typo'.*acquired/,
    ],
    ['a listener that is none', async (locks) => locks.on('lost', 5 as never), 'LOCK_OPTIONS', /the listener is 5/],
    ['an unknown store', (locks) => locks.inspect('k', { store: 'x' }), 'LOCK_OPTIONS', /no store "x"/],
  ])('refuses %s', async (_, call, code, message) => {
    const app = await compile(LockModule.forRoot({ store: memoryStore() }));
    const error = await failureOf(Promise.resolve().then(() => call(app.get(LockService))));
    expect(error).toMatchObject({ code, message: expect.stringMatching(message) });
    await app.close();
  });
});
