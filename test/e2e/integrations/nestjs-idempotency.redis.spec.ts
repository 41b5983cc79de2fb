import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { expect, it, jest } from '@jest/globals';
import { Redis } from 'ioredis';
import { provideIdempotencyStore } from '../../../lib/integrations/nestjs-idempotency/index.js';
import type { RecordStore } from '../../../lib/stores/index.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';

// The part of `IdempotencyStorage` from @nestjs/idempotency that the provider uses.
@Injectable()
class IdempotencyStorage {
  source: RecordStore | undefined;

  registerSource(source: RecordStore): void {
    this.source = source;
  }
}

it('registers a record store with @nestjs/idempotency, and keeps it open until shutdown', async () => {
  const redis = await RedisServer.start();
  try {
    const admin = new Redis(redis.url);
    await admin.config('SET', 'maxmemory', '100mb');
    await admin.config('SET', 'maxmemory-policy', 'allkeys-lru');
    await admin.hset('idempotency:record:later', 'format', 2);
    await admin.quit();
    const warn = jest.spyOn(silent, 'warn');
    const store = provideIdempotencyStore(IdempotencyStorage, redisRecords({ url: redis.url, commandTimeout: '10s' }));
    const module = Test.createTestingModule({ providers: [IdempotencyStorage, store] });
    const app = await (await module.setLogger(silent).compile()).init();
    expect(String(warn.mock.calls)).toContain('allkeys-lru');
    const source = app.get(IdempotencyStorage).source!;
    expect(await source.acquire('k', 'one', 'f', 60_000)).toEqual({ state: 'acquired' });
    expect(await source.acquire('k', 'one', 'g', 60_000)).toEqual({ state: 'in-flight', fingerprint: 'f' });
    expect(await source.complete('k', 'one', { paid: true }, 60_000)).toBe(true);
    const completed = { state: 'completed', fingerprint: 'f', response: { paid: true } };
    expect(await source.acquire('k', 'two', 'f', 60_000)).toEqual(completed);
    await expect(source.acquire('later', 'two', 'f', 60_000)).rejects.toMatchObject({
      code: 'IDEMPOTENCY_NOT_REPLAYABLE',
    });
    await app.close();
    await expect(source.acquire('k', 'two', 'f', 60_000)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  } finally {
    await redis.stop();
  }
});
