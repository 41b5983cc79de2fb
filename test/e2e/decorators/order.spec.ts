import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import {
  Controller,
  Get,
  Inject,
  Injectable,
  Param,
  UseGuards,
  UseInterceptors,
  type CallHandler,
  type CanActivate,
  type ExecutionContext,
  type INestApplication,
  type NestInterceptor,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { of, tap, type Observable } from 'rxjs';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockKey, LockService, WithoutOverlapping } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { nextTurn } from '../../support/time.js';
import { Gauge, lockModule, stack } from '../../support/nest/application.js';
import { listen } from '../../support/nest/platforms.js';

/** What happened, in order. */
const happened: string[] = [];

/** Like the decorators of transaction libraries: replaces the method, and loses its metadata and parameter names. */
function Transactional(): MethodDecorator {
  return (_target, _name, descriptor) => {
    const method = descriptor.value as unknown as (...args: unknown[]) => Promise<unknown>;
    descriptor.value = async function (this: unknown, ...args: unknown[]): Promise<unknown> {
      happened.push('begin');
      try {
        return await method.apply(this, args);
      } finally {
        await nextTurn();
        happened.push('commit');
      }
    } as never;
  };
}

/** Like a cache: returns a stored result without calling the method. */
@Injectable()
class Cache implements NestInterceptor {
  readonly #known = new Map<string, unknown>();
  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    const { url } = context.switchToHttp().getRequest<{ url: string }>();
    if (this.#known.has(url)) return of(this.#known.get(url));
    return next.handle().pipe(tap((answer) => this.#known.set(url, answer)));
  }
}

/** Locks manually, outside all interceptors. */
@Injectable()
class Locking implements CanActivate {
  @Inject(LockService) private readonly locks!: LockService;
  canActivate(): Promise<boolean> {
    return this.locks.withLock('guard', { wait: 20 }, () => true);
  }
}

@Controller()
class Orders {
  @Inject(LockService) private readonly locks!: LockService;

  @Get('right/:id')
  @DistributedLock('order:<id>', { wait: '50ms' })
  @Transactional()
  async right(@LockKey('id') @Param('id') id: string): Promise<string> {
    return `${id} under ${this.locks.current()?.key}`;
  }

  @Get('above/:id')
  @Transactional()
  @DistributedLock('order:<id>', { wait: '50ms' })
  async above(@Param('id') id: string): Promise<string> {
    return `${id} under ${this.locks.current()?.key}`;
  }

  @Get('guarded/:id')
  @UseGuards(Locking)
  @DistributedLock('order:<id>', { wait: '50ms' })
  async guarded(@Param('id') id: string): Promise<string> {
    return id;
  }

  @Get('cached/:id')
  @UseInterceptors(Cache)
  @DistributedLock('order:<id>', { wait: '50ms' })
  async cached(@Param('id') id: string): Promise<string> {
    return `${id} under ${this.locks.current()?.key}`;
  }
}

describe('other decorators that wrap the method', () => {
  let app: INestApplication;
  let url: string;

  beforeEach(async () => {
    const module = await Test.createTestingModule({ imports: [lockModule()], controllers: [Orders] })
      .setLogger(silent)
      .compile();
    app = module.createNestApplication({ logger: false });
    url = await listen(app);
    app.get(LockService).on('acquired', () => happened.push('acquired'));
    app.get(LockService).on('released', () => happened.push('released'));
    happened.length = 0;
  });

  afterEach(async () => {
    app.getHttpServer().closeAllConnections();
    await app.close();
  });

  it('a transaction below the lock is committed before the lock is released', async () => {
    expect(await (await fetch(`${url}/right/7`)).text()).toBe('7 under order:7');
    expect(happened).toEqual(['acquired', 'begin', 'commit', 'released']);
  });

  it('a transaction above the lock of a handler is committed before the release too, although it drops the metadata', async () => {
    expect(await (await fetch(`${url}/above/7`)).text()).toBe('7 under order:7');
    expect(happened).toEqual(['begin', 'acquired', 'commit', 'released']);
    await using _held = await app.get(LockService).acquire('order:7');
    expect((await fetch(`${url}/above/7`)).status).toBe(423);
  });

  it('parameter names removed by an inner decorator cause an error when the class is defined', () => {
    expect(() => {
      class Lost {
        @DistributedLock('order:<id>')
        @Transactional()
        async pay(_id: string): Promise<void> {}
      }
      return Lost;
    }).toThrow(/no parameter "id".*another decorator.*@LockKey\('id'\)/);
  });

  it('a guard that locks finishes before the method is locked, and responds with the status of the error', async () => {
    expect((await fetch(`${url}/guarded/7`)).status).toBe(200);
    expect(happened).toEqual(['acquired', 'released', 'acquired', 'released']);
    await using _held = await app.get(LockService).acquire('guard');
    const response = await fetch(`${url}/guarded/7`);
    expect([response.status, await response.json()]).toEqual([423, { statusCode: 423, message: 'Locked' }]);
  });

  it('an outer cache responds without taking the lock', async () => {
    expect(await (await fetch(`${url}/cached/7`)).text()).toBe('7 under order:7');
    await using _held = await app.get(LockService).acquire('order:7');
    const response = await fetch(`${url}/cached/7`);
    expect([response.status, await response.text()]).toEqual([200, '7 under order:7']);
    expect((await fetch(`${url}/cached/7?other`)).status).toBe(423);
  });
});

describe('beside a mock of @Transactional() that returns an empty descriptor', () => {
  const mocked: MethodDecorator = () => ({});

  describe.each<[string, MethodDecorator, number]>([
    ['@DistributedLock', DistributedLock('order:<orderId>'), 2],
    ['@Idempotent', Idempotent('order:<orderId>'), 1],
    ['@WithoutOverlapping', WithoutOverlapping('job'), 1],
  ])('%s', (_, decorator, runs) => {
    it.each([
      ['above', [decorator, mocked]],
      ['below', [mocked, decorator]],
    ])('works %s it', async (_, decorators) => {
      const gauge = new Gauge();
      @Injectable()
      class Payments {
        @stack(...decorators)
        async pay(orderId: string) {
          await gauge.run();
          return orderId;
        }
      }
      const imports = [lockModule(), IdempotencyModule.forRoot({ records: memoryRecords() })];
      const app = await Test.createTestingModule({ imports, providers: [Payments] })
        .setLogger(silent)
        .compile();
      await app.init();
      const payments = app.get(Payments);
      const [first] = await Promise.all([payments.pay('7'), payments.pay('7')]);
      await app.close();
      expect(first).toBe('7');
      expect(gauge).toMatchObject({ runs, most: 1 });
    });
  });
});
