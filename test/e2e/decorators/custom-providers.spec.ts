// Nest injects no properties into an object from `useFactory` or `useValue`.
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Global, Inject, Module, Scope, type ModuleMetadata, type Provider } from '@nestjs/common';
import { LazyModuleLoader } from '@nestjs/core';
import { Test, type TestingModule } from '@nestjs/testing';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LeaderElection, LockModule, WithoutOverlapping } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

const apps: TestingModule[] = [];
afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())));

/** Compiles an application without initializing it, as most unit tests do. */
async function compile(providers: Provider[], imports: ModuleMetadata['imports'] = []) {
  const [store, records] = [memoryStore(), memoryRecords()];
  const spies = [jest.spyOn(store, 'acquire'), jest.spyOn(records, 'acquire')];
  const app = await Test.createTestingModule({
    imports: [...imports, LockModule.forRoot({ store }), IdempotencyModule.forRoot({ records })],
    providers,
  })
    .setLogger(silent)
    .compile();
  apps.push(app);
  return { app, requests: () => spies.reduce((sum, spy) => sum + spy.mock.calls.length, 0) };
}

class UnknownStore {
  @DistributedLock('key', { store: 'typo' })
  async run(): Promise<void> {}
}

@LeaderElection('feed')
class WithoutHooks {}

describe.each<[string, MethodDecorator]>([
  ['@DistributedLock', DistributedLock('key') as MethodDecorator],
  ['@WithoutOverlapping', WithoutOverlapping('job')],
  ['@Idempotent', Idempotent('key')],
])('%s', (_, decorator) => {
  class Orders {
    @decorator
    async run(): Promise<string> {
      return 'ran';
    }
  }
  const factory = { provide: Orders, useFactory: () => new Orders() };

  it.each([
    ['a factory', factory],
    ['an async factory', { provide: 'orders', useFactory: () => elapse(100).then(() => new Orders()) }],
    ['a factory of a subclass', { provide: 'orders', useFactory: () => new (class extends Orders {})() }],
    ['a value', { provide: 'orders', useValue: new Orders() }],
    ['a request-scoped factory', { ...factory, scope: Scope.REQUEST }],
    ['a transient factory', { ...factory, scope: Scope.TRANSIENT }],
  ])('works in an object from %s', async (_kind, provider) => {
    const { app, requests } = await compile([provider]);
    expect(await (await app.resolve<Orders>(provider.provide)).run()).toBe('ran');
    expect(requests()).toBe(1);
  });

  it.each(['onModuleInit', 'onApplicationShutdown'])('works in %s()', async (hook) => {
    @Global()
    @Module({ providers: [factory] })
    class OrdersModule {
      constructor(@Inject(Orders) private readonly orders: Orders) {}
      [hook](): Promise<string> {
        return this.orders.run();
      }
    }
    const { app, requests } = await compile([], [OrdersModule]);
    await app.init();
    await apps.pop()?.close();
    expect(requests()).toBe(1);
  });

  it('works in a lazily loaded module', async () => {
    @Module({ providers: [factory] })
    class OrdersModule {}
    const app = await (await compile([])).app.init();
    const loaded = await app.get(LazyModuleLoader).load(() => OrdersModule);
    expect(await loaded.get(Orders).run()).toBe('ran');
  });

  it('uses the application that provides the object', async () => {
    const all = [await compile([factory]), await compile([factory]), await compile([factory])];
    await all[1]?.app.get(Orders).run();
    expect(all.map(({ requests }) => requests())).toEqual([0, 1, 0]);
  });

  it('moves a value to the next application when its own has closed', async () => {
    const value = { provide: Orders, useValue: new Orders() };
    await (await compile([value])).app.close();
    await expect(value.useValue.run()).rejects.toMatchObject({ name: 'LockShutdownError' });
    await compile([value]);
    expect(await value.useValue.run()).toBe('ran');
  });

  it('does not move a value to an earlier application that has failed', async () => {
    const value = { provide: Orders, useValue: new Orders() };
    const failing = { provide: 'database', useFactory: () => Promise.reject(new Error('no database')) };
    await expect(compile([value, failing]).then(() => 'compiled')).rejects.toThrow('no database');
    await (await compile([value])).app.close();
    const { requests } = await compile([value]);
    await value.useValue.run();
    expect(requests()).toBe(1);
  });

  it.each([
    ['a lock', UnknownStore],
    ['an election', WithoutHooks],
  ])('ignores an application whose start-up has refused %s', async (_kind, refused) => {
    const scoped = { ...factory, scope: Scope.REQUEST };
    const { app: failed } = await compile([scoped, refused]);
    apps.pop();
    await expect(failed.init().then(() => 'started')).rejects.toMatchObject({ code: 'LOCK_OPTIONS' });
    const { app } = await compile([scoped]);
    expect(await (await app.resolve(Orders)).run()).toBe('ran');
  });

  it('names the fix for an object that is not provided', async () => {
    await compile([factory]);
    await expect(new Orders().run()).rejects.toThrow(/by injection.*withTestLocks/);
  });

  it('names the fix if two applications could have created a request-scoped object', async () => {
    const scoped = { ...factory, scope: Scope.REQUEST };
    await compile([scoped]);
    const { app } = await compile([scoped]);
    await expect((await app.resolve(Orders)).run()).rejects.toThrow(/could belong to several.*useClass/);
  });

  it('names the fix if the application configures the module twice', async () => {
    const others = [
      LockModule.forRoot({ store: memoryStore(), isGlobal: false }),
      IdempotencyModule.forRoot({ records: memoryRecords(), isGlobal: false }),
    ];
    const { app } = await compile([factory], others);
    await expect(app.get(Orders).run()).rejects.toThrow(/could belong to several.*useClass/);
  });
});

it('@LeaderElection works in an object from a factory', async () => {
  @LeaderElection('feed')
  class Feed {
    isLeader = false;
    onLeadershipAcquired(): void {
      this.isLeader = true;
    }
  }
  const app = await (await compile([{ provide: Feed, useFactory: () => new Feed() }])).app.init();
  await elapse(100);
  expect(app.get(Feed).isLeader).toBe(true);
});
