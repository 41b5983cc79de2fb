import { afterEach, expect, it } from '@jest/globals';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import { BullModule, getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import { Controller, Injectable, type DynamicModule, type Type } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Args, GraphQLModule, Int, Mutation, Query, Resolver } from '@nestjs/graphql';
import { MessagePattern, Payload, Transport } from '@nestjs/microservices';
import { Test, type TestingModule } from '@nestjs/testing';
import { QueueEvents, type Job, type Queue } from 'bullmq';
import { firstValueFrom } from 'rxjs';
import { IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { watchEvents } from '../../support/idempotency-events.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { freePort } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { lockModule } from '../../support/nest/application.js';
import { clientOf } from '../../support/nest/rpc-client.js';

const closing: (() => unknown)[] = [];
let runs = 0;
let reported: string[];

afterEach(async () => {
  for (const close of closing.splice(0)) await close();
  runs = 0;
});

async function compile(
  imports: DynamicModule[],
  types: { providers?: Type[]; controllers?: Type[] },
): Promise<TestingModule> {
  const idempotency = IdempotencyModule.forRoot({ scope: () => 'user', records: memoryRecords() });
  const module = Test.createTestingModule({ imports: [idempotency, lockModule(), ...imports], ...types });
  const compiled = await module.setLogger(silent).compile();
  reported = watchEvents(compiled.get(IdempotencyService));
  return compiled;
}

@Injectable()
class Listener {
  @OnEvent('paid')
  @Idempotent('event:<order.id>')
  async onPaid(order: { id: number }): Promise<number> {
    return order.id + (runs += 1);
  }
}

it('handles an event once', async () => {
  const app = await (await compile([EventEmitterModule.forRoot()], { providers: [Listener] })).init();
  closing.push(() => app.close());
  const events = app.get(EventEmitter2);
  await Promise.all([1, 1, 1, 2].map((id) => events.emitAsync('paid', { id })));
  expect(runs).toBe(2);
  expect(reported.sort()).toEqual(['executed', 'executed', 'replayed', 'replayed']);
});

@Controller()
class Orders {
  @MessagePattern('pay')
  @Idempotent('message:<order.id>', { scope: 'global' })
  async pay(@Payload() order: { id: number }): Promise<object> {
    runs += 1;
    return { id: order.id, runs };
  }
}

it('replays the first reply to a repeated message', async () => {
  const transport = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
  const module = await compile([], { controllers: [Orders] });
  const app = module.createNestMicroservice({ ...transport, logger: silent });
  await app.listen();
  const client = clientOf(transport);
  closing.push(
    () => client.close(),
    () => app.close(),
  );
  const ask = (id: number) => firstValueFrom(client.send<unknown>('pay', { id }));
  expect([await ask(7), await ask(7), await ask(8)]).toEqual([
    { id: 7, runs: 1 },
    { id: 7, runs: 1 },
    { id: 8, runs: 2 },
  ]);
  expect(reported).toEqual(['executed', 'replayed', 'executed']);
});

@Resolver()
class Payments {
  @Query(() => Int)
  total(): number {
    return runs;
  }

  @Mutation(() => Int)
  @Idempotent('mutation:<id>')
  async pay(@Args('id', { type: () => Int }) id: number): Promise<number> {
    return id * 10 + (runs += 1);
  }
}

it('replays the first result to a repeated mutation', async () => {
  const graphql = GraphQLModule.forRoot<ApolloDriverConfig>({ driver: ApolloDriver, autoSchemaFile: true });
  const app = (await compile([graphql], { providers: [Payments] })).createNestApplication();
  await app.listen(0, '127.0.0.1');
  closing.push(() => app.close());
  const pay = async (id: number) => {
    const body = JSON.stringify({ query: `mutation { pay(id: ${id}) }` });
    const headers = { 'content-type': 'application/json', connection: 'close' };
    const response = await fetch(`${await app.getUrl()}/graphql`, { method: 'POST', headers, body });
    return ((await response.json()) as { data: { pay: number } }).data.pay;
  };
  expect([await pay(1), await pay(1), await pay(2)]).toEqual([11, 11, 22]);
  expect(reported).toEqual(['executed', 'replayed', 'executed']);
});

@Processor('payments')
class Worker extends WorkerHost {
  @Idempotent('job:<job.data.id>')
  override async process(job: Job<{ id: string }>): Promise<string> {
    return `${job.data.id} ${(runs += 1)}`;
  }
}

if (hasServer('redis')) {
  it('runs jobs with the same data once', async () => {
    const redis = await RedisServer.start();
    const connection = { host: '127.0.0.1', port: redis.port };
    const queues = [BullModule.forRoot({ connection }), BullModule.registerQueue({ name: 'payments' })];
    const app = await (await compile(queues, { providers: [Worker] })).init();
    const events = new QueueEvents('payments', { connection });
    closing.push(
      () => events.close(),
      () => app.close(),
      () => redis.stop(),
    );
    await events.waitUntilReady();
    const queue = app.get<Queue>(getQueueToken('payments'));
    const jobs = await queue.addBulk(['a', 'a', 'b'].map((id) => ({ name: 'pay', data: { id } })));
    const results = await Promise.all(jobs.map((job) => job.waitUntilFinished(events)));
    expect(results[0]).toBe(results[1]);
    expect(runs).toBe(2);
  });
}
