// Adding a decorator or importing a module must not break an application's dependency graph, or fail without naming the
// fix.
import { describe, expect, it, jest } from '@jest/globals';
import { Inject, Injectable, Module, Scope, type DynamicModule, type ModuleMetadata, type Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockModule, LockService, WithoutOverlapping } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

const builder = (metadata: ModuleMetadata) => Test.createTestingModule(metadata).setLogger(silent);
const start = async (metadata: ModuleMetadata) => (await builder(metadata).compile()).init();

interface AsyncOptions {
  readonly imports?: Type[];
  readonly inject?: (Type | string)[];
  readonly isGlobal?: boolean;
  /** Runs in the factory. */
  readonly before?: (...injected: never[]) => unknown;
}

interface Feature {
  readonly module: Type;
  readonly service: Type;
  readonly decorator: MethodDecorator;
  configure(options?: AsyncOptions): DynamicModule;
}

const factoryOf =
  <T>(before: AsyncOptions['before'], options: () => T) =>
  async (...injected: unknown[]): Promise<T> => {
    await before?.(...(injected as never[]));
    return options();
  };

/** Makes a memory store refuse to acquire before it is open, like the stores with a server. */
function openedFirst<S extends { open(): Promise<void>; acquire: (...args: never[]) => Promise<unknown> }>(
  store: S,
): S {
  const [open, acquire] = [store.open.bind(store), store.acquire.bind(store)];
  store.acquire = () => Promise.reject(Object.assign(new Error('it is not open'), { retryable: false }));
  store.open = () => open().then(() => void (store.acquire = acquire));
  return store;
}

const locks = {
  module: LockModule,
  service: LockService,
  configure: ({ before, ...rest }: AsyncOptions = {}) =>
    LockModule.forRootAsync({ ...rest, useFactory: factoryOf(before, () => ({ store: openedFirst(memoryStore()) })) }),
};

describe.each<[string, Feature]>([
  ['@DistributedLock', { ...locks, decorator: DistributedLock('key') as MethodDecorator }],
  ['@WithoutOverlapping', { ...locks, decorator: WithoutOverlapping('job') }],
  [
    '@Idempotent',
    {
      module: IdempotencyModule,
      service: IdempotencyService,
      decorator: Idempotent('key'),
      configure: ({ before, ...rest } = {}) =>
        IdempotencyModule.forRootAsync({
          ...rest,
          useFactory: factoryOf(before, () => ({ records: openedFirst(memoryRecords()) })),
        }),
    },
  ],
])('%s', (_, { module, service, decorator, configure }) => {
  @Injectable()
  class Connection {
    @decorator
    async run(): Promise<string> {
      return 'ran';
    }
  }

  @Module({ providers: [Connection], exports: [Connection] })
  class ConnectionModule {}

  @Injectable()
  class Orders {
    constructor(@Inject(service) readonly injected: unknown) {}
  }

  @Module({ imports: [module], providers: [Orders, Connection] })
  class FeatureModule {}

  it("works in a provider on which the module's options depend", async () => {
    const app = await start({ imports: [configure({ imports: [ConnectionModule], inject: [Connection] })] });
    expect(await app.get(Connection).run()).toBe('ran');
    await app.close();
  });

  it('works in the factory of a provider that Nest creates before the options have arrived', async () => {
    const early = { provide: 'early', inject: [Connection], useFactory: (connection: Connection) => connection.run() };
    const app = await start({ imports: [configure({ before: () => elapse(3_000) })], providers: [Connection, early] });
    expect(app.get('early')).toBe('ran');
    await app.close();
  });

  it('names the fix if the options wait for the decorated method', async () => {
    const before = (connection: Connection) => connection.run();
    await expect(
      start({ imports: [configure({ imports: [ConnectionModule], inject: [Connection], before })] }),
    ).rejects.toThrow(/Connection\.run: the method was called during start-up.*onModuleInit\(\)/);
  });

  it('refuses options that depend on a request-scoped provider', async () => {
    @Module({ providers: [{ provide: 'tenant', scope: Scope.REQUEST, useFactory: () => 'a' }], exports: ['tenant'] })
    class TenantModule {}
    const before = jest.fn();
    const imports = [configure({ imports: [TenantModule], inject: ['tenant'], before }), FeatureModule];
    await expect(start({ imports })).rejects.toThrow(
      `${module.name}.forRootAsync(): the options depend on a request-scoped provider`,
    );
    expect(before).not.toHaveBeenCalled();
  });

  it.each(['before', 'after'])(
    'works in a feature module that imports the module without options, %s the root does',
    async (order) => {
      const imports = [FeatureModule, configure()];
      const app = await start({ imports: order === 'before' ? imports : imports.reverse() });
      expect(app.get(Orders).injected).toBeInstanceOf(service);
      expect(app.get(Orders).injected).toBe(app.get(service));
      expect(await app.get(Connection).run()).toBe('ran');
      await app.close();
    },
  );

  it.each([
    ['is never configured', () => []],
    ['is not global', () => [configure({ isGlobal: false })]],
  ])('names the fix if a module that is imported without options %s', async (_case, configured) => {
    await expect(start({ imports: [FeatureModule, ...configured()] })).rejects.toThrow(`${module.name}.forRoot({`);
  });

  it('reports the failure of the options factory, also through a module that is imported without options', async () => {
    const before = () => Promise.reject(new Error('no secret'));
    await expect(start({ imports: [FeatureModule, configure({ before })] })).rejects.toThrow('no secret');
  });

  it.each<[string, (token: unknown) => unknown]>([
    ['an empty object', () => ({})],
    ['an instance without state', (token) => Object.create((token as Type).prototype as object) as unknown],
    [
      'a Proxy of mock functions',
      () => new Proxy({}, { get: (_target, name) => (name === 'then' ? undefined : jest.fn()) }),
    ],
  ])('names the fix if useMocker() supplies %s', async (_kind, mocker) => {
    const app = await builder({ providers: [Connection] })
      .useMocker(mocker)
      .compile();
    await expect(app.get(Connection).run()).rejects.toThrow(
      new RegExp(`useMocker\\(\\).*imports: \\[${module.name}\\.forRoot`),
    );
  });

  it('runs beside useMocker() if the module is imported', async () => {
    const app = await builder({ imports: [configure(), FeatureModule] })
      .useMocker(() => ({}))
      .compile();
    expect(await app.get(Connection).run()).toBe('ran');
    await app.close();
  });
});
