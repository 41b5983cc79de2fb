import { afterAll, afterEach, describe } from '@jest/globals';
import type { StoreGuarantees } from '../../../../lib/core/contract/index.js';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore, type RedisClient } from '../../../../lib/stores/redis/store/index.js';
import { recordConformance, storeConformance, type ConformanceHooks } from '../../../../lib/testing/index.js';
import { RedlockBackend } from './redlock-backend.js';
import { REDIS_GUARANTEES } from './redis-guarantees.js';

const ELSEWHERE = 'not applicable: tested without restrictions';

type User = 'locks' | 'records' | 'redlock';

interface Profile {
  readonly hooks: ConformanceHooks;
  readonly fencing?: StoreGuarantees['fencing'];
  readonly groups?: 'all' | 'store';
  /** Whether Redlock is tested too, with this server as its only node. */
  readonly redlock?: boolean;
  connect(user: User): Promise<{ readonly client: RedisClient; close(): void }>;
}

/** Defines the contract tests of the lock stores on a restricted server. */
export function lockContract(
  name: string,
  { hooks, fencing = 'global', groups = 'store', redlock, connect }: Profile,
): void {
  describe(name, () => {
    const opened: { close(): void }[] = [];
    afterEach(() => opened.splice(0).forEach((each) => each.close()));
    const clientOf = async (user: User): Promise<RedisClient> => {
      const connected = await connect(user);
      opened.push(connected);
      return connected.client;
    };
    const common = { hooks, createRefused: ELSEWHERE, clientSettings: ELSEWHERE } as const;

    storeConformance('redisStore', {
      ...common,
      groups,
      createStore: async (timeout) =>
        redisStore({ client: await clientOf('locks'), commandTimeout: timeout, reservationTtl: '3s' }),
      modes: ['exclusive', 'shared', 'permits'],
      guarantees: { ...REDIS_GUARANTEES, fencing },
    });

    if (!redlock) return;
    storeConformance('redlockStore', {
      ...common,
      groups: 'store',
      lists: false,
      createStore: async (timeout) => redlockStore({ clients: [await clientOf('redlock')], nodeTimeout: timeout }),
      guarantees: { ...REDIS_GUARANTEES, fencing: 'none', fifo: false },
    });
  });
}

export function recordContract(url: string, { watches = true } = {}): void {
  recordConformance('redisRecords', { createStore: () => redisRecords({ url, commandTimeout: '10s' }), watches });
}

/** Starts a server behind a proxy for the duration of the spec. */
export async function startServer(
  args: readonly string[],
  binary?: string,
): Promise<{ url: string; hooks: ConformanceHooks }> {
  const backend = await RedlockBackend.start(1, args, binary);
  afterAll(() => backend.stop());
  return { url: backend.urls[0]!, hooks: backend.hooks() };
}
