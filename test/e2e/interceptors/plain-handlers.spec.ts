import { afterEach, describe, expect, it } from '@jest/globals';
import {
  Controller,
  Get,
  Inject,
  Injectable,
  Module,
  Scope,
  type DynamicModule,
  type INestApplication,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockModule, LockService } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { ErrorLog } from '../../support/nest/application.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';

@Injectable()
class Orders {
  @Inject(LockService) readonly locks!: LockService;

  @DistributedLock('order', { wait: 0 })
  async pay(): Promise<string | undefined> {
    return this.locks.current()?.key;
  }

  @DistributedLock('user:<ctx.headers.user>')
  async ofUser(): Promise<string | undefined> {
    return this.locks.current()?.key;
  }
}

@Injectable({ scope: Scope.REQUEST })
class OfRequest {
  @Inject(Orders) readonly orders!: Orders;
}

/** A controller without any lock decorator. */
@Controller()
class Shop {
  @Inject(Orders) private readonly orders!: Orders;

  @Get('pay')
  async pay(): Promise<string | undefined> {
    return this.orders.pay();
  }

  @Get('user')
  async user(): Promise<string | undefined> {
    return this.orders.ofUser();
  }

  @Get('twice')
  async twice(): Promise<unknown> {
    await this.orders.pay();
    const between = await this.orders.locks.inspect('order');
    return [await this.orders.pay(), between === undefined ? 'free between' : 'held between'];
  }
}

@Controller('request')
class RequestShop {
  @Inject(OfRequest) private readonly service!: OfRequest;

  @Get('pay')
  async pay(): Promise<string | undefined> {
    return this.service.orders.pay();
  }
}

let app: INestApplication | undefined;
let url: string;
const log = new ErrorLog();

async function start(
  imports: DynamicModule[],
  adapter: object = http1Platforms[0]![1].adapter(),
): Promise<LockService> {
  const module = await Test.createTestingModule({
    imports,
    controllers: [Shop, RequestShop],
    providers: [Orders, OfRequest],
  })
    .setLogger(log)
    .compile();
  app = module.createNestApplication(adapter as never, { logger: log });
  url = await listen(app);
  log.errors.length = 0;
  return app.get(Orders).locks;
}

afterEach(async () => {
  app?.getHttpServer().closeAllConnections();
  await app?.close();
  app = undefined;
});

const ask = async (path: string, headers: Record<string, string> = {}) => {
  const response = await fetch(`${url}/${path}`, { headers });
  return [response.status, response.headers.get('retry-after'), await response.text()];
};
const LOCKED = [423, '1', '{"statusCode":423,"message":"Locked"}'];

describe.each(http1Platforms)(
  'a locked service behind a plain controller, with interceptor: true, on %s',
  (_name, { adapter }) => {
    it.each([
      ['forRoot()', LockModule.forRoot({ store: memoryStore(), interceptor: true })],
      ['forRootAsync()', LockModule.forRootAsync({ useFactory: () => ({ store: memoryStore() }), interceptor: true })],
    ])('responds to a contended key with 423 and Retry-After, and logs nothing, with %s', async (_place, module) => {
      const locks = await start([module], adapter());
      const held = await locks.acquire('order');
      expect(await ask('pay')).toEqual(LOCKED);
      expect(await ask('request/pay')).toEqual(LOCKED);
      expect(log.errors).toEqual([]);
      await held.release();
      expect(await ask('pay')).toEqual([200, null, 'order']);
      expect(await ask('request/pay')).toEqual([200, null, 'order']);
    });

    it('releases the lock when the service method ends, not when the handler does', async () => {
      await start([LockModule.forRoot({ store: memoryStore(), interceptor: true })], adapter());
      expect(await ask('twice')).toEqual([200, null, '["order","free between"]']);
    });

    it('resolves request values in its keys', async () => {
      await start([LockModule.forRoot({ store: memoryStore(), interceptor: true })], adapter());
      expect(await ask('user', { user: '5' })).toEqual([200, null, 'user:5']);
    });
  },
);

it('responds with 423, but refuses <ctx.…> keys, without the interceptor', async () => {
  const locks = await start([LockModule.forRoot({ store: memoryStore() })]);
  await using _held = await locks.acquire('order');
  expect(await ask('pay')).toEqual([423, null, LOCKED[2]]);
  expect(log.errors).toEqual([]);
  expect((await ask('user', { user: '5' }))[0]).toBe(500);
  expect(log.errors).toMatchObject([{ code: 'LOCK_KEY', message: expect.stringContaining('LockInterceptor') }]);
});

it('responds the same way when the module is not global, and alongside another LockModule', async () => {
  const local = LockModule.forRoot({ store: memoryStore(), isGlobal: false, interceptor: true });
  @Module({ imports: [LockModule.forRoot({ store: memoryStore(), isGlobal: false, independent: true })] })
  class Other {}
  const locks = await start([local, { module: Other }]);
  await using _held = await locks.acquire('order');
  expect(await ask('pay')).toEqual(LOCKED);
  expect(log.errors).toEqual([]);
});
