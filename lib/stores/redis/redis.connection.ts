import { systemClock } from '../../core/contract/index.js';
import { LockStoreError } from '../../core/errors/index.js';
import type { RedisDriver } from '../redis-client/redis.driver.js';
import { isMoved, toLockError } from '../redis-client/redis.errors.js';
import { Readiness } from '../redis-client/redis.readiness.js';
import { listOf, textOf } from '../redis-client/redis.replies.js';
import type { RedisScript } from '../redis-client/redis.script.js';
import { bounded } from '../shared/bounded.js';
import { closedError } from '../shared/store-state.js';
import { ScriptBatches } from './redis.batches.js';
import { ScriptCall, type CallConnection, type ReplyHandler } from './redis.call.js';
import { identityOf, ReplicaConfirmations, type WaitReplicas } from './redis.replicas.js';

export interface TimedReply<T = unknown> {
  /** When the request was sent, on the monotonic clock. */
  readonly start: number;
  readonly reply: T;
}

const timedReply = <T>(reply: T, start: number): TimedReply<T> => ({ start, reply });

export interface ConnectionSettings {
  /** The timeout of a request in ms, including any wait for the connection. */
  readonly commandTimeout: number;
  readonly waitReplicas?: WaitReplicas | undefined;
}

/**
 * Runs scripts on a client in call order, each with a timeout.
 *
 * A disconnected client queues commands indefinitely, and some clients resend them after a reconnect. Requests are
 * therefore passed only to a ready client, and late replies are dropped.
 */
export class RedisConnection implements CallConnection {
  inFlight = 0;
  readonly readiness: Readiness;
  /** The timed-out requests by key, until the client library settles them. */
  readonly #lateCalls = new Map<string, Promise<unknown>>();
  readonly #replicas: ReplicaConfirmations | undefined;
  readonly #batcher: ScriptBatches;
  #closed: LockStoreError | undefined;

  constructor(
    readonly driver: RedisDriver,
    private readonly settings: ConnectionSettings,
  ) {
    this.readiness = new Readiness(driver);
    const { waitReplicas } = settings;
    if (waitReplicas) this.#replicas = new ReplicaConfirmations(waitReplicas, driver);
    this.#batcher = new ScriptBatches(driver, this);
  }

  /**
   * Batching is off in a cluster, where keys are in different slots, and with `waitReplicas`, whose calls bypass the
   * batcher.
   */
  get #batches(): ScriptBatches | undefined {
    return this.driver.clustered || this.#replicas ? undefined : this.#batcher;
  }

  get address(): string {
    return this.driver.address;
  }

  run<T>(
    script: RedisScript<T>,
    keys: readonly string[],
    args: readonly string[],
    options?: Pick<ReplyHandler<T, unknown>, 'confirms'>,
  ): Promise<TimedReply<T>> {
    return this.call(script, keys, args, { ...options, onReply: timedReply });
  }

  /** Like {@link run}, but passes the reply to `handler`. This is the hot path of every lock. */
  call<T, R>(
    script: RedisScript<T>,
    keys: readonly string[],
    args: readonly string[],
    handler: ReplyHandler<T, R>,
  ): Promise<R> {
    if (this.#closed) return Promise.reject(this.#closed);
    if (!this.driver.ready || this.#replicas) return this.#callInSteps(script, keys, args, handler);
    return new ScriptCall(this, this.#batches ?? this.driver, script, keys, args, handler).run(
      this.settings.commandTimeout,
    );
  }

  /** Preloads the batch script, so that the first burst of calls does not fail with NOSCRIPT. */
  async prepare(): Promise<void> {
    const batches = this.#batches;
    if (batches) await this.#bounded(() => batches.load(), this.settings.commandTimeout);
  }

  /** Sends a keyless command to the node that serves `key`. */
  command(key: string, ...args: readonly string[]): Promise<unknown> {
    const send = async (): Promise<unknown> => (await this.driver.node(key)).command(...args);
    return this.#bounded(send, this.settings.commandTimeout);
  }

  /**
   * Scans all masters for names that start with `start`. The names include the client's `keyPrefix`, and may be
   * repeated.
   */
  async *scan(start: string): AsyncGenerator<string[]> {
    const { commandTimeout } = this.settings;
    await this.readiness.wait({ timeout: commandTimeout });
    const { keyPrefix = '' } = this.driver;
    const pattern = `${(keyPrefix + start).replace(/[*?[\]\\]/g, '\\$&')}*`;
    for (const node of await this.#bounded(() => this.driver.masters(), commandTimeout)) {
      let cursor = '0';
      do {
        const command = ['SCAN', cursor, 'MATCH', pattern, 'COUNT', '1000'];
        const [next, names] = listOf(await this.#bounded(() => node.command(...command), commandTimeout), 2);
        cursor = textOf(next);
        yield listOf(names, 0).map(textOf);
      } while (cursor !== '0');
    }
  }

  /** Waits until no timed-out request for `key` can still overtake a new one. Rejects after `commandTimeout`. */
  async settled(key: string): Promise<void> {
    const lateCalls = this.#lateCalls.get(key);
    // On an ordered connection, a new request cannot be overtaken.
    if (lateCalls === undefined || this.driver.ordered) return;
    const late = () => new LockStoreError(`redis at ${this.address}: an earlier request may still be executed`);
    await bounded(() => lateCalls, { timeout: this.settings.commandTimeout, late });
  }

  get hasLateCalls(): boolean {
    return this.#lateCalls.size > 0;
  }

  /**
   * Calls `callback` when the timed-out requests for `key` have settled. They may have run only just then, because
   * clients resend requests after a failover.
   */
  afterLateCalls(key: string, callback: () => void): void {
    void this.#lateCalls.get(key)?.then(callback);
  }

  /** Rejects the calls that wait for the connection. Requests in flight keep their timeout. */
  close(): void {
    this.#closed ??= closedError('redis');
    this.readiness.close(this.#closed);
  }

  /** The slow path: waits for the connection before the script, and for the replicas after it. */
  async #callInSteps<T, R>(
    script: RedisScript<T>,
    keys: readonly string[],
    args: readonly string[],
    handler: ReplyHandler<T, R>,
  ): Promise<R> {
    const { commandTimeout, waitReplicas } = this.settings;
    const since = systemClock.now();
    if (!this.driver.ready) await this.readiness.wait({ timeout: commandTimeout, signal: handler.signal });
    const timeout = commandTimeout - (systemClock.now() - since);
    const replicas = this.#replicas;
    if (!replicas || !handler.confirms)
      return new ScriptCall(this, this.#batches ?? this.driver, script, keys, args, handler).run(timeout);
    // WAIT covers only the writes of its own connection, so it and the script go directly to one node, bypassing
    // cluster routing.
    const node = await this.#bounded(() => this.driver.node(keys[0] ?? ''), timeout);
    const before = this.#bounded(() => identityOf(node), timeout);
    before.catch(() => undefined);
    const { reply, start } = await new ScriptCall(this, node, script, keys, args, { onReply: timedReply<T> }).run(
      timeout,
    );
    if (handler.confirms(reply)) {
      // Twice the timeout, because this WAIT may be queued behind one that is in flight.
      await this.#bounded(() => replicas.confirm(node, before), 2 * (waitReplicas?.timeout ?? 0) + commandTimeout);
    }
    return handler.onReply(reply, start);
  }

  #bounded<T>(call: () => Promise<T>, timeout: number): Promise<T> {
    return bounded(call, { timeout, late: () => this.late(), failure: (error) => this.failure(error) });
  }

  /** Returns the error for a call that timed out, and tracks the call so that clean-up of its key can wait for it. */
  late(pending?: Promise<unknown>, key?: string): LockStoreError {
    const { address, ordered, owned } = this.driver;
    // The user's client may resend the request when it reconnects, even after the store has moved to another
    // connection.
    if (pending !== undefined && key !== undefined && !(ordered && owned)) this.#remember(key, pending);
    this.driver.reportTimeout?.();
    return new LockStoreError(`redis at ${address} did not reply within ${this.settings.commandTimeout} ms`);
  }

  #remember(key: string, lateCall: Promise<unknown>): void {
    const settled = Promise.allSettled([this.#lateCalls.get(key), lateCall]).then(() => {
      if (this.#lateCalls.get(key) === settled) this.#lateCalls.delete(key);
    });
    this.#lateCalls.set(key, settled);
  }

  /** Converts a client's error to the error that callers see. */
  failure(error: unknown, script?: RedisScript, key?: string): LockStoreError {
    const { address, clustered } = this.driver;
    const moved = clustered && isMoved(error);
    if (moved && key !== undefined) this.driver.relocate?.(key);
    return toLockError(error, address, { script, retryable: moved || undefined });
  }
}
