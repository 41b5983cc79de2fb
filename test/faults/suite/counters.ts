import { Redis } from 'ioredis';
import { fencedKey } from '../../../lib/fencing/index.js';
import { isLockError, type Lock } from '../../../lib/index.js';
import type { Counter } from '../../support/checkers.js';

/**
 * A fenced counter and its unfenced twin, in a Redis that no fault affects. Each is a list of the values that were
 * written, so that the database counts the accepted increments, also those of a process that was killed.
 */
export class Counters {
  readonly #redis: Redis;

  constructor(url: string) {
    this.#redis = new Redis(url, { disconnectTimeout: 100 });
  }

  /**
   * Reads both counters, runs `work`, and writes both. Does not check the lock: only the fence can stop a stale holder.
   */
  async increment(lock: Lock, work: () => Promise<void>): Promise<void> {
    const fenced = lock.guarantees.fencing === 'none' ? undefined : fencedKey(this.#redis, lock, 'fenced');
    const [unfencedValue, fencedValue] = await Promise.all([
      this.#redis.lindex('unfenced', -1),
      fenced?.read('LINDEX', -1).catch(ignoreFenced),
    ]);
    await work();
    await Promise.all([
      this.#redis.rpush('unfenced', Number(unfencedValue) + 1),
      fencedValue !== undefined && fenced?.write('RPUSH', Number(fencedValue) + 1).catch(ignoreFenced),
    ]);
  }

  async read(name: 'fenced' | 'unfenced'): Promise<Counter> {
    const values = await this.#redis.lrange(name, 0, -1);
    return { value: Number(values.at(-1) ?? 0), acceptedIncrements: values.length };
  }

  close(): void {
    this.#redis.disconnect();
  }
}

function ignoreFenced(error: unknown): undefined {
  if (!isLockError(error, 'LOCK_FENCED')) throw error;
  return undefined;
}
