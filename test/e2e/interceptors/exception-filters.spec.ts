// A lock error from a service behind a handler that has no lock decorator, in every transport.
import { afterEach, describe, expect, it } from '@jest/globals';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import {
  Catch,
  Controller,
  Get,
  HttpException,
  Inject,
  Injectable,
  Module,
  Scope,
  Sse,
  UseFilters,
  UseGuards,
  UseInterceptors,
  type ArgumentsHost,
  type ExceptionFilter,
  type INestApplication,
  type MiddlewareConsumer,
} from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { GraphQLModule, Query, Resolver } from '@nestjs/graphql';
import { EventPattern, MessagePattern, RpcException, Transport, type TcpOptions } from '@nestjs/microservices';
import { IoAdapter } from '@nestjs/platform-socket.io';
import { Test } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway, WsException } from '@nestjs/websockets';
import { concat, defer, lastValueFrom, of, throwError, type Observable } from 'rxjs';
import { io } from 'socket.io-client';
import {
  DistributedLock,
  LockInterceptor,
  LockLostError,
  LockService,
  type LockModuleOptions,
} from '../../../lib/index.js';
import { CurrentRequest } from '../../../lib/nest/interceptors/current-request.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { freePort } from '../../../tools/servers/ports.js';
import { slowAfterFirst } from '../../support/slow.js';
import { until } from '../../support/time.js';
import { ErrorLog, lockModule } from '../../support/nest/application.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';
import { clientOf } from '../../support/nest/rpc-client.js';

@Injectable()
class Orders {
  readonly scopes: unknown[] = [];
  #payment: Promise<string> | undefined;

  @DistributedLock('secret', { wait: 0 })
  async locked(): Promise<string> {
    return 'paid';
  }

  pay(): Promise<string> {
    this.scopes.push(CurrentRequest.get());
    return this.locked();
  }

  /** All callers share one attempt, and therefore its error. */
  payOnce(): Promise<string> {
    return (this.#payment ??= this.locked());
  }
}

@Injectable()
class Locking {
  @Inject(Orders) private readonly orders!: Orders;

  async canActivate(): Promise<boolean> {
    return Boolean(await this.orders.pay());
  }

  async use(_request: unknown, _response: unknown, next: () => void): Promise<void> {
    await this.orders.pay();
    next();
  }
}

/** Its dependency is created for each request, and takes the lock. */
@Controller()
class Checkout {
  constructor(@Inject('payment') private readonly payment: string) {}

  @Get('checkout')
  checkout(): string {
    return this.payment;
  }
}

/** A typical catch-all filter: it trusts the exceptions of Nest, and sends the message of any error. */
@Catch()
class CatchAll implements ExceptionFilter {
  catch(error: Error, host: ArgumentsHost): unknown {
    const caught = error.message;
    switch (host.getType<string>()) {
      case 'http': {
        const response = host.switchToHttp().getResponse<{ status(status: number): { send(body: object): void } }>();
        response.status(error instanceof HttpException ? error.getStatus() : 500).send({ caught });
        return undefined;
      }
      case 'rpc':
        return throwError(() => ({ caught, known: error instanceof RpcException }));
      case 'ws': {
        const client = host.switchToWs().getClient<{ emit(event: string, data: object): void }>();
        client.emit('exception', { caught, known: error instanceof WsException });
        return undefined;
      }
      default:
        return new Error(`caught ${caught}`);
    }
  }
}

const BINDINGS = ['method', 'class', 'useGlobalFilters()', 'APP_FILTER', 'a request-scoped APP_FILTER'] as const;

interface Setup {
  readonly binding?: (typeof BINDINGS)[number];
  /** Whether the handlers have `@UseInterceptors(LockInterceptor)`. */
  readonly intercepted?: boolean;
  readonly options?: Partial<LockModuleOptions>;
  /** Default: Express, with GraphQL. */
  readonly adapter?: object;
}

let app: INestApplication;
let url: string;
let tcp: TcpOptions;
const log = new ErrorLog();

/** Starts a hybrid application in which the key is taken. */
async function start({ binding, intercepted = false, options, adapter }: Setup = {}): Promise<void> {
  const filterOn = (place: string) => UseFilters(...(binding === place ? [CatchAll] : []));
  const intercept = UseInterceptors(...(intercepted ? [LockInterceptor] : []));

  @Controller()
  @filterOn('class')
  @intercept
  class Shop {
    @Inject(Orders) private readonly orders!: Orders;

    @Get('pay')
    @MessagePattern('pay')
    @filterOn('method')
    pay(): Promise<string> {
      return this.orders.pay();
    }

    @Get('guarded')
    @UseGuards(Locking)
    guarded(): void {}

    @Get('middleware')
    middleware(): void {}

    @Get('lost')
    lost(): never {
      throw new LockLostError('secret', 'it expired');
    }

    @Sse('events')
    stream(): Observable<unknown> {
      return concat(
        of({ data: 'first' }),
        defer(() => this.orders.pay()),
      );
    }

    @MessagePattern('failing stream')
    messages(): Observable<unknown> {
      return this.stream();
    }

    @Get('once')
    @EventPattern('once')
    once(_order: unknown): Promise<string> {
      return this.orders.payOnce();
    }
  }

  @WebSocketGateway()
  @filterOn('class')
  @intercept
  class Gateway {
    @Inject(Orders) private readonly orders!: Orders;

    @SubscribeMessage('pay')
    @filterOn('method')
    pay(): Promise<string> {
      return this.orders.pay();
    }
  }

  @Resolver()
  @filterOn('class')
  @intercept
  class Queries {
    @Inject(Orders) private readonly orders!: Orders;

    @Query('pay')
    @filterOn('method')
    pay(): Promise<string> {
      return this.orders.pay();
    }
  }

  const scope = binding === 'APP_FILTER' ? Scope.DEFAULT : Scope.REQUEST;
  const graphql = { driver: ApolloDriver, typeDefs: 'type Query { pay: String }' };

  @Module({
    imports: [
      lockModule({ shutdownTimeout: 0, ...options }),
      ...(adapter ? [] : [GraphQLModule.forRoot<ApolloDriverConfig>(graphql)]),
    ],
    controllers: [Shop, Checkout],
    providers: [
      Orders,
      { provide: 'payment', scope: Scope.REQUEST, inject: [Orders], useFactory: (orders: Orders) => orders.pay() },
      ...(adapter ? [] : [Gateway, Queries]),
      ...(binding?.endsWith('APP_FILTER') ? [{ provide: APP_FILTER, useClass: CatchAll, scope }] : []),
    ],
  })
  class App {
    configure(consumer: MiddlewareConsumer): void {
      consumer.apply(Locking).forRoutes('middleware');
    }
  }

  const module = await Test.createTestingModule({ imports: [App] })
    .setLogger(log)
    .compile();
  app = adapter ? module.createNestApplication(adapter as never) : module.createNestApplication();
  app.useLogger(log);
  app.useWebSocketAdapter(new IoAdapter(app));
  if (binding === 'useGlobalFilters()') app.useGlobalFilters(new CatchAll());
  tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } };
  app.connectMicroservice(tcp, { inheritAppConfig: binding !== undefined });
  await app.startAllMicroservices();
  url = await listen(app);
  // A store that is down cannot grant the key.
  await app
    .get(LockService)
    .acquire('secret', { wait: 0 })
    .catch(() => undefined);
  log.errors.length = 0;
}

afterEach(async () => {
  app.getHttpServer().closeAllConnections();
  await app.close();
});

async function overHttp(path = 'pay'): Promise<unknown[]> {
  const response = await fetch(`${url}/${path}`);
  return [response.status, response.headers.get('retry-after'), await response.json()];
}

async function overTcp(pattern = 'pay'): Promise<unknown> {
  const client = clientOf(tcp);
  try {
    return await lastValueFrom(client.send(pattern, {})).catch((error: unknown) => error);
  } finally {
    await client.close();
  }
}

function overWebSocket(): Promise<unknown> {
  const client = io(url, { transports: ['websocket'], reconnection: false, forceNew: true });
  return new Promise((resolve) => client.once('exception', resolve).emit('pay')).finally(() => client.disconnect());
}

async function overGraphql(): Promise<unknown> {
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"query":"{ pay }"}' };
  const text = await (await fetch(`${url}/graphql`, request)).text();
  expect(text).not.toContain('secret');
  return (JSON.parse(text) as { errors: unknown[] }).errors[0];
}

const LOCKED = { statusCode: 423, message: 'Locked' };
const LOCKED_MESSAGE = { status: 'error', code: 'LOCK_CONTENDED', message: 'Locked', retryAfter: 1 };
const LOCKED_FIELD = { message: 'Locked', extensions: { status: 423, retryAfter: 1 } };

slowAfterFirst(describe, http1Platforms)('%s', (_name, { adapter }) => {
  it.each(['pay', 'guarded', 'middleware', 'checkout'])('responds to /%s with 423', async (path) => {
    await start({ adapter: adapter() });
    expect(await overHttp(path)).toEqual([423, null, LOCKED]);
    expect(log.errors).toEqual([]);
    expect(app.get(Orders).scopes).toEqual([undefined]);
  });

  it('adds Retry-After with the interceptor', async () => {
    await start({ adapter: adapter(), intercepted: true });
    expect(await overHttp()).toEqual([423, '1', LOCKED]);
  });

  it.each(BINDINGS)('passes an HttpException to a catch-all filter bound by %s', async (binding) => {
    await start({ adapter: adapter(), binding });
    expect(await overHttp()).toEqual([423, null, { caught: 'Locked' }]);
  });

  it('responds with 503 when the store is down', async () => {
    const store = Object.assign(memoryStore(), { acquire: () => Promise.reject(new Error('no route')) });
    await start({ adapter: adapter(), options: { store } });
    expect(await overHttp()).toEqual([503, null, { statusCode: 503, message: 'Service Unavailable' }]);
  });

  it('logs a lost lock, and keeps its key from the client', async () => {
    await start({ adapter: adapter() });
    expect(await overHttp('lost')).toEqual([500, null, { statusCode: 500, message: 'Internal server error' }]);
    expect(log.errors).toMatchObject([{ code: 'LOCK_LOST', key: 'secret' }]);
  });

  it('keeps the key out of server-sent events', async () => {
    await start({ adapter: adapter() });
    const body = await (await fetch(`${url}/events`)).text();
    expect(body).toContain('Locked');
    expect(body).not.toContain('secret');
  });
});

describe('microservices, WebSockets and GraphQL', () => {
  it('treat the error like any HttpException without the interceptor', async () => {
    await start();
    const internal = { status: 'error', message: 'Internal server error' };
    expect(await overTcp()).toEqual(internal);
    expect(await overWebSocket()).toMatchObject(internal);
    expect(await overGraphql()).toMatchObject(LOCKED_FIELD);
    expect(app.get(Orders).scopes).toEqual([undefined, undefined, undefined]);
  });

  it('receive the error in their own form with the interceptor', async () => {
    await start({ intercepted: true });
    expect(await overTcp()).toEqual(LOCKED_MESSAGE);
    expect(await overTcp('failing stream')).toEqual(LOCKED_MESSAGE);
    expect(await overWebSocket()).toEqual(LOCKED_MESSAGE);
    expect(await overGraphql()).toMatchObject(LOCKED_FIELD);
  });

  it('log the error of an event in full, and leave it usable for a request that shares it', async () => {
    await start({ intercepted: true });
    const client = clientOf(tcp);
    await lastValueFrom(client.emit('once', {}), { defaultValue: undefined });
    await until(() => log.errors.length > 0);
    await client.close();
    expect(String(log.errors[0])).toContain('"secret" is locked by holder-1');
    expect(await overHttp('once')).toEqual([423, '1', LOCKED]);
  });

  it.each(BINDINGS)('pass their own exception to a catch-all filter bound by %s', async (binding) => {
    await start({ binding, intercepted: true });
    const caught = { caught: 'Locked', known: true };
    expect(await overTcp()).toEqual(caught);
    expect(await overGraphql()).toMatchObject({ message: 'caught Locked' });
    // Nest does not apply global filters to gateways.
    expect(await overWebSocket()).toEqual(binding === 'method' || binding === 'class' ? caught : LOCKED_MESSAGE);
  });
});
