// Our decorators beside those that read a method, or pass its metadata on, in other ways than Nest's own.
import { afterEach, describe, expect, it } from '@jest/globals';
import {
  applyDecorators,
  Controller,
  Inject,
  Injectable,
  Post,
  SetMetadata,
  UseGuards,
  type CanActivate,
  type INestApplication,
  type ModuleMetadata,
} from '@nestjs/common';
import { MessagePattern } from '@nestjs/microservices';
import { Interval } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import type { LazyDecorator, WrapParams } from '@toss/nestjs-aop';
import { boundMethod } from 'autobind-decorator';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockService, OnOneInstance, WithoutOverlapping } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { lockModule, stack } from '../../support/nest/application.js';
import { listen } from '../../support/nest/platforms.js';

const { Crud, Override } = await import('@dataui/crud');
const { AopModule, ASPECT, createDecorator } = await import('@toss/nestjs-aop');

const OURS: [string, () => MethodDecorator][] = [
  ['@DistributedLock()', () => DistributedLock('orders')],
  ['@Idempotent()', () => Idempotent('orders')],
  ['@WithoutOverlapping()', () => WithoutOverlapping('orders')],
  ['@OnOneInstance()', () => applyDecorators(OnOneInstance('orders'), Interval(60_000))],
];

function permutations<T>(items: readonly T[]): T[][] {
  if (items.length === 0) return [[]];
  return items.flatMap((item) => permutations(items.filter((other) => other !== item)).map((rest) => [item, ...rest]));
}

let app: INestApplication | undefined;
afterEach(async () => {
  await app?.close();
  app = undefined;
});

async function start({ imports = [], ...metadata }: ModuleMetadata): Promise<INestApplication> {
  const ours = [lockModule({ wait: 0 }), IdempotencyModule.forRoot({ scope: () => 'user', records: memoryRecords() })];
  const module = await Test.createTestingModule({ imports: [...ours, ...imports], ...metadata })
    .setLogger(silent)
    .compile();
  return (app = await module.createNestApplication({ logger: false }).init());
}

const admin: CanActivate = {
  canActivate: (context) => context.switchToHttp().getRequest<{ url: string }>().url.endsWith('?admin'),
};

async function post(url: string): Promise<[number, string]> {
  const response = await fetch(url, { method: 'POST' });
  return [response.status, await response.text()];
}

describe.each(OURS)('%s', (_, ours) => {
  it('keeps an override of @dataui/crud, and its guard', async () => {
    class Order {}
    @Crud({ model: { type: Order }, routes: { only: ['createOneBase'] }, validation: false })
    @Controller('orders')
    class Orders {
      readonly service = { createOne: () => 'generated' };

      @stack(UseGuards(admin), Override('createOneBase') as MethodDecorator, ours())
      async create(): Promise<string> {
        return 'override';
      }
    }
    const url = await listen(await start({ controllers: [Orders] }));
    expect((await post(`${url}/orders`))[0]).toBe(403);
    expect(await post(`${url}/orders?admin`)).toEqual([201, 'override']);
  });

  it.each(permutations(['ours', 'aspect', 'guard and route'] as const))(
    'keeps an aspect of @toss/nestjs-aop, a guard and a route, in the order %s, %s, %s',
    async (...order) => {
      const decorators = {
        ours: ours(),
        aspect: createDecorator(LOUD) as MethodDecorator,
        'guard and route': stack(UseGuards(admin), Post()),
      };
      @Controller('orders')
      class Orders {
        @stack(...order.map((name) => decorators[name]))
        async create(): Promise<string> {
          return 'created';
        }
      }
      const url = await listen(await start({ imports: [AopModule], controllers: [Orders], providers: [Loud] }));
      expect((await post(`${url}/orders`))[0]).toBe(403);
      expect(await post(`${url}/orders?admin`)).toEqual([201, 'CREATED']);
    },
  );

  it('above @autobind, advises to swap the two', () => {
    expect(() => {
      class Orders {
        @stack(ours(), boundMethod)
        async create(): Promise<void> {}
      }
      return Orders;
    }).toThrow(/Orders.create, above a decorator such as @autobind.*Swap the two/);
  });

  it('loses nothing in any position of any stack that works without it', async () => {
    const lost: string[] = [];
    let checked = 0;
    for (const names of stacksOf(3)) {
      if (!(await apply(names)).isIntact) continue;
      for (let position = 0; position <= names.length; position += 1) {
        const { isIntact, hasRunBody } = await apply(names, { position, decorator: ours() });
        // Outside an application, our wrapper refuses to run the method.
        if (!isIntact || hasRunBody) lost.push(names.toSpliced(position, 0, 'ours').join(', '));
        checked += 1;
      }
    }
    expect(lost).toEqual([]);
    expect(checked).toBeGreaterThan(500);
  });
});

const LOUD = Symbol('loud');

// What @Aspect(LOUD) does. With the applyDecorators() of Nest 12, that replaces the class by a function.
@SetMetadata(ASPECT, LOUD)
@Injectable()
class Loud implements LazyDecorator {
  wrap({ method }: WrapParams<() => Promise<string>>) {
    return async () => (await method()).toUpperCase();
  }
}

it.each(permutations(['lock', 'aspect', 'pattern'] as const))(
  'a message handler keeps its pattern, its aspect and its lock, in the order %s, %s, %s',
  async (...order) => {
    const decorators = {
      lock: DistributedLock('orders'),
      aspect: createDecorator(LOUD) as MethodDecorator,
      pattern: MessagePattern('create'),
    };
    @Controller()
    class Orders {
      @Inject(LockService) private readonly locks!: LockService;

      @stack(...order.map((name) => decorators[name]))
      async create(): Promise<string> {
        return `under ${this.locks.current()?.key}`;
      }
    }
    const controller = (await start({ imports: [AopModule], controllers: [Orders], providers: [Loud] })).get(Orders);
    expect(Reflect.getMetadata('microservices:pattern', Reflect.get(controller, 'create'))).toEqual(['create']);
    expect(await controller.create()).toBe('UNDER ORDERS');
  },
);

it('below @autobind, a detached method takes its lock', async () => {
  @Injectable()
  class Orders {
    @Inject(LockService) private readonly locks!: LockService;

    @boundMethod
    @DistributedLock('orders')
    async create(): Promise<string | undefined> {
      return this.locks.current()?.key;
    }
  }
  const { create } = (await start({ providers: [Orders] })).get(Orders);
  expect(await create()).toBe('orders');
});

type Method = (this: unknown) => unknown;
/** Leaves `mark` on the method, and returns the function that replaces it, if any. */
type Behaviour = (mark: string, seen: { readonly descriptor: Method; readonly prototype: Method }) => unknown;

function wrapperOf(method: Method, mark: string): Method {
  const wrapper: Method = function () {
    return method.call(this);
  };
  Reflect.defineMetadata(mark, true, wrapper);
  return wrapper;
}

function copying(method: Method, mark: string): Method {
  const wrapper = wrapperOf(method, mark);
  for (const key of Reflect.getMetadataKeys(method)) Reflect.defineMetadata(key, true, wrapper);
  for (const key in method) Reflect.set(wrapper, key, true);
  return wrapper;
}

const BEHAVIOURS: Readonly<Record<string, Behaviour>> = {
  'metadata on the descriptor': (mark, { descriptor }) => Reflect.defineMetadata(mark, true, descriptor),
  'metadata on the prototype': (mark, { prototype }) => Reflect.defineMetadata(mark, true, prototype),
  'a property on the descriptor': (mark, { descriptor }) => Reflect.set(descriptor, mark, true),
  'a property on the prototype': (mark, { prototype }) => Reflect.set(prototype, mark, true),
  'a wrapper that copies': (mark, { descriptor }) => copying(descriptor, mark),
  'a wrapper that inherits': (mark, { descriptor }) => Object.setPrototypeOf(wrapperOf(descriptor, mark), descriptor),
  'a wrapper of the prototype': (mark, { prototype }) => copying(prototype, mark),
};

function stacksOf(height: number): string[][] {
  if (height === 0) return [[]];
  return stacksOf(height - 1).flatMap((rest) => Object.keys(BEHAVIOURS).map((name) => [name, ...rest]));
}

async function apply(names: readonly string[], ours?: { position: number; decorator: MethodDecorator }) {
  const marks = names.map((_, index) => `mark ${index}`);
  const decorators = names.map((name, index): MethodDecorator => (target, key, descriptor: PropertyDescriptor) => {
    const seen = { descriptor: descriptor.value as Method, prototype: Reflect.get(target, key) as Method };
    const replacement = BEHAVIOURS[name]!(marks[index]!, seen);
    if (typeof replacement === 'function') descriptor.value = replacement;
  });
  if (ours) decorators.splice(ours.position, 0, ours.decorator);
  class Orders {
    @stack(...decorators)
    async create(): Promise<boolean> {
      return true;
    }
  }
  const method = Reflect.get(Orders.prototype, 'create');
  return {
    isIntact: marks.every((mark) => Reflect.hasMetadata(mark, method) || mark in method),
    hasRunBody: await new Orders().create().catch(() => false),
  };
}
