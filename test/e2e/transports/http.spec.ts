import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import {
  Controller,
  Get,
  Inject,
  Injectable,
  NotFoundException,
  Param,
  ParseIntPipe,
  Query,
  Sse,
  UseInterceptors,
  type CallHandler,
  type ExecutionContext,
  type INestApplication,
  type NestInterceptor,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { once } from 'node:events';
import { get } from 'node:http';
import type { AddressInfo } from 'node:net';
import { map, throwError, type Observable } from 'rxjs';
import { DistributedLock, LockModule, LockService } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { Gate, nextTurn, until } from '../../support/time.js';
import { gatedStream, Gauge } from '../../support/nest/application.js';
import { http1Platforms, watchDisconnects } from '../../support/nest/platforms.js';

@Injectable()
class WithUser implements NestInterceptor {
  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    const request = context.switchToHttp().getRequest<{ user?: unknown; query: { user?: string } }>();
    request.user = { id: request.query.user };
    return next.handle();
  }
}

@Injectable()
class Payments {
  readonly gauge = new Gauge();
  readonly booked: string[] = [];

  @DistributedLock('payment:<id>', { wait: '50ms' })
  async pay(id: string): Promise<string> {
    this.booked.push(id);
    return id;
  }
}

@Controller()
class Orders {
  readonly gate = new Gate();
  @Inject(LockService) private readonly locks!: LockService;
  @Inject(Payments) private readonly payments!: Payments;

  @DistributedLock('order:<id>')
  @Get('orders/:id')
  async one(@Param('id', ParseIntPipe) id: number): Promise<object> {
    await this.payments.gauge.run();
    return { id, lock: this.locks.current()?.key };
  }

  @Get('contended')
  @DistributedLock('contended', { wait: '20ms' })
  async contended(): Promise<string> {
    return 'ran';
  }

  @Get('user')
  @UseInterceptors(WithUser)
  @DistributedLock('user:<ctx.user.id>')
  async user(): Promise<string | undefined> {
    return this.locks.current()?.key;
  }

  @Sse('events')
  @DistributedLock('events')
  events(): Observable<{ data: number }> {
    return gatedStream(this.gate).pipe(map((data) => ({ data })));
  }

  @Sse('undeclared')
  @DistributedLock('undeclared', { returns: 'promise' })
  undeclared() {
    return gatedStream(this.gate).pipe(map((data) => ({ data }))) as never as Promise<void>;
  }

  @Get('failing-stream')
  @DistributedLock('failing')
  failing(): Observable<never> {
    return throwError(() => new NotFoundException('in the stream'));
  }

  @Get('paid')
  @DistributedLock('paid')
  async paid(): Promise<void> {
    await this.gate.pass();
    await this.payments.pay('9');
    await this.locks.withLock('free', async () => this.payments.booked.push('free'));
  }

  @Get('slow')
  @DistributedLock('slow')
  async slow(@Query('n') n: string): Promise<string> {
    await this.gate.pass();
    return n;
  }
}

describe.each(http1Platforms)('over HTTP on %s', (_, { adapter }) => {
  let app: INestApplication;
  let locks: LockService;
  let url: string;

  beforeEach(async () => {
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot({ store: memoryStore(), wait: '1h', shutdownTimeout: '20s' })],
      controllers: [Orders],
      providers: [Payments],
    })
      .setLogger(silent)
      .compile();
    app = module.createNestApplication(adapter(), { logger: false });
    await app.listen(0, '127.0.0.1');
    url = `http://127.0.0.1:${(app.getHttpServer().address() as AddressInfo).port}`;
    locks = app.get(LockService);
  });

  afterEach(async () => {
    // fetch() keeps connections open, which app.close() would wait for.
    app.getHttpServer().closeAllConnections();
    await app.close();
  });

  const free = async (key: string) => (await locks.inspect(key)) === undefined;

  it('derives the key from the arguments after pipes, so that /7 and /007 are one order', async () => {
    const answers = await Promise.all(['7', '007'].map(async (id) => (await fetch(`${url}/orders/${id}`)).json()));
    expect(answers).toEqual([7, 7].map((id) => ({ id, lock: `order:${id}` })));
    expect(app.get(Payments).gauge.most).toBe(1);
    expect((await fetch(`${url}/orders/seven`)).status).toBe(400);
  });

  it('resolves request values in the key', async () => {
    expect(await (await fetch(`${url}/user?user=5`)).text()).toBe('user:5');
    expect((await fetch(`${url}/user`)).status).toBe(400);
  });

  it("releases the lock before the response is sent, so that the client's next request finds it free", async () => {
    for (let i = 0; i < 3; i += 1) {
      expect((await fetch(`${url}/contended`)).status).toBe(200);
      expect(await free('contended')).toBe(true);
    }
  });

  it.each(['events', 'undeclared'])('holds the key of /%s until the stream has ended', async (path) => {
    const response = await fetch(`${url}/${path}`);
    const reader = (response.body as ReadableStream<Uint8Array>).getReader();
    await reader.read();
    expect(await free(path)).toBe(false);
    app.get(Orders).gate.open();
    while (!(await reader.read()).done);
    await until(() => free(path));
  });

  it('releases the key when the stream fails', async () => {
    expect((await fetch(`${url}/failing-stream`)).status).toBe(404);
    expect(await free('failing')).toBe(true);
  });

  it('lets a running handler acquire further locks after its client has disconnected', async () => {
    const disconnected = watchDisconnects(app);
    const request = get(`${url}/paid`);
    request.on('error', () => undefined);
    await until(async () => !(await free('paid')));
    request.destroy();
    await disconnected();
    app.get(Orders).gate.open();
    await until(() => free('paid'));
    expect(app.get(Payments).booked).toEqual(['9', 'free']);
  });

  it('lets a running handler finish under its lock at app.close(), and serves its waiters', async () => {
    const running = fetch(`${url}/slow?n=1`, { headers: { connection: 'close' } });
    await until(async () => !(await free('slow')));
    const waiting = fetch(`${url}/slow?n=2`, { headers: { connection: 'close' } });
    await until(async () => (await locks.inspect('slow'))?.localWaiters === 1);
    const lost: unknown[] = [];
    locks.on('lost', (event) => lost.push(event));
    const closed = app.close();
    await nextTurn();
    app.get(Orders).gate.open();
    const [first, second] = await Promise.all([running, waiting, closed]);
    expect([first.status, await first.text(), second.status]).toEqual([200, '1', 200]);
    expect(lost).toEqual([]);
    await expect(locks.acquire('new')).rejects.toMatchObject({ code: 'LOCK_SHUTDOWN' });
  });
});

it('aborts the signal of a request that outlasts shutdownTimeout while the server still awaits its response', async () => {
  @Controller()
  class Reports {
    constructor(private readonly locks: LockService) {}

    @Get('report')
    @DistributedLock('report')
    async report(): Promise<string> {
      const { signal } = this.locks.current()!;
      await once(signal, 'abort');
      return String(signal.reason);
    }
  }
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot({ store: memoryStore(), shutdownTimeout: '50ms' })],
    controllers: [Reports],
  })
    .setLogger(silent)
    .compile();
  const app = module.createNestApplication({ logger: false });
  await app.listen(0, '127.0.0.1');
  const { port } = app.getHttpServer().address() as AddressInfo;
  const answer = fetch(`http://127.0.0.1:${port}/report`, { headers: { connection: 'close' } });
  await until(async () => (await app.get(LockService).inspect('report')) !== undefined);
  const closed = app.close();
  expect(await (await answer).text()).toMatch(/^LockShutdownError/);
  await closed;
});
