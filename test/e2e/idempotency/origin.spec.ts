// A recorded outcome is replayed only to a repeat of the request that had it.
import { afterEach, describe, expect, it } from '@jest/globals';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import {
  Body,
  Controller,
  createParamDecorator,
  Injectable,
  Param,
  ParseIntPipe,
  Post,
  Req,
  UseGuards,
  ValidationPipe,
  type ExecutionContext,
  type INestApplication,
  type ModuleMetadata,
} from '@nestjs/common';
import { ModuleRef, type AbstractHttpAdapter } from '@nestjs/core';
import { Args, GraphQLModule, Int, Mutation, Query, Resolver } from '@nestjs/graphql';
import { EventPattern, MessagePattern, Payload, Transport } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { ConnectedSocket, MessageBody, SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { ObjectId } from 'bson';
import { lastValueFrom } from 'rxjs';
import { io } from 'socket.io-client';
import {
  header,
  IdempotencyModule,
  IdempotencyService,
  Idempotent,
  type IdempotencyModuleOptions,
} from '../../../lib/idempotency/index.js';
import { lockKey } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { testIdempotency } from '../../../lib/testing/index.js';
import { freePort } from '../../../tools/servers/ports.js';
import { watchEvents } from '../../support/idempotency-events.js';
import { ErrorLog } from '../../support/nest/application.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';
import { clientOf } from '../../support/nest/rpc-client.js';
import { Gate, until } from '../../support/time.js';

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
type State = Record<'user' | 'session' | 'params', Fields> & { site?: string };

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

const userId = (request: State) => request.user.id;

@Controller()
@Authenticated
class Refunds {
  @Post(['orders/:orderId', 'tenants/:tenant/orders/:orderId'])
  @Idempotent('refund:<orderId>')
  refund(@Param('orderId', ParseIntPipe) orderId: number) {
    return orderId && run();
  }

  @Post('function/:tenant/:orderId')
  @Idempotent((orderId: number) => lockKey`${orderId}`, { name: 'function' })
  byFunction(@Param('orderId', ParseIntPipe) _orderId: number, @Param('tenant') _tenant: string) {
    return run();
  }

  @Post('body')
  @Idempotent('body:<dto.orderId>')
  byBody(@Body() dto: object) {
    return dto && run();
  }

  @Post('own-id')
  @Idempotent('own-id:<order.id>')
  byOwnId(@Body() order: object) {
    return order && run();
  }

  @Post('account/:id')
  @Idempotent('account:<ctx.user.householdId>:<id>')
  ofAccount(@Param('id') id: string) {
    return id && run();
  }

  @Post('decorator/:id')
  @Idempotent('decorator:<member.accountId>:<id>')
  byDecorator(@CurrentUser() member: object, @Param('id') id: string) {
    return member && id && run();
  }

  @Post('request/:id')
  @Idempotent(({ user, params }: State) => lockKey`${user.accountId!}:${params.id!}`, { name: 'request' })
  byRequest(@Req() _request: object) {
    return run();
  }

  @Post('accounts/:accountId/:id')
  @Idempotent('path:<accountId>:<id>')
  byPath(@Param('accountId') accountId: string, @Param('id') id: string) {
    return accountId && id && run();
  }

  @Post('webhook')
  @Idempotent('webhook:<event.id>')
  webhook(@Body() event: object) {
    return event && run();
  }

  @Post('notice')
  @Idempotent((payload: { event_id: string }) => payload.event_id, { name: 'notice' })
  notice(@Body() _payload: object) {
    return run();
  }

  @Post('public/:id')
  @Idempotent('public:<id>', { scope: 'global' })
  public(@Param('id') id: string) {
    return id && run();
  }

  @Post('team/:id')
  @Idempotent('team:<id>', { scope: (request: State) => request.session.team })
  ofTeam(@Param('id') id: string) {
    return id && run();
  }

  @Post('both/:id')
  @Idempotent('both:<ctx.org>:<id>', { scope: (request: State) => request.session.team })
  ofTeamInAccount(@Param('id') id: string) {
    return id && run();
  }

  @Post('any-content/:id')
  @Idempotent('any-content:<id>', { fingerprint: () => null })
  anyContent(@Param('id') id: string) {
    return id && run();
  }

  @Post('typo')
  @Idempotent('typo:<event.id>', { fingerprint: (event: Fields) => event.ammount })
  typo(@Body() event: object) {
    return event && run();
  }

  @Post('switch')
  @Idempotent(header('Idempotency-Key', { scope: userId }), { scope: userId })
  switchAccount() {
    return run();
  }

  @Post('header')
  @Idempotent(header('Idempotency-Key', { scope: userId }), {
    fingerprint: () => undefined,
  })
  byHeader() {
    return run();
  }
}

const as = (user: unknown): Sent => ({ state: { user } });
const [ALICE, BOB] = [as({ id: 'alice' }), as({ id: 'bob' })];
const member = (id: string, accountId = 'a1'): Sent => as({ id, accountId, householdId: accountId });
const keyed = (sent: Sent): Sent => ({ ...sent, headers: { 'idempotency-key': 'k' } });

type Pair = [name: string, path: string, first: Sent, second: Sent];

const OTHER_REQUESTS: Pair[] = [
  ['another user', '/orders/7', ALICE, BOB],
  ['no user', '/orders/7', ALICE, {}],
  ['another subject of a token', '/orders/7', as({ sub: 1, iat: 1 }), as({ sub: 2, iat: 1 })],
  ['a user that is a string', '/orders/7', as('alice'), as('bob')],
  ['a user with an unusual ID', '/orders/7', as({ badge: 1, org: { id: 1 } }), as({ badge: 2, org: { id: 1 } })],
  [
    'a nested user',
    '/orders/7',
    { state: { auth: { payload: { sub: 1 } } } },
    { state: { auth: { payload: { sub: 2 } } } },
  ],
  ['another tenant of the user', '/orders/7', as({ id: 1, tenantId: 1 }), as({ id: 1, tenantId: 2 })],
  ['another organization', '/orders/7', as({ id: 1, activeOrg: { id: 1 } }), as({ id: 1, activeOrg: { id: 2 } })],
  ['another tenant on the request', '/orders/7', { state: { tenant: 'a' } }, { state: { tenant: 'b' } }],
  ['another tenant in a header', '/orders/7', { headers: { 'x-tenant-id': 'a' } }, { headers: { 'x-tenant-id': 'b' } }],
  ['another tenant in the path', '/tenants/a/orders/7', {}, { path: '/tenants/b/orders/7' }],
  ['the same under a key function', '/function/a/7', {}, { path: '/function/b/7' }],
  ['a member of an account that the key does not name', '/orders/1', member('1', '1'), member('2', '1')],
  ['an outsider who names the account in the path', '/accounts/a1/7', member('alice'), member('eve', 'a')],
  ['users who are not known as members', '/accounts/a1/7', ALICE, BOB],
  ['another amount', '/orders/7', { body: { amount: 1 } }, { body: { amount: 2 } }],
  ['another forwarded user', '/orders/7', { body: { user: { sub: 1 } } }, { body: { user: { sub: 2 } } }],
  ['another token, if only that tells the caller', '/orders/7', { body: { jwt: 'a' } }, { body: { jwt: 'b' } }],
  ['an outsider whose tenant has the ID of the order', '/accounts/a1/7', member('alice'), as({ id: 'eve', orgId: 7 })],
  ['a tenant in a header, after none', '/orders/7', ALICE, { ...ALICE, headers: { 'x-tenant-id': 'b' } }],
  ['no amount', '/orders/7', { body: { amount: 1 } }, {}],
  ['another query', '/orders/7?amount=1', {}, { path: '/orders/7?amount=2' }],
  ['another amount beside the key', '/body', { body: { orderId: 7, amount: 1 } }, { body: { orderId: 7, amount: 2 } }],
  [
    "a user's other amount beside an id",
    '/own-id',
    { ...ALICE, body: { id: 7, amount: 1 } },
    { ...ALICE, body: { id: 7 } },
  ],
  ["another tenant's event", '/webhook', { ...ALICE, body: { id: 1 } }, { ...BOB, body: { id: 1 } }],
  ['another amount for a public result', '/public/7', { body: [1] }, { body: [2] }],
  [
    "another result of the route's scope",
    '/team/7',
    { state: { session: { team: 1 } } },
    { state: { session: { team: 2 } } },
  ],
  ['another user, despite a fingerprint', '/any-content/7', ALICE, BOB],
  ['a fingerprint that is undefined', '/typo', { body: { id: 1, amount: 1 } }, { body: { id: 1, amount: 2 } }],
  ['the same under a header', '/header', keyed({ ...ALICE, body: [1] }), keyed({ ...ALICE, body: [2] })],
  ['a header after a switch of account', '/header', keyed(member('alice', 'a1')), keyed(member('alice', 'a2'))],
];

const REPEATS: Pair[] = [
  ['a refreshed token', '/orders/7', as({ sub: 1, iat: 1, jti: 'a' }), as({ sub: 1, iat: 2, jti: 'b' })],
  [
    'the same with an unusual ID',
    '/orders/7',
    as({ badge: 1, exp: 1, accessToken: 'a' }),
    as({ badge: 1, exp: 2, accessToken: 'b' }),
  ],
  [
    'a user whom the first call has changed',
    '/orders/7',
    as({ id: 1, email: 'a', balance: 0 }),
    as({ id: 1, email: 'b', balance: 9 }),
  ],
  ['a new token in the query', '/orders/7?access_token=a', ALICE, { ...ALICE, path: '/orders/7?access_token=b' }],
  [
    'a forwarded user with a new token',
    '/orders/7',
    { body: { user: { sub: 1, iat: 1 }, jwt: 'a' } },
    { body: { user: { sub: 1, iat: 2 }, jwt: 'b' } },
  ],
  [
    'a user whom the first call has given an organization',
    '/orders/7',
    as({ id: 1, orgId: null }),
    as({ id: 1, orgId: 9 }),
  ],
  ['the same under a header', '/header', keyed(as({ id: 1 })), keyed(as({ id: 1, stripeAccountId: 'a' }))],
  [
    'a header with a scope of its own, after a switch of account',
    '/switch',
    keyed(member('alice', 'a1')),
    keyed(member('alice', 'a2')),
  ],
  [
    'a redelivery from Stripe under any key',
    '/own-id',
    { ...BOB, body: { id: 1, pending_webhooks: 2 } },
    { ...BOB, body: { id: 1, pending_webhooks: 1 } },
  ],
  ['new credentials', '/orders/7', { headers: { authorization: 'a' } }, { headers: { authorization: 'b' } }],
  ['another spelling that a pipe parses', '/orders/7', {}, { path: '/orders/007' }],
  ['the same under a key function', '/function/a/7', {}, { path: '/function/a/007' }],
  [
    'another order of fields',
    '/orders/7?a=1&b=2',
    { body: { a: 1, b: 2 } },
    { path: '/orders/7?b=2&a=1', body: { b: 2, a: 1 } },
  ],
  ['an empty body instead of none', '/orders/7', {}, { body: {} }],
  [
    'a new timestamp and nonce',
    '/orders/7?ts=1',
    { body: { timestamp: 1, nonce: 1 } },
    { path: '/orders/7?ts=2', body: { timestamp: 2 } },
  ],
  ['a member, if the key reads the user', '/account/7', member('alice'), member('bob')],
  ['a member, through a custom decorator', '/decorator/7', member('alice'), member('bob')],
  ['a member, through a key function', '/request/7', member('alice'), member('bob')],
  ['a member, through the path', '/accounts/a1/7', member('alice'), member('bob')],
  [
    'a redelivered event',
    '/webhook',
    { body: { id: 1, pending: 2 } },
    { path: '/webhook?try=2', body: { id: 1, pending: 1 } },
  ],
  [
    'the same from an authenticated sender',
    '/webhook',
    { ...BOB, body: { id: 1, at: 1 } },
    { ...BOB, body: { id: 1, at: 2 } },
  ],
  ['the same with another name', '/notice', { body: { event_id: 'e', at: 1 } }, { body: { event_id: 'e', at: 2 } }],
  ['anybody, if the result is public', '/public/7', ALICE, BOB],
  [
    "a user with the route's scope",
    '/team/7',
    { state: { user: 1, session: { team: 1 } } },
    { state: { user: 2, session: { team: 1 } } },
  ],
  ['any content, if the fingerprint is null', '/any-content/7', { body: [1] }, { body: [2] }],
];

async function start(adapter?: AbstractHttpAdapter, options?: Partial<IdempotencyModuleOptions>) {
  const app = (await compile({ controllers: [Refunds] }, options)).createNestApplication(adapter!);
  const events = watchEvents(app.get(IdempotencyService));
  return { events, send: await serve(app) };
}

async function expectSecond(status: number, [, path, first, second]: Pair, started = start()) {
  const { send, events } = await started;
  expect(await send({ path, ...first })).toEqual({ status: 201, body: '1' });
  expect(await send({ path, ...second })).toMatchObject({ status });
  expect(await send({ path, ...first })).toEqual({ status: 201, body: '1' });
  expect(events).toEqual(['executed', status === 422 ? 'mismatch' : 'replayed', 'replayed']);
}

describe.each(http1Platforms)('on %s', (_, { adapter }) => {
  it.each(OTHER_REQUESTS)('refuses %s', (...pair) => expectSecond(422, pair, start(adapter())));
  it.each(REPEATS)('replays to %s', (...pair) => expectSecond(201, pair, start(adapter())));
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

it('reads a user whose ID and tenant are getters, as in a model of Mongoose', async () => {
  const id = new ObjectId();
  let tenant = new ObjectId();
  const user = Object.create(Object.defineProperties({}, { _id: { get: () => id }, tenantId: { get: () => tenant } }));
  const app = (await compile({ controllers: [Refunds] })).createNestApplication();
  app.use((request: object, _: unknown, next: () => void) => {
    Object.assign(request, { user });
    next();
  });
  const send = await serve(app);
  const statuses = [await send({ path: '/orders/7' }), await send({ path: '/orders/7' })].map(({ status }) => status);
  tenant = new ObjectId();
  expect([...statuses, (await send({ path: '/orders/7' })).status]).toEqual([201, 201, 422]);
});

describe("the module's scope", () => {
  const scope = ({ site, session, user }: State) => (site ? `${site}:${user.id}` : session?.userId);
  const session = (userId: string, user?: object): Sent => ({ state: { session: { userId }, user } });
  const onSite = (site: string, id: string): Sent => ({ state: { site, user: { id, householdId: 'h' } } });

  it.each<[...Pair, number]>([
    ['separates sessions', '/orders/7', session('alice'), session('bob'), 422],
    ['replaces the user', '/orders/7', session('alice', { id: 1 }), session('alice', { id: 2 }), 201],
    ['lets the members of an account share', '/account/7', onSite('1', '1'), onSite('1', '2'), 201],
    ['separates equal accounts of two sites', '/account/7', onSite('1', '1'), onSite('2', '2'), 422],
    ['may have no result for a webhook', '/webhook', { body: { id: 1, at: 1 } }, { body: { id: 1, at: 2 } }, 201],
    ['leaves users apart if it has no result', '/orders/7', ALICE, BOB, 422],
    [
      'leaves cookies apart if it has no result',
      '/orders/7',
      { headers: { cookie: 'connect.sid=a' } },
      { headers: { cookie: 'connect.sid=b' } },
      422,
    ],
    [
      'tells a user from a webhook',
      '/own-id',
      { ...session('alice'), body: { id: 1, amount: 1 } },
      { ...session('alice'), body: { id: 1 } },
      422,
    ],
    [
      'yields to that of a route whose key names an account',
      '/both/7',
      { state: { org: 1, session: { team: 1 } } },
      { state: { org: 1, session: { team: 2 } } },
      422,
    ],
    [
      'ignores the other cookies of a guest',
      '/orders/7',
      { headers: { cookie: 'sid=1; _ga=a' } },
      { headers: { cookie: '_ga=b; sid=1' } },
      201,
    ],
    [
      'ignores the credentials of a webhook',
      '/notice',
      { body: { event_id: 'e' }, headers: { authorization: 'a' } },
      { body: { event_id: 'e' } },
      201,
    ],
    [
      'leaves the tenants of a user apart',
      '/orders/7',
      session('alice', { orgId: 1 }),
      session('alice', { orgId: 2 }),
      422,
    ],
    ['does not apply to a public result', '/public/7', session('alice'), session('bob'), 201],
  ])('%s', (name, path, first, second, status) =>
    expectSecond(status, [name, path, first, second], start(undefined, { scope })),
  );

  it('refuses a request for which it returns an object', async () => {
    const { send } = await start(undefined, { scope: (request: { user: never }) => request.user });
    expect(await send({ path: '/orders/7', ...ALICE })).toMatchObject({ status: 400 });
    expect(runs).toBe(0);
  });

  @Controller()
  @Authenticated
  class Orders {
    @Post('orders')
    @Idempotent(header('Idempotency-Key'))
    create() {
      return run();
    }
  }

  it('is the default of header()', async () => {
    const send = await serve((await compile({ controllers: [Orders] }, { scope })).createNestApplication());
    const responses = [];
    for (const sent of [session('alice'), session('bob'), session('alice'), {}])
      responses.push(await send({ path: '/orders', ...keyed(sent) }));
    expect(responses).toMatchObject([{ body: '1' }, { body: '2' }, { body: '1' }, { status: 400 }]);
  });

  it('or that of header() is required at start-up', async () => {
    await expect((await compile({ controllers: [Orders] })).init()).rejects.toThrow('scope is undefined');
  });

  it('is not needed by a test that calls the handler directly', async () => {
    const app = await (await compile({ controllers: [Orders] }, testIdempotency())).init();
    expect(await app.get(Orders).create()).toBe(1);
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
  const send = await serve((await compile({ imports: [graphql], providers: [Payments] })).createNestApplication());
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

it.each(['socket', 'plain', 'custom'])(
  'a gateway replays to the same user with the same message: %s',
  async (event) => {
    const SocketUser = createParamDecorator((_, context: ExecutionContext) => context.getArgByIndex(0).data.user);
    @WebSocketGateway()
    class Gateway {
      handleConnection(client: { data: { user?: object }; handshake: { auth: Fields } }) {
        client.data.user = { id: client.handshake.auth.name };
      }

      @SubscribeMessage('socket')
      @Idempotent('socket:<order.id>')
      bySocket(@MessageBody() order: object, @ConnectedSocket() _client: object) {
        return order && run();
      }

      @SubscribeMessage('plain')
      @Idempotent('plain:<order.id>')
      plain(_client: object, order: object) {
        return order && run();
      }

      @SubscribeMessage('custom')
      @Idempotent('custom:<order.id>')
      custom(@MessageBody() order: object, @SocketUser() _user: object) {
        return order && run();
      }
    }
    const app = (
      await compile({ providers: [Gateway] }, { scope: ({ headers }: { headers: Fields }) => headers['x-client'] })
    ).createNestApplication();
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
  @Controller()
  class Payments {
    @MessagePattern('pay')
    @Idempotent('pay:<order.id>')
    pay(@Payload(new ValidationPipe({ transform: true, forbidUnknownValues: false })) order: Order) {
      return order && run();
    }

    @MessagePattern('fields')
    @Idempotent('fields:<id>')
    fields(@Payload('id') id: number, @Payload('amount') _amount: number) {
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
  for (const pattern of ['pay', 'fields']) {
    const pay = (order: object) =>
      lastValueFrom(client.send(pattern, { id: 7, ...order })).catch((error: unknown) => (error as Fields).code);
    const results = [await pay({ amount: 1 }), await pay({ amount: 2 }), await pay({ amount: 1, timestamp: 2 })];
    expect(results).toEqual([runs, 'IDEMPOTENCY_MISMATCH', runs]);
  }
  for (const published of [1, 2]) client.emit('paid', { id: 7, published });
  await until(() => events.length === 8);
  expect(events.slice(6).sort()).toEqual(['executed', 'replayed']);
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
