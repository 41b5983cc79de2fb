import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import { Catch, Inject, Injectable, UseFilters, type ExceptionFilter, type INestApplication } from '@nestjs/common';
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
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { GraphQLError } from 'graphql';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { DistributedLock, LockContendedError, LockService, type LockModuleOptions } from '../../../lib/index.js';
import { slowAfterFirst } from '../../support/slow.js';
import { until } from '../../support/time.js';
import { ErrorLog, Gauge, keysOf, lockModule } from '../../support/nest/application.js';

@ObjectType()
class Order {
  @Field(() => Int)
  id!: number;
  @Field(() => String)
  lock!: string;
}

@Injectable()
@Catch(LockContendedError)
class Busy implements ExceptionFilter {
  catch({ key, holder }: LockContendedError): unknown {
    return new GraphQLError(`${key} is with ${holder}`, { extensions: { code: 'BUSY' } });
  }
}

@Resolver(() => Order)
class Orders {
  readonly gauge = new Gauge();
  @Inject(LockService) private readonly locks!: LockService;

  @Query(() => Order)
  @DistributedLock('order:<id>', { wait: '1h', abortOnDisconnect: true })
  async order(@Args('id', { type: () => Int }) id: number): Promise<Order> {
    await this.gauge.run();
    return { id, lock: this.locks.current()!.key };
  }

  @DistributedLock('order:<id>', { wait: '20ms' })
  @Mutation(() => Order)
  async pay(@Args('id', { type: () => Int }) id: number): Promise<Order> {
    return { id, lock: this.locks.current()!.key };
  }

  @ResolveField(() => String, { nullable: true })
  @DistributedLock('total:<order.id>', { wait: '20ms' })
  async total(@Parent() order: Order): Promise<string> {
    return `${order.id} under ${this.locks.current()!.key}`;
  }

  @ResolveField(() => String)
  @DistributedLock('discount:<ctx.headers.user>')
  async discount(): Promise<string> {
    return this.locks.current()!.key;
  }

  @Query(() => Int, { nullable: true })
  @DistributedLock('user:<ctx.headers.user>')
  async user(): Promise<number> {
    return 1;
  }

  @Query(() => Int, { nullable: true })
  @DistributedLock('failing')
  async failing(): Promise<number> {
    throw new GraphQLError('no such order', { extensions: { code: 'NOT_FOUND' } });
  }

  @Query(() => Int, { nullable: true })
  @UseFilters(Busy)
  @DistributedLock('filtered', { wait: '20ms' })
  async filtered(): Promise<number> {
    return 1;
  }
}

slowAfterFirst(describe, [
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
])('GraphQL resolvers on %s', (_, adapter) => {
  let app: INestApplication;
  let locks: LockService;
  let url: string;
  const log = new ErrorLog();

  async function start(options: Partial<LockModuleOptions> = {}): Promise<void> {
    const module = await Test.createTestingModule({
      imports: [
        lockModule(options),
        GraphQLModule.forRoot<ApolloDriverConfig>({
          driver: ApolloDriver,
          autoSchemaFile: true,
          fieldResolverEnhancers: ['interceptors'],
        }),
      ],
      providers: [Orders],
    })
      .setLogger(log)
      .compile();
    app = module.createNestApplication(adapter(), { logger: log });
    await app.listen(0, '127.0.0.1');
    url = `${await app.getUrl()}/graphql`;
    locks = app.get(LockService);
    log.errors.length = 0;
  }

  const stop = async () => {
    app.getHttpServer().closeAllConnections();
    await app.close();
  };

  beforeEach(() => start());
  afterEach(stop);

  const ask = async (query: string, init: RequestInit = {}) => {
    const response = await fetch(url, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ query }),
      ...init,
    });
    return (await response.json()) as { data: unknown; errors?: { message: string; extensions: object }[] };
  };

  it('gives the request to a field resolver, without a warning that it is not a handler', async () => {
    const headers = { 'content-type': 'application/json', user: 'ann' };
    expect(await ask('{ order(id: 7) { discount } }', { headers })).toEqual({
      data: { order: { discount: 'discount:ann' } },
    });
    expect(log.warnings).not.toContainEqual(expect.stringContaining('is not a handler'));
  });

  it('runs queries, mutations and field resolvers under the key from their arguments', async () => {
    expect(await ask('mutation { pay(id: 7) { id lock total } }')).toEqual({
      data: { pay: { id: 7, lock: 'order:7', total: '7 under total:7' } },
    });
    expect(await ask('{ order(id: 8) { lock } }')).toEqual({ data: { order: { lock: 'order:8' } } });
  });

  it('never overlaps two resolvers of one request that have the same key', async () => {
    const { data } = await ask('{ a: order(id: 1) { id } b: order(id: 1) { id } c: order(id: 1) { id } }');
    expect(data).toEqual({ a: { id: 1 }, b: { id: 1 }, c: { id: 1 } });
    const { gauge } = app.get(Orders);
    expect([gauge.runs, gauge.most]).toEqual([3, 1]);
    expect(await keysOf(app).free('order:1')).toBe(true);
  });

  it('responds with the error code and no internal details', async () => {
    const held = await locks.acquire('order:7');
    const answer = await ask('mutation { pay(id: 7) { id } }');
    expect(answer.errors).toMatchObject([
      { message: 'Locked', path: ['pay'], extensions: { status: 423, retryAfter: 1 } },
    ]);
    expect(JSON.stringify(answer)).not.toMatch(/order:7|holder-1/);
    // Contention is routine, so it is not logged.
    expect(log.errors).toEqual([]);
    await held.release();
    expect((await ask('mutation { pay(id: 7) { id } }')).errors).toBeUndefined();
  });

  it('fails only the field whose lock is contended', async () => {
    await using _held = await locks.acquire('total:7');
    const answer = await ask('{ order(id: 7) { id total } }');
    expect(answer).toMatchObject({
      data: { order: { id: 7, total: null } },
      errors: [{ message: 'Locked', path: ['order', 'total'], extensions: { status: 423 } }],
    });
  });

  it('logs a programming error, and reports it like any other plain error', async () => {
    expect((await ask('{ user }')).errors).toMatchObject([{ extensions: { code: 'INTERNAL_SERVER_ERROR' } }]);
    expect(log.errors).toMatchObject([{ code: 'LOCK_KEY', message: expect.stringContaining('Orders.user') }]);
  });

  it("does not alter the resolver's own error, and lets an application filter handle lock errors", async () => {
    await using _held = await locks.acquire('filtered');
    expect((await ask('{ failing }')).errors).toMatchObject([
      { message: 'no such order', extensions: { code: 'NOT_FOUND' } },
    ]);
    expect((await ask('{ filtered }')).errors).toMatchObject([
      { message: 'filtered is with holder-1', extensions: { code: 'BUSY' } },
    ]);
  });

  it('cancels the wait when the client disconnects, with abortOnDisconnect', async () => {
    const { waiting } = keysOf(app);
    await using _held = await locks.acquire('order:7');
    const leave = new AbortController();
    const asked = ask('{ order(id: 7) { id } }', { signal: leave.signal });
    await until(async () => (await waiting('order:7')) === 1);
    leave.abort();
    await expect(asked).rejects.toThrow();
    await until(async () => (await waiting('order:7')) === 0);
  });

  it('adds one listener to a connection, however many resolvers of a request are waiting', async () => {
    let listeners!: () => number;
    app.getHttpServer().on('request', ({ socket }: IncomingMessage, response: ServerResponse) => {
      listeners = () => response.listenerCount('close') + socket.listenerCount('close');
    });
    const listenersWith = async (resolvers: number) => {
      const held = await locks.acquire('order:7');
      const fields = Array.from({ length: resolvers }, (_, index) => `f${index}: order(id: 7) { id }`);
      const response = ask(`{ ${fields.join(' ')} }`);
      await until(async () => (await keysOf(app).waiting('order:7')) === resolvers);
      const count = listeners();
      await held.release();
      expect((await response).errors).toBeUndefined();
      return count;
    };
    expect(await listenersWith(5)).toBe(await listenersWith(1));
  });
});
