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
import { catchError, map, of, race, retry, Subject, type Observable } from 'rxjs';
import { DistributedLock, LockService } from '../../../lib/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { slowAfterFirst } from '../../support/slow.js';
import { Gate, nextTurn, until } from '../../support/time.js';
import { lockModule } from '../../support/nest/application.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';

/** Emits when the test decides that the request has timed out. */
const deadline = new Subject<void>();
let pipeGate: Gate;

class TimeOut implements NestInterceptor {
  intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
    const late = (): never => {
      throw new RequestTimeoutException();
    };
    return race(next.handle(), deadline.pipe(map(late)));
  }
}

class Retry implements NestInterceptor {
  intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
    return next.handle().pipe(retry({ delay: () => nextTurn() }));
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
    await pipeGate.pass();
    return value;
  }
}

@Controller()
class Orders {
  runs = 0;
  readonly gate = new Gate();

  @Get('slow')
  @UseInterceptors(TimeOut)
  @DistributedLock('slow', { abortOnDisconnect: true })
  async slow(): Promise<string> {
    this.runs += 1;
    await this.gate.pass();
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
  @DistributedLock('late')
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

slowAfterFirst(describe, http1Platforms)('other interceptors on a locked handler, on %s', (_name, platform) => {
  let app: INestApplication;
  let url: string;
  let locks: LockService;
  const answer = async (path: string): Promise<[number, string]> => {
    const response = await fetch(`${url}/${path}`);
    const text = await response.text();
    return [response.status, response.status === 200 ? text : ''];
  };

  const timeOut = async (path: string, when: Promise<void>): Promise<[number, string]> => {
    const answered = answer(path);
    await when;
    deadline.next();
    return answered;
  };
  const waiters = async (key: string) => (await locks.inspect(key))?.localWaiters ?? 0;

  beforeEach(async () => {
    pipeGate = new Gate();
    const module = await Test.createTestingModule({ imports: [lockModule()], controllers: [Orders] })
      .setLogger(silent)
      .compile();
    app = module.createNestApplication(platform.adapter(), { logger: false });
    url = await listen(app);
    locks = app.get(LockService);
  });

  afterEach(async () => {
    await app.close();
  });

  it('respond immediately on a timeout, while the running handler keeps its lock until it ends', async () => {
    expect(await timeOut('slow', app.get(Orders).gate.reached)).toEqual([408, '']);
    const orders = app.get(Orders);
    expect(await locks.tryAcquire('slow')).toBeNull();
    orders.gate.open();
    await until(async () => (await locks.inspect('slow')) === undefined);
  });

  it('respond immediately on a timeout during the wait, which abortOnDisconnect cancels', async () => {
    const held = await locks.acquire('slow');
    const queued = until(async () => (await waiters('slow')) === 1);
    expect(await timeOut('slow', queued)).toEqual([408, '']);
    await until(async () => (await waiters('slow')) === 0);
    await held.release();
    await nextTurn();
    expect(app.get(Orders).runs).toBe(0);
  });

  it('can retry after a handler error and after contention', async () => {
    expect(await answer('again')).toEqual([200, 'ran']);
    const held = await locks.acquire('again');
    locks.on('contended', () => void held.release());
    expect(await answer('again')).toEqual([200, 'ran']);
  });

  it('can return a fallback for a handler error and for a contended lock', async () => {
    expect(await answer('instead')).toEqual([200, 'fallback']);
    await using _held = await locks.acquire('instead');
    expect(await answer('instead')).toEqual([200, 'fallback']);
  });

  it.each(['free', 'held'])('do not prevent a handler that Nest calls after a timeout: its key is %s', async (key) => {
    const held = key === 'held' ? await locks.acquire('late') : undefined;
    expect(await timeOut('late/1', pipeGate.reached)).toEqual([408, '']);
    pipeGate.open();
    await nextTurn();
    expect(await waiters('late')).toBe(held ? 1 : 0);
    await held?.release();
    await nextTurn();
    expect([app.get(Orders).runs, await locks.inspect('late')]).toEqual([1, undefined]);
  });

  it('pass their AsyncLocalStorage to the handler, even if it is entered only for next.handle()', async () => {
    expect(await answer('tenant')).toEqual([200, 'tenant']);
  });
});
