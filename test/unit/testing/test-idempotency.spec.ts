import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Test, type TestingModule } from '@nestjs/testing';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { manualClock, testIdempotency } from '../../../lib/testing/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { Gate } from '../../support/time.js';

const clock = manualClock();

describe.each([
  ['its own store', 'default', () => testIdempotency()],
  ['a store with a clock', 'default', () => ({ ...testIdempotency(), clock, records: memoryRecords({ clock }) })],
  [
    'a named store',
    'archive',
    () => ({ ...testIdempotency(), records: { default: memoryRecords(), archive: memoryRecords() } }),
  ],
])('after reset(), with %s', (_, store, create) => {
  const idempotency = create();
  let app: TestingModule;
  const run = (callback: () => unknown) => app.get(IdempotencyService).run('k', { store, wait: 0 }, callback);

  beforeAll(async () => {
    const imports = [IdempotencyModule.forRoot(idempotency)];
    app = await Test.createTestingModule({ imports }).setLogger(silent).compile();
  });
  afterEach(() => idempotency.reset());
  afterAll(() => app.close());

  it.each(['first', 'second', 'third'])('the %s test runs its call once', async (result) => {
    expect([await run(() => result), await run(() => 'repeat')]).toEqual([result, result]);
  });

  it('a call that is still running neither blocks its key nor leaves a record', async () => {
    for (const next of ['before', 'after']) {
      const gate = new Gate();
      const running = run(() => gate.pass().then(() => 'late'));
      await gate.reached;
      idempotency.reset();
      if (next === 'before') expect(await run(() => 'next')).toBe('next');
      gate.open();
      expect([await running, await run(() => 'next')]).toEqual(['late', 'next']);
      idempotency.reset();
    }
  });
});

it('reset() also forgets what an earlier run of the tests has left in the store', async () => {
  const records = memoryRecords();
  const apps: TestingModule[] = [];
  const results = [];
  for (const result of ['first run', 'second run']) {
    const idempotency = { ...testIdempotency(), records };
    const imports = [IdempotencyModule.forRoot(idempotency)];
    const app = await Test.createTestingModule({ imports }).setLogger(silent).compile();
    apps.push(app);
    idempotency.reset();
    results.push(await app.get(IdempotencyService).run('k', {}, () => result));
  }
  // Not earlier, because the last application to close empties the store.
  await Promise.all(apps.map((app) => app.close()));
  expect(results).toEqual(['first run', 'second run']);
});
