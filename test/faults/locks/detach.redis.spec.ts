import { afterAll, expect, it } from '@jest/globals';
import { BullModule, InjectQueue } from '@nestjs/bullmq';
import { Controller, Param, Post, type INestApplication } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import type { Queue } from 'bullmq';
import type { Server } from 'node:http';
import request from 'supertest';
import { DistributedLock, LockErrorCode, LockModule, LockService } from '../../../lib/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands } from './detach.worker.js';

const redis = await RedisServer.start();
const cleanUps: (() => unknown)[] = [() => redis.stop()];
afterAll(async () => {
  for (const cleanUp of cleanUps.reverse()) await cleanUp();
});

@Controller('exports')
class ExportController {
  constructor(
    private readonly locks: LockService,
    @InjectQueue('exports') private readonly queue: Queue,
  ) {}

  @Post(':id')
  @DistributedLock('export:<id>', { wait: 0 })
  async start(@Param('id') id: string): Promise<{ handle: string }> {
    const handle = await this.locks.current()!.detach('10m');
    await this.queue.add('export', { id, handle });
    return { handle };
  }
}

async function startApplication(): Promise<INestApplication<Server>> {
  const module = await Test.createTestingModule({
    imports: [
      LockModule.forRoot({ store: redisStore({ url: redis.url, commandTimeout: '10s', connectTimeout: '30s' }) }),
      BullModule.forRoot({ connection: { host: '127.0.0.1', port: redis.port } }),
      BullModule.registerQueue({ name: 'exports' }),
    ],
    controllers: [ExportController],
  }).compile();
  return module.createNestApplication<INestApplication<Server>>({ logger: false }).init();
}

it('a lock from an HTTP handler survives a deploy, and a BullMQ worker in another process extends and releases it', async () => {
  const first = await startApplication();
  const { body } = await request(first.getHttpServer()).post('/exports/7').expect(201);
  await first.close();

  const second = await startApplication();
  cleanUps.push(() => second.close());
  const locks = second.get(LockService);
  await request(second.getHttpServer()).post('/exports/7').expect(423);

  const worker = await WorkerProcess.launch<Commands>('test/faults/locks/detach.worker.ts', {
    url: redis.url,
    port: redis.port,
  });
  cleanUps.push(() => worker.kill());
  await worker.remote.untilWorking();
  const held = await locks.inspect('export:7');
  expect(held?.holder).toBe('worker');
  expect(held?.remaining).toBeGreaterThan(30 * 60_000);
  await expect(locks.resume((body as { handle: string }).handle)).rejects.toMatchObject({ code: LockErrorCode.Lost });

  await worker.remote.finishWork();
  await until(async () => (await locks.inspect('export:7')) === undefined);
}, 120_000);
