import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import type { INestApplication } from '@nestjs/common';
import {
  GraphQLModule,
  GraphQLSchemaHost,
  Int,
  Query,
  ResolveField,
  Resolver,
  Subscription,
  ObjectType,
  Field,
} from '@nestjs/graphql';
import { Test } from '@nestjs/testing';
import { EventEmitter, on } from 'node:events';
import { graphql, parse, subscribe, type ExecutionResult } from 'graphql';
import { createClient } from 'graphql-ws';
import { WebSocket } from 'ws';
import { DistributedLock, LockService } from '../../../lib/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { nextTurn, until } from '../../support/time.js';
import { keysOf, lockModule } from '../../support/nest/application.js';
import { listen } from '../../support/nest/platforms.js';

const market = new EventEmitter();

@ObjectType()
class Clock {
  @Field(() => Int)
  zero!: number;
}

@Resolver(() => Clock)
class Ticks {
  @Query(() => Clock)
  async clock(): Promise<Clock> {
    return { zero: 0 };
  }

  @ResolveField(() => Int, { nullable: true })
  @DistributedLock('ticks', { wait: '20ms' })
  async last(): Promise<number> {
    return 2;
  }

  @Subscription(() => Int, { resolve: (tick: number) => tick })
  @DistributedLock('ticks', { wait: '20ms' })
  async *ticks(): AsyncGenerator<number> {
    for (let tick = 0; tick < 3; tick += 1) {
      yield tick;
      await nextTurn();
    }
  }

  /** Like the iterator of a PubSub, it unsubscribes as soon as it is closed. */
  @Subscription(() => Int, { resolve: ([price]: number[]) => price })
  @DistributedLock('prices', { endless: true, returns: 'asyncIterable' })
  published(): AsyncIterable<unknown> {
    return on(market, 'price');
  }

  @Subscription(() => Int, { resolve: ([price]: number[]) => price })
  @DistributedLock('prices', { endless: true })
  async *generated(): AsyncGenerator {
    yield* on(market, 'price');
  }

  @Subscription(() => Int, { resolve: ([price]: number[]) => price })
  @DistributedLock('prices', { endless: true })
  @DistributedLock('market', { endless: true })
  async *stacked(): AsyncGenerator {
    yield* on(market, 'price');
  }
}

let app: INestApplication;

beforeEach(async () => {
  const module = await Test.createTestingModule({
    imports: [
      lockModule(),
      GraphQLModule.forRoot<ApolloDriverConfig>({
        driver: ApolloDriver,
        autoSchemaFile: true,
        subscriptions: { 'graphql-ws': true },
      }),
    ],
    providers: [Ticks],
  })
    .setLogger(silent)
    .compile();
  app = await module.createNestApplication({ logger: false }).init();
});

afterEach(() => app.close());

it('locks field resolvers with interceptors disabled, and still responds with the error code', async () => {
  const { schema } = app.get(GraphQLSchemaHost);
  const ask = () => graphql({ schema, source: '{ clock { last } }' });
  expect(await ask()).toMatchObject({ data: { clock: { last: 2 } } });
  await using _held = await app.get(LockService).acquire('ticks');
  const { errors } = await ask();
  expect(errors?.map(({ extensions }) => extensions)).toEqual([{ code: 'LOCK_CONTENDED', retryAfter: 1 }]);
});

it('holds the lock of a subscription from its first value to its end', async () => {
  const { free } = keysOf(app);
  const { schema } = app.get(GraphQLSchemaHost);
  const ask = async () =>
    (await subscribe({
      schema,
      document: parse('subscription { ticks }'),
      contextValue: {},
    })) as AsyncGenerator<ExecutionResult>;

  const seen: unknown[] = [];
  for await (const { data } of await ask()) seen.push([data?.['ticks'], await free('ticks')]);
  expect(seen).toEqual([0, 1, 2].map((tick) => [tick, false]));
  expect(await free('ticks')).toBe(true);

  // The client unsubscribes early.
  const left = await ask();
  await left.next();
  expect(await free('ticks')).toBe(false);
  await left.return(undefined);
  expect(await free('ticks')).toBe(true);

  await using _held = await app.get(LockService).acquire('ticks');
  await expect((await ask()).next()).rejects.toMatchObject({ code: 'LOCK_CONTENDED' });
});

describe.each(['published', 'generated', 'stacked'])('the endless subscription "%s"', (name) => {
  let url: string;
  beforeEach(async () => void (url = await listen(app)));
  afterEach(() => void market.removeAllListeners());

  function connect() {
    const client = createClient({ url: `${url.replace('http', 'ws')}/graphql`, webSocketImpl: WebSocket });
    const results = client.iterate({ query: `subscription { price: ${name} }` });
    return { results, leave: () => client.dispose() };
  }

  it('releases its lock when its client leaves while it is idle', async () => {
    for (const price of [1, 2]) {
      market.removeAllListeners();
      const { results, leave } = connect();
      await until(() => market.listenerCount('price') === 1);
      market.emit('price', price);
      expect((await results.next()).value).toEqual({ data: { price } });
      await leave();
      await until(async () => (await app.get(LockService).list()).length === 0, 5_000);
      // A generator cannot be closed before its next value, with or without a lock.
      if (name !== 'published') market.emit('price', 0);
      await until(() => market.listenerCount('price') === 0);
    }
  });

  it('stops waiting when its client leaves', async () => {
    const { waiting } = keysOf(app);
    await using _held = await app.get(LockService).acquire('prices');
    const { leave } = connect();
    await until(async () => (await waiting('prices')) === 1);
    await leave();
    await until(async () => (await waiting('prices')) === 0, 5_000);
  });
});
