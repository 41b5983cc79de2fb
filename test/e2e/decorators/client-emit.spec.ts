// `ClientProxy.emit()` sends its event at once, and does not repeat its value for a subscriber that comes later.
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller, Inject, Injectable, Post, UseInterceptors, type INestApplication } from '@nestjs/common';
import { ClientProxy, EventPattern, MessagePattern, Transport, type MicroserviceOptions } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { connectable, defer, lastValueFrom, map, Observable, Subject, toArray } from 'rxjs';
import { header, IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockInterceptor, LockService } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { freePort } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { lockModule, stack } from '../../support/nest/application.js';
import { listen } from '../../support/nest/platforms.js';
import { clientOf, type Client } from '../../support/nest/rpc-client.js';
import { nextTurn, until } from '../../support/time.js';

let client: Client;
let send: () => Observable<unknown>;
let received = 0;

const emit = () => client.emit('paid', {});
const piped = () => emit().pipe(map(() => 'sent'));

/** Settles its events without I/O, like TCP, but with a value, like Kafka. */
class Broker extends ClientProxy {
  constructor(private readonly outcome: () => Promise<unknown>) {
    super();
  }
  async connect(): Promise<void> {}
  close(): void {}
  unwrap(): never {
    throw new Error('not used');
  }
  protected publish(): () => void {
    throw new Error('not used');
  }
  protected dispatchEvent<T>(): Promise<T> {
    return this.outcome() as Promise<T>;
  }
}

@Injectable()
class Payments {
  @DistributedLock('k')
  sync() {
    return send();
  }

  @DistributedLock('a')
  @DistributedLock('b')
  async async() {
    await nextTurn();
    return send();
  }

  @DistributedLock('k')
  declared(): Observable<unknown> {
    return send();
  }

  @DistributedLock('k', { returns: 'promise' })
  async asPromise() {
    return send();
  }
}

const FORMS: Record<string, () => MethodDecorator[]> = {
  'no-lock': () => [],
  lock: () => [DistributedLock('k')],
  'two-locks': () => [DistributedLock('a'), DistributedLock('b')],
  interceptor: () => [UseInterceptors(LockInterceptor), DistributedLock('k')],
  exempt: () => [DistributedLock('k', { condition: () => false })],
  contended: () => [DistributedLock('held', { wait: 0, onContended: () => send() })],
  idempotent: () => [Idempotent(() => String(received), { name: String(Math.random()) }), DistributedLock('k')],
  'idempotent-only': () => [Idempotent(() => String(received), { name: String(Math.random()) })],
  'interceptor-only': () => [UseInterceptors(LockInterceptor)],
  'no-header': () => [Idempotent(header('Idempotency-Key', { required: false }))],
};
const BODIES = {
  sync: () => () => send(),
  async: () => async () => {
    await nextTurn();
    return send();
  },
};
const ROUTES = Object.keys(FORMS).flatMap((form) => Object.keys(BODIES).map((body) => `${form}-${body}`));

@Controller()
class Orders {
  @Inject(Payments) private readonly payments!: Payments;
  @Inject(LockService) private readonly locks!: LockService;
  @Inject(IdempotencyService) private readonly idempotency!: IdempotencyService;

  @EventPattern('paid')
  paid(_event: unknown) {
    received += 1;
  }

  @MessagePattern('pay')
  @DistributedLock('k')
  pay(_message: unknown) {
    return send();
  }

  @Post('service-sync')
  serviceSync() {
    return this.payments.sync();
  }

  @Post('service-async')
  serviceAsync() {
    return this.payments.async();
  }

  @Post('service-declared')
  serviceDeclared() {
    return this.payments.declared();
  }

  @Post('service-as-promise')
  serviceAsPromise() {
    return this.payments.asPromise();
  }

  @Post('with-lock')
  withLock() {
    return this.locks.withLock('k', send);
  }

  @Post('run')
  run() {
    return this.idempotency.run(String(Math.random()), send);
  }
}
const CALLERS = ['service-sync', 'service-async', 'service-declared', 'service-as-promise', 'with-lock', 'run'];

for (const [form, decorators] of Object.entries(FORMS)) {
  for (const [body, create] of Object.entries(BODIES)) {
    const name = `${form}-${body}`;
    const descriptor = { value: create(), configurable: true, writable: true };
    Object.defineProperty(Orders.prototype, name, descriptor);
    stack(Post(name), ...decorators())(Orders.prototype, name, descriptor);
  }
}

describe.each(hasServer('redis') ? ['TCP', 'Redis'] : ['TCP'])('the result of emit() on %s', (name) => {
  let redis: RedisServer | undefined;
  let app: INestApplication;
  let url: string;

  beforeAll(async () => {
    redis = name === 'Redis' ? await RedisServer.start() : undefined;
    const options = { host: '127.0.0.1', port: redis?.port ?? (await freePort()) };
    const transport = { transport: redis ? Transport.REDIS : Transport.TCP, options } as MicroserviceOptions;
    const imports = [
      lockModule({ shutdownTimeout: 0 }),
      IdempotencyModule.forRoot({ records: memoryRecords(), scope: () => 'all' }),
    ];
    const module = await Test.createTestingModule({ imports, controllers: [Orders], providers: [Payments] })
      .setLogger(silent)
      .compile();
    app = module.createNestApplication({ forceCloseConnections: true, logger: false });
    app.connectMicroservice(transport);
    await app.startAllMicroservices();
    url = await listen(app);
    client = clientOf(transport);
    // The first event would wait for the connection, which gives any subscriber enough time.
    await client.connect();
    void app.get(LockService).withLock('held', () => new Promise(() => undefined));
  });

  afterAll(async () => {
    await client.close();
    await app.close();
    await redis?.stop();
  });

  async function post(path: string): Promise<[number, string]> {
    const response = await fetch(`${url}/${path}`, { method: 'POST' });
    return [response.status, await response.text()];
  }

  async function sendingOnce<T>(stream: typeof send, call: () => Promise<T>): Promise<T> {
    const expected = received + 1;
    send = stream;
    const result = await call();
    await until(() => received === expected);
    return result;
  }

  it.each([...ROUTES, ...CALLERS])('is the response of the route %s', async (path) => {
    expect(await sendingOnce(emit, () => post(path))).toEqual([201, '']);
  });

  it.each(ROUTES)('passes through the operators of the route %s', async (path) => {
    expect(await sendingOnce(piped, () => post(path))).toEqual([201, 'sent']);
  });

  it('is the reply of a message handler', async () => {
    expect(await sendingOnce(piped, () => lastValueFrom(client.send('pay', {})))).toBe('sent');
  });

  it.each(['lock-sync', 'service-async', 'with-lock'])('keeps its value or its error in %s', async (path) => {
    send = () => new Broker(async () => 'offset 7').emit('paid', {});
    expect(await post(path)).toEqual([201, 'offset 7']);
    send = () => new Broker(() => Promise.reject(new Error('down'))).emit('paid', {});
    expect((await post(path))[0]).toBe(500);
  });

  it('leaves a connectable feed as it is, and does not stay subscribed to it', async () => {
    const subject = new Subject<number>();
    const feed = connectable(new Subject<number>(), { connector: () => subject });
    for (const _ of [1, 2]) expect(await app.get(LockService).withLock('k', () => feed)).toBe(feed);
    // eslint-disable-next-line @typescript-eslint/no-deprecated -- nothing else counts the subscribers
    expect(subject.observers).toHaveLength(1);
    subject.next(1);
    subject.next(2);
    expect(subject.observed).toBe(false);
    subject.complete();
    expect(await lastValueFrom(feed.pipe(toArray()))).toEqual([]);
  });

  it('does not repeat the value of an earlier connection', async () => {
    let connections = 0;
    const feed = connectable(defer(async () => (connections += 1)));
    await app.get(LockService).withLock('k', () => feed);
    for (const expected of [1, 2]) {
      const value = lastValueFrom(feed);
      feed.connect();
      expect(await value).toBe(expected);
    }
  });
});
