// What is logged about work whose caller has gone.
import { afterEach, describe, expect, it } from '@jest/globals';
import {
  ConflictException,
  Controller,
  Get,
  Inject,
  Injectable,
  RequestTimeoutException,
  UseInterceptors,
  type INestApplication,
  type NestInterceptor,
} from '@nestjs/common';
import { IoAdapter } from '@nestjs/platform-socket.io';
import { Test } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { defer, lastValueFrom, map, merge, of, Subject, take, type Observable } from 'rxjs';
import { io } from 'socket.io-client';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockInterceptor, LockModule } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { manualClock, testLocks } from '../../../lib/testing/index.js';
import { ErrorLog, keysOf } from '../../support/nest/application.js';
import { http1Platforms, listen, watchDisconnects, type Platform } from '../../support/nest/platforms.js';
import { slowAfterFirst } from '../../support/slow.js';
import { Gate, nextTurn, until } from '../../support/time.js';

const TTL = 10_000;

let gate: Gate;
let earlierStep: Gate;
let app: INestApplication;

const timeouts = new Subject<void>();
const timeOut = (): never => {
  throw new RequestTimeoutException();
};
/** Fails its requests when the test says so. */
const timeout: NestInterceptor = {
  intercept: (_, next) => merge(next.handle(), timeouts.pipe(map(timeOut))).pipe(take(1)),
};
/** Does not pass an unsubscription on, like a typical transaction interceptor. */
const awaiting: NestInterceptor = { intercept: async (_, next) => of(await lastValueFrom(next.handle())) };

@Injectable()
class Payments {
  @DistributedLock('order:7')
  charge(): Promise<void> {
    return gate.pass();
  }
}

@Controller()
class Orders {
  @Inject(Payments) private readonly payments!: Payments;

  @Get('locked')
  @DistributedLock('order:7')
  locked(): Promise<void> {
    return gate.pass();
  }

  @Get('observable')
  @DistributedLock('order:7')
  observable(): Observable<void> {
    return defer(() => gate.pass());
  }

  @Get('idempotent')
  @Idempotent('order:7')
  idempotent(): Promise<void> {
    return gate.pass();
  }

  @Get('service')
  @UseInterceptors(LockInterceptor)
  service(): Promise<void> {
    return this.payments.charge();
  }

  @Get('late')
  @UseInterceptors(LockInterceptor)
  async late(): Promise<void> {
    await earlierStep.pass();
    await this.payments.charge();
  }

  @Get('sold-out')
  @DistributedLock('order:7')
  async soldOut(): Promise<never> {
    throw new ConflictException('Sold out');
  }

  @Get('forged')
  @DistributedLock(() => 'order:7\nforged')
  async forged(): Promise<never> {
    await gate.pass();
    throw new Error('order:7\nforged');
  }

  @Get('intercepted')
  @UseInterceptors(timeout)
  @DistributedLock('order:7')
  intercepted(): Promise<void> {
    return gate.pass();
  }

  @Get('limited')
  @DistributedLock('order:7', { maxHold: TTL / 2 })
  limited(): Promise<void> {
    return gate.pass();
  }

  @Get('limited-idempotent')
  @Idempotent('refund:7', { maxHold: TTL / 2 })
  limitedIdempotent(): Promise<void> {
    return gate.pass();
  }

  @Get('background')
  @UseInterceptors(LockInterceptor)
  background(): void {
    void this.payments.charge();
  }
}

@WebSocketGateway()
class Gateway {
  @SubscribeMessage('pay')
  @DistributedLock('order:7', { wait: 0 })
  async pay(): Promise<void> {}
}

async function start({ adapter, open }: Platform, interceptors: readonly NestInterceptor[]) {
  const [clock, log] = [manualClock(), new ErrorLog()];
  const store = testLocks({ clock });
  [gate, earlierStep] = [new Gate(), new Gate()];
  const module = await Test.createTestingModule({
    imports: [
      LockModule.forRoot({ ...store.options, ttl: TTL, wait: TTL }),
      IdempotencyModule.forRoot({
        scope: () => 'user',
        records: memoryRecords({ clock }),
        clock,
        lockTtl: TTL,
        wait: TTL,
      }),
    ],
    controllers: [Orders],
    providers: [Payments, Gateway],
  })
    .setLogger(log)
    .compile();
  app = module.createNestApplication(adapter(), { logger: log });
  app.useWebSocketAdapter(new IoAdapter(app)).useGlobalInterceptors(...interceptors);
  const url = await listen(app);
  log.warnings.length = 0;
  const hangs = () => log.warnings.filter((line) => line.includes('still holds'));
  return { clock, store, url, warnings: log.warnings, hangs, get: (path: string) => open(url, path) };
}

afterEach(async () => {
  gate.open();
  await nextTurn();
  await app.close();
});

const warningOf = (path: string) =>
  expect.stringMatching(new RegExp(`still holds "order:7", .* Orders\\.${path} .* timeout option.* Promise\\.race`));

slowAfterFirst(describe, http1Platforms)('on %s', (_, platform) => {
  describe.each(['locked', 'observable', 'idempotent', 'service', 'intercepted'])('the work of /%s', (path) => {
    it.each([
      ['a timeout', [timeout]],
      ['a timeout that does not unsubscribe from it', [timeout, awaiting]],
      ['a disconnect', []],
    ])('is reported once, a lease time after %s', async (_, interceptors) => {
      const { clock, hangs, get } = await start(platform, interceptors);
      const disconnected = watchDisconnects(app);
      const { answer, leave } = get(path);
      await gate.reached;
      await clock.advance(3 * TTL);
      if (interceptors.length === 0) leave();
      else {
        timeouts.next();
        expect((await answer).status).toBe(408);
      }
      await disconnected();

      await clock.advance(TTL - 1);
      expect(hangs()).toEqual([]);
      await clock.advance(TTL / 5);
      expect(hangs()).toEqual([warningOf(path)]);
      await clock.advance(10 * TTL);
      expect(hangs()).toHaveLength(1);
    });

    it('is not reported if it ends within that time', async () => {
      const { clock, hangs, get } = await start(platform, [timeout]);
      const { answer } = get(path);
      await gate.reached;
      timeouts.next();
      await answer;
      await clock.advance(TTL / 2);
      gate.open();
      await nextTurn();
      await clock.advance(10 * TTL);
      expect(hangs()).toEqual([]);
    });
  });

  it('reports a service that starts after the timeout', async () => {
    const { clock, hangs, get } = await start(platform, [timeout]);
    const { answer } = get('late');
    await earlierStep.reached;
    timeouts.next();
    await answer;
    earlierStep.open();
    await gate.reached;
    await clock.advance(TTL);
    expect(hangs()).toEqual([warningOf('late')]);
  });

  it.each([
    ['has lost its lock to maxHold', 'limited'],
    ['a successful request has left in the background', 'background'],
  ])('does not report work that %s', async (_, path) => {
    const { clock, warnings, get } = await start(platform, [timeout]);
    const { answer } = get(path);
    await gate.reached;
    await nextTurn();
    timeouts.next();
    await answer;
    await clock.advance(10 * TTL);
    expect(warnings).toEqual([]);
  });

  it('reports only the end of maxHold for an idempotent route, whose repeat then runs', async () => {
    const { clock, warnings, get } = await start(platform, [timeout]);
    const { answer } = get('limited-idempotent');
    await gate.reached;
    timeouts.next();
    await answer;
    await clock.advance(10 * TTL);
    expect(warnings).toEqual([expect.stringContaining('has not ended within maxHold (5000 ms)')]);
    const hung = gate;
    (gate = new Gate()).open();
    expect((await get('limited-idempotent').answer).status).toBe(200);
    // On its own, this late end would be recorded as not replayable.
    hung.open();
    await nextTurn();
    expect(await get('limited-idempotent').answer).toMatchObject({
      status: 200,
      headers: { 'idempotent-replayed': 'true' },
    });
  });

  describe('logs one failure of many waiters', () => {
    const FAILED = [expect.stringContaining('failed after its caller had gone')];

    async function queue(path: string, interceptors: readonly NestInterceptor[]) {
      const started = await start(platform, interceptors);
      const disconnected = watchDisconnects(app);
      const rival = started.store.contend('order:7');
      const requests = Array.from({ length: 50 }, () => started.get(path));
      await until(async () => (await keysOf(app).waiting('order:7')) === requests.length);
      return { ...started, disconnected, rival, requests };
    }

    it.each(['locked', 'observable', 'service'])('that disconnect from /%s, and are refused', async (path) => {
      const { clock, warnings, disconnected, requests } = await queue(path, []);
      for (const { leave } of requests) leave();
      await disconnected();
      await clock.advance(TTL);
      await nextTurn();
      expect(warnings).toEqual(FAILED);
    });

    it('that time out, and then run and throw', async () => {
      const { store, warnings, rival, requests } = await queue('sold-out', [timeout]);
      timeouts.next();
      rival.release();
      await until(() => store.taken.length === requests.length);
      expect(warnings).toEqual(FAILED);
    });
  });
});

it('escapes the control characters of a key and of an error', async () => {
  const { clock, warnings, get } = await start(http1Platforms[0]![1], [timeout]);
  const { answer } = get('forged');
  await gate.reached;
  timeouts.next();
  await answer;
  await clock.advance(2 * TTL);
  gate.open();
  await until(() => warnings.length === 2);
  expect(warnings).toEqual(Array(2).fill(expect.stringContaining('order:7\\u000aforged')));
});

it('logs one of many messages that a gateway refuses', async () => {
  const { store, url, warnings } = await start(http1Platforms[0]![1], []);
  store.contend('order:7');
  const client = io(url, { transports: ['websocket'], reconnection: false });
  let exceptions = 0;
  client.on('exception', () => (exceptions += 1));
  for (let message = 0; message < 50; message += 1) client.emit('pay', {});
  await until(() => exceptions === 50);
  client.disconnect();
  expect(warnings).toEqual([expect.stringContaining('Gateway.pay could not handle a message')]);
});
