// Which applications pay for a scope around every request.
import { afterEach, expect, it } from '@jest/globals';
import {
  Controller,
  Get,
  Inject,
  Injectable,
  Scope,
  UseInterceptors,
  type DynamicModule,
  type INestApplication,
  type Provider,
  type Type,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockInterceptor, LockModule } from '../../../lib/index.js';
import { CurrentRequest } from '../../../lib/nest/interceptors/current-request.js';
import { ErrorLog, lockModule } from '../../support/nest/application.js';
import { listen } from '../../support/nest/platforms.js';

@Injectable()
class Plain {
  @DistributedLock('order', { onContended: () => 'busy' })
  async run(): Promise<string> {
    return 'ran';
  }

  @DistributedLock('tenant:<ctx.tenant>')
  async withParameter(ctx: { tenant: string }): Promise<string> {
    return ctx.tenant;
  }
}

@Injectable()
class ByRequest {
  @DistributedLock('user:<ctx.method>')
  async run(): Promise<string> {
    return 'ran';
  }
}

@Injectable({ scope: Scope.REQUEST })
class Inheriting extends ByRequest {}

@Injectable()
class Aborting {
  @DistributedLock('report', { abortOnDisconnect: true })
  async run(): Promise<string> {
    return 'ran';
  }
}

@Controller()
class Shop {
  @Inject('service') private readonly service!: { run(): Promise<string> };

  @Get('plain')
  async plain(): Promise<object> {
    return { scoped: CurrentRequest.get() !== undefined, result: await this.service.run() };
  }
}

@Controller('intercepted')
@UseInterceptors(LockInterceptor)
class InterceptedShop extends Shop {}

@Controller()
class LockedShop {
  @Get('locked')
  @DistributedLock('locked:<ctx.method>', { abortOnDisconnect: true })
  async locked(): Promise<void> {}
}

let app: INestApplication;
let url: string;
let log: ErrorLog;

async function start(module: DynamicModule, useClass: new () => object, ...others: Type[]): Promise<void> {
  log = new ErrorLog();
  const providers: Provider[] = [{ provide: 'service', useClass }];
  const controllers = module.module === LockModule ? [Shop, LockedShop, ...others] : [Shop];
  const compiled = await Test.createTestingModule({ imports: [module], controllers, providers })
    .setLogger(log)
    .compile();
  app = compiled.createNestApplication({ logger: log });
  url = await listen(app);
}

afterEach(async () => {
  app.getHttpServer().closeAllConnections();
  await app.close();
});

const get = async (path: string): Promise<unknown> => (await fetch(`${url}/${path}`)).json();
const notices = () => log.warnings.filter((line) => line.includes('needs the current request'));

it('opens no scope for a plain handler if only handlers need their request', async () => {
  await start(lockModule(), Plain);
  expect(await get('plain')).toEqual({ scoped: false, result: 'ran' });
  expect((await fetch(`${url}/locked`)).status).toBe(200);
  expect(notices()).toEqual([]);
});

it.each([
  ['ByRequest.run', lockModule(), ByRequest],
  ['ByRequest.run', lockModule(), Inheriting],
  ['Aborting.run', lockModule(), Aborting],
])('warns at start-up that %s needs the interceptor', async (cause, module, service) => {
  await start(module, service);
  expect(notices()).toEqual([expect.stringMatching(`${cause} .*@UseInterceptors.LockInterceptor.*interceptor: true`)]);
});

it('opens a scope for every handler with interceptor: true', async () => {
  await start(lockModule({ interceptor: true }), ByRequest);
  expect(await get('plain')).toEqual({ scoped: true, result: 'ran' });
  expect(notices()).toEqual([]);
});

it('opens a scope only where the application binds the interceptor', async () => {
  await start(lockModule(), ByRequest, InterceptedShop);
  expect(await get('intercepted/plain')).toEqual({ scoped: true, result: 'ran' });
  expect(await get('plain')).toMatchObject({ statusCode: 500 });
  expect(log.errors).toMatchObject([{ code: 'LOCK_KEY' }]);
  expect(notices()).toEqual([]);
});
