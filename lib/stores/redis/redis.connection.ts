import { systemClock } from '../../core/contract/index.js';
import { LockUnavailableError } from '../../core/errors/index.js';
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

export interface Answer<T = unknown> {
  /** When the request was sent, on the monotonic clock. */
  readonly start: number;
  readonly reply: T;
}

const answerOf = <T>(reply: T, start: number): Answer<T> => ({ start, reply });

export interface ConnectionSettings {
  /** ms that one request may take, waiting for the connection included. */
  readonly commandTimeout: number;
  readonly waitReplicas?: WaitReplicas | undefined;
}

/**
 * Runs scripts on a client, each bounded in time, in the order in which they were sent.
 *
 * Clients queue commands without a bound while they are not connected, and some send them again after a reconnect. So
 * nothing is handed to a client that is not ready, and whatever comes back late is dropped.
 */
export class RedisConnection implements CallConnection {
  inFlight = 0;
  readonly readiness: Readiness;
  /** Requests that were given up, by key, until their client library has settled them. */
  readonly #lateCalls = new Map<string, Promise<unknown>>();
  readonly #replicas: ReplicaConfirmations | undefined;
  readonly #batcher: ScriptBatches;
  #closed: LockUnavailableError | undefined;

  constructor(
    readonly driver: RedisDriver,
    private readonly settings: ConnectionSettings,
  ) {
    this.readiness = new Readiness(driver);
    const { waitReplicas } = settings;
    if (waitReplicas) this.#replicas = new ReplicaConfirmations(waitReplicas, driver);
    this.#batcher = new ScriptBatches(driver, this);
  }

  /** The keys of a batch are in any slots, and what replicas confirm goes past it. */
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
  ): Promise<Answer<T>> {
    return this.call(script, keys, args, { ...options, onReply: answerOf });
  }

  /** Like {@link run}, with what `handler` makes of the reply. Every lock takes this path. */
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

  /** Sends what only many callers at once will need. */
  async prepare(): Promise<void> {
    const batches = this.#batches;
    if (batches) await this.#bounded(() => batches.load(), this.settings.commandTimeout);
  }

  /** Any command that names no key, to the node that has `key`. */
  command(key: string, ...args: readonly string[]): Promise<unknown> {
    const send = async (): Promise<unknown> => (await this.driver.node(key)).command(...args);
    return this.#bounded(send, this.settings.commandTimeout);
  }

  /** Reads the names that begin with `start`, node by node, some at a time, with the client's `keyPrefix`. A name may come twice. */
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

  /**
   * Resolves when nothing that was sent for `key` and given up can be carried out any more: what is sent then comes after it.
   * Rejects when that takes too long.
   */
  async settled(key: string): Promise<void> {
    const lateCalls = this.#lateCalls.get(key);
    // On an ordered connection, what is sent next comes after them in any case.
    if (lateCalls === undefined || this.driver.ordered) return;
    const late = () => new LockUnavailableError(`redis at ${this.address}: an earlier request may still be executed`);
    await bounded(() => lateCalls, { timeout: this.settings.commandTimeout, late });
  }

  get hasLateCalls(): boolean {
    return this.#lateCalls.size > 0;
  }

  /**
   * Calls back when what was sent for `key` and given up is settled. It may have been carried out just then, since clients send it again after
   * a failover.
   */
  afterLateCalls(key: string, callback: () => void): void {
    void this.#lateCalls.get(key)?.then(callback);
  }

  /** Rejects what waits for the connection. Commands that were sent keep their bound. */
  close(): void {
    this.#closed ??= closedError('redis');
    this.readiness.close(this.#closed);
  }

  /** Waits for the connection before the script, and for the replicas after it. */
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
    // The script and the question to the replicas go to one node, past a cluster's routes: WAIT asks about its own connection.
    const node = await this.#bounded(() => this.driver.node(keys[0] ?? ''), timeout);
    const before = this.#bounded(() => identityOf(node), timeout);
    before.catch(() => undefined);
    const { reply, start } = await new ScriptCall(this, node, script, keys, args, { onReply: answerOf<T> }).run(
      timeout,
    );
    if (handler.confirms(reply)) {
      // Its own question may come after the one that is under way.
      await this.#bounded(() => replicas.confirm(node, before), 2 * (waitReplicas?.timeout ?? 0) + commandTimeout);
    }
    return handler.onReply(reply, start);
  }

  #bounded<T>(call: () => Promise<T>, timeout: number): Promise<T> {
    return bounded(call, { timeout, late: () => this.late(), failure: (error) => this.failure(error) });
  }

  /** The error of a call that got no answer in time. What is settled late has to be waited for before the key is abandoned. */
  late(pending?: Promise<unknown>, key?: string): LockUnavailableError {
    const { address, ordered, owned } = this.driver;
    // The user's client may send it again when it reconnects, after the store has moved to another connection.
    if (pending !== undefined && key !== undefined && !(ordered && owned)) this.#remember(key, pending);
    this.driver.reportTimeout?.();
    return new LockUnavailableError(`redis at ${address} did not answer within ${this.settings.commandTimeout} ms`);
  }

  #remember(key: string, lateCall: Promise<unknown>): void {
    const settled = Promise.allSettled([this.#lateCalls.get(key), lateCall]).then(() => {
      if (this.#lateCalls.get(key) === settled) this.#lateCalls.delete(key);
    });
    this.#lateCalls.set(key, settled);
  }

  /** What users receive of a client's error. */
  failure(error: unknown, script?: RedisScript, key?: string): LockUnavailableError {
    const { address, clustered } = this.driver;
    const moved = clustered && isMoved(error);
    if (moved && key !== undefined) this.driver.relocate?.(key);
    return toLockError(error, address, { script, retryable: moved || undefined });
  }
}
