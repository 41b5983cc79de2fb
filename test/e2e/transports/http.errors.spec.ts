import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import {
  Catch,
  Controller,
  Get,
  HttpException,
  Inject,
  Injectable,
  NotFoundException,
  Sse,
  UseFilters,
  UseInterceptors,
  type ArgumentsHost,
  type ExceptionFilter,
  type INestApplication,
} from '@nestjs/common';
import { BaseExceptionFilter } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { concat, defer, of, type Observable } from 'rxjs';
import { LockFencedError } from '../../../lib/fencing/index.js';
import {
  DistributedLock,
  isLockError,
  LockContendedError,
  LockException,
  LockInterceptor,
  LockService,
  LockUnavailableError,
  type LockModuleOptions,
} from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { slowAfterFirst } from '../../support/slow.js';
import { nextTurn, until } from '../../support/time.js';
import { ErrorLog, keysOf, lockModule } from '../../support/nest/application.js';
import { listen, platforms } from '../../support/nest/platforms.js';

const missing = new NotFoundException('no such order');

@Injectable()
@Catch(LockContendedError)
class Busy implements ExceptionFilter {
  catch({ key, holder }: LockContendedError, host: ArgumentsHost): void {
    const response = host.switchToHttp().getResponse<{ status(status: number): { send(body: object): void } }>();
    response.status(409).send({ key, holder });
  }
}

@Injectable()
@Catch()
class Seen extends BaseExceptionFilter {
  readonly errors: unknown[] = [];
  override catch(error: unknown, host: ArgumentsHost): void {
    this.errors.push(error);
    super.catch(error, host);
  }
}

@Controller()
class Orders {
  @Inject(LockService) private readonly locks!: LockService;

  @DistributedLock('quick', { wait: '20ms' })
  @Get('quick')
  async quick(): Promise<string> {
    return 'ran';
  }

  @Get('by-hand')
  @UseInterceptors(LockInterceptor)
  async byHand(): Promise<string> {
    return this.locks.withLock('quick', { wait: 20 }, () => 'ran');
  }

  @Get('filtered')
  @UseFilters(Busy)
  @DistributedLock('quick', { wait: '20ms' })
  async filtered(): Promise<string> {
    return 'ran';
  }

  @Get('missing')
  @DistributedLock('missing')
  async missing(): Promise<void> {
    throw missing;
  }

  @Get('fenced')
  @DistributedLock('fenced')
  async fenced(): Promise<void> {
    throw new LockFencedError('the row has seen a larger token', 5n);
  }

  @Get('mistake')
  @DistributedLock('mistake', { condition: () => 'yes' as never })
  async mistake(): Promise<void> {}

  @Sse('stream')
  @DistributedLock('stream')
  stream(): Observable<{ data: string }> {
    return concat(
      of({ data: 'first' }),
      defer(async () => {
        await nextTurn();
        return this.locks.withLock('quick', { wait: 20 }, () => ({ data: 'second' }));
      }),
    );
  }
}

slowAfterFirst(describe, platforms)('errors on %s', (_, { adapter, open }) => {
  let app: INestApplication;
  let locks: LockService;
  let url: string;
  const log = new ErrorLog();

  async function start(options: Partial<LockModuleOptions> = {}): Promise<Seen> {
    const module = await Test.createTestingModule({
      imports: [lockModule(options)],
      controllers: [Orders],
    })
      .setLogger(log)
      .compile();
    app = module.createNestApplication(adapter(), { logger: log });
    const seen = new Seen(app.getHttpAdapter());
    app.useGlobalFilters(seen);
    url = await listen(app);
    locks = app.get(LockService);
    log.errors.length = 0;
    return seen;
  }

  let seen: Seen;
  beforeEach(async () => {
    seen = await start();
  });
  afterEach(() => app.close());

  const ask = (path: string) => open(url, path).answer;

  it.each(['quick', 'by-hand'])(
    'responds to /%s with 423 and Retry-After, reveals no key, and logs nothing',
    async (path) => {
      const held = await locks.acquire('quick');
      const { status, headers, body } = await ask(path);
      expect([status, headers['retry-after']]).toEqual([423, '1']);
      expect(JSON.parse(body)).toEqual({ statusCode: 423, message: 'Locked' });
      expect(log.errors).toEqual([]);
      await held.release();
      expect(await ask(path)).toMatchObject({ status: 200, body: 'ran' });
    },
  );

  it('passes filters an exception that is both a lock error and an HttpException', async () => {
    await using _held = await locks.acquire('quick');
    await ask('quick');
    const [error] = seen.errors as [LockContendedError];
    expect(error).toBeInstanceOf(HttpException);
    expect(error).toBeInstanceOf(LockException);
    expect(error).toBeInstanceOf(LockContendedError);
    expect(error).not.toBeInstanceOf(LockUnavailableError);
    expect(isLockError(error, 'LOCK_CONTENDED')).toBe(true);
    expect([error.key, error.holder, error.getStatus(), error.retryAfter]).toEqual(['quick', 'holder-1', 423, 1]);
    expect(error.waited).toBeGreaterThan(10);
    expect(error.stack).toMatch(/^LockContendedError: "quick" is locked by holder-1/);
  });

  it('responds with 503 and Retry-After when the store is unavailable, and with 409 when a token is stale', async () => {
    const fenced = await ask('fenced');
    expect([fenced.status, JSON.parse(fenced.body)]).toEqual([409, { statusCode: 409, message: 'Conflict' }]);
    await app.close();
    const store = Object.assign(memoryStore(), { acquire: () => Promise.reject(new Error('no route to 10.0.0.7')) });
    await start({ store });
    const { status, headers, body } = await ask('quick');
    expect([status, headers['retry-after'], JSON.parse(body)]).toEqual([
      503,
      '1',
      { statusCode: 503, message: 'Service Unavailable' },
    ]);
  });

  it('responds with 500 to an internal error, and logs it', async () => {
    const { status, body } = await ask('mistake');
    expect([status, JSON.parse(body)]).toEqual([500, { statusCode: 500, message: 'Internal server error' }]);
    expect(log.errors).toMatchObject([{ code: 'LOCK_OPTIONS', message: expect.stringContaining('Orders.mistake') }]);
  });

  it("passes the handler's own error to filters unchanged, and lets a handler's filter handle lock errors", async () => {
    expect((await ask('missing')).status).toBe(404);
    expect(seen.errors[0]).toBe(missing);
    await using _held = await locks.acquire('quick');
    const { status, body } = await ask('filtered');
    expect([status, JSON.parse(body)]).toEqual([409, { key: 'quick', holder: 'holder-1' }]);
  });

  it('ends a stream that hits a contended key after it has started', async () => {
    await using _held = await locks.acquire('quick');
    const { status, body } = await ask('stream');
    expect([status, /data: first/.test(body), /quick|holder-1/.test(body)]).toEqual([200, true, false]);
    await until(() => keysOf(app).free('stream'));
  });
});
