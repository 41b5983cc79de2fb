// The decorators of the frameworks are the real ones, so that a renamed metadata key fails a test.
import { afterEach, describe, expect, it } from '@jest/globals';
import { OnGlobalQueueCompleted, OnQueueFailed } from '@nestjs/bull';
import { OnQueueEvent, OnWorkerEvent } from '@nestjs/bullmq';
import {
  Catch,
  Controller,
  Get,
  Inject,
  Injectable,
  Module,
  Scope,
  UseFilters,
  UseGuards,
  UseInterceptors,
  UsePipes,
  type INestApplication,
  type MiddlewareConsumer,
  type ModuleMetadata,
  type Type,
} from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { io } from 'socket.io-client';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockService, OnOneInstance, WithoutOverlapping } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { lockModule, stack } from '../../support/nest/application.js';
import { listen } from '../../support/nest/platforms.js';
import { until } from '../../support/time.js';

const recordsModule = () => IdempotencyModule.forRoot({ records: memoryRecords() });

const apps: INestApplication[] = [];
afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())));

async function start(ours: object, { imports = [], ...metadata }: ModuleMetadata): Promise<INestApplication> {
  const module = await Test.createTestingModule({ imports: [ours as Type, ...imports], ...metadata })
    .setLogger(silent)
    .compile();
  const app = module.createNestApplication();
  apps.push(app);
  return app.init();
}

const refusalOf = (ours: object, metadata: ModuleMetadata) => start(ours, metadata).then(() => 'started', String);

/** Returns a class whose only method counts its calls. */
function classWith(method: string, decorator: MethodDecorator, ...ofClass: ClassDecorator[]) {
  class Subject {
    static calls = 0;
    @decorator
    async [method](): Promise<boolean> {
      Subject.calls += 1;
      return true;
    }
  }
  return Reflect.decorate(ofClass, Subject) as typeof Subject;
}

/** Returns a class that can be any enhancer or a middleware, and has a decorated method `check()`. */
function enhancerWith(decorator: MethodDecorator): Type {
  return class extends (classWith('check', decorator) as Type) {
    canActivate(): void {}
    transform(): void {}
    intercept(): void {}
    catch(): void {}
    use(): void {}
  };
}

function controllerWith(enhancer: MethodDecorator): ModuleMetadata {
  @Controller()
  class Orders {
    @Get()
    @enhancer
    list(): string {
      return 'orders';
    }
  }
  return { controllers: [Orders] };
}

function applying(middleware: Type, ...excluded: string[]): ModuleMetadata {
  @Module({})
  class Feature {
    configure(consumer: MiddlewareConsumer): void {
      consumer
        .apply(middleware)
        .exclude(...excluded)
        .forRoutes('orders');
    }
  }
  return { imports: [Feature] };
}

/** Like many hand-written decorators, it does not copy the metadata of the method. */
const replacing: MethodDecorator = (_target, _name, descriptor: PropertyDescriptor) => {
  const method = descriptor.value as () => unknown;
  descriptor.value = function (this: unknown) {
    return method.call(this);
  };
};

const HOOKS = ['handleConnection', 'handleDisconnect', 'afterInit'];

describe.each<[string, () => object, MethodDecorator]>([
  ["@DistributedLock('key')", lockModule, DistributedLock('key') as MethodDecorator],
  ['@WithoutOverlapping()', lockModule, WithoutOverlapping('job')],
  ["@Idempotent('key')", recordsModule, Idempotent('key')],
])('%s', (use, ours, decorator) => {
  async function expectRefusal(metadata: ModuleMetadata, method: string, advice: RegExp): Promise<void> {
    const refusal = await refusalOf(ours(), metadata);
    expect(refusal).toContain(`LockOptionsError: ${use} on Subject.${method}: `);
    expect(refusal).toMatch(advice);
  }

  it.each(HOOKS)("is refused on a gateway's %s(), before Nest calls it", async (hook) => {
    const gateway = classWith(hook, decorator, WebSocketGateway());
    await expectRefusal({ providers: [gateway] }, hook, /gateway.*authentication.*try \{ await /);
    expect(gateway.calls).toBe(0);
  });

  it('is refused on a hook that a gateway inherits, below a decorator that replaces it', async () => {
    @WebSocketGateway()
    class Chat extends classWith('handleConnection', stack(replacing, decorator)) {}
    await expectRefusal({ providers: [Chat] }, 'handleConnection', /gateway/);
  });

  it.each([
    ['@OnWorkerEvent() of BullMQ', OnWorkerEvent('completed')],
    ['@OnQueueEvent() of BullMQ', OnQueueEvent('completed')],
    ['@OnQueueFailed() of Bull', OnQueueFailed()],
    ['@OnGlobalQueueCompleted() of Bull', OnGlobalQueueCompleted()],
  ])('is refused above and below %s', async (_, listener) => {
    for (const decorators of [stack(decorator, listener), stack(listener, decorator)])
      await expectRefusal({ providers: [classWith('onEvent', decorators)] }, 'onEvent', /queue.*try \{ await /);
  });

  it('is refused on a listener from a factory', async () => {
    const Listener = classWith('onEvent', stack(OnWorkerEvent('completed'), decorator));
    await expectRefusal({ providers: [{ provide: 'any', useFactory: () => new Listener() }] }, 'onEvent', /queue/);
  });

  it.each<[string, (filter: Type) => ModuleMetadata]>([
    ['@UseFilters()', (filter) => controllerWith(UseFilters(filter))],
    ['APP_FILTER', (useClass) => ({ providers: [{ provide: APP_FILTER, useClass }] })],
    [
      'APP_FILTER for each request',
      (useClass) => ({ providers: [{ provide: APP_FILTER, useClass, scope: Scope.REQUEST }] }),
    ],
    ['APP_FILTER as a factory', (Filter) => ({ providers: [{ provide: APP_FILTER, useFactory: () => new Filter() }] })],
    ['APP_FILTER as an alias', (useExisting) => ({ providers: [useExisting, { provide: APP_FILTER, useExisting }] })],
    ['@Catch()', (filter) => ({ providers: [Reflect.decorate([Catch()], filter) as Type] })],
  ])('is refused on catch() of a filter that is declared by %s', async (_, declare) => {
    await expectRefusal(declare(classWith('catch', decorator)), 'catch', /exception filter.*try \{ await /);
  });

  it.each([[[]], [['health']]])('is refused on use() of a middleware that excludes %j', async (excluded) => {
    await expectRefusal(applying(classWith('use', decorator), ...excluded), 'use', /next\(\).*route/);
  });

  it.each([...HOOKS, 'catch', 'use'])('works on %s() of any other class', async (name) => {
    const type = classWith(name, decorator);
    const app = await start(ours(), { providers: [type] });
    expect(await app.get<Record<string, () => Promise<boolean>>>(type)[name]!()).toBe(true);
  });

  it('is accepted on the other methods of a gateway, a filter and a middleware', async () => {
    await start(ours(), { providers: [classWith('join', decorator, WebSocketGateway())] });
    await start(ours(), controllerWith(UseFilters(enhancerWith(decorator))));
    await start(ours(), applying(enhancerWith(decorator)));
  });

  it('works on a guard that two modules use', async () => {
    const guard = classWith('canActivate', decorator);
    const [first, second] = [class {}, class {}];
    for (const each of [first, second]) Module(controllerWith(UseGuards(guard)))(each);
    const response = await fetch(await listen(await start(ours(), { imports: [first, second] })));
    expect([await response.text(), guard.calls]).toEqual(['orders', 1]);
  });
});

it('refuses @OnOneInstance() on a listener for its lack of a schedule, because it takes no lock', async () => {
  const providers = [classWith('onEvent', stack(OnWorkerEvent('drained'), OnOneInstance('job')))];
  await expect(start(lockModule(), { providers })).rejects.toThrow('no tick to claim');
});

it('lets the hook of a gateway call a locked method, even the one that it overrides', async () => {
  @Injectable()
  class Presence {
    readonly events: string[] = [];
    @Inject(LockService) readonly locks!: LockService;

    @DistributedLock('presence:<user>', { wait: 0 })
    async handleConnection(user: unknown): Promise<void> {
      this.events.push(`joined ${String(user)}`);
    }
  }

  @WebSocketGateway()
  @UseInterceptors({ intercept: (_context, next) => next.handle() })
  class Chat extends Presence {
    override async handleConnection(client: { handshake: { auth: { user?: string } } }): Promise<void> {
      try {
        await super.handleConnection(client.handshake.auth.user);
      } catch (error) {
        this.events.push((error as Error).name);
      }
    }

    @SubscribeMessage('say')
    @DistributedLock('room')
    async say(): Promise<void> {}
  }

  const app = await start(lockModule(), { providers: [Chat] });
  const url = await listen(app);
  const { events, locks } = app.get(Chat);
  await using _held = await locks.acquire('presence:bob');
  for (const [index, user] of ['ann', 'bob', undefined].entries()) {
    const socket = io(url, { transports: ['websocket'], auth: { user }, forceNew: true });
    await until(() => events.length > index);
    socket.close();
  }
  expect(events).toEqual(['joined ann', 'LockContendedError', 'LockKeyError']);
});

describe.each<[string, () => object, MethodDecorator]>([
  ['@DistributedLock', lockModule, DistributedLock('key', { store: 'typo' }) as MethodDecorator],
  ['@WithoutOverlapping', lockModule, WithoutOverlapping({ key: 'job', store: 'typo' })],
  ['@Idempotent', recordsModule, Idempotent('key', { store: 'typo' })],
])('%s with an unknown store', (_, ours, decorator) => {
  it.each<[string, (type: Type) => ModuleMetadata]>([
    ['a guard', (type) => controllerWith(UseGuards(type))],
    ['a pipe', (type) => controllerWith(UsePipes(type))],
    ['an interceptor', (type) => controllerWith(UseInterceptors(type))],
    ['a filter', (type) => controllerWith(UseFilters(type))],
    ['a middleware', applying],
  ])('fails the start-up in %s', async (_kind, declare) => {
    expect(await refusalOf(ours(), declare(enhancerWith(decorator)))).toMatch(
      /Subject\.check: there is no .*store .typo/,
    );
  });
});
