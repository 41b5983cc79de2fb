import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import {
  Catch,
  Controller,
  Get,
  Inject,
  Injectable,
  ParseIntPipe,
  UseFilters,
  UseInterceptors,
  type INestApplication,
} from '@nestjs/common';
import { IoAdapter } from '@nestjs/platform-socket.io';
import { Test } from '@nestjs/testing';
import {
  BaseWsExceptionFilter,
  MessageBody,
  SubscribeMessage,
  WebSocketGateway,
  WsException,
} from '@nestjs/websockets';
import { once } from 'node:events';
import { interval, map, NEVER, type Observable } from 'rxjs';
import { io, type Socket } from 'socket.io-client';
import {
  DistributedLock,
  LockInterceptor,
  LockService,
  type LockContendedError,
  type LockModuleOptions,
} from '../../../lib/index.js';
import { Gate, until } from '../../support/time.js';
import { ErrorLog, gatedStream, Gauge, keysOf, lockModule } from '../../support/nest/application.js';

@Injectable()
@Catch(WsException)
class Busy extends BaseWsExceptionFilter<WsException> {
  override catch({ cause }: WsException, host: Parameters<BaseWsExceptionFilter['catch']>[1]): void {
    const { key, holder } = cause as LockContendedError;
    host.switchToWs().getClient<{ emit: (event: string, data: unknown) => void }>().emit('busy', { key, holder });
  }
}

@WebSocketGateway()
class Orders {
  readonly gate = new Gate();
  readonly gauge = new Gauge();
  readonly heard: string[] = [];
  @Inject(LockService) private readonly locks!: LockService;

  @SubscribeMessage('pay')
  @DistributedLock('order:<id>', { wait: '1h' })
  async pay(@MessageBody('id', ParseIntPipe) id: number): Promise<object> {
    await this.gauge.run();
    return { id, lock: this.locks.current()!.key };
  }

  @DistributedLock('quick', { wait: '20ms' })
  @SubscribeMessage('quick')
  async quick(): Promise<string> {
    return 'ran';
  }

  @SubscribeMessage('by hand')
  @UseInterceptors(LockInterceptor)
  async byHand(): Promise<string> {
    return this.locks.withLock('quick', { wait: 20 }, () => 'ran');
  }

  @UseFilters(Busy)
  @SubscribeMessage('filtered')
  @DistributedLock('quick', { wait: '20ms' })
  async filtered(): Promise<string> {
    return 'ran';
  }

  @SubscribeMessage('failing')
  @DistributedLock('failing')
  async failing(): Promise<void> {
    throw new WsException('no such order');
  }

  @SubscribeMessage('mistake')
  @DistributedLock('user:<ctx.data.user>')
  async mistake(): Promise<void> {}

  @SubscribeMessage('stream')
  @DistributedLock('stream')
  stream(): Observable<object> {
    return gatedStream(this.gate).pipe(map((data) => ({ event: 'tick', data })));
  }

  @SubscribeMessage('ticks')
  @DistributedLock('ticks')
  ticks(): Observable<number> {
    return interval(5);
  }

  @SubscribeMessage('feed')
  @DistributedLock('feed', { endless: true })
  feed(): Observable<never> {
    return NEVER;
  }

  @SubscribeMessage('work')
  @DistributedLock('work', { abortOnDisconnect: true })
  async work(): Promise<void> {
    const { signal } = this.locks.current()!;
    this.heard.push('began');
    await once(signal, 'abort');
    this.heard.push((signal.reason as Error).message);
  }
}

@Controller()
class Shop {
  @Inject(Orders) private readonly orders!: Orders;

  @Get()
  quick(): Promise<string> {
    return this.orders.quick();
  }
}

describe('WebSocket gateways', () => {
  let app: INestApplication;
  let locks: LockService;
  let client: Socket;
  const log = new ErrorLog();

  async function start(options: Partial<LockModuleOptions> = {}): Promise<void> {
    const module = await Test.createTestingModule({
      imports: [lockModule(options)],
      controllers: [Shop],
      providers: [Orders],
    })
      .setLogger(log)
      .compile();
    app = module.createNestApplication({ logger: log });
    app.useWebSocketAdapter(new IoAdapter(app));
    await app.listen(0, '127.0.0.1');
    locks = app.get(LockService);
    log.errors.length = 0;
    client = io(await app.getUrl(), { transports: ['websocket'], reconnection: false });
    await new Promise<void>((resolve) => client.once('connect', () => resolve()));
  }

  const stop = async () => {
    client.disconnect();
    await app.close();
  };

  beforeEach(() => start());
  afterEach(stop);

  const next = (event: string) =>
    new Promise<unknown>((resolve) => client.once(event, (data: unknown) => resolve(data)));
  const ask = (event: string, data: object = {}) => client.emitWithAck(event, data) as Promise<unknown>;

  it('runs messages one at a time under the key from their payload', async () => {
    const answers = await Promise.all(['7', '007', '7'].map((id) => ask('pay', { id })));
    expect(answers).toEqual([7, 7, 7].map((id) => ({ id, lock: 'order:7' })));
    const { gauge } = app.get(Orders);
    expect([gauge.runs, gauge.most]).toEqual([3, 1]);
    expect(await keysOf(app).free('order:7')).toBe(true);
  });

  it.each(['quick', 'by hand'])(
    'responds to "%s" with an exception event that has the code and no key',
    async (event) => {
      const held = await locks.acquire('quick');
      const exception = next('exception');
      client.emit(event, {});
      expect(await exception).toEqual({ status: 'error', code: 'LOCK_CONTENDED', message: 'Locked', retryAfter: 1 });
      expect(log.errors).toEqual([]);
      await held.release();
      expect(await ask(event)).toBe('ran');
    },
  );

  it("does not alter the handler's own exception, and lets an application filter handle lock errors", async () => {
    const exception = next('exception');
    client.emit('failing', {});
    expect(await exception).toMatchObject({ status: 'error', message: 'no such order' });
    await using _held = await locks.acquire('quick');
    const busy = next('busy');
    client.emit('filtered', {});
    expect(await busy).toEqual({ key: 'quick', holder: 'holder-1' });
  });

  it('responds with 423 to an HTTP route that calls a contended handler', async () => {
    await using _held = await locks.acquire('quick');
    const response = await fetch(await app.getUrl(), { headers: { connection: 'close' } });
    expect([response.status, await response.json()]).toEqual([423, { statusCode: 423, message: 'Locked' }]);
  });

  it('logs an internal error and hides its details from the client', async () => {
    const exception = next('exception');
    client.emit('mistake', {});
    expect(await exception).toMatchObject({ status: 'error', message: 'Internal server error' });
    expect(log.errors).toMatchObject([{ code: 'LOCK_KEY' }]);
  });

  it('holds the lock of a stream until it has ended', async () => {
    const { free } = keysOf(app);
    const ticks: unknown[] = [];
    client.on('tick', (tick: unknown) => ticks.push(tick));
    client.emit('stream', {});
    await until(() => ticks.length > 0);
    expect(await free('stream')).toBe(false);
    app.get(Orders).gate.open();
    await until(() => free('stream'));
    await until(() => ticks.length === 3);
  });

  it.each(['ticks', 'feed'])(
    'releases the lock of the endless stream "%s" when its client disconnects',
    async (name) => {
      const { free } = keysOf(app);
      client.emit(name, {});
      await until(async () => !(await free(name)));
      client.disconnect();
      await until(() => free(name));
    },
  );

  it('holds the lock of a stream whose client has disconnected until its step in flight has ended', async () => {
    const { free } = keysOf(app);
    const { gate, heard } = app.get(Orders);
    client.emit('stream', {});
    // This handler shows when the server has seen the disconnect.
    client.emit('work', {});
    await gate.reached;
    await until(() => heard.length === 1);
    client.disconnect();
    await until(() => free('work'));
    expect(await free('stream')).toBe(false);
    gate.open();
    await until(() => free('stream'));
  });

  it('aborts a handler with abortOnDisconnect when its client disconnects', async () => {
    const { heard } = app.get(Orders);
    client.emit('work', {});
    await until(() => heard.length === 1);
    expect(await keysOf(app).free('work')).toBe(false);
    client.disconnect();
    await until(() => heard.length === 2);
    expect(heard[1]).toMatch(/client disconnected/);
    await until(() => keysOf(app).free('work'));
  });
});
