import { randomBytes } from 'node:crypto';
import {
  duplicable,
  type RecordState,
  type RecordStore,
  type RecordWatch,
  type RetryListener,
} from '../../../core/contract/index.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { hasClient, Throttle } from '../../../utils/throttle.js';
import { KeyListeners } from '../../common/key-listeners.js';
import { Lifecycle } from '../../common/lifecycle.js';
import { readRecordOptions, type LiveRecord } from '../../common/records.js';
import { trackingUnsent } from '../../common/store-errors.js';
import { clusteredArgument } from '../client/common-scripts.js';
import type { CallOptions } from '../client/redis-connection.js';
import { wholeMs, type RedisScript } from '../client/redis-script.js';
import type { Subscriptions } from '../client/redis-subscriptions.js';
import { PROBE_TTL_MS } from '../client/server-checks.js';
import {
  acquireScript,
  isAcquired,
  inspectScript,
  forgetScript,
  extendScript,
  releaseScript,
  completeScript,
  recordBatch,
} from './record-scripts.js';
import { readRedisOptions, type RedisSettings, type RedisStoreOptions } from './redis-options.js';
import type { Write } from './redis-replicas.js';
import { defaultTtlOf, StoreConnections } from './store-connections.js';

/** Per lane and node. A renewal that waited behind thousands of large records would come too late. */
const MAX_IN_FLIGHT = 64;

/** HTTP clients have their own lane, so that one that leaves does not reorder messages. */
type Lane = 'acquisitions' | 'acquisitions for clients' | 'completions';

/** The options of {@link redisRecords}. They are those of `redisStore()`, but `prefix` defaults to `'idempotency'`. */
export type RedisRecordsOptions = Pick<
  RedisStoreOptions,
  'client' | 'url' | 'options' | 'prefix' | 'commandTimeout' | 'connectTimeout' | 'waitReplicas' | 'allowDataLoss'
>;

/**
 * Creates a store for idempotency records in Redis. By default, a record is the hash `idempotency:record:KEY`. The
 * server needs an append-only file or a replica, unless `allowDataLoss` is set. One that has had a replica, even for a
 * backup with `redis-cli --rdb`, causes only a warning.
 *
 * A process starts at most 64 calls for HTTP clients, and 64 others, per primary and round trip, so that renewals are
 * not held up. Further calls queue for up to `wait`, so keep that below the request's timeout.
 *
 * Redis deletes the record of a crashed call when its `lockTtl` ends, so its repeat emits no `possibleDuplicate`.
 *
 * @throws LockOptionsError if an option is missing, unknown or out of range
 */
export function redisRecords(options: RedisRecordsOptions): RecordStore {
  return duplicable(
    () => new RedisRecords(readRecordOptions(readRedisOptions, options, 'redisRecords', { prefix: 'idempotency' })),
  );
}

class RedisRecords implements RecordStore {
  readonly name = 'redis';
  onWarning: ((warning: string) => void) | undefined;
  readonly #channel: string;
  /** By lane and node, so that a silent node does not hold up the others. */
  readonly #throttles = new Map<string, Throttle>();
  readonly #lifecycle: Lifecycle<{ readonly connections: StoreConnections; readonly recordEvents: RedisRecordEvents }>;

  constructor(private readonly settings: RedisSettings) {
    this.#channel = `${settings.prefix}:record`;
    const profile = {
      keeps: 'records' as const,
      batch: recordBatch,
      keyStart: `${this.#channel}:`,
      nameOf: (key: string) => `${this.#channel}:${key}`,
      warn: (warning: string) => this.onWarning?.(warning),
    };
    this.#lifecycle = new Lifecycle({
      name: this.name,
      open: (opening) =>
        StoreConnections.open(settings, profile, opening, async (connections) => {
          await connections.detectHashSlots();
          await this.#probe(connections);
          for (const warning of await connections.check()) profile.warn(warning);
          return { connections, recordEvents: new RedisRecordEvents(connections.subscriptions, this.#channel) };
        }),
      close: ({ connections }) => connections.close(),
    });
  }

  get description(): string | undefined {
    return this.#lifecycle.current?.connections.description;
  }

  get defaultTtl(): number | undefined {
    return defaultTtlOf(this.settings, this.#lifecycle.current?.connections);
  }

  get replyDelay(): number | undefined {
    return this.#lifecycle.current?.connections.replicas.replyDelay;
  }

  open(onRetry?: RetryListener): Promise<void> {
    return this.#lifecycle.open(onRetry);
  }

  async acquire(
    key: string,
    owner: string,
    fingerprint: string,
    lockTtl: number,
    signal?: AbortSignal,
  ): Promise<RecordState> {
    const args = [owner, fingerprint, wholeMs(lockTtl)];
    const inTurn = this.#turnsOf(hasClient(signal) ? 'acquisitions for clients' : 'acquisitions', key, signal);
    const keys = this.#keysOf(key);
    const write = { script: acquireScript, keys, args, ttl: lockTtl, hasWritten: isAcquired, inTurn };
    const found = await trackingUnsent((onSend) =>
      this.#write(write, { signal, onSend }).catch((error: unknown) => {
        // A caller that times out early would otherwise hide the cause of an outage.
        const isDropped = signal?.aborted && error === signal.reason;
        const outage = this.#lifecycle.current?.connections.requests.readiness.unavailability;
        throw isDropped ? (outage ?? new LockStoreError('the request had not been sent yet')) : error;
      }),
    );
    // The caller may now wait for a notification.
    if (found.state === 'in-flight') this.#lifecycle.current?.connections.subscriptions.verify();
    return found;
  }

  async complete(key: string, owner: string, response: unknown, ttl: number): Promise<boolean> {
    const announcement = this.#announcement(key);
    return this.#write({
      script: completeScript,
      keys: this.#keysOf(key),
      get args() {
        return [owner, wholeMs(ttl), ...announcement, JSON.stringify(response)];
      },
      ttl,
      hasWritten: Boolean,
      noRetry: true,
      inTurn: this.#turnsOf('completions', key),
    });
  }

  async release(key: string, owner: string): Promise<boolean> {
    return this.#run(releaseScript, key, [owner, '', ...this.#announcement(key)]);
  }

  extend(key: string, owner: string, lockTtl: number): Promise<boolean> {
    const args = [owner, wholeMs(lockTtl)];
    return this.#write({ script: extendScript, keys: this.#keysOf(key), args, ttl: lockTtl, hasWritten: Boolean });
  }

  inspect(key: string): Promise<LiveRecord | undefined> {
    return this.#run(inspectScript, key, ['', '']);
  }

  forget(key: string): Promise<boolean> {
    return this.#run(forgetScript, key, []);
  }

  watch(key: string, notify: () => void): RecordWatch {
    return this.#lifecycle.get().recordEvents.watch(key, notify);
  }

  close(): Promise<void> {
    return this.#lifecycle.close();
  }

  #keysOf(key: string): string[] {
    return [`${this.#channel}:${key}`];
  }

  #announcement(key: string): string[] {
    return [this.#channel, key, clusteredArgument(this.#lifecycle.get().connections.driver)];
  }

  /** Finds a replica or a missing permission at start-up. */
  async #probe(connections: StoreConnections): Promise<void> {
    const owner = randomBytes(16).toString('hex');
    const name = `${this.#channel}:probe:${owner}`;
    const args = [owner, '', wholeMs(PROBE_TTL_MS)];
    await connections.replicas.run({
      script: acquireScript,
      keys: [name],
      args,
      ttl: PROBE_TTL_MS,
      hasWritten: isAcquired,
    });
    await connections.requireSameDatabase(name);
    await connections.requests.run(releaseScript, [name], [owner]);
    await connections.requests.run(acquireScript, [name], args);
    // An expiry of 0 deletes the record.
    await connections.requests.run(completeScript, [name], [owner, '0', '', '', '', 'null']);
  }

  #turnsOf(lane: Lane, key: string, signal?: AbortSignal): NonNullable<Write<unknown>['inTurn']> {
    return (request) => {
      const id = lane + (this.#lifecycle.get().connections.driver.nodeAddress?.(`${this.#channel}:${key}`) ?? '');
      // Calls run, or queue for a lock, in the order of their grants.
      const create = () => new Throttle(MAX_IN_FLIGHT, { isOrdered: lane !== 'completions' });
      return this.#throttles.getOrInsertComputed(id, create).run(signal, request);
    };
  }

  async #write<T>(write: Write<T>, options?: CallOptions): Promise<T> {
    const { replicas } = this.#lifecycle.get().connections;
    return (await replicas.run(write, options)).reply;
  }

  async #run<T>(what: RedisScript<T>, key: string, args: string[]): Promise<T> {
    const { requests } = this.#lifecycle.get().connections;
    return (await requests.run(what, this.#keysOf(key), args)).reply;
  }
}

/** Notifies waiters when a record is completed or released. All keys share one channel. */
class RedisRecordEvents {
  readonly #listeners = new KeyListeners();
  #isSubscribed = false;

  constructor(
    private readonly subscriptions: Subscriptions,
    private readonly channel: string,
  ) {}

  watch(key: string, notify: () => void): RecordWatch {
    const { subscriptions } = this;
    if (!this.#isSubscribed)
      subscriptions.subscribe(this.channel, { onMessage: (each) => this.#listeners.notify(each) });
    this.#isSubscribed = true;
    return {
      stop: this.#listeners.add(key, notify),
      get live() {
        return subscriptions.isLive;
      },
    };
  }
}
