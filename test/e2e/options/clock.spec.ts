import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable, type ModuleMetadata } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { LeaderElection, LockModule } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { manualClock, type ManualClock } from '../../../lib/testing/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { Gate } from '../../support/time.js';

const HOUR = 3_600_000;

describe('an injected clock', () => {
  let clock: ManualClock;
  let app: TestingModule;

  beforeEach(() => void (clock = manualClock()));
  afterEach(() => app.close());

  async function start({ imports = [], providers = [] }: ModuleMetadata): Promise<void> {
    const locks = LockModule.forRoot({ store: memoryStore({ clock }), clock });
    app = await Test.createTestingModule({ imports: [locks, ...imports], providers })
      .setLogger(silent)
      .compile();
    await app.init();
  }

  it('times the next campaign of a leader that has failed', async () => {
    const electedAt: number[] = [];
    @Injectable()
    @LeaderElection('feed', { ttl: '3m' })
    class Feed {
      onLeadershipAcquired(): void {
        electedAt.push(clock.now());
        throw new Error('no feed');
      }
    }
    await start({ providers: [Feed] });
    await clock.advance(60_000);
    expect(electedAt).toEqual([0, 60_000]);
  });

  it('times the wait of an idempotent call beyond maxWaiters for a silent store', async () => {
    const records = memoryRecords({ clock });
    await start({ imports: [IdempotencyModule.forRoot({ records, clock, maxWaiters: 0 })] });
    const [reply, acquire] = [new Gate(), records.acquire.bind(records)];
    records.acquire = (...args) => reply.pass().then(() => acquire(...args));
    const run = () => app.get(IdempotencyService).run('k', () => 'ran');
    const [admitted, onRefusal] = [run(), jest.fn()];
    run().catch(onRefusal);
    try {
      await clock.advance(999);
      expect(onRefusal).not.toHaveBeenCalled();
      await clock.advance(1);
      expect(onRefusal).toHaveBeenCalledWith(expect.objectContaining({ code: 'LOCK_UNAVAILABLE' }));
    } finally {
      reply.open();
    }
    expect(await admitted).toBe('ran');
  });

  it('times the wait, renewal and retention of an idempotent call', async () => {
    const records = memoryRecords({ clock });
    await start({ imports: [IdempotencyModule.forRoot({ records, clock, lockTtl: HOUR, wait: HOUR, retain: '1h' })] });
    const idempotency = app.get(IdempotencyService);
    const gate = new Gate();
    const first = idempotency.run('k', () => gate.pass().then(() => 'first'));
    const second = idempotency.run('k', () => 'second').catch((error: unknown) => error);
    await clock.advance(2 * HOUR);
    expect(await second).toMatchObject({ code: 'IDEMPOTENCY_CONFLICT' });
    expect(await records.acquire('k', 'rival', '', HOUR)).not.toMatchObject({ state: 'acquired' });
    gate.open();
    await first;
    await clock.advance(HOUR - 1);
    expect(await idempotency.run('k', () => 'third')).toBe('first');
    await clock.advance(1);
    expect(await idempotency.run('k', () => 'fourth')).toBe('fourth');
  });
});
