// Nest 10 and 11 run the hooks of the start-up twice in `microservice.init()`. Every version does so for a testing
// module that is initialized before its application.
import { expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Interval } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { LeaderElection, LockService, OnOneInstance, type Lock } from '../../../lib/index.js';
import { LockInspectorModule } from '../../../lib/inspector/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { ErrorLog, lockModule } from '../../support/nest/application.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();
const cleanUps = useCleanUps();

@Injectable()
@LeaderElection('feed')
class Worker {
  onLeadershipAcquired(_lock: Lock): void {}

  @Idempotent('pay:<id>')
  async pay(id: string): Promise<string> {
    return id;
  }

  // This causes a warning at start-up, because there is no ScheduleModule.
  @Interval(60_000)
  @OnOneInstance('claimed')
  async claimed(): Promise<void> {}
}

it('runs each step of the start-up once if Nest repeats its hooks', async () => {
  const log = new ErrorLog();
  const imports = [
    lockModule(),
    IdempotencyModule.forRoot({ records: memoryRecords() }),
    LockInspectorModule.forRoot({ guard: { canActivate: () => true } }),
  ];
  const module = await Test.createTestingModule({ imports, providers: [Worker] })
    .setLogger(log)
    .compile();
  cleanUps.push(() => module.close());
  await module.init();
  const locks = module.get(LockService);
  const listen = jest.spyOn(locks, 'on');
  const warnings = [...log.warnings];
  expect(warnings).toHaveLength(1);

  await module.createNestApplication({ logger: log }).init();

  await elapse(1_000);
  expect({
    waitingCampaigns: (await locks.inspect('feed'))?.localWaiters,
    newListeners: listen.mock.calls.length,
    warnings: log.warnings,
  }).toEqual({ waitingCampaigns: 0, newListeners: 0, warnings });
  expect(await module.get(Worker).pay('a')).toBe('a');
});
