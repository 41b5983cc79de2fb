import { expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { fakeLockService, testIdempotency } from '../../../lib/testing/index.js';

it('withLock() and campaign() accept undefined as their options', async () => {
  const locks = fakeLockService();
  expect(await locks.withLock('a', undefined, (lock) => lock.key)).toBe('a');
  expect(await locks.campaign('b', undefined, (lock) => lock.key)).toBe('b');
});

it('IdempotencyService.run() accepts undefined as its options', async () => {
  const app = await Test.createTestingModule({ imports: [IdempotencyModule.forRoot(testIdempotency())] }).compile();
  expect(await app.get(IdempotencyService).run('a', undefined, () => 'ran')).toBe('ran');
  await app.close();
});
