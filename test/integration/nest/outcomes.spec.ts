// What the caller of a locked method receives, for every return type, outcome and kind of caller.
import { status, type ServiceError } from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import {
  Controller,
  Get,
  Inject,
  Injectable,
  NotFoundException,
  Sse,
  UseInterceptors,
  type INestApplication,
  type NestInterceptor,
  type Type,
} from '@nestjs/common';
import { Field, GraphQLModule, ObjectType, Query, Resolver, Subscription } from '@nestjs/graphql';
import { GrpcMethod, MessagePattern, RpcException, Transport, type MicroserviceOptions } from '@nestjs/microservices';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { NodeAdapter } from '@nestjs/platform-node';
import { IoAdapter } from '@nestjs/platform-socket.io';
import { Test } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway, WsException } from '@nestjs/websockets';
import { GraphQLError } from 'graphql';
import { createClient } from 'graphql-ws';
import type { Server, ServerResponse } from 'node:http';
import { defer, from, Observable, type ObservableInput, type Subscriber, type TeardownLogic } from 'rxjs';
import { io } from 'socket.io-client';
import { WebSocket } from 'ws';
import { DistributedLock, LockModule, LockService, type DistributedLockOptions } from '../../../lib/index.js';
import { testLocks } from '../../../lib/testing/index.js';
import { freePort } from '../../../tools/servers/ports.js';
import { ErrorLog, keysOf } from '../../support/nest/application.js';
import { grpcEndpoint, type GrpcEndpoint } from '../../support/nest/grpc.js';
import { listen } from '../../support/nest/platforms.js';
import { clientOf } from '../../support/nest/rpc-client.js';
import { elapse, nextTurn, until } from '../../support/time.js';

@ObjectType()
class Reply {
  // Named like the payload of a server-sent event.
  @Field(() => String)
  data!: string;
}

type Work = () => Promise<Reply>;

/** The return types: what the compiler records for each, and how a method or a fallback returns its work as one. */
const RETURN_TYPES = {
  Promise: { declared: Promise, returning: (work: Work) => work() },
  Observable: { declared: Observable, returning: (work: Work) => defer(work) },
  'Promise<Observable>': { declared: Promise, returning: async (work: Work) => defer(work) },
  AsyncIterable: {
    declared: Object,
    async *returning(work: Work) {
      yield await work();
    },
  },
};
type ReturnKind = keyof typeof RETURN_TYPES;

/** The instance that has the locked methods. */
class Shop {
  readonly cached: Reply = { data: 'cached' };
  @Inject(LockService) readonly locks!: LockService;
}

interface Outcome {
  readonly options?: (cell: Cell) => DistributedLockOptions;
  readonly key: 'free' | 'held' | 'unavailable';
  readonly throws?: true;
  readonly leaves?: true;
  /** What the caller receives: this reply, or that entry of its `receives`. */
  readonly result: Reply | keyof Caller['receives'] | undefined;
  readonly runs: 0 | 1;
}

const fallback =
  (onContended: (this: Shop, cell: Cell) => unknown) =>
  (cell: Cell): DistributedLockOptions => ({
    onContended(this: Shop) {
      return onContended.call(this, cell);
    },
  });

const CACHED = { key: 'held', result: { data: 'cached' }, runs: 0 } as const;
const OUTCOMES: Record<string, Outcome> = {
  runs: { key: 'free', result: { data: 'ran' }, runs: 1 },
  throws: { key: 'free', throws: true, result: 'ownError', runs: 1 },
  'is contended': { key: 'held', result: 'contended', runs: 0 },
  'is skipped': { key: 'held', options: () => ({ onContended: 'skip' }), result: 'nothing', runs: 0 },
  'falls back to nothing': { key: 'held', options: fallback(() => undefined), result: 'nothing', runs: 0 },
  'falls back to a value': { ...CACHED, options: fallback(() => ({ data: 'cached' })) },
  'falls back to a property of its instance': {
    ...CACHED,
    options: fallback(function () {
      return this.cached;
    }),
  },
  'falls back to its own return type': {
    ...CACHED,
    options: fallback(({ returnType }) => RETURN_TYPES[returnType].returning(async () => ({ data: 'cached' }))),
  },
  'fails in a fallback of its own return type': {
    key: 'held',
    options: fallback(({ returnType, caller }) =>
      RETURN_TYPES[returnType].returning(() => Promise.reject(caller.error())),
    ),
    result: 'ownError',
    runs: 0,
  },
  'meets an outage': { key: 'unavailable', options: () => ({ onContended: 'skip' }), result: 'outage', runs: 0 },
  'runs after its caller has left the queue': {
    key: 'held',
    options: () => ({ wait: '1h' }),
    leaves: true,
    result: undefined,
    runs: 1,
  },
};

/** The values that a caller has received, and then its error. */
interface Received {
  readonly values: readonly unknown[];
  readonly error?: unknown;
}

interface Caller {
  /** The decorator of its class, and whether that is a controller. */
  readonly host: ClassDecorator;
  readonly isController?: true;
  readonly handler?: (name: string) => MethodDecorator;
  readonly returnTypes: readonly ReturnKind[];
  /** Whether its stream ends with the caller, so that no work is left to run. */
  readonly isEndless?: true;
  /** Creates an error of the application that the transport passes on. */
  readonly error: () => Error;
  /** Calls a method. An unsubscription leaves as such a caller would. */
  readonly call: (cell: Cell, subscriber: Subscriber<unknown>) => TeardownLogic;
  readonly receives: Readonly<Record<'nothing' | 'ownError' | 'contended' | 'outage', Received>>;
}

interface Cell {
  /** Of the method, its route or pattern, and its key. */
  readonly name: string;
  readonly title: string;
  readonly caller: Caller;
  readonly returnType: ReturnKind;
  readonly outcome: Outcome;
}

let app: INestApplication;
let url: string;
let tcp: MicroserviceOptions;
let grpc: GrpcEndpoint;
/** The key under which each run of the current cell's work took place. */
let runs: unknown[];

const failure = (error: object): Received => ({ values: [], error: expect.objectContaining({ ...error }) });
const NO_VALUE: Received = { values: [] };
const CODED_ERRORS = {
  ownError: failure({ message: 'No such order' }),
  contended: failure({ code: 'LOCK_CONTENDED', message: 'Locked' }),
  outage: failure({ code: 'LOCK_UNAVAILABLE', message: 'Service Unavailable' }),
};
const HANDLER_TYPES = ['Promise', 'Observable', 'Promise<Observable>'] as const;

/** Sends an HTTP request, and emits what `read` finds in the response. */
function request(
  path: string,
  init: RequestInit,
  read: (body: string, response: Response) => unknown[],
  subscriber: Subscriber<unknown>,
): TeardownLogic {
  const leaving = new AbortController();
  fetch(`${url}/${path}`, { ...init, signal: leaving.signal })
    .then(async (response) => {
      for (const value of read(await response.text(), response)) subscriber.next(value);
      subscriber.complete();
    })
    .catch((error: unknown) => subscriber.error(error));
  return () => leaving.abort();
}

interface GraphqlResult {
  readonly data?: { readonly reply?: unknown } | null;
  readonly errors?: readonly Pick<GraphQLError, 'message' | 'extensions'>[];
}

const graphqlError = ([first]: NonNullable<GraphqlResult['errors']>) =>
  Object.assign(new Error(first?.message), first?.extensions);
const grpcError = ({ code, details }: ServiceError) => ({ code, details });
const grpcCaller = {
  host: Controller(),
  isController: true,
  handler: (name: string) => GrpcMethod('Shop', name),
  returnTypes: HANDLER_TYPES,
  error: () => new RpcException({ code: status.NOT_FOUND, message: 'No such order' }),
} as const;
// The filter of the guide changes the codes: see test/integration/docs/grpc.spec.ts.
const GRPC_ERRORS = {
  ownError: failure({ code: status.NOT_FOUND, details: 'No such order' }),
  contended: failure({ code: status.UNKNOWN, details: 'Locked' }),
  outage: failure({ code: status.UNKNOWN, details: 'Service Unavailable' }),
};

const service = {
  host: Injectable(),
  error: () => new Error('No such order'),
  call: ({ name }, subscriber) => {
    const methods = app.get<Shop, Record<string, () => ObservableInput<unknown>>>(name);
    return from(methods[name]!()).subscribe(subscriber);
  },
} satisfies Partial<Caller>;

const CALLERS: Record<string, Caller> = {
  'a service that awaits': {
    ...service,
    returnTypes: ['Promise'],
    receives: { nothing: { values: [undefined] }, ...CODED_ERRORS },
  },
  'a service that subscribes or iterates': {
    ...service,
    returnTypes: ['Observable', 'AsyncIterable'],
    receives: { nothing: NO_VALUE, ...CODED_ERRORS },
  },
  HTTP: {
    host: Controller(),
    isController: true,
    handler: Get,
    returnTypes: HANDLER_TYPES,
    error: () => new NotFoundException('No such order'),
    call: ({ name }, subscriber) => {
      const read = (body: string, { status, headers }: Response) => {
        if (status === 200) return [body && JSON.parse(body)];
        throw { ...JSON.parse(body), status, retryAfter: headers.get('retry-after') };
      };
      return request(name, {}, read, subscriber);
    },
    receives: {
      nothing: { values: [''] },
      ownError: failure({ status: 404, message: 'No such order' }),
      contended: failure({ status: 423, retryAfter: '1' }),
      outage: failure({ status: 503, retryAfter: '1' }),
    },
  },
  'server-sent events': {
    host: Controller(),
    isController: true,
    handler: Sse,
    isEndless: true,
    returnTypes: ['Observable', 'Promise<Observable>'],
    error: () => new NotFoundException('No such order'),
    call: ({ name }, subscriber) => {
      const read = (body: string, { ok }: Response) => {
        // Nest sends an error as the response if it precedes the headers, and otherwise as an event.
        if (!ok) throw JSON.parse(body);
        return (body.match(/^(.+\n)+/gm) ?? []).map((event) => {
          const data = /^data: (.*)$/m.exec(event)?.[1];
          if (event.includes('event: error')) throw new Error(data);
          return { data };
        });
      };
      return request(name, {}, read, subscriber);
    },
    receives: {
      nothing: NO_VALUE,
      ownError: failure({ message: 'No such order' }),
      contended: failure({ message: 'Locked' }),
      outage: failure({ message: 'Service Unavailable' }),
    },
  },
  'a GraphQL query': {
    host: Resolver(),
    handler: () => Query(() => Reply, { nullable: true }),
    returnTypes: HANDLER_TYPES,
    error: () => new GraphQLError('No such order'),
    call: ({ name }, subscriber) => {
      const body = JSON.stringify({ query: `{ reply: ${name} { data } }` });
      const read = (response: string) => {
        const { data, errors } = JSON.parse(response) as GraphqlResult;
        if (errors) throw graphqlError(errors);
        return [data?.reply];
      };
      return request(
        'graphql',
        { method: 'POST', headers: { 'content-type': 'application/json' }, body },
        read,
        subscriber,
      );
    },
    receives: { nothing: { values: [null] }, ...CODED_ERRORS },
  },
  'a GraphQL subscription': {
    host: Resolver(),
    handler: () => Subscription(() => Reply, { resolve: (reply: Reply) => reply }),
    returnTypes: ['AsyncIterable'],
    error: () => new GraphQLError('No such order'),
    call: ({ name }, subscriber) => {
      const client = createClient({
        url: `${url.replace('http', 'ws')}/graphql`,
        webSocketImpl: WebSocket,
        retryAttempts: 0,
      });
      client.subscribe<{ reply: unknown }>(
        { query: `subscription { reply: ${name} { data } }` },
        {
          next: ({ data, errors }) => (errors ? subscriber.error(errors) : subscriber.next(data?.reply)),
          error: (error) => subscriber.error(Array.isArray(error) ? graphqlError(error) : error),
          complete: () => subscriber.complete(),
        },
      );
      return () => void client.dispose();
    },
    receives: { nothing: NO_VALUE, ...CODED_ERRORS },
  },
  WebSocket: {
    host: WebSocketGateway(),
    handler: SubscribeMessage,
    returnTypes: HANDLER_TYPES,
    error: () => new WsException('No such order'),
    call: ({ name }, subscriber) => {
      const client = io(url, { transports: ['websocket'], reconnection: false, forceNew: true });
      client.on('exception', (error: unknown) => subscriber.error(error));
      client.emit(name, {}, (reply: unknown) => {
        subscriber.next(reply);
        subscriber.complete();
      });
      // Nest does not acknowledge a message without a result. Any reply would precede that to a later message.
      subscriber.add(app.get(LockService).on('contended', () => client.emit('ping', () => subscriber.complete())));
      return () => void client.disconnect();
    },
    receives: { nothing: NO_VALUE, ...CODED_ERRORS },
  },
  TCP: {
    host: Controller(),
    isController: true,
    handler: (name) => MessagePattern(name, Transport.TCP),
    returnTypes: HANDLER_TYPES,
    error: () => new RpcException('No such order'),
    call: ({ name }, subscriber) => {
      const client = clientOf(tcp);
      client.send(name, {}).subscribe(subscriber);
      return () => void client.close();
    },
    receives: { nothing: NO_VALUE, ...CODED_ERRORS },
  },
  'a unary gRPC call': {
    ...grpcCaller,
    call: ({ name }, subscriber) => {
      const call = grpc.method('Shop', name)({}, (error, reply) => {
        if (error) subscriber.error(grpcError(error));
        else subscriber.next(reply);
        subscriber.complete();
      });
      return () => call.cancel();
    },
    receives: { nothing: { values: [{}] }, ...GRPC_ERRORS },
  },
  'a server-streaming gRPC call': {
    ...grpcCaller,
    call: ({ name }, subscriber) => {
      const call = grpc.method('Shop', name)({});
      call.on('data', (reply) => subscriber.next(reply));
      call.on('error', (error) => subscriber.error(grpcError(error as ServiceError)));
      call.on('end', () => subscriber.complete());
      return () => call.cancel();
    },
    receives: { nothing: NO_VALUE, ...GRPC_ERRORS },
  },
};

const CELLS: readonly Cell[] = Object.entries(CALLERS)
  .flatMap(([callerName, caller]) =>
    caller.returnTypes.flatMap((returnType) =>
      Object.entries(OUTCOMES).map(([outcomeName, outcome]) => ({
        title: `${callerName}: ${returnType} ${outcomeName}`,
        caller,
        returnType,
        outcome,
      })),
    ),
  )
  .map((cell, index) => ({ ...cell, name: `cell${index}` }));

/** Returns a class with the locked method of a cell, decorated as the compiler would. */
function hostOf(cell: Cell, interceptors: readonly NestInterceptor[]): Type<Shop> {
  const { name, caller, returnType, outcome } = cell;
  const { declared, returning } = RETURN_TYPES[returnType];
  class Host extends Shop {}
  const method = function (this: Shop): unknown {
    return returning(async () => {
      await nextTurn();
      runs.push(this.locks.current()?.key);
      if (outcome.throws) throw caller.error();
      return { data: 'ran' };
    });
  };
  const returns = returnType === 'AsyncIterable' ? 'asyncIterable' : undefined;
  const decorators = [
    caller.handler?.(name) ?? [],
    interceptors.map((interceptor) => UseInterceptors(interceptor)),
    DistributedLock(name, { wait: 0, returns, ...outcome.options?.(cell) }) as MethodDecorator,
    Reflect.metadata('design:returntype', declared),
  ].flat() as MethodDecorator[];
  const descriptor = {
    value: Object.defineProperty(method, 'name', { value: name }),
    writable: true,
    configurable: true,
  };
  Object.defineProperty(Host.prototype, name, descriptor);
  Object.defineProperty(Host.prototype, name, Reflect.decorate(decorators, Host.prototype, name, descriptor));
  caller.host(Host);
  return Host;
}

@WebSocketGateway()
class Ping {
  @SubscribeMessage('ping')
  ping(): string {
    return 'pong';
  }
}

function rpcOf({ name, caller }: Cell): string {
  const isStream = caller === CALLERS['a server-streaming gRPC call'];
  return `rpc ${name} (Request) returns (${isStream ? 'stream ' : ''}Reply);`;
}

const handlers = CELLS.filter(({ caller }) => caller.handler);
const routes = CELLS.filter(({ caller }) => caller.handler === Get || caller.handler === Sse);

describe.each<[string, readonly Cell[], Type<object>, NestInterceptor[]]>([
  ['on Express', CELLS, ExpressAdapter, []],
  ['behind an interceptor', handlers, ExpressAdapter, [{ intercept: (_, next) => next.handle() }]],
  ['on Fastify', routes, FastifyAdapter, []],
  ['on platform-node', routes, NodeAdapter, []],
])('%s', (_, cells, Adapter, interceptors) => {
  const store = testLocks();
  const log = new ErrorLog();
  const openResponses = new Set<ServerResponse>();

  beforeAll(async () => {
    const hosts = cells.map((cell) => ({ ...cell, type: hostOf(cell, interceptors) }));
    const graphql = GraphQLModule.forRoot<ApolloDriverConfig>({
      driver: ApolloDriver,
      autoSchemaFile: true,
      // Keeps the codes of the errors.
      autoTransformHttpErrors: false,
      subscriptions: { 'graphql-ws': true },
    });
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot(store.options), ...(cells === routes ? [] : [graphql])],
      controllers: hosts.flatMap(({ caller, type }) => (caller.isController ? type : [])),
      providers: [
        Ping,
        ...hosts.flatMap(({ caller, name, type }) => (caller.isController ? [] : { provide: name, useClass: type })),
      ],
    })
      .setLogger(log)
      .compile();
    app = module.createNestApplication(new Adapter() as never, { logger: log, forceCloseConnections: true });
    app.useWebSocketAdapter(new IoAdapter(app));
    tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } };
    grpc = await grpcEndpoint(
      `message Request {} message Reply { string data = 1; } service Shop { ${cells.map(rpcOf).join(' ')} }`,
    );
    app.connectMicroservice(tcp);
    app.connectMicroservice(grpc.transport);
    await app.startAllMicroservices();
    url = await listen(app);
    (app.getHttpServer() as Server).on('request', (_request, response) =>
      openResponses.add(response.once('close', () => openResponses.delete(response))),
    );
  });

  afterAll(async () => {
    grpc.close();
    await app.close();
  });

  beforeEach(() => {
    runs = [];
    log.errors.length = 0;
  });

  afterEach(() => store.reset());

  it.each(cells)('$title', async (cell) => {
    const { name, caller, outcome } = cell;
    const { free, waiting } = keysOf(app);
    const rival = outcome.key === 'held' ? store.contend(name) : undefined;
    if (outcome.key === 'unavailable') store.unavailable();

    const received: { values: unknown[]; error?: unknown } = { values: [] };
    const call = new Observable((subscriber) => caller.call(cell, subscriber)).subscribe({
      next: (value) => received.values.push(value),
      error: (error: unknown) => (received.error = error),
    });
    if (outcome.leaves) {
      await rival?.met();
      call.unsubscribe();
      await until(() => openResponses.size === 0);
      // Lets the servers of the other transports notice. A longer or shorter delay cannot fail the test.
      await elapse(50);
    } else await until(() => call.closed, 5_000);
    rival?.release();
    store.available();

    const { result } = outcome;
    expect(received).toStrictEqual(
      typeof result === 'string' ? caller.receives[result] : { values: result ? [result] : [] },
    );
    const expectedRuns = outcome.runs === 0 || (outcome.leaves && caller.isEndless) ? [] : [name];
    await until(async () => runs.length >= expectedRuns.length && (await waiting(name)) === 0 && free(name), 5_000);
    expect(runs).toEqual(expectedRuns);
    if (result !== 'ownError') expect(log.errors).toEqual([]);
  });
});
