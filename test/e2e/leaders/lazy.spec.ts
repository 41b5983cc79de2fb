// Results of hooks that start only when they are consumed, and providers that Nest creates late.
import { describe, expect, it } from '@jest/globals';
import {
  Controller,
  Inject,
  Injectable,
  Module,
  Scope,
  UseGuards,
  type ModuleMetadata,
  type Provider,
  type Type,
} from '@nestjs/common';
import { LazyModuleLoader, NestFactory, REQUEST } from '@nestjs/core';
import { Test, type TestingModule } from '@nestjs/testing';
import { defer, finalize, interval, NEVER, Observable, tap, throwError } from 'rxjs';
import { LeaderElection, LockService, type Lock } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { ErrorLog, keysOf, lockModule } from '../../support/nest/application.js';
import { elapse, Gate } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const cleanUps = useCleanUps();

function moduleOf(metadata: ModuleMetadata): Type {
  @Module(metadata)
  class Feature {}
  return Feature;
}

async function compile({ imports = [], ...metadata }: ModuleMetadata = {}, store = memoryStore()) {
  const log = new ErrorLog();
  const app = await Test.createTestingModule({ imports: [lockModule({ store, ttl: '3s' }), ...imports], ...metadata })
    .setLogger(log)
    .compile();
  cleanUps.push(() => app.close().catch(() => undefined));
  return Object.assign(app, { log });
}

const start = async (...args: Parameters<typeof compile>) => (await compile(...args)).init();
const load = (app: Pick<TestingModule, 'get'>, module: Type) => app.get(LazyModuleLoader).load(() => module);

type Hook = (lock: Lock) => unknown;

function leader(acquired?: Hook, lost?: Hook): Type {
  @LeaderElection('feed')
  class Leader {
    onLeadershipAcquired = acquired;
    onLeadershipLost = lost;
  }
  return Leader;
}

@Injectable()
@LeaderElection('feed')
class Feed {
  readonly calls: string[] = [];

  onLeadershipAcquired(): void {
    this.calls.push('acquired');
  }

  onLeadershipLost(): void {
    this.calls.push('lost');
  }
}

describe("the result of a leader's hook", () => {
  const RESULTS = Object.entries<(work: () => unknown) => unknown>({
    'an Observable': (work) => defer(async () => work()),
    'a promise of an Observable': async (work) => defer(async () => work()),
    async *'an async generator'(work) {
      yield;
      await work();
    },
    *'a generator'(work) {
      yield;
      yield work();
    },
    'a lazy query': (work) => ({ then: (resolve: (value: unknown) => void) => resolve(work()) }),
  });

  it.each(RESULTS)('runs under the lock if it is %s, and its end does not end the term', async (_, resultOf) => {
    const keys: unknown[] = [];
    const app = await compile({ providers: [leader(() => resultOf(() => keys.push(locks.current()?.key)))] });
    const locks: LockService = app.get(LockService);
    await app.init();
    await elapse(10_000);
    expect([keys, await keysOf(app).free('feed'), app.log.errors]).toEqual([['feed'], false, []]);
  });

  it.each(RESULTS)('makes the leader step down if it is %s that fails', async (_, resultOf) => {
    const app = await start({ providers: [leader(() => resultOf(() => Promise.reject(new Error('no feed'))))] });
    await elapse(100);
    expect(await keysOf(app).free('feed')).toBe(true);
    expect(app.log.errors).toEqual([
      expect.stringMatching(/Acquired\(\) failed, so this instance steps down: .*no feed/),
    ]);
  });

  it.each(RESULTS)('of onLeadershipLost() precedes the next leader if it is %s', async (_, resultOf) => {
    const store = memoryStore();
    const steps: string[] = [];
    const gate = new Gate();
    const cleanUp = () => gate.pass().then(() => steps.push('cleaned up'));
    const first = await start({ providers: [leader(undefined, () => resultOf(cleanUp))] }, store);
    await start({ providers: [leader(() => steps.push('next'))] }, store);
    const closing = first.close();
    await elapse(500);
    gate.open();
    await closing;
    await elapse(100);
    expect(steps).toEqual(['cleaned up', 'next']);
  });

  it('is unsubscribed from at the end of each term, and subscribed to again in the next', async () => {
    const steps: string[] = [];
    const feed = (lock: Lock) =>
      interval(400).pipe(
        tap((count) => (count === 0 ? steps.push('value') : void lock.release())),
        finalize(() => steps.push('unsubscribed')),
      );
    const app = await start({ providers: [leader(feed)] });
    await elapse(2_400);
    await app.close();
    expect([steps, app.log.errors]).toEqual([['value', 'unsubscribed', 'value', 'unsubscribed'], []]);
  });

  it('is ended at its next yield after the term, and keeps the key until then', async () => {
    const store = memoryStore();
    const steps: string[] = [];
    const gate = new Gate();
    async function* feed() {
      try {
        for (;;) yield steps.push(await gate.pass().then(() => 'step'));
      } finally {
        steps.push('finally');
      }
    }
    const first = await start({ providers: [leader(feed)] }, store);
    await start({ providers: [leader(() => steps.push('next'))] }, store);
    const closing = first.close();
    await elapse(500);
    gate.open();
    await closing;
    await elapse(100);
    expect(steps).toEqual(['step', 'finally', 'next']);
  });

  it.each(RESULTS.slice(0, 4))('is not started after its term if it is %s', async (_, resultOf) => {
    let runs = 0;
    const late = (lock: Lock) => lock.release().then(() => resultOf(() => (runs += 1)));
    const app = await start({ providers: [leader(late)] });
    await elapse(500);
    expect([runs, app.log.errors]).toEqual([0, []]);
  });

  it.each<[string, Hook | undefined, Hook | undefined]>([
    ['its teardown', () => new Observable(() => () => JSON.parse('{')), undefined],
    ['the Observable of onLeadershipLost()', () => NEVER, () => throwError(() => new Error('not closed'))],
  ])('logs an error of %s', async (_, acquired, lost) => {
    const app = await start({ providers: [leader(acquired, lost)] });
    await app.close();
    expect(app.log.errors).toEqual([expect.stringMatching(/Leader\.onLeadership\w+\(\) failed: /)]);
  });
});

const SINGLETONS: [string, () => Provider, Type | string][] = [
  ['a class', () => Feed, Feed],
  ['a factory', () => ({ provide: 'feed', useFactory: () => elapse(10).then(() => new Feed()) }), 'feed'],
  ['a value', () => ({ provide: 'feed', useValue: new Feed() }), 'feed'],
];

@Injectable()
class Dependent extends Feed {
  @Inject(REQUEST) readonly request: unknown;
}

const NO_SINGLETONS: [string, Provider[]][] = [
  ['a request-scoped class', [{ provide: 'feed', useClass: Feed, scope: Scope.REQUEST }]],
  ['a transient class', [{ provide: 'feed', useClass: Feed, scope: Scope.TRANSIENT }]],
  ['a class that depends on the request', [Dependent]],
  ['a request-scoped factory', [{ provide: Feed, useFactory: () => new Feed(), scope: Scope.REQUEST }]],
  ['a factory that depends on the request', [{ provide: Feed, useFactory: () => new Feed(), inject: [REQUEST] }]],
  ['a transient factory', [{ provide: Feed, useFactory: () => new Feed(), scope: Scope.TRANSIENT }]],
  [
    'a transient factory with another token',
    [
      { provide: 'feed', useFactory: () => new Feed(), scope: Scope.TRANSIENT },
      { provide: 'consumer', useFactory: () => ({}), inject: ['feed'] },
    ],
  ],
];

describe('a leader that is no singleton', () => {
  it.each(NO_SINGLETONS)('is refused at start-up if it is %s', async (_, providers) => {
    await expect(start({ providers }).then(() => 'started')).rejects.toThrow('Only a singleton can lead');
  });

  it.each(NO_SINGLETONS)('is refused by each load of its module if it is %s', async (_, providers) => {
    const app = await start();
    const module = moduleOf({ providers });
    await expect(load(app, module)).rejects.toThrow('Only a singleton can lead');
    await expect(load(app, module)).rejects.toThrow('Only a singleton can lead');
  });

  it('is refused if it is only a guard', async () => {
    class Guard extends Feed {
      canActivate = () => true;
    }
    @Controller()
    @UseGuards(Guard)
    class Routes {}
    await expect(start({ controllers: [Routes] }).then(() => 'started')).rejects.toThrow(/on Guard: .* not a provider/);
  });

  it.each([{}, null])('is not assumed of a factory that returns %j for the class', async (value) => {
    const app = await start({ providers: [{ provide: Feed, useFactory: () => value }] });
    expect(await keysOf(app).free('feed')).toBe(true);
  });
});

describe('a leader in a lazy module', () => {
  describe.each(SINGLETONS)('that is %s', (_, provider, token) => {
    it.each(['before init()', 'onModuleInit', 'onApplicationBootstrap', 'after init()'])(
      'leads until the shutdown if it is loaded: %s',
      async (when) => {
        const module = moduleOf({ imports: [moduleOf({ providers: [provider()] })] });
        let feed!: Feed;
        const loadFeed = async () => void (feed = (await load(app, module)).get(token, { strict: false }));
        const app = await compile({ providers: [{ provide: 'loader', useValue: { [when]: loadFeed } }] });
        const starting = (async () => {
          if (when === 'before init()') await loadFeed();
          await app.init();
          if (when === 'after init()') await loadFeed();
          return [...feed.calls];
        })();
        await elapse(100);
        expect(await starting).toEqual(['acquired']);
        await loadFeed();
        expect(await keysOf(app).waiting('feed')).toBe(0);
        await app.close();
        expect(feed.calls).toEqual(['acquired', 'lost']);
      },
    );
  });

  it('does not lead before the bootstrap hooks have returned', async () => {
    const app = await compile();
    const feed = (await load(app, moduleOf({ providers: [Feed] }))).get(Feed);
    await elapse(100);
    expect(feed.calls).toEqual([]);
  });

  it('leads once it has been created, if its load outlasts the start-up and another load', async () => {
    const gate = new Gate();
    const slow = { provide: 'connection', useFactory: () => gate.pass().then(() => 'open') };
    class SlowFeed extends Feed {
      @Inject('connection') readonly connection!: string;
    }
    const app = await compile();
    const loading = load(app, moduleOf({ providers: [slow, SlowFeed] }));
    await elapse(10);
    await app.init();
    await load(app, moduleOf({}));
    expect(await keysOf(app).free('feed')).toBe(true);
    gate.open();
    expect([(await loading).get(SlowFeed).calls, app.log.errors]).toEqual([['acquired'], []]);
  });

  it('leads once if its module is loaded several times at once, beside a load that fails', async () => {
    const app = await start();
    const module = moduleOf({ providers: [Feed] });
    const failing = moduleOf({
      providers: [{ provide: 'db', useFactory: () => elapse(10).then(() => JSON.parse('{')) }],
    });
    const loads = Promise.allSettled([load(app, module), load(app, module), load(app, failing)]);
    await elapse(100);
    expect((await loads).map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'rejected']);
    expect([app.get(Feed).calls, await keysOf(app).waiting('feed')]).toEqual([['acquired'], 0]);
  });

  it('is not in the call chain of the code that loads it', async () => {
    const app = await start();
    const locks = app.get(LockService);
    const held: unknown[] = [];
    await locks.withLock('order', () =>
      load(app, moduleOf({ providers: [leader(() => held.push(locks.current('order')))] })),
    );
    expect(held).toEqual([undefined]);
  });

  it('does not lead after the shutdown', async () => {
    const app = await start();
    await app.close();
    const feed = (await load(app, moduleOf({ providers: [Feed] }))).get(Feed);
    await elapse(100);
    expect([feed.calls, app.log.errors]).toEqual([[], []]);
  });

  it('may be a leader of the start-up, which the module imports or gives another token', async () => {
    const feeds = moduleOf({ providers: [Feed], exports: [Feed] });
    const app = await start({ imports: [feeds] });
    await load(app, moduleOf({ imports: [feeds], providers: [{ provide: 'alias', useExisting: Feed }] }));
    expect([app.get(Feed).calls, await keysOf(app).waiting('feed')]).toEqual([['acquired'], 0]);
  });

  it('is refused in an election that has begun, and no other leader of its module starts', async () => {
    @LeaderElection('other')
    class Other extends Feed {}
    const app = await start({ providers: [Feed] });
    await expect(load(app, moduleOf({ providers: [Other, leader(Date)] }))).rejects.toThrow(
      /on Leader: .* already takes part in this election/,
    );
    await load(app, moduleOf({}));
    expect(await keysOf(app).free('other')).toBe(true);
  });

  it('is refused if LockModule is lazy too, which may be without a leader', async () => {
    const app = await NestFactory.createApplicationContext(moduleOf({}), { logger: false });
    cleanUps.push(() => app.close());
    await expect(load(app, moduleOf({ imports: [lockModule()], providers: [Feed] }))).rejects.toThrow(
      /on Feed: LockModule is loaded lazily/,
    );
    const locks = (await load(app, moduleOf({ imports: [lockModule()] }))).get(LockService, { strict: false });
    expect(await locks.withLock('order', () => 'ran')).toBe('ran');
    await expect(load(app, moduleOf({ providers: [Feed] }))).rejects.toThrow(/on Feed: LockModule is loaded lazily/);
  });
});
