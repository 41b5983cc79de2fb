// `expired.process.ts <store> <address>`: lets manual locks expire without a release, and prints the bytes that the
// heap keeps for each. Needs --expose-gc.
import 'reflect-metadata';
import { randomBytes } from 'node:crypto';
import type { LockStore } from '../../../lib/core/contract/index.js';
import { DEFAULT_HAND_OFF } from '../../../lib/core/engine/holding/hand-off.js';
import { LockEngine } from '../../../lib/core/engine/lock-engine.js';
import { DEFAULT_LOCK_OPTIONS } from '../../../lib/core/options/index.js';
import { LockRuntime } from '../../../lib/core/runtime/lock-runtime.js';
import { isLockError, LockService } from '../../../lib/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { elapse, until } from '../../support/time.js';

const WAVES = 8;
const WAVE_SIZE = 256;
/** Long keys make what is kept for them stand out from the noise of the heap. */
const KEY_BYTES = 1_000;

const [name = '', address = ''] = process.argv.slice(2);
const STORES: Record<string, () => LockStore> = {
  memory: () => memoryStore({ singleProcess: true }),
  sqlite: () => sqliteStore({ filename: address }),
  redis: () => redisStore({ url: address, ...TIMEOUTS }),
  redlock: () => redlockStore({ urls: [address], nodeTimeout: '5s' }),
  mongodb: () => mongodbStore({ url: address, ...TIMEOUTS }),
  etcd: () => etcdStore({ hosts: address, ...TIMEOUTS }),
  zookeeper: () => zookeeperStore({ connectionString: address, ...TIMEOUTS }),
};
const store = STORES[name]!();
const engine = new LockEngine({ stores: new Map([['default', store]]), label: 'test', handOff: DEFAULT_HAND_OFF });
const locks = new LockService(new LockRuntime(engine, { ...DEFAULT_LOCK_OPTIONS, store: 'default', wait: 30_000 }));

async function letExpire(index: number): Promise<void> {
  const permits = store.modes.includes('permits') ? 1 + (index % 2) : 1;
  const key = randomBytes(KEY_BYTES / 2).toString('hex');
  try {
    const lock = await locks.acquire(key, { ttl: '500ms', renew: false, permits });
    await until(() => lock.signal.aborted);
  } catch (error) {
    // On a busy machine, it can expire between its grant and the return of acquire().
    if (!isLockError(error, 'LOCK_LOST')) throw error;
  }
}

async function heapAfter(waves: number): Promise<number> {
  for (let wave = 0; wave < waves; wave += 1)
    await Promise.all(Array.from({ length: WAVE_SIZE }, (_, index) => letExpire(index)));
  await until(async () => (await store.list?.({ prefix: '', limit: 1 }))?.length !== 1);
  for (let collection = 0; collection < 3; collection += 1) {
    // Finalizers need turns of the event loop.
    await elapse(20);
    globalThis.gc!();
  }
  return process.memoryUsage().heapUsed;
}

const before = await heapAfter(WAVES);
console.log(Math.round(((await heapAfter(WAVES)) - before) / (WAVES * WAVE_SIZE)));
await engine.close(0);
