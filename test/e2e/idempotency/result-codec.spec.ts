// A converter that forgets its `return` causes neither a second run nor a wrong replay.
import { expect, it, jest } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { inspect } from 'node:util';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';

const cleanUps = useCleanUps();

it.each([
  ['serialize', 'IDEMPOTENCY_NOT_REPLAYABLE'],
  ['deserialize', 'LOCK_OPTIONS'],
])('a repeat of run() fails if %s returns nothing', async (name, code) => {
  const imports = [IdempotencyModule.forRoot({ records: memoryRecords({ singleProcess: true }) })];
  const app = await Test.createTestingModule({ imports }).setLogger(silent).compile();
  cleanUps.push(() => app.close());
  await app.init();
  const callback = jest.fn(() => 'paid');
  const codec = { serialize: String, deserialize: String, [name]: () => undefined };
  const run = () => app.get(IdempotencyService).run('payment:7', codec, callback);
  expect(await run()).toBe('paid');
  const error = await run().catch((error: unknown) => error);
  expect(error).toMatchObject({ code });
  expect(inspect(error)).toContain(`${name} returned undefined`);
  expect(callback).toHaveBeenCalledTimes(1);
});
