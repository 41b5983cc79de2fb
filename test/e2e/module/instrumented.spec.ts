// With the `instrument` option, Nest replaces every provider and controller with a Proxy.
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import {
  Controller,
  Inject,
  Injectable,
  Module,
  Param,
  Post,
  type INestApplication,
  type ModuleMetadata,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { createObserveModule } from '@nestjs/observe';
import { ExpressAdapter } from '@nestjs/platform-express';
import { Cron, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { types } from 'node:util';
import { defer, lastValueFrom, of, type Observable } from 'rxjs';
import request from 'supertest';
import { header, IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import {
  DistributedLock,
  LeaderElection,
  LockKey,
  LockModule,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
  type LockModuleExtras,
  type LockModuleOptions,
} from '../../../lib/index.js';
import { LockInspectorModule } from '../../../lib/inspector/index.js';
import { provideIdempotencyStore } from '../../../lib/integrations/nestjs-idempotency/index.js';
import type { RecordStore } from '../../../lib/stores/index.js';
import { provideLockStore, type NestjsLockStore } from '../../../lib/integrations/nestjs-locks/index.js';
import { openTelemetry } from '../../../lib/integrations/opentelemetry/index.js';
import { LockHealthIndicator } from '../../../lib/integrations/terminus/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { dummyKysely } from '../../support/fakes/dummy-kysely.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';
import { TelemetrySdk } from '../../support/telemetry-sdk.js';

let fleet: VirtualFleet;

@Injectable()
class Orders {
  constructor(@Inject(LockService) private readonly locks: LockService) {}

  @DistributedLock('order:<id>')
  async promise(@LockKey('id') _order: number): Promise<unknown> {
    return this.locks.current()?.key;
  }

  @DistributedLock('order:<0>', { returns: 'observable' })
  observable(_order: number): Observable<unknown> {
    return defer(() => of(this.locks.current()?.key));
  }

  @DistributedLock('order:<0>')
  async *iterable(_order: number): AsyncGenerator {
    yield this.locks.current()?.key;
  }
}

@Controller('orders')
class OrdersController {
  @Post(':id')
  @DistributedLock('order:<id>', { wait: 0 })
  async pay(@Param('id') id: string): Promise<object> {
    return { paid: id };
  }
}

@Injectable()
class Carts {
  @DistributedLock('cart:<ctx.params.id>', { wait: 0 })
  async empty(): Promise<void> {}
}

@Controller('carts')
class CartsController {
  constructor(@Inject(Carts) private readonly carts: Carts) {}

  @Post(':id')
  empty(): Promise<void> {
    return this.carts.empty();
  }
}

@Controller('payments')
class PaymentsController {
  private charges = 0;

  @Post()
  @Idempotent(header('Idempotency-Key', { scope: () => 'shop' }))
  async charge(): Promise<object> {
    return { charge: ++this.charges };
  }
}

@Injectable()
class Jobs {
  runs = 0;

  @Cron('* * * * * *', { name: 'report', disabled: true })
  @OnOneInstance('report')
  async report(): Promise<void> {
    this.runs += 1;
  }

  @WithoutOverlapping('sync')
  async sync(): Promise<void> {
    this.runs += 1;
    await fleet.sleep(100);
  }
}

@Injectable()
@LeaderElection('feed')
class Feed {
  leads = false;

  onLeadershipAcquired(): void {
    this.leads = true;
  }

  onLeadershipLost(): void {
    this.leads = false;
  }
}

/** The registry through which `@nestjs/locks` and `@nestjs/idempotency` receive their stores. */
@Injectable()
class Storage<Source> {
  source!: Source;

  registerSource(source: Source): void {
    this.source = source;
  }
}

/**
 * Methods run with the Proxy as `this`, so `#private` members throw. Maps, such as Nest's own container, cannot be
 * wrapped like that.
 */
function bareProxy(instance: unknown): unknown {
  return typeof instance === 'object' && instance !== null && !types.isMap(instance)
    ? new Proxy(instance, {})
    : instance;
}

/** Like {@link bareProxy}, but also wraps Maps, with their methods bound. */
function proxyWithMaps(instance: unknown): unknown {
  if (!types.isMap(instance)) return bareProxy(instance);
  return new Proxy(instance, {
    get(target, name) {
      const value: unknown = Reflect.get(target, name);
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
  });
}

describe.each([
  // Without its module, the instrument sends nothing.
  ['@nestjs/observe', createObserveModule().ObserveInstrument!],
  ['a bare Proxy', { instanceDecorator: bareProxy }],
  ["a Proxy that also wraps Nest's container", { instanceDecorator: proxyWithMaps }],
])('behind %s', (_, instrument) => {
  const apps = new Set<INestApplication>();

  async function start(
    metadata: ModuleMetadata = {},
    options: LockModuleOptions & LockModuleExtras = {},
  ): Promise<INestApplication> {
    const lockModule = LockModule.forRoot({
      store: fleet.wrapStore({ list: (query) => fleet.store.list!(query) }),
      clock: fleet.clock,
      ...options,
    });

    @Module({ ...metadata, imports: [lockModule, ...(metadata.imports ?? [])] })
    class AppModule {}

    const app = await NestFactory.create(AppModule, new ExpressAdapter(), {
      instrument,
      logger: silent,
      abortOnError: false,
    });
    apps.add(app);
    await app.init();
    await fleet.clock.advance(0);
    expect(types.isProxy(app.get(LockService))).toBe(true);
    return app;
  }

  function stop(app: INestApplication): Promise<void> {
    apps.delete(app);
    return app.close();
  }

  beforeEach(() => {
    fleet = new VirtualFleet();
  });

  afterEach(async () => {
    await Promise.all([...[...apps].map(stop), fleet.clock.advance(60_000)]);
  });

  it("a lock lasts until the commit of a library in a provider's field", async () => {
    @Injectable()
    class Database {
      readonly db = dummyKysely();
    }
    const app = await start({ providers: [Database, Orders] });
    const isHeld = async () => (await app.get(LockService).inspect('order:7')) !== undefined;
    const transaction = app.get(Database).db.transaction();
    expect([await transaction.execute(() => app.get(Orders).promise(7).then(isHeld)), await isHeld()]).toEqual([
      true,
      false,
    ]);
  });

  it('LockService acquires, inspects and releases locks', async () => {
    const locks = (await start({}, { instance: 'one' })).get(LockService);
    const acquired: string[] = [];
    locks.on('acquired', ({ key }) => acquired.push(key));
    expect(locks.instance).toBe('one');
    expect(locks.guarantees()).toEqual(fleet.store.guarantees);

    await locks.acquire('a');
    expect(await locks.tryAcquire('a')).toBeNull();
    expect(await locks.inspect('a')).toMatchObject({ holder: 'one' });
    expect(await locks.list()).toMatchObject([{ key: 'a' }]);
    expect(await locks.forceRelease('a')).toBe(true);
    expect(await locks.withLock('b', () => locks.current()?.key)).toBe('b');
    expect(await locks.campaign('c', () => locks.inspect('c'))).toMatchObject({ holder: 'one' });
    expect(acquired).toEqual(['a', 'b', 'c']);
  });

  it.each<[string, (orders: Orders) => Promise<unknown>]>([
    ['a promise', (orders) => orders.promise(7)],
    ['an Observable', (orders) => lastValueFrom(orders.observable(7))],
    ['an async iterable', (orders) => lastValueFrom(defer(() => orders.iterable(7)))],
  ])('@DistributedLock locks a method that returns %s', async (_shape, call) => {
    const app = await start({ providers: [Orders] });
    await fleet.occupy('order:7', 100);
    const outcome = fleet.track(call(app.get(Orders)));
    await fleet.clock.advance(100);
    expect(outcome).toEqual({ value: 'order:7', settledAt: 100 });
    expect(await fleet.store.inspect('order:7')).toBeUndefined();
  });

  it('the interceptor responds with 423 to contention and releases before a response', async () => {
    const http = request((await start({ controllers: [OrdersController] })).getHttpServer());
    await fleet.occupy('order:7', 100);
    await http.post('/orders/7').expect(423).expect('Retry-After', /^\d+$/);
    await http.post('/orders/8').expect(201, { paid: '8' });
    expect(await fleet.store.inspect('order:8')).toBeUndefined();
  });

  it('a plain handler passes its request to a service, and responds with 423 to contention', async () => {
    const http = request(
      (await start({ controllers: [CartsController], providers: [Carts] }, { interceptor: true })).getHttpServer(),
    );
    await fleet.occupy('cart:7', 100);
    await http.post('/carts/7').expect(423).expect('Retry-After', /^\d+$/);
    await http.post('/carts/8').expect(201);
  });

  it('@OnOneInstance runs a tick on one instance', async () => {
    const metadata = { imports: [ScheduleModule.forRoot()], providers: [Jobs] };
    const instances = [await start(metadata), await start(metadata)];
    const firedAt = new Date();
    for (const app of instances) {
      // As the job's timer does.
      const job = app.get(SchedulerRegistry).getCronJob('report');
      job.lastExecution = firedAt;
      await job.fireOnTick();
      await fleet.clock.advance(1);
    }
    expect(instances.map((app) => app.get(Jobs).runs)).toEqual([1, 0]);
  });

  it('@WithoutOverlapping skips a call while another instance runs the job', async () => {
    const jobs = [(await start({ providers: [Jobs] })).get(Jobs), (await start({ providers: [Jobs] })).get(Jobs)];
    await Promise.all([...jobs.map((job) => job.sync()), fleet.clock.advance(100)]);
    expect(jobs.map(({ runs }) => runs)).toEqual([1, 0]);
  });

  it('@LeaderElection elects one instance, and the other after a shutdown', async () => {
    const first = await start({ providers: [Feed] });
    const second = await start({ providers: [Feed] });
    const feeds = [first.get(Feed), second.get(Feed)];
    expect(feeds.map(({ leads }) => leads)).toEqual([true, false]);
    await stop(first);
    await fleet.clock.advance(0);
    expect(feeds.map(({ leads }) => leads)).toEqual([false, true]);
  });

  it('@LeaderElection calls the hooks once for a provider that has several tokens', async () => {
    let terms = 0;

    @Injectable()
    @LeaderElection('aliased')
    class Aliased {
      onLeadershipAcquired(): void {
        terms += 1;
      }
    }

    const aliases = [
      { provide: 'existing', useExisting: Aliased },
      { provide: 'factory', inject: [Aliased], useFactory: (instance: Aliased) => instance },
    ];
    await start({ providers: [Aliased, ...aliases, { provide: 'second instance', useClass: Aliased }] });
    expect(terms).toBe(2);
  });

  it('shutdown lets the holder and its waiter finish', async () => {
    const app = await start();
    const locks = app.get(LockService);
    const holder = fleet.track(locks.withLock('a', (lock) => fleet.sleep(100).then(() => lock.held)));
    const waiter = fleet.track(locks.withLock('a', () => 'ran'));
    await fleet.clock.advance(0);
    await Promise.all([stop(app), fleet.clock.advance(100)]);
    expect(holder.value).toBe(true);
    expect(waiter.value).toBe('ran');
    expect(await fleet.store.inspect('a')).toBeUndefined();
  });

  it('@Idempotent and IdempotencyService replay the first result', async () => {
    const app = await start({
      imports: [IdempotencyModule.forRoot({ records: memoryRecords() })],
      controllers: [PaymentsController],
    });
    const charge = (key: string) => request(app.getHttpServer()).post('/payments').set('Idempotency-Key', key);
    await charge('one').expect(201, { charge: 1 });
    await charge('one').expect(201, { charge: 1 }).expect('Idempotent-Replayed', 'true');
    await charge('two').expect(201, { charge: 2 });
    const service = app.get(IdempotencyService);
    expect([await service.run('key', () => 1), await service.run('key', () => 2)]).toEqual([1, 1]);
  });

  it('the inspector shows locks, leaders and jobs, and releases a lock', async () => {
    const app = await start(
      {
        imports: [LockInspectorModule.forRoot({ guard: { canActivate: () => true }, showKeys: true })],
        providers: [Jobs, Feed],
      },
      { instance: 'one' },
    );
    const http = request(app.getHttpServer());
    const lock = await app.get(LockService).acquire('order:7');
    await http.get('/locks').expect(200).expect('Content-Type', /html/);
    const { body } = await http.post('/locks/state').send({ prefix: 'order' }).expect(200);
    expect(body).toMatchObject({
      locks: { rows: [{ name: 'order:7' }] },
      leaders: [{ name: 'feed' }],
      jobs: [{ name: 'report' }, { name: 'sync' }],
    });
    expect(body.recent).not.toEqual([]);
    const release = { store: 'default', key: lock.key, acquisitions: body.locks.rows[0].acquisitions };
    await http.post('/locks/release').set('Sec-Fetch-Site', 'same-origin').send(release).expect(200);
    expect(await fleet.store.inspect('order:7')).toBeUndefined();
  });

  it('the health indicator reports each store', async () => {
    const broken = fleet.wrapStore({ inspect: () => Promise.reject(new Error('connection refused')) });
    for (const [store, status] of [
      [fleet.store, 'up'],
      [broken, 'down'],
    ] as const) {
      const app = await start({ providers: [LockHealthIndicator] }, { store });
      expect(await app.get(LockHealthIndicator).pingCheck('locks')).toMatchObject({ locks: { status } });
    }
  });

  it('the adapter for @nestjs/locks serves locks and releases them at shutdown', async () => {
    const store = memoryStore();
    const provider = provideLockStore(Storage, store);
    const app = await start({ providers: [Storage, provider] });
    const source = app.get<NestjsLockStore>(provider.provide);
    expect(await source.acquire('a', 'one', 60_000)).toMatchObject({ acquired: true });
    expect(await source.acquire('a', 'two', 60_000)).toEqual({ acquired: false });
    expect(await source.renew('a', 'one', 60_000)).toBe(true);
    expect(await source.release('a', 'one')).toBe(true);
    expect(await app.get(Storage<NestjsLockStore>).source.acquire('a', 'two', 60_000)).toMatchObject({
      acquired: true,
    });
    await stop(app);
    expect(await store.inspect('a')).toBeUndefined();
  });

  it('the adapter for @nestjs/idempotency serves records and closes them at shutdown', async () => {
    const app = await start({ providers: [Storage, provideIdempotencyStore(Storage, memoryRecords())] });
    const { source } = app.get(Storage<RecordStore>);
    await source.acquire('a', 'one', '', 60_000);
    await source.complete('a', 'one', 'paid', 60_000);
    expect(await source.acquire('a', 'two', '', 60_000)).toMatchObject({ response: 'paid' });
    await stop(app);
    // Closing discards records that are kept in memory.
    expect(await source.acquire('a', 'two', '', 60_000)).toEqual({ state: 'acquired' });
  });

  it('telemetry records spans and metrics', async () => {
    const sdk = new TelemetrySdk();
    const { tracerProvider, meterProvider } = sdk;
    const app = await start({ providers: [Orders] }, { telemetry: openTelemetry({ tracerProvider, meterProvider }) });
    await app.get(Orders).promise(7);
    for (const recorded of [sdk.spans, await sdk.points()]) {
      expect(recorded.flatMap(({ attributes }) => Object.values(attributes))).toContain('order:<id>');
    }
    await sdk.shutdown();
  });
});
