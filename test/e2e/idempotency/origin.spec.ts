// A recorded outcome is replayed only to a repeat of the request that had it.
import { afterEach, describe, expect, it } from '@jest/globals';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import {
  applyDecorators,
  Body,
  Controller,
  createParamDecorator,
  Injectable,
  Param,
  ParseIntPipe,
  Post,
  UseGuards,
  ValidationPipe,
  type ExecutionContext,
  type INestApplication,
  type ModuleMetadata,
} from '@nestjs/common';
import { ModuleRef, type AbstractHttpAdapter } from '@nestjs/core';
import { OnEvent } from '@nestjs/event-emitter';
import {
  Args,
  Field,
  GraphQLModule,
  Int,
  Mutation,
  ObjectType,
  Parent,
  Query,
  ResolveField,
  Resolver,
} from '@nestjs/graphql';
import { EventPattern, MessagePattern, Payload, Transport } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { ConnectedSocket, MessageBody, SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { Type } from 'class-transformer';
import { lastValueFrom } from 'rxjs';
import { io } from 'socket.io-client';
import {
  header,
  IdempotencyModule,
  IdempotencyService,
  Idempotent,
  type IdempotencyModuleOptions,
  type IdempotentOptions,
} from '../../../lib/idempotency/index.js';
import { LockKey, lockKey } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { testIdempotency } from '../../../lib/testing/index.js';
import { freePort } from '../../../tools/servers/ports.js';
import { failureOf } from '../../support/failure.js';
import { watchEvents } from '../../support/idempotency-events.js';
import { ErrorLog } from '../../support/nest/application.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';
import { clientOf } from '../../support/nest/rpc-client.js';
import { Gate, nextTurn, until } from '../../support/time.js';

const closing: (() => unknown)[] = [];
let runs: number;
let log: ErrorLog;
let gate: Gate | undefined;

afterEach(async () => {
  for (const close of closing.splice(0)) await close();
});

function compile({ imports = [], ...metadata }: ModuleMetadata, options?: Partial<IdempotencyModuleOptions>) {
  [runs, log, gate] = [0, new ErrorLog(), undefined];
  const idempotency = IdempotencyModule.forRoot({ records: memoryRecords(), ...options });
  return Test.createTestingModule({ imports: [idempotency, ...imports], ...metadata })
    .setLogger(log)
    .compile();
}

async function run(): Promise<number> {
  await gate?.pass();
  return (runs += 1);
}

/** Puts on the request what a test has sent as its `state`. */
const Authenticated = UseGuards({
  canActivate(context: ExecutionContext) {
    const request = context.getType<string>() === 'graphql' ? context.getArgByIndex(2).req : context.getArgByIndex(0);
    Object.assign(request, JSON.parse(request.headers['x-state'] ?? '{}'));
    return true;
  },
});
const CurrentUser = createParamDecorator((_, context: ExecutionContext) => context.getArgByIndex(0).user);

type Fields = Record<string, string>;
type State = Record<'user' | 'session', Fields>;

interface Sent {
  readonly path?: string;
  readonly state?: object;
  readonly body?: unknown;
  readonly headers?: Record<string, string>;
}

async function serve(app: INestApplication) {
  const url = await listen(app);
  closing.push(() => app.close());
  return async ({ path, state = {}, body, headers }: Sent) => {
    const content = body === undefined ? {} : { 'content-type': 'application/json' };
    const all = { ...content, 'x-state': JSON.stringify(state), connection: 'close', ...headers } as never;
    const response = await fetch(url + path, { method: 'POST', headers: all, body: JSON.stringify(body) });
    return { status: response.status, body: await response.text() };
  };
}

const userId = (request: Partial<State>) => request.user?.id;
const teamId = (request: State) => request.session.team;

class OrderPath {
  @Type(() => Number)
  orderId!: number;
}

@Controller()
@Authenticated
class Refunds {
  @Post(['orders/:orderId', 'shops/:shop/orders/:orderId'])
  @Idempotent('refund:<orderId>')
  refund(@Param('orderId', ParseIntPipe) orderId: number) {
    return orderId && run();
  }

  @Post('function/:shop/:orderId')
  @Idempotent((orderId: number) => lockKey`${orderId}`, { name: 'function' })
  byFunction(@Param('orderId', ParseIntPipe) _orderId: number, @Param('shop') _shop: string) {
    return run();
  }

  @Post('dto/:orderId')
  @Idempotent('dto:<path.orderId>')
  byDto(@Param(new ValidationPipe({ transform: true, forbidUnknownValues: false })) path: OrderPath) {
    return path && run();
  }

  @Post('entity/:id')
  @Idempotent('entity:<order.id>')
  byEntity(@Param('id', { transform: (id: string) => ({ id, refunds: runs }) }) order: object) {
    return order && run();
  }

  @Post('body')
  @Idempotent('body:<dto.id>')
  byBody(@Body() dto: object) {
    return dto && run();
  }

  @Post('event')
  @Idempotent('event:<event.id>', { scope: 'global' })
  namedLikeEvent(@Body() event: object) {
    return event && run();
  }

  @Post('tenant/:id')
  @Idempotent('tenant:<ctx.user.tenantId>:<id>')
  ofTenant(@Param('id') id: string) {
    return id && run();
  }

  @Post('decorator/:id')
  @Idempotent('decorator:<member.tenantId>:<id>')
  byDecorator(@CurrentUser() member: object, @Param('id') id: string) {
    return member && id && run();
  }

  @Post('own-header')
  @Idempotent('own-header:<ctx.headers.idempotency-key>')
  byOwnHeader() {
    return run();
  }

  @Post('public/:id')
  @Idempotent('public:<id>', { scope: 'global' })
  public(@Param('id') id: string) {
    return id && run();
  }

  @Post('team/:id')
  @Idempotent('team:<id>', { scope: teamId })
  ofTeam(@Param('id') id: string) {
    return id && run();
  }

  @Post('any-content/:id')
  @Idempotent('any-content:<id>', { fingerprint: () => null })
  anyContent(@Param('id') id: string) {
    return id && run();
  }

  @Post('optional')
  @Idempotent('optional:<dto.id>', { fingerprint: (dto: Fields) => dto.coupon })
  optional(@Body() dto: object) {
    return dto && run();
  }

  @Post('header')
  @Idempotent(header('Idempotency-Key'), { fingerprint: () => undefined })
  byHeader() {
    return run();
  }

  @Post('header-in-team')
  @Idempotent(header('Idempotency-Key', { scope: userId }), { scope: teamId })
  byHeaderInTeam() {
    return run();
  }
}

@Controller('override')
@Authenticated
class AuditedRefunds {
  @Post(':id')
  @Idempotent('override:<id>')
  refund(@Param('id') id: string) {
    return id && run();
  }
}

@Controller('override')
class Override extends AuditedRefunds {
  @Post(':id')
  override refund(@Param('id') id: string) {
    return super.refund(id);
  }
}

const as = (user: unknown): Sent => ({ state: { user } });
const [ALICE, BOB] = [as({ id: 'alice' }), as({ id: 'bob' })];
const member = (id: string): Sent => as({ id, tenantId: 'acme' });
const inTeam = (team: number, id = 'alice'): Sent => ({ state: { user: { id }, session: { team } } });
const keyed = (sent: Sent): Sent => ({ ...sent, headers: { 'idempotency-key': 'k' } });
const withBody = (body: unknown): Sent => ({ body });
const UUID = '3f2b8c1e-6d0a-4b7e-9a55-0c1d2e3f4a5b';

/** The part that differs, if any. A request is Alice's, unless it says otherwise. */
type Pair = [name: string, path: string, first: Sent, second: Sent, difference?: string];

const OTHER_REQUESTS: Pair[] = [
  ['another user', '/orders/7', ALICE, BOB, 'caller'],
  ["a member of the key's tenant", '/tenant/7', member('alice'), member('bob'), 'caller'],
  ['the same through a custom decorator', '/decorator/7', member('alice'), member('bob'), 'caller'],
  ["another user's header in a template", '/own-header', keyed(ALICE), keyed(BOB), 'caller'],
  ['the same user in another team', '/team/7', inTeam(1), inTeam(2), 'caller'],
  ['the same under a header', '/header-in-team', keyed(inTeam(1)), keyed(inTeam(2)), 'caller'],
  ['another user, despite a fingerprint', '/any-content/7', ALICE, BOB, 'caller'],
  ['another user of an override', '/override/7', ALICE, BOB, 'caller'],
  ['another amount for an override', '/override/7', withBody([10]), withBody([999]), 'body'],
  ['another shop in the path', '/shops/a/orders/7', {}, { path: '/shops/b/orders/7' }, 'path'],
  ['the same under a key function', '/function/a/7', {}, { path: '/function/b/7' }, 'path'],
  ['another query', '/orders/7?amount=1', {}, { path: '/orders/7?amount=2' }, 'query'],
  ['another amount', '/orders/7', withBody({ amount: 10 }), withBody({ amount: 999 }), 'body'],
  ['no amount', '/orders/7', withBody({ amount: 10 }), {}, 'body'],
  ['another timestamp', '/orders/7', withBody({ timestamp: 1 }), withBody({ timestamp: 2 }), 'body'],
  ['another amount beside an id', '/body', withBody({ id: 7, amount: 10 }), withBody({ id: 7, amount: 999 }), 'body'],
  ['the same if it is named event', '/event', withBody({ id: 7, amount: 10 }), withBody({ id: 7, amount: 9 }), 'body'],
  ['a fingerprint that is undefined', '/optional', withBody({ id: 1, amount: 1 }), withBody({ id: 1 }), 'body'],
  ['the same under a header', '/header', keyed(withBody([1])), keyed(withBody([2])), 'body'],
  ['a fingerprint after one that was undefined', '/optional', withBody({ id: 1 }), withBody({ id: 1, coupon: 'x' })],
];

const REPEATS: Pair[] = [
  ['a refreshed token', '/decorator/7', as({ id: 1, tenantId: 1, iat: 1 }), as({ id: '1', tenantId: 1, iat: 2 })],
  ['new credentials', '/orders/7', { headers: { authorization: 'a' } }, { headers: { authorization: 'b' } }],
  ['a rotated cookie', '/orders/7', { headers: { cookie: 'sid=a' } }, { headers: { cookie: 'sid=b' } }],
  ['another spelling that a pipe parses', '/orders/7', {}, { path: '/orders/007' }],
  ['the same under a key function', '/function/a/7', {}, { path: '/function/a/007' }],
  ['the same in a DTO', '/dto/7', {}, { path: '/dto/007' }],
  ['an entity that the first call has changed', '/entity/7', {}, {}],
  ['a UUID in the other case', '/body', withBody({ id: UUID }), withBody({ id: UUID.toUpperCase() })],
  [
    'another order of fields',
    '/orders/7?a=1&b=2',
    withBody({ a: 1, b: 2 }),
    { path: '/orders/7?b=2&a=1', body: { b: 2, a: 1 } },
  ],
  ['an empty body instead of none', '/orders/7', {}, withBody({})],
  ['anybody, if the result is public', '/public/7', ALICE, as(undefined)],
  ["another user with the route's scope", '/team/7', inTeam(1), inTeam(1, 'bob')],
  ['any content, if the fingerprint is null', '/any-content/7', withBody([1]), { path: '/any-content/7?a', body: [2] }],
];

async function start(adapter?: AbstractHttpAdapter, options?: Partial<IdempotencyModuleOptions>) {
  const module = await compile({ controllers: [Refunds, Override] }, { scope: userId, ...options });
  const app = module.createNestApplication(adapter!);
  const events = watchEvents(app.get(IdempotencyService));
  return { app, events, send: await serve(app) };
}

async function expectSecond(status: number, [, path, first, second, difference]: Pair, adapter: AbstractHttpAdapter) {
  const { send, events } = await start(adapter);
  expect(await send({ path, ...ALICE, ...first })).toEqual({ status: 201, body: '1' });
  expect(await send({ path, ...ALICE, ...second })).toMatchObject({ status });
  expect(await send({ path, ...ALICE, ...first })).toEqual({ status: 201, body: '1' });
  expect(events).toEqual(['executed', status === 422 ? 'mismatch' : 'replayed', 'replayed']);
  expect(log.warnings).toEqual(difference ? [expect.stringContaining(`its ${difference} is not`)] : []);
}

describe.each(http1Platforms)('on %s', (_, { adapter }) => {
  it.each(OTHER_REQUESTS.map((pair) => [pair[0], pair] as const))('refuses %s', (_name, pair) =>
    expectSecond(422, pair, adapter()),
  );
  it.each(REPEATS.map((pair) => [pair[0], pair] as const))('replays to %s', (_name, pair) =>
    expectSecond(201, pair, adapter()),
  );
});

it("does not replay the result of the application's own call of a handler to a user, unless it is public", async () => {
  const { app, send } = await start();
  const refunds = app.get(Refunds);
  expect([await refunds.refund(7), await refunds.refund(7), await refunds.public('7')]).toEqual([1, 1, 2]);
  expect(await send({ path: '/orders/7', ...BOB })).toMatchObject({ status: 422 });
  expect(await send({ path: '/public/7', ...BOB })).toEqual({ status: 201, body: '2' });
});

it('refuses a body that no parser has read, unless a fingerprint replaces it', async () => {
  const { send } = await start();
  const sent = { ...ALICE, body: 10, headers: { 'content-type': 'application/xml' } };
  expect([(await send({ path: '/orders/7', ...sent })).status, runs]).toEqual([415, 0]);
  expect(log.warnings).toEqual([expect.stringContaining('Set fingerprint')]);
  expect((await send({ path: '/any-content/7', ...sent })).status).toBe(201);
});

it('refuses another user who has waited for the first, and logs what differs', async () => {
  const { send } = await start();
  gate = new Gate();
  const first = send({ path: '/orders/7', ...ALICE });
  await gate.reached;
  const others = [BOB, ALICE].map((sent) => send({ path: '/orders/7', ...sent }));
  gate.open();
  expect((await Promise.all([first, ...others])).map(({ status }) => status)).toEqual([201, 422, 201]);
  expect(log.warnings).toEqual([expect.stringContaining('its caller is not that of the first')]);
});

it('refuses another user, although the outcome was too large to store', async () => {
  const { send } = await start(undefined, { maxSize: 1 });
  runs = 10;
  const statuses = [];
  for (const sent of [ALICE, BOB, ALICE]) statuses.push((await send({ path: '/orders/7', ...sent })).status);
  expect(statuses).toEqual([201, 422, 410]);
});

describe('a scope', () => {
  it.each([
    ['/orders/7', undefined],
    ['/orders/7', null],
    ['/orders/7', ''],
    ['/header', undefined],
  ])('that returns nothing gives 500, and the error names the option for webhooks: %s, %p', async (path, id) => {
    const { send } = await start();
    const response = await send({ path, ...keyed(as({ id })) });
    expect([response.status, runs, log.errors]).toEqual([
      500,
      0,
      [expect.stringMatching(/in a guard.*set webhook: true.* runs again/)],
    ]);
    expect(response.body).not.toContain('webhook');
  });

  it('that returns an object gives 400', async () => {
    const { send } = await start(undefined, { scope: (request: { user: never }) => request.user });
    expect([(await send({ path: '/orders/7', ...ALICE })).status, runs]).toEqual([400, 0]);
  });

  function ordersWith(options?: IdempotentOptions) {
    @Controller()
    @Authenticated
    class Orders {
      @Post('orders')
      @Idempotent(header('Idempotency-Key'), options)
      create() {
        return run();
      }
    }
    return Orders;
  }

  it.each([
    ['the module', {}, { scope: userId }],
    ['the decorator', { scope: userId }, {}],
    ['both', { scope: userId }, { scope: userId }],
  ])('of %s gives each caller of header() their own keys', async (_, options, ofModule) => {
    const send = await serve((await compile({ controllers: [ordersWith(options)] }, ofModule)).createNestApplication());
    const responses = [];
    for (const sent of [ALICE, BOB, ALICE]) responses.push(await send({ path: '/orders', ...keyed(sent) }));
    expect(responses).toMatchObject([{ body: '1' }, { body: '2' }, { body: '1' }]);
  });

  it('must be named in header() if the decorator and the module have different ones', async () => {
    const module = await compile({ controllers: [ordersWith({ scope: teamId })] }, { scope: userId });
    await expect(module.init()).rejects.toThrow("header('Idempotency-Key', { scope })");
  });

  it('is not needed by a test that calls the handler directly, but by one that sends a request', async () => {
    const Orders = ordersWith();
    const app = (await compile({ controllers: [Orders] }, testIdempotency())).createNestApplication();
    const send = await serve(app);
    expect(await app.get(Orders).create()).toBe(1);
    expect((await send({ path: '/orders', ...keyed(ALICE) })).status).toBe(500);
    expect(String(log.errors)).toContain('{ ...testIdempotency(), scope }');
  });
});

describe('the start-up', () => {
  @Controller()
  class Handlers {
    @Post('template')
    @Idempotent('template:<ctx.user.id>')
    async template() {}

    @Post('header')
    @Idempotent(header('Idempotency-Key'))
    async header() {}

    @Mutation(() => Int)
    @Idempotent(() => 'k', { name: 'resolver' })
    async resolver() {}

    @MessagePattern('request')
    @Idempotent('request:<id>')
    request(id: string) {
      return id;
    }

    @SubscribeMessage('gateway')
    @Idempotent('gateway:<id>')
    gateway(_client: object, id: string) {
      return id;
    }

    @EventPattern('event')
    @Idempotent('event:<0>')
    async event(_id: string, _context: object) {}

    @Post('webhook')
    @Idempotent('webhook:<0>', { webhook: true })
    async webhook(_id: string) {}

    @Idempotent('service:<0>')
    async service(_id: string, _amount: number) {}
  }

  it.each([
    ['without', {}, ['template', 'header', 'resolver', 'request', 'gateway', 'service']],
    ['with', { scope: userId }, ['request', 'gateway', 'service']],
  ])('lists all that lacks a declaration in one error, %s a scope of the module', async (_, options, expected) => {
    const { message } = await failureOf((await compile({ controllers: [Handlers] }, options)).init());
    expect([...message.matchAll(/ on Handlers\.(\w+)/g)].map(([, name]) => name)).toEqual(expected);
    expect(message).toContain("scope: 'global'");
  });
});

it('a resolver replays to the same user with the same arguments', async () => {
  @Resolver()
  @Authenticated
  class Payments {
    @Query(() => Int)
    total() {
      return runs;
    }

    @Mutation(() => Int)
    @Idempotent('refund:<id>')
    refund(@Args('id') id: string, @Args('amount') _amount: string) {
      return id && run();
    }
  }
  const graphql = GraphQLModule.forRoot<ApolloDriverConfig>({ driver: ApolloDriver, autoSchemaFile: true });
  const send = await serve(
    (await compile({ imports: [graphql], providers: [Payments] }, { scope: userId })).createNestApplication(),
  );
  const refund = async (sent: Sent, amount: string) => {
    const body = { query: `mutation { refund(id: "7", amount: "${amount}") }` };
    const { data, errors } = JSON.parse((await send({ ...sent, path: '/graphql', body })).body);
    return data?.refund ?? errors[0].message;
  };
  const results = [
    await refund(ALICE, '1'),
    await refund(BOB, '1'),
    await refund(ALICE, '2'),
    await refund(ALICE, '1'),
  ];
  expect(results).toEqual([1, ...Array(2).fill(expect.stringContaining('a different request')), 1]);
});

it.each([
  [[], expect.stringContaining('fieldResolverEnhancers'), 0],
  [['interceptors'], expect.stringContaining('a different request'), 1],
] as const)(
  'a field resolver with the enhancers %j does not replay to another user',
  async (enhancers, message, count) => {
    @ObjectType(`Order${enhancers.length}`)
    class Order {
      @Field(() => Int)
      id!: number;
    }
    @Resolver(() => Order)
    @Authenticated
    class Orders {
      @Query(() => Order)
      order() {
        return { id: 7 };
      }

      @ResolveField(() => Int)
      @Idempotent('refund:<order.id>')
      refund(@Parent() order: Order) {
        return order && run();
      }
    }
    const options = { driver: ApolloDriver, autoSchemaFile: true, fieldResolverEnhancers: [...enhancers] };
    const imports = [GraphQLModule.forRoot<ApolloDriverConfig>(options)];
    const send = await serve(
      (await compile({ imports, providers: [Orders] }, { scope: userId })).createNestApplication(),
    );
    const refund = (sent: Sent) => send({ ...sent, path: '/graphql', body: { query: '{ order { refund } }' } });
    await refund(ALICE);
    expect([JSON.parse((await refund(BOB)).body).errors[0].message, runs]).toEqual([message, count]);
  },
);

it.each(['socket', 'plain', 'custom'])(
  'a gateway replays to the same user with the same message: %s',
  async (event) => {
    const Amount = createParamDecorator((_, context: ExecutionContext) => context.getArgByIndex(1).amount);
    const scope = (client: { data: State }) => client.data.user.id;
    @WebSocketGateway()
    class Gateway {
      handleConnection(client: { data: { user?: object }; handshake: { auth: Fields } }) {
        client.data.user = { id: client.handshake.auth.name };
      }

      @SubscribeMessage('socket')
      @Idempotent('socket:<order.id>', { scope })
      bySocket(@MessageBody() order: object, @ConnectedSocket() _client: object) {
        return order && run();
      }

      @SubscribeMessage('plain')
      @Idempotent('plain:<order.id>', { scope })
      plain(_client: object, order: object) {
        return order && run();
      }

      @SubscribeMessage('custom')
      @Idempotent('custom:<id>', { scope })
      custom(@MessageBody('id') id: number, @Amount() _amount: number) {
        return id && run();
      }
    }
    const app = (await compile({ providers: [Gateway] })).createNestApplication();
    const url = await listen(app);
    closing.push(() => app.close());
    const refund = (name: string, amount: number) =>
      new Promise((resolve) => {
        const client = io(url, { auth: { name }, transports: ['websocket'], forceNew: true });
        closing.unshift(() => client.close());
        client.on('exception', ({ code }) => resolve(code)).emit(event, { id: 7, amount }, resolve);
      });
    const results = [
      await refund('alice', 1),
      await refund('bob', 1),
      await refund('alice', 2),
      await refund('alice', 1),
    ];
    expect(results).toEqual([1, 'IDEMPOTENCY_MISMATCH', 'IDEMPOTENCY_MISMATCH', 1]);
  },
);

it('a microservice compares the payload of a request, but not that of an event', async () => {
  class Order {
    id!: number;
  }
  const Amount = createParamDecorator((_, context: ExecutionContext) => context.getArgByIndex(0).amount);
  @Controller()
  class Payments {
    @MessagePattern('pay')
    @Idempotent('pay:<order.id>', { scope: 'global' })
    pay(@Payload(new ValidationPipe({ transform: true, forbidUnknownValues: false })) order: Order) {
      return order && run();
    }

    @MessagePattern('fields')
    @Idempotent('fields:<id>', { scope: 'global' })
    fields(@Payload('id') id: number, @Payload('amount') _amount: number) {
      return id && run();
    }

    @MessagePattern('custom')
    @Idempotent('custom:<id>', { scope: 'global' })
    custom(@Payload('id') id: number, @Amount() _amount: number) {
      return id && run();
    }

    @EventPattern('paid')
    @Idempotent('paid:<order.id>')
    paid(@Payload() order: object) {
      return order && run();
    }
  }
  const transport = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
  const module = await compile({ controllers: [Payments] }, { scope: (request: State) => request.session.userId });
  const app = module.createNestMicroservice({ ...transport, logger: log });
  const events = watchEvents(app.get(IdempotencyService));
  await app.listen();
  const client = clientOf(transport);
  closing.push(
    () => client.close(),
    () => app.close(),
  );
  for (const pattern of ['pay', 'fields', 'custom']) {
    const pay = (order: object) =>
      lastValueFrom(client.send(pattern, { id: 7, ...order })).catch((error: unknown) => (error as Fields).code);
    const results = [await pay({ amount: 1 }), await pay({ amount: 2 }), await pay({ amount: 1 })];
    expect(results).toEqual([runs, 'IDEMPOTENCY_MISMATCH', runs]);
  }
  for (const published of [1, 2]) client.emit('paid', { id: 7, published });
  await until(() => events.length === 11);
  expect(events.slice(9).sort()).toEqual(['executed', 'replayed']);
});

describe('a service', () => {
  async function provide(...use: Parameters<typeof Idempotent>) {
    @Injectable()
    class Payments {
      @(Idempotent(...use) as MethodDecorator)
      pay(order: { id: number; amount: number }) {
        return order && run();
      }
    }
    const app = await (await compile({ providers: [Payments] }, { records })).init();
    return app.get(Payments);
  }
  const records = memoryRecords();

  it('does not run with a fingerprint that is undefined', async () => {
    const payments = await provide('typo:<order.id>', { fingerprint: (order: Fields) => order.ammount });
    await expect(payments.pay({ id: 7, amount: 1 })).rejects.toThrow('fingerprint returned undefined');
    expect(runs).toBe(0);
  });

  it('shares its records with the instances that lack its fingerprint of null', async () => {
    const instances = [await provide('pay:<order.id>'), await provide('pay:<order.id>', { fingerprint: () => null })];
    for (const id of [7, 8]) for (const each of instances.reverse()) await each.pay({ id, amount: 1 });
    expect(runs).toBe(2);
  });

  it('keeps its records when it gets a fingerprint, and compares that from then on', async () => {
    const before = await provide('add:<order.id>');
    const after = await provide('add:<order.id>', { fingerprint: (order: Fields) => order.amount });
    gate = new Gate();
    const first = before.pay({ id: 7, amount: 10 });
    await gate.reached;
    const waiting = after.pay({ id: 7, amount: 10 });
    await nextTurn();
    gate.open();
    expect([await first, await waiting, await after.pay({ id: 8, amount: 10 })]).toEqual([1, 1, 2]);
    await expect(after.pay({ id: 8, amount: 999 })).rejects.toMatchObject({ code: 'IDEMPOTENCY_MISMATCH' });
  });

  it('does not take a fingerprint of null for a record from before it had one', async () => {
    const payments = await provide('null:<order.id>', { fingerprint: (order: Fields) => order.amount || null });
    await payments.pay({ id: 7, amount: 0 });
    await expect(payments.pay({ id: 7, amount: 999 })).rejects.toMatchObject({ code: 'IDEMPOTENCY_MISMATCH' });
  });

  describe('whose template leaves out a parameter', () => {
    function refundsWith(use: Parameters<typeof Idempotent>, ...others: MethodDecorator[]) {
      class Refunds {
        @applyDecorators(Idempotent(...use) as MethodDecorator, ...others)
        async refund(tenant: string, @LockKey('orderId') id: number, { amount }: { amount: number }) {
          return [tenant, id, amount];
        }
      }
      return Refunds;
    }

    it.each([
      ['refund:<orderId>', 'tenant, amount'],
      ['refund:<tenant>:<1>', 'amount'],
      ['refund:<amount>:<id>', 'tenant'],
    ])('is refused, also if the start-up does not see it: %s', async (template, unread) => {
      const Refunds = refundsWith([template]);
      const message = `Refunds.refund (${unread}): the key leaves out`;
      await expect((await compile({ providers: [Refunds] })).init()).rejects.toThrow(message);
      const late = await (await (await compile({})).init()).get(ModuleRef).create(Refunds);
      await expect(late.refund('acme', 7, { amount: 10 })).rejects.toThrow(message);
    });

    it.each<[string, Parameters<typeof Idempotent>, ...MethodDecorator[]]>([
      ['the template reads a part of each', ['refund:<tenant>:<orderId>:<2.amount>']],
      ['it has a fingerprint', ['refund:<orderId>', { fingerprint: () => null }]],
      ['it handles an event', ['refund:<orderId>'], OnEvent('refund')],
    ])('runs if %s', async (_, use, ...others) => {
      const Refunds = refundsWith(use, ...others);
      const app = await (await compile({ providers: [Refunds] })).init();
      expect(await app.get(Refunds).refund('acme', 7, { amount: 10 })).toEqual(['acme', 7, 10]);
    });
  });

  it('cannot be a webhook', async () => {
    await expect(provide('pay:<order.id>', { webhook: true })).rejects.toThrow('webhook: true declares a route');
  });

  it('cannot have <ctx.…> in its key, even if the start-up does not see it', async () => {
    await expect(provide('pay:<ctx.user.id>:<order.id>')).rejects.toThrow('the method is not a handler');
    class Late {
      @Idempotent('claim:<ctx.user.id>')
      async claim() {}
    }
    const app = await (await compile({})).init();
    await expect((await app.get(ModuleRef).create(Late)).claim()).rejects.toThrow('the method is not a handler');
  });

  it('cannot have a scope', async () => {
    await expect(provide('pay:<order.id>', { scope: () => 1 })).rejects.toThrow('scope reads a request');
  });
});
