import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import {
  Controller,
  Get,
  Param,
  RequestTimeoutException,
  UseInterceptors,
  type CallHandler,
  type ExecutionContext,
  type INestApplication,
  type NestInterceptor,
  type PipeTransform,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { AsyncLocalStorage } from 'node:async_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { catchError, of, retry, timeout, type Observable } from 'rxjs';
import { DistributedLock, LockService } from '../../../lib/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { listen, platforms } from './platforms.js';
import { lockModule, until } from './support.js';

class TimeOut implements NestInterceptor {
  intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
    const late = (): never => {
      throw new RequestTimeoutException();
    };
    return next.handle().pipe(timeout({ first: 100, with: late }));
  }
}

class Retry implements NestInterceptor {
  intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
    return next.handle().pipe(retry({ count: 20, delay: 20 }));
  }
}

class Fallback implements NestInterceptor {
  intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
    return next.handle().pipe(catchError(() => of('fallback')));
  }
}

const tenants = new AsyncLocalStorage<string>();

class WithTenant implements NestInterceptor {
  intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
    return tenants.run('tenant', () => next.handle());
  }
}

class SlowPipe implements PipeTransform {
  async transform(value: string): Promise<string> {
    // Longer than the time-out.
    await sleep(140);
    return value;
  }
}

@Controller()
class Orders {
  runs = 0;
  go: (() => void) | undefined;

  @Get('slow')
  @UseInterceptors(TimeOut)
  @DistributedLock('slow', { wait: '20s' })
  async slow(): Promise<string> {
    this.runs += 1;
    await new Promise<void>((resolve) => (this.go = resolve));
    return 'ran';
  }

  @Get('again')
  @UseInterceptors(Retry)
  @DistributedLock('again', { wait: 0 })
  async again(): Promise<string> {
    this.runs += 1;
    if (this.runs === 1) throw new Error('the first');
    return 'ran';
  }

  @Get('instead')
  @UseInterceptors(Fallback)
  @DistributedLock('instead', { wait: 0 })
  async instead(): Promise<string> {
    throw new Error('it went wrong');
  }

  @Get('late/:id')
  @DistributedLock('late', { wait: '20s' })
  @UseInterceptors(TimeOut)
  async late(@Param('id', SlowPipe) id: string): Promise<string> {
    this.runs += 1;
    return id;
  }

  @Get('tenant')
  @DistributedLock('tenant')
  @UseInterceptors(WithTenant)
  async tenant(): Promise<string | undefined> {
    return tenants.getStore();
  }
}

describe.each(platforms.slice(0, 2))('interceptors beside the lock, on %s', (_name, platform) => {
  let app: INestApplication;
  let url: string;
  let locks: LockService;
  const answer = async (path: string): Promise<[number, string]> => {
    const response = await fetch(`${url}/${path}`);
    const text = await response.text();
    return [response.status, response.status === 200 ? text : ''];
  };

  beforeEach(async () => {
    const module = await Test.createTestingModule({ imports: [lockModule()], controllers: [Orders] })
      .setLogger(silent)
      .compile();
    app = module.createNestApplication(platform.adapter() as never, { logger: false });
    url = await listen(app);
    locks = app.get(LockService);
  });

  afterEach(async () => {
    await app.close();
  });

  it('answer at once where they give up a body that goes on, which keeps its lock until it is done', async () => {
    expect(await answer('slow')).toEqual([408, '']);
    const orders = app.get(Orders);
    expect(await locks.tryAcquire('slow')).toBeNull();
    orders.go?.();
    await until(async () => (await locks.inspect('slow')) === undefined);
  });

  it('answer at once where they give up a wait, which ends with it', async () => {
    const held = await locks.acquire('slow');
    expect(await answer('slow')).toEqual([408, '']);
    await until(async () => ((await locks.inspect('slow'))?.waiters ?? 0) === 0);
    await held.release();
    await sleep(20);
    expect(app.get(Orders).runs).toBe(0);
  });

  it('try again after an error of the body, and after contention', async () => {
    expect(await answer('again')).toEqual([200, 'ran']);
    const held = await locks.acquire('again');
    setTimeout(() => void held.release(), 60);
    expect(await answer('again')).toEqual([200, 'ran']);
  });

  it('answer in the place of a body that fails, and of a lock that is not to be had', async () => {
    expect(await answer('instead')).toEqual([200, 'fallback']);
    await using _held = await locks.acquire('instead');
    expect(await answer('instead')).toEqual([200, 'fallback']);
  });

  it.each(['free', 'held'])(
    'keep a handler from waiting and running that is called after a time-out: its key is %s',
    async (key) => {
      const held = key === 'held' ? await locks.acquire('late') : undefined;
      expect(await answer('late/1')).toEqual([408, '']);
      await sleep(200);
      expect((await locks.inspect('late'))?.localWaiters ?? 0).toBe(0);
      await held?.release();
      await sleep(20);
      expect(app.get(Orders).runs).toBe(0);
    },
  );

  it('give the handler their AsyncLocalStorage, also where it is set for next.handle() only', async () => {
    expect(await answer('tenant')).toEqual([200, 'tenant']);
  });
});
