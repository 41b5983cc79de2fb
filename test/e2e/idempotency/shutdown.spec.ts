import { describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { LockModule, LockService, LockShutdownError } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

// The order of the imports decides which module Nest shuts down first.
describe.each(['before', 'after'])('a shutdown with LockModule imported %s IdempotencyModule', (order) => {
  async function start() {
    const imports = [
      LockModule.forRoot({ store: memoryStore() }),
      IdempotencyModule.forRoot({ records: memoryRecords() }),
    ];
    if (order === 'after') imports.reverse();
    const database = { isOpen: true, onApplicationShutdown: () => void (database.isOpen = false) };
    const providers = [{ provide: 'database', useValue: database }];
    const app = await Test.createTestingModule({ imports, providers }).setLogger(silent).compile();
    await app.init();
    return { app, database, locks: app.get(LockService), idempotency: app.get(IdempotencyService) };
  }

  const later = (work: () => Promise<string>) => () => elapse(1_000).then(work);

  it('lets running jobs and lock holders make idempotent calls', async () => {
    const { app, locks, idempotency } = await start();
    const body = later(() => idempotency.run('invoice', () => 'sent'));
    const results = Promise.all([locks.runJob('job', { tick: new Date() }, body), locks.withLock('key', body)]);
    await elapse(100);
    await Promise.all([app.close(), expect(results).resolves.toEqual(['sent', 'sent'])]);
  });

  it('lets a running idempotent body take locks', async () => {
    const { app, locks, idempotency } = await start();
    const body = later(() => locks.withLock('stock', () => 'booked'));
    const result = idempotency.run('order', body);
    await elapse(100);
    await Promise.all([app.close(), expect(result).resolves.toBe('booked')]);
  });

  it('serves new idempotent calls while it waits for a lock holder, and refuses them afterwards', async () => {
    const { app, locks, idempotency } = await start();
    const held = locks.withLock('key', () => elapse(1_000));
    await elapse(100);
    const closed = app.close();
    await elapse(100);
    expect(await idempotency.run('order', () => 'ran')).toBe('ran');
    await Promise.all([held, closed]);
    await expect(idempotency.run('late', () => 'ran')).rejects.toThrow(LockShutdownError);
  });

  it('runs the calls that wait behind a failing one before onApplicationShutdown()', async () => {
    const { app, database, idempotency } = await start();
    const wasOpen: boolean[] = [];
    const fail = later(() => {
      wasOpen.push(database.isOpen);
      throw new Error('try again');
    });
    const calls = Array.from({ length: 4 }, () => idempotency.run('order', { wait: '1h' }, fail));
    await Promise.all([Promise.allSettled(calls), elapse(100).then(() => app.close())]);
    expect(wasOpen).toEqual([true, true, true, true]);
  });

  it('waits once for a body that hangs, and ends an unlimited wait for it', async () => {
    const { app, locks, idempotency } = await start();
    void idempotency.run('order', () => locks.withLock('key', () => new Promise(() => undefined)));
    const waiting = idempotency.run('order', { wait: '1h' }, () => 'ran').catch((error: unknown) => error);
    await elapse(100);
    const since = performance.now();
    await app.close();
    expect(Math.floor((performance.now() - since) / 1_000)).toBe(8);
    expect(await waiting).toBeInstanceOf(LockShutdownError);
  });
});
