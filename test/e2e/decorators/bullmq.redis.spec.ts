import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from '@jest/globals';
import { BullModule, getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import { Inject } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { DelayedError, QueueEvents, type Job, type Queue } from 'bullmq';
import { Redis } from 'ioredis';
import { DistributedLock, LockService } from '../../../lib/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { ask } from '../../../tools/servers/redis/redis-sentinel-ask.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';
import { Gauge, keysOf, lockModule } from '../../support/nest/application.js';

@Processor('orders', { concurrency: 5 })
class Orders extends WorkerHost {
  readonly gauge = new Gauge();
  @Inject(LockService) private readonly locks!: LockService;

  @DistributedLock('order:<job.data.id>', { wait: '1h' })
  override async process(job: Job<{ id: string }>): Promise<string> {
    await this.gauge.run();
    return `${job.data.id} under ${this.locks.current()?.key}`;
  }
}

@Processor('refused')
class Refused extends WorkerHost {
  runs = 0;

  @DistributedLock('refused', { wait: 0 })
  override async process(): Promise<string> {
    this.runs += 1;
    return 'ran';
  }
}

@Processor('delayed')
class Delayed extends WorkerHost {
  runs = 0;

  @DistributedLock('delayed', {
    wait: 0,
    onContended: async (_, job: Job, token?: string) => {
      await job.moveToDelayed(Date.now() + 100, token);
      throw new DelayedError();
    },
  })
  override async process(job: Job, _token?: string): Promise<number> {
    this.runs += 1;
    return job.attemptsMade;
  }
}

let redis: RedisServer;
let app: TestingModule;
const listeners: QueueEvents[] = [];

beforeAll(async () => {
  redis = await RedisServer.start();
});
afterAll(() => redis.stop());

beforeEach(async () => {
  app = await Test.createTestingModule({
    imports: [
      lockModule(),
      BullModule.forRoot({ connection: { host: '127.0.0.1', port: redis.port } }),
      BullModule.registerQueue({ name: 'orders' }, { name: 'refused' }, { name: 'delayed' }),
    ],
    providers: [Orders, Refused, Delayed],
  })
    .setLogger(silent)
    .compile();
  await app.init();
});

afterEach(async () => {
  await Promise.all(listeners.splice(0).map((events) => events.close()));
  await app.close();
});

async function open(name: string): Promise<{ queue: Queue; events: QueueEvents }> {
  const events = new QueueEvents(name, { connection: { host: '127.0.0.1', port: redis.port } });
  listeners.push(events);
  await events.waitUntilReady();
  return { queue: app.get<Queue>(getQueueToken(name)), events };
}

it('serializes jobs with the same key, without delaying jobs with other keys', async () => {
  const { queue, events } = await open('orders');
  const { gauge } = app.get(Orders);
  const run = async (ids: string[]) => {
    const jobs = await queue.addBulk(ids.map((id) => ({ name: 'pay', data: { id } })));
    return Promise.all(jobs.map((job) => job.waitUntilFinished(events)));
  };
  expect(await run(['7', '7', '7'])).toEqual(Array(3).fill('7 under order:7'));
  expect([gauge.runs, gauge.most]).toEqual([3, 1]);
  const held = await app.get(LockService).acquire('order:1');
  const blocked = run(['1']);
  await until(async () => (await keysOf(app).waiting('order:1')) === 1);
  expect(await run(['2'])).toEqual(['2 under order:2']);
  await held.release();
  await blocked;
  expect(await keysOf(app).free('order:7')).toBe(true);
});

it('fails a job whose key is contended, so that BullMQ retries it', async () => {
  const { queue, events } = await open('refused');
  const held = await app.get(LockService).acquire('refused');
  const failed = new Promise<string>((resolve) => {
    events.on('retries-exhausted', () => resolve('exhausted'));
    events.on('delayed', () => resolve('delayed'));
  });
  const job = await queue.add('once', {}, { attempts: 1_000, backoff: { type: 'fixed', delay: 50 } });
  expect(await failed).toBe('delayed');
  expect(app.get(Refused).runs).toBe(0);
  await held.release();
  expect(await job.waitUntilFinished(events)).toBe('ran');
  expect(app.get(Refused).runs).toBe(1);
});

it('delays a job whose key is contended, without using up an attempt', async () => {
  const { queue, events } = await open('delayed');
  const locks = app.get(LockService);
  const holder = await locks.acquire('delayed');
  const job = await queue.add('once', {}, { attempts: 1 });
  const done = job.waitUntilFinished(events);
  await until(async () => (await queue.getDelayedCount()) === 1);
  expect(app.get(Delayed).runs).toBe(0);
  await holder.release();
  expect(await done).toBe(0);
  expect(app.get(Delayed).runs).toBe(1);
});

it('completes its active jobs at shutdown although the application quits the client of the store', async () => {
  @Processor('draining', { concurrency: 5 })
  class Draining extends WorkerHost {
    readonly completed: string[] = [];

    @DistributedLock('account')
    override async process(job: Job): Promise<void> {
      await until(() => client.status === 'end');
      this.completed.push(job.name);
    }

    async onModuleDestroy(): Promise<void> {
      await client.quit();
      await held.release();
    }
  }
  const client = new Redis(redis.url);
  const closing = await Test.createTestingModule({
    imports: [
      lockModule({ store: redisStore({ client, commandTimeout: '5s' }) }),
      BullModule.registerQueue({ name: 'draining', connection: { host: '127.0.0.1', port: redis.port } }),
    ],
    providers: [Draining],
  })
    .setLogger(silent)
    .compile();
  await closing.init();
  const names = ['a', 'b', 'c', 'd', 'e'];
  // The shutdown does not wait for the jobs behind this lock before the hooks.
  const held = await closing.get(LockService).acquire('account');
  await closing.get<Queue>(getQueueToken('draining')).addBulk(names.map((name) => ({ name, data: {} })));
  await until(async () => (await keysOf(closing).waiting('account')) === 5);

  await closing.close();

  expect(closing.get(Draining).completed.sort()).toEqual(names);
  expect(await ask(redis.port, 'KEYS', '*account*')).toEqual([]);
});
