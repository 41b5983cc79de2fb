import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import {
  Controller,
  Get,
  Inject,
  Injectable,
  Res,
  Sse,
  UseGuards,
  UseInterceptors,
  type CanActivate,
  type INestApplication,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import type { EventEmitter } from 'node:events';
import { map, type Observable } from 'rxjs';
import { DistributedLock, LockInterceptor, LockService, type LockModuleOptions } from '../../../lib/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { slowAfterFirst } from '../../support/slow.js';
import { Gate, nextTurn, until } from '../../support/time.js';
import { gatedStream, keysOf, lockModule } from '../../support/nest/application.js';
import { listen, platforms } from '../../support/nest/platforms.js';

/** Suspends the current request in its guard, body or stream. */
let gate: Gate;

/** Suspends a request before it reaches the lock. */
@Injectable()
class Gated implements CanActivate {
  async canActivate(): Promise<boolean> {
    await gate.pass();
    return true;
  }
}

@Injectable()
class Reports {
  heard: string | undefined;
  @Inject(LockService) private readonly locks!: LockService;

  @DistributedLock('report')
  async write(): Promise<string> {
    const { signal } = this.locks.current('report')!;
    await gate.pass();
    this.heard = signal.aborted ? (signal.reason as Error).message : 'nothing';
    return this.heard;
  }
}

@Controller()
class Orders {
  runs = 0;
  heard: string | undefined;
  detached: AbortSignal | undefined;
  @Inject(LockService) private readonly locks!: LockService;
  @Inject(Reports) private readonly reports!: Reports;

  @Get('waits')
  @DistributedLock('waits', { abortOnDisconnect: true })
  async waits(): Promise<string> {
    this.runs += 1;
    return 'ran';
  }

  @Get('late')
  @UseGuards(Gated)
  @DistributedLock('waits', { abortOnDisconnect: true })
  async late(): Promise<string> {
    this.runs += 1;
    return 'ran';
  }

  @Get('late-by-default')
  @UseGuards(Gated)
  @DistributedLock('waits')
  async lateByDefault(): Promise<void> {
    this.runs += 1;
  }

  @Get('default')
  @DistributedLock('work')
  async byDefault(): Promise<string> {
    return this.#work();
  }

  @Get('asked')
  @DistributedLock('work', { abortOnDisconnect: true })
  async asked(): Promise<string> {
    return this.#work();
  }

  @Get('refused')
  @DistributedLock('work', { abortOnDisconnect: false })
  async refused(): Promise<string> {
    return this.#work();
  }

  @Get('inner')
  @UseInterceptors(LockInterceptor)
  async inner(): Promise<string> {
    return this.locks.withLock('work', () => this.reports.write());
  }

  @Get('outer')
  @DistributedLock('work', { abortOnDisconnect: true })
  async outer(): Promise<string> {
    return this.reports.write();
  }

  @Get('by-itself')
  @DistributedLock('work', { abortOnDisconnect: true })
  async answersByItself(@Res() response: { send(text: string): unknown }): Promise<string> {
    response.send('answered');
    return this.#work();
  }

  @Get('detached')
  @DistributedLock('detached', { abortOnDisconnect: true })
  async leavesWork(): Promise<string> {
    this.detached = this.locks.current()!.signal;
    return 'answered';
  }

  @Sse('events')
  @DistributedLock('events')
  events(): Observable<{ data: number }> {
    return gatedStream(gate).pipe(map((data) => ({ data })));
  }

  async #work(): Promise<string> {
    const lock = this.locks.current('work')!;
    const { signal } = lock;
    await gate.pass();
    const after = (await this.locks.inspect('work')) !== undefined && lock.held ? 'held' : 'lost';
    this.heard = signal.aborted ? `${(signal.reason as Error).message}, ${after}` : `nothing, ${after}`;
    return this.heard;
  }
}

const LEFT = 'the client disconnected before the response was sent, held';

slowAfterFirst(describe, platforms)('a client that disconnects, on %s', (_, { adapter, open }) => {
  let app: INestApplication;
  let url: string;
  let keys: ReturnType<typeof keysOf>;
  let orders: Orders;
  /** Resolves when the server has seen the connection, or HTTP/2 stream, of the latest request close. */
  let disconnected: Promise<void>;

  async function start(options: Partial<LockModuleOptions> = {}): Promise<void> {
    const module = await Test.createTestingModule({
      imports: [lockModule(options)],
      controllers: [Orders],
      providers: [Reports],
    })
      .setLogger(silent)
      .compile();
    app = module.createNestApplication(adapter(), { logger: false });
    url = await listen(app);
    keys = keysOf(app);
    orders = app.get(Orders);
    gate = new Gate();
    app
      .getHttpServer()
      .prependListener('request', ({ socket, stream }: { socket: EventEmitter; stream?: EventEmitter }) => {
        disconnected = new Promise((resolve) => (stream ?? socket).once('close', resolve)).then(() => nextTurn());
      });
  }

  beforeEach(() => start());
  afterEach(() => app.close());

  /** Disconnects while the request is at the gate, lets it continue, and returns what the body observed. */
  const leaveDuring = async (path: string) => {
    gate = new Gate();
    const { leave } = open(url, path);
    await gate.reached;
    leave();
    await disconnected;
    gate.open();
    await nextTurn();
    await until(() => keys.free('work'));
    return orders.heard;
  };

  it('cancels the wait with abortOnDisconnect', async () => {
    await using _held = await app.get(LockService).acquire('waits');
    const { leave } = open(url, 'waits');
    await until(async () => (await keys.waiting('waits')) === 1);
    leave();
    await until(async () => (await keys.waiting('waits')) === 0);
    expect(orders.runs).toBe(0);
  });

  it('prevents a handler with abortOnDisconnect if it disconnected before the lock was requested', async () => {
    const lock = await app.get(LockService).acquire('waits');
    await leaveDuring('late');
    expect(await keys.waiting('waits')).toBe(0);
    await lock.release();
    await nextTurn();
    expect(orders.runs).toBe(0);
    expect(await open(url, 'waits').answer).toMatchObject({ status: 200, body: 'ran' });
  });

  it('does not prevent any other handler', async () => {
    await leaveDuring('late-by-default');
    expect([orders.runs, await keys.free('waits')]).toEqual([1, true]);
  });

  it('does not abort a running handler unless the decorator sets abortOnDisconnect', async () => {
    expect(await leaveDuring('default')).toBe('nothing, held');
    expect(await leaveDuring('asked')).toBe(LEFT);
  });

  it('aborts a running handler if the module sets abortOnDisconnect, unless the decorator overrides it', async () => {
    await app.close();
    await start({ abortOnDisconnect: true });
    expect(await leaveDuring('default')).toBe(LEFT);
    expect(await leaveDuring('refused')).toBe('nothing, held');
    await leaveDuring('inner');
    expect(app.get(Reports).heard).toMatch(/client disconnected/);
  });

  it('aborts only the lock with abortOnDisconnect, not the locks nested in it', async () => {
    await leaveDuring('outer');
    expect(app.get(Reports).heard).toBe('nothing');
  });

  it('aborts nothing once the response has been sent', async () => {
    const request = open(url, 'detached');
    expect(await request.answer).toMatchObject({ status: 200, body: 'answered' });
    request.leave();
    await disconnected;
    expect(orders.detached?.aborted).toBe(false);
  });

  it('aborts nothing after the handler has sent the response itself', async () => {
    expect((await open(url, 'by-itself').answer).body).toBe('answered');
    await disconnected;
    gate.open();
    await until(() => orders.heard !== undefined);
    expect(orders.heard).toBe('nothing, held');
  });

  it('releases the lock of its stream', async () => {
    const { begun, leave } = open(url, 'events');
    await begun;
    expect(await keys.free('events')).toBe(false);
    leave();
    await until(() => keys.free('events'));
  });

  it('receives the whole stream under the lock if it stays connected', async () => {
    const { begun, answer } = open(url, 'events');
    await begun;
    expect(await keys.free('events')).toBe(false);
    gate.open();
    expect((await answer).body).toMatch(/data: 0[^]*data: 1[^]*data: 2/);
    await until(() => keys.free('events'));
  });
});
