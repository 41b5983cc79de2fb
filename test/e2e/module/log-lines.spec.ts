import { expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { createLockService, LeaderElection, LockModule } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { testLocks } from '../../../lib/testing/index.js';
import { until } from '../../support/time.js';

const TEXT = 'a\n[Nest] forged';
const ESCAPED = 'a\\u000a[Nest] forged';
const fakeLogger = () => ({ log: jest.fn(), warn: jest.fn(), error: jest.fn(), debug: jest.fn() });

it("escapes the line break in the error of a leader's hook", async () => {
  @Injectable()
  @LeaderElection('feed')
  class Feed {
    onLeadershipAcquired(): void {
      throw new Error(TEXT);
    }
  }
  const logger = fakeLogger();
  const app = await Test.createTestingModule({ imports: [LockModule.forRoot(testLocks().options)], providers: [Feed] })
    .setLogger(logger)
    .compile();
  await app.init();
  await until(() => logger.error.mock.calls.length > 0);
  await app.close();
  expect(logger.error.mock.calls[0]?.[0]).toContain(ESCAPED);
});

it('escapes a key for the logger that createLockService() is given', async () => {
  const logger = fakeLogger();
  await using locks = await createLockService({ store: memoryStore({ singleProcess: true }), logger });
  await using _ = await locks.acquire(TEXT);
  await locks.tryAcquire(TEXT);
  expect(logger.debug.mock.calls).toEqual([[expect.stringContaining(ESCAPED)]]);
});
