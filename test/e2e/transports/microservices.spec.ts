import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import {
  Catch,
  Controller,
  Inject,
  Injectable,
  UseFilters,
  UseInterceptors,
  type ExceptionFilter,
} from '@nestjs/common';
import {
  EventPattern,
  GrpcStreamCall,
  GrpcStreamMethod,
  MessagePattern,
  Payload,
  RpcException,
  Transport,
  type MicroserviceOptions,
} from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { firstValueFrom, from, lastValueFrom, map, Observable, throwError, toArray } from 'rxjs';
import {
  DistributedLock,
  LockInterceptor,
  LockService,
  type Lock,
  type LockContendedError,
  type LockModuleOptions,
  type LockStore,
} from '../../../lib/index.js';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { freePort } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { failureOf } from '../../support/failure.js';
import { elapse, Gate, nextTurn, until } from '../../support/time.js';
import { ErrorLog, gatedStream, Gauge, keysOf, lockModule } from '../../support/nest/application.js';
import { clientOf, type Client } from '../../support/nest/rpc-client.js';

@Injectable()
@Catch(RpcException)
class Busy implements ExceptionFilter {
  catch({ cause }: RpcException): Observable<never> {
    const { key, holder } = cause as LockContendedError;
    return throwError(() => ({ busy: key, holder }));
  }
}

@Catch(RpcException)
class Echo implements ExceptionFilter {
  catch(exception: RpcException): Observable<never> {
    return throwError(() => exception);
  }
}

const events = new Gauge();

@Controller()
class Orders {
  readonly gate = new Gate();
  readonly gauge = new Gauge();
  @Inject(LockService) private readonly locks!: LockService;

  @MessagePattern('pay')
  @DistributedLock('order:<order.id>', { wait: '1h' })
  async pay(@Payload() order: { id: number }): Promise<object> {
    await this.gauge.run();
    return { id: order.id, lock: this.locks.current()!.key };
  }

  @DistributedLock('quick', { wait: '20ms' })
  @MessagePattern('quick')
  async quick(): Promise<string> {
    return 'ran';
  }

  @MessagePattern('by hand')
  @UseInterceptors(LockInterceptor)
  async byHand(): Promise<string> {
    return this.locks.withLock('quick', { wait: 20 }, () => 'ran');
  }

  @UseFilters(Busy)
  @MessagePattern('filtered')
  @DistributedLock('quick', { wait: '20ms' })
  async filtered(): Promise<string> {
    return 'ran';
  }

  @UseFilters(Echo)
  @MessagePattern('echoed')
  @DistributedLock('quick', { wait: 0 })
  async echoed(): Promise<void> {}

  @MessagePattern('fallback without interceptor')
  @DistributedLock('quick', { wait: 0, onContended: ({ context }) => context?.getType() ?? 'none' })
  async fallbackWithoutInterceptor(): Promise<void> {}

  @MessagePattern('fallback')
  @UseInterceptors(LockInterceptor)
  @DistributedLock('quick', { wait: 0, onContended: ({ context }) => context?.getType() })
  async fallback(): Promise<void> {}

  @MessagePattern('failing')
  @DistributedLock('failing')
  async failing(): Promise<void> {
    throw new RpcException({ code: 404, message: 'no such order' });
  }

  @MessagePattern('guarded')
  @DistributedLock('guarded', { onLost: 'throw' })
  guarded(): Promise<void> {
    return this.gate.pass();
  }

  @MessagePattern('stream')
  @DistributedLock('stream')
  stream(): Observable<number> {
    return gatedStream(this.gate);
  }

  @MessagePattern('undeclared stream')
  @DistributedLock('stream')
  async undeclaredStream(): Promise<Observable<number>> {
    return gatedStream(this.gate);
  }

  @MessagePattern('nothing')
  @DistributedLock('nothing')
  nothing(): Observable<void> {
    return from(nextTurn());
  }

  @MessagePattern('nothing from a service')
  nothingFromService(): Observable<void> {
    return this.nothing();
  }

  @MessagePattern('one value')
  @DistributedLock('one value')
  oneValue(): Observable<string> {
    return from(Promise.resolve('ran'));
  }

  @EventPattern('paid')
  @DistributedLock('paid:<0.id>', { wait: 0, onContended: 'skip', minHold: '1m' })
  async paid(@Payload() _order: { id: number }): Promise<void> {
    await events.run();
  }

  @EventPattern('refused')
  @DistributedLock('quick', { wait: '20ms' })
  async refused(@Payload() _order: object): Promise<void> {
    await events.run();
  }
}

@Controller()
@UseInterceptors({ intercept: (_context, next) => next.handle().pipe(map(({ lock }: { lock: Lock }) => lock.held)) })
class Intercepted {
  @Inject(LockService) private readonly locks!: LockService;

  @MessagePattern('intercepted')
  @DistributedLock('intercepted')
  async run(): Promise<object> {
    return { lock: this.locks.current() };
  }
}

let redis: RedisServer;
if (hasServer('redis')) {
  beforeAll(async () => {
    redis = await RedisServer.start();
  });
  afterAll(() => redis.stop());
}

const tcp = async (): Promise<MicroserviceOptions> => ({
  transport: Transport.TCP,
  options: { host: '127.0.0.1', port: await freePort() },
});
const overRedis = async (): Promise<MicroserviceOptions> => ({
  transport: Transport.REDIS,
  options: { host: '127.0.0.1', port: redis.port },
});

function slowToRelease(): LockStore {
  const store = memoryStore();
  const acquire = store.acquire.bind(store);
  store.acquire = async (request) => {
    const result = await acquire(request);
    if (result.acquired) {
      const release = result.hold.release.bind(result.hold);
      result.hold.release = () => elapse(20).then(release);
    }
    return result;
  };
  return store;
}

const log = new ErrorLog();

async function serve(transport: MicroserviceOptions, options: Partial<LockModuleOptions> = {}) {
  const module = await Test.createTestingModule({
    imports: [lockModule(options)],
    controllers: [Orders, Intercepted],
  })
    .setLogger(log)
    .compile();
  const app = module.createNestMicroservice<MicroserviceOptions>({ ...transport, logger: log });
  await app.listen();
  return app;
}

const transports = { TCP: tcp, ...(hasServer('redis') && { Redis: overRedis }) };

describe.each(Object.entries(transports))('microservice handlers over %s', (_, makeTransport) => {
  let transport: MicroserviceOptions;
  let app: Awaited<ReturnType<typeof serve>>;
  let client: Client;
  let locks: LockService;

  async function start(options?: Partial<LockModuleOptions>): Promise<void> {
    transport = await makeTransport();
    app = await serve(transport, options);
    client = clientOf(transport);
    await client.connect();
    locks = app.get(LockService);
    log.errors.length = 0;
    events.runs = 0;
  }

  const stop = async () => {
    await client.close();
    await app.close();
  };

  beforeEach(() => start());
  afterEach(stop);

  const ask = (pattern: string, data: object = {}) => firstValueFrom(client.send<unknown>(pattern, data));
  const locked = { status: 'error', code: 'LOCK_CONTENDED', message: 'Locked', retryAfter: 1 };

  it('runs requests one at a time under the key from their payload', async () => {
    const answers = await Promise.all([7, 7, 7].map((id) => ask('pay', { id })));
    expect(answers).toEqual([7, 7, 7].map((id) => ({ id, lock: 'order:7' })));
    const { gauge } = app.get(Orders);
    expect([gauge.runs, gauge.most]).toEqual([3, 1]);
    expect(await keysOf(app).free('order:7')).toBe(true);
  });

  it.each(['quick', 'by hand'])('responds to "%s" with an error that has the code and no key', async (pattern) => {
    const held = await locks.acquire('quick');
    await expect(ask(pattern)).rejects.toEqual(locked);
    expect(log.errors).toEqual([]);
    await held.release();
    expect(await ask(pattern)).toBe('ran');
  });

  it('passes the execution context to an onContended function only if LockInterceptor is bound', async () => {
    await using _held = await locks.acquire('quick');
    expect([await ask('fallback'), await ask('fallback without interceptor')]).toEqual(['rpc', 'none']);
  });

  it('logs an internal error and hides its details from the client', async () => {
    await expect(ask('pay', {})).rejects.toEqual({
      status: 'error',
      message: 'Internal server error',
    });
    expect(log.errors).toMatchObject([{ code: 'LOCK_KEY' }]);
  });

  it("does not alter the handler's own exception, and lets an application filter handle lock errors", async () => {
    await expect(ask('failing')).rejects.toMatchObject({ code: 404, message: 'no such order' });
    await using _held = await locks.acquire('quick');
    await expect(ask('filtered')).rejects.toMatchObject({ busy: 'quick', holder: 'holder-1' });
  });

  it('shows neither the key nor the holder if a filter sends the whole exception', async () => {
    await using _held = await locks.acquire('quick');
    const sent = JSON.stringify(await failureOf(ask('echoed')));
    expect(sent).toContain('LOCK_CONTENDED');
    expect(sent).not.toMatch(/quick|holder-1/);
  });

  it('refuses a second subscription to an undeclared stream, which would run without the lock', async () => {
    const orders = app.get(Orders);
    orders.gate.open();
    const stream = await orders.undeclaredStream();
    await lastValueFrom(stream);
    await expect(lastValueFrom(stream)).rejects.toThrow('can be subscribed to only once');
  });

  it.each(['stream', 'undeclared stream'])('holds the lock of "%s" until it has completed', async (pattern) => {
    const { free } = keysOf(app);
    const values: number[] = [];
    const completed = client.send<number>(pattern, {}).forEach((value) => values.push(value));
    await until(() => values.length === 1);
    expect(await free('stream')).toBe(false);
    app.get(Orders).gate.open();
    await completed;
    expect(values).toEqual([0, 1, 2]);
    expect(await free('stream')).toBe(true);
  });

  it('holds the lock of an undeclared stream whose subscriber has left until its step has ended', async () => {
    const { free } = keysOf(app);
    const orders = app.get(Orders);
    const subscription = (await orders.undeclaredStream()).subscribe();
    await orders.gate.reached;
    subscription.unsubscribe();
    await nextTurn();
    expect(await free('stream')).toBe(false);
    orders.gate.open();
    await until(() => free('stream'));
  });

  it("holds the lock until the interceptors of the handler's class have finished", async () => {
    expect(await ask('intercepted')).toBe(true);
  });

  it("fails with onLost: 'throw' if the release reveals a loss", async () => {
    const store = memoryStore();
    await stop();
    await start({ store });
    const { gate } = app.get(Orders);
    const answer = lastValueFrom(client.send('guarded', {}).pipe(toArray()));
    await gate.reached;
    await store.forceRelease('guarded');
    gate.open();
    await expect(answer).rejects.toEqual({ status: 'error', message: 'Internal server error' });
  });

  describe('with a store whose release takes time', () => {
    beforeEach(async () => {
      await stop();
      await start({ store: slowToRelease() });
    });

    // If its completion comes in another packet, a client receives a value: on Nest 10 and 11, the packet's ID.
    it.each(['nothing', 'nothing from a service'])('sends no value for "%s", as without a lock', async (pattern) => {
      expect(await lastValueFrom(client.send(pattern, {}).pipe(toArray()))).toHaveLength(0);
    });

    it('sends the only value of an Observable after the release', async () => {
      expect([await ask('one value'), await keysOf(app).free('one value')]).toEqual(['ran', true]);
    });
  });

  it('runs an event once while its key is held, and skips the others silently', async () => {
    let skipped = 0;
    locks.on('contended', () => (skipped += 1));
    for (const id of [7, 7, 8]) client.emit('paid', { id });
    await until(() => events.runs + skipped === 3);
    await nextTurn();
    expect([events.runs, log.errors]).toEqual([2, []]);
  });

  it('logs an event that could not acquire its lock, because no client receives the error', async () => {
    const held = await locks.acquire('quick');
    client.emit('refused', {});
    await until(() => log.errors.length === 1);
    expect(log.errors).toMatchObject([{ name: 'LockContendedError', key: 'quick' }]);
    await held.release();
    client.emit('refused', {});
    await until(() => events.runs === 1);
  });
});

if (hasServer('redis')) {
  it('runs an event that Redis delivers to two instances on only one of them', async () => {
    const [transport, store] = [await overRedis(), memoryStore()];
    const apps = [await serve(transport, { store }), await serve(transport, { store })];
    const client = clientOf(transport);
    await client.connect();
    events.runs = 0;
    let skipped = 0;
    for (const app of apps) app.get(LockService).on('contended', () => (skipped += 1));
    client.emit('paid', { id: 7 });
    await until(() => events.runs + skipped === 2);
    expect(events.runs).toBe(1);
    await client.close();
    await Promise.all(apps.map((app) => app.close()));
  });
}

describe.each(Object.entries({ GrpcStreamMethod, GrpcStreamCall }))('a handler with @%s()', (name, GrpcStream) => {
  it.each([
    ['locked', DistributedLock('upload')],
    ['idempotent', Idempotent(() => 'one', { name: 'upload' })],
  ])('cannot be %s', async (_, decorator) => {
    @Controller()
    class Uploads {
      @GrpcStream()
      @(decorator as MethodDecorator)
      async upload(): Promise<void> {}
    }
    const imports = [lockModule(), IdempotencyModule.forRoot({ records: memoryRecords() })];
    const module = await Test.createTestingModule({ imports, controllers: [Uploads] })
      .setLogger(log)
      .compile();
    await expect(module.init()).rejects.toThrow(new RegExp(`Uploads.upload: a @${name}.*to a service method`));
  });
});
