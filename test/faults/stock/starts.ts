// Starts new instances while a member of a deployment is frozen.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemClock } from '../../../lib/core/contract/index.js';
import { NamedStore } from '../../../lib/core/engine/backend/named-store.js';
import { DEFAULT_STARTUP_TIMEOUT, openStores } from '../../../lib/core/engine/backend/open-stores.js';
import type { RecordStore } from '../../../lib/idempotency/index.js';
import { createLockService, type StandaloneLockService } from '../../../lib/index.js';
import { until } from '../../support/time.js';
import { closeClients, createRecords, createStore, type StoreConfig } from '../suite/stores.js';
import type { Deployment } from './deployments.js';

/** Clients pick a member at random. With one of six frozen, nine of ten rounds meet it. */
const STARTS_PER_ROUND = 12;
/** All instances share one event loop, which simultaneous starts would stall. */
const START_INTERVAL_MS = 250;
/**
 * Enough keys to reach every primary of a Redis Cluster. Other stores get one key: starts do not wait for each other,
 * so on a busy machine their requests would queue up at the servers until they time out.
 */
const CLUSTER_KEYS = 30;
/** Longer than the slowest failover. */
const FAILOVER_LIMIT_MS = 70_000;
const RECORD_TTL_MS = 30_000;

export interface Starts {
  readonly config: StoreConfig;
  count: number;
  /** The error of each start that has failed. */
  readonly failures: unknown[];
  /** The duration of the slowest start that has succeeded, in ms. */
  slowest: number;
}

/** The locks and the records of an application, with default options. */
export class Instance {
  private constructor(
    readonly locks: StandaloneLockService,
    private readonly records: RecordStore | undefined,
    private readonly probedKeys: number,
  ) {}

  static async start(config: StoreConfig, startupTimeout = DEFAULT_STARTUP_TIMEOUT): Promise<Instance> {
    const store = await createStore(config, false);
    const locks = await createLockService({
      store,
      logger: false,
      startupTimeout: `${startupTimeout}ms`,
      shutdownTimeout: 0,
    });
    const records = await createRecords(config);
    const instance = new Instance(locks, records, config.kind === 'cluster' ? CLUSTER_KEYS : 1);
    try {
      const backends = records ? [new NamedStore('default', records, () => undefined)] : [];
      await openStores(backends, { timeout: startupTimeout }, systemClock);
      return instance;
    } catch (error) {
      await instance.close();
      throw error;
    }
  }

  async writeRecord(): Promise<void> {
    await this.records?.acquire(randomUUID(), 'owner', 'fingerprint', RECORD_TTL_MS);
  }

  /** Locks free keys and writes a record. */
  async work(): Promise<void> {
    const lock = () => this.locks.withLock(randomUUID(), { wait: 0 }, () => undefined);
    await Promise.all([...Array.from({ length: this.probedKeys }, lock), this.writeRecord()]);
  }

  async close(): Promise<void> {
    await Promise.all([this.locks.close(), this.records?.close()]);
  }
}

/** Freezes each member in turn, and starts instances as soon as the deployment serves those that are running. */
export async function startWithFrozenMembers(
  { stores, members, isWhole = () => true }: Pick<Deployment, 'stores' | 'members' | 'isWhole'>,
  startupTimeout?: number,
): Promise<Starts[]> {
  const results = stores.map((config): Starts => ({ config, count: 0, failures: [], slowest: 0 }));
  const running = await Promise.all(stores.map((config) => Instance.start(config)));
  const isServed = async (): Promise<boolean> =>
    (await Promise.allSettled(running.map((instance) => instance.work()))).every(
      ({ status }) => status === 'fulfilled',
    );
  try {
    for (const member of members) {
      await member.pause();
      await until(isServed, FAILOVER_LIMIT_MS);
      const starts: Promise<void>[] = [];
      for (let turn = 0; turn < STARTS_PER_ROUND * stores.length; turn += 1) {
        starts.push(startOne(results[turn % stores.length]!, startupTimeout));
        await sleep(START_INTERVAL_MS);
      }
      await Promise.all(starts);
      closeClients();
      member.resume();
      await until(isWhole, FAILOVER_LIMIT_MS);
      await until(isServed, FAILOVER_LIMIT_MS);
    }
    return results;
  } finally {
    await Promise.all(running.map((instance) => instance.close()));
  }
}

async function startOne(result: Starts, startupTimeout: number | undefined): Promise<void> {
  const start = performance.now();
  result.count += 1;
  try {
    const instance = await Instance.start(result.config, startupTimeout);
    result.slowest = Math.max(result.slowest, performance.now() - start);
    await instance.work().finally(() => instance.close());
  } catch (error) {
    result.failures.push(error);
  }
}
