// On every transport, a handler says "paid" only if the payment is saved, wherever its transaction interceptor stands.
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import {
  Controller,
  NotFoundException,
  Param,
  Post,
  Scope,
  UseGuards,
  UseInterceptors,
  type NestInterceptor,
} from '@nestjs/common';
import { APP_INTERCEPTOR } from '@nestjs/core';
import { Args, GraphQLModule, Mutation, Query, Resolver } from '@nestjs/graphql';
import { EventPattern, MessagePattern, Payload, Transport } from '@nestjs/microservices';
import { IoAdapter } from '@nestjs/platform-socket.io';
import { Test } from '@nestjs/testing';
import { MessageBody, SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { AsyncLocalStorage } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import { catchError, from, lastValueFrom, map, of, race, retry, type Observable } from 'rxjs';
import { io } from 'socket.io-client';
import { DataSource, type EntityManager } from 'typeorm';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { freePort } from '../../../tools/servers/ports.js';
import { Gate, nextTurn, until } from '../../support/time.js';
import { lockModule } from '../../support/nest/application.js';
import { listen } from '../../support/nest/platforms.js';
import { clientOf } from '../../support/nest/rpc-client.js';

let server: PostgresServer;
let database: DataSource;

beforeAll(async () => {
  server = await PostgresServer.start();
  database = await new DataSource({ type: 'postgres', url: server.url }).initialize();
  await database.query('CREATE TABLE payment (id text UNIQUE DEFERRABLE INITIALLY DEFERRED)');
});
afterAll(async () => {
  await database.destroy();
  await server.stop();
});

/** What happens to the payment of one test. */
class Payment {
  readonly id = randomUUID();
  arrivals = 0;
  runs = 0;
  hasOrder = true;
  failsAtCommit = false;
  emitsPromise = false;
  beforeCommit: Gate | undefined;
  /** What an interceptor around the transaction does. */
  operator = (source: Observable<unknown>): Observable<unknown> => source;

  async state(): Promise<{ runs: number; rows: number }> {
    const rows = await database.query<unknown[]>('SELECT id FROM payment WHERE id = $1', [this.id]);
    return { runs: this.runs, rows: rows.length };
  }
}
let payment: Payment;
const given = (changes: Partial<Payment> = {}): Payment => (payment = Object.assign(new Payment(), changes));

const managers = new AsyncLocalStorage<EntityManager>();

async function pay(id: string): Promise<string[]> {
  payment.runs += 1;
  if (!payment.hasOrder) throw new NotFoundException();
  const rows = payment.failsAtCommit ? '($1), ($1)' : '($1)';
  await managers.getStore()!.query(`INSERT INTO payment VALUES ${rows}`, [id]);
  return ['paid'];
}

const INTERCEPTORS: NestInterceptor[] = [
  { intercept: (_, next) => payment.operator(next.handle()) },
  {
    intercept(_, next) {
      const committed = database.transaction(async (manager) => {
        const result: unknown = await managers.run(manager, () => lastValueFrom(next.handle()));
        await payment.beforeCommit?.pass();
        return result;
      });
      return payment.emitsPromise ? of(committed) : from(committed);
    },
  },
];

const LOCAL_POSITIONS = ['above', 'below', 'class'] as const;
const POSITIONS = [...LOCAL_POSITIONS, 'APP_INTERCEPTOR', 'request-scoped', 'useGlobalInterceptors()'] as const;
const idempotent = () => Idempotent('pay:<id>', { shared: true, scope: 'global' }) as MethodDecorator;
const lock = () => DistributedLock('order:<id>') as MethodDecorator;
const STACKS = { alone: [idempotent], 'above a lock': [idempotent, lock], 'below a lock': [lock, idempotent] };

async function start(position: (typeof POSITIONS)[number], stack: (() => MethodDecorator)[]) {
  const at = (place: typeof position) => (place === position ? INTERCEPTORS : []);
  const Decorated: MethodDecorator = (target, name, descriptor) =>
    Reflect.decorate(
      [
        UseGuards({ canActivate: () => (payment.arrivals += 1) > 0 }),
        UseInterceptors(...at('above')),
        ...stack.map((create) => create()),
        UseInterceptors(...at('below')),
      ],
      target,
      name,
      descriptor,
    );

  @Controller()
  @UseInterceptors(...at('class'))
  class PaymentsController {
    @Post('pay/:id')
    @Decorated
    onRequest(@Param('id') id: string): Promise<string[]> {
      return pay(id);
    }

    @EventPattern('paid')
    @Decorated
    onEvent(@Payload() id: string): Promise<string[]> {
      return pay(id);
    }

    @MessagePattern('pay')
    @Decorated
    onMessage(@Payload() id: string): Promise<string[]> {
      return pay(id);
    }
  }

  @Resolver()
  @UseInterceptors(...at('class'))
  class PaymentsResolver {
    @Query(() => Boolean)
    isUp(): boolean {
      return true;
    }

    @Mutation(() => [String])
    @Decorated
    pay(@Args('id') id: string): Promise<string[]> {
      return pay(id);
    }
  }

  @WebSocketGateway()
  @UseInterceptors(...at('class'))
  class PaymentsGateway {
    @SubscribeMessage('pay')
    @Decorated
    pay(@MessageBody() id: string): Promise<string[]> {
      return pay(id);
    }
  }

  const records = memoryRecords();
  const module = await Test.createTestingModule({
    imports: [
      lockModule(),
      IdempotencyModule.forRoot({ records }),
      GraphQLModule.forRoot<ApolloDriverConfig>({ driver: ApolloDriver, autoSchemaFile: true }),
    ],
    controllers: [PaymentsController],
    providers: [
      PaymentsResolver,
      PaymentsGateway,
      ...at('APP_INTERCEPTOR').map((useValue) => ({ provide: APP_INTERCEPTOR, useValue })),
      ...at('request-scoped').map((each) => ({
        provide: APP_INTERCEPTOR,
        useFactory: () => each,
        scope: Scope.REQUEST,
      })),
    ],
  })
    .setLogger(silent)
    .compile();
  const app = module.createNestApplication({ logger: silent, forceCloseConnections: true });
  const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
  app.useGlobalInterceptors(...at('useGlobalInterceptors()')).useWebSocketAdapter(new IoAdapter(app));
  await app.connectMicroservice(tcp, { inheritAppConfig: true }).listen();
  const url = await listen(app);
  const client = clientOf(tcp);

  const post = async (path: string, body = {}) => {
    const headers = { 'content-type': 'application/json' };
    return (await fetch(new URL(path, url), { method: 'POST', headers, body: JSON.stringify(body) })).json();
  };
  const transports = {
    HTTP: (id: string) => post(`pay/${id}`),
    GraphQL: (id: string) => post('graphql', { query: `mutation { pay(id: "${id}") }` }),
    TCP: (id: string) => lastValueFrom(client.send('pay', id)).catch((error: unknown) => error),
    WebSocket: (id: string) => {
      const socket = io(url, { transports: ['websocket'], reconnection: false, forceNew: true });
      return new Promise((resolve) => socket.on('exception', resolve).emit('pay', id, resolve)).finally(() =>
        socket.disconnect(),
      );
    },
  };
  return {
    records,
    emit: () => lastValueFrom(client.emit('paid', payment.id)),
    send: async (transport: keyof typeof transports) => JSON.stringify(await transports[transport](payment.id)),
    async close() {
      await client.close();
      await app.close();
    },
  };
}

/** Lets the first call time out when it reaches a gate. */
const timesOutAt =
  (gate: Gate): Payment['operator'] =>
  (source) =>
    payment.arrivals > 1
      ? source
      : race(
          source,
          gate.reached.then(() => Promise.reject(new Error('timeout'))),
        );

const PAID = expect.stringContaining('["paid"]');
const FAILED = expect.not.stringContaining('"paid"');
const GONE = expect.stringContaining('was processed');

describe.each(POSITIONS.flatMap((position) => Object.entries(STACKS).map((stack) => [position, ...stack] as const)))(
  'interceptors: %s; @Idempotent() %s',
  (position, _, stack) => {
    let app: Awaited<ReturnType<typeof start>>;
    beforeAll(async () => {
      app = await start(position, stack);
    });
    afterAll(() => app.close());

    const isLocal = LOCAL_POSITIONS.some((each) => each === position);

    /** Stalls the next request to the record store until the returned gate opens, and lets its call time out. */
    function givenStalledStore(): Gate {
      const gate = new Gate();
      const { records } = app;
      const spy = jest.spyOn(records, 'acquire').mockImplementation(async (...args) => {
        spy.mockRestore();
        await gate.pass();
        return records.acquire(...args);
      });
      given({ operator: timesOutAt(gate) });
      return gate;
    }

    it('handles an event that timed out before it could start', async () => {
      const gate = givenStalledStore();
      await app.emit();
      await gate.reached;
      await nextTurn();
      gate.open();
      await until(async () => (await payment.state()).rows === 1);
    });

    describe.each(['HTTP', 'GraphQL', 'TCP', ...(isLocal ? (['WebSocket'] as const) : [])] as const)(
      'over %s',
      (transport) => {
        const send = () => app.send(transport);

        /** Sends a payment, a duplicate during its commit, and another one afterwards. */
        async function sendThreeTimes(): Promise<string[]> {
          const gate = (payment.beforeCommit = new Gate());
          const first = send();
          await gate.reached;
          const second = send();
          await until(() => payment.arrivals === 2);
          await nextTurn();
          gate.open();
          return [await first, await second, await send()];
        }

        it('replays a committed payment', async () => {
          given();
          expect([await sendThreeTimes(), await payment.state()]).toEqual([[PAID, PAID, PAID], { runs: 1, rows: 1 }]);
        });

        it.each<[string, Partial<Payment>]>([
          ['fails', {}],
          // Only these transports await an emitted promise.
          ...(['HTTP', 'GraphQL'].includes(transport)
            ? [['fails in a promise', { emitsPromise: true }] as [string, object]]
            : []),
        ])('does not report a payment whose commit %s', async (_, changes) => {
          given({ failsAtCommit: true, ...changes });
          expect([await sendThreeTimes(), await payment.state()]).toEqual([[FAILED, GONE, GONE], { runs: 1, rows: 0 }]);
        });

        it('does not report a payment to an interceptor that retries its failed commit', async () => {
          given({ failsAtCommit: true, operator: retry(1) });
          expect([await send(), await send(), await payment.state()]).toEqual([GONE, GONE, { runs: 1, rows: 0 }]);
        });

        if (isLocal) {
          it('does not report a payment whose failed commit became a reply', async () => {
            given({ failsAtCommit: true, operator: catchError(() => of(['declined'])) });
            expect(await sendThreeTimes()).toEqual([FAILED, FAILED, FAILED]);
          });
        }

        it('neither replays nor repeats a payment that timed out', async () => {
          const gate = new Gate();
          given({ beforeCommit: gate, operator: timesOutAt(gate) });
          expect(await send()).toEqual(FAILED);
          gate.open();
          expect([await send(), payment.runs]).toEqual([GONE, 1]);
        });

        it('runs the retry of a payment that timed out before it could start', async () => {
          const gate = givenStalledStore();
          expect(await send()).toEqual(FAILED);
          gate.open();
          expect([await send(), await payment.state()]).toEqual([PAID, { runs: 1, rows: 1 }]);
        });

        it('runs a payment again that arrived before its order', async () => {
          given({ hasOrder: false, operator: retry(1) });
          expect(await send()).toEqual(FAILED);
          payment.hasOrder = true;
          expect([await send(), await send(), await payment.state()]).toEqual([PAID, PAID, { runs: 3, rows: 1 }]);
        });

        it('replays the same reply if an interceptor modifies the result', async () => {
          given({ operator: map((result) => (result as string[]).push('signed') && result) });
          const signed = expect.stringContaining('["paid","signed"]');
          expect([await send(), await send()]).toEqual([signed, signed]);
        });
      },
    );
  },
);
