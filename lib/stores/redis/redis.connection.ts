import { systemClock } from '../../contract/index.js';
import { LockUnavailableError } from '../../errors/index.js';
import type { RedisDriver, RedisNode } from '../redis-client/redis.driver.js';
import { isMoved, isNoScript, toLockError } from '../redis-client/redis.errors.js';
import { Readiness } from '../redis-client/redis.readiness.js';
import { listOf, textOf, understood } from '../redis-client/redis.replies.js';
import type { RedisScript } from '../redis-client/redis.script.js';
import { bounded, BoundedCall } from '../shared/bounded.js';
import { closedError } from '../shared/store-state.js';
import { ScriptBatches } from './redis.batches.js';
import { identityOf, ReplicaConfirmations, type WaitReplicas } from './redis.replicas.js';

export interface Answer<T = unknown> {
  /** When the request was sent, on the monotonic clock. */
  readonly start: number;
  readonly reply: T;
}

export interface RunOptions<T = unknown> {
  /** Ends a wait for the connection. Its signal is asked for only then. */
  readonly abortable?: { readonly signal?: AbortSignal } | undefined;
  /** Whether replicas have to confirm what a reply reports, where they are asked at all. */
  readonly confirms?: ((reply: T) => boolean) | undefined;
}

export interface ConnectionSettings {
  /** ms that one request may take, waiting for the connection included. */
  readonly commandTimeout: number;
  readonly waitReplicas?: WaitReplicas | undefined;
}

type ScriptNode = Pick<RedisNode, 'evalsha' | 'eval'>;

/** A script that is sent, and what its answer or its failure means. */
class ScriptCall<T> extends BoundedCall<unknown, Answer<T>> {
  /** When it was sent. */
  #start = 0;
  #node: ScriptNode | undefined;

  constructor(
    private readonly connection: RedisConnection,
    private readonly script: RedisScript<T>,
    readonly keys: readonly string[],
    private readonly args: readonly string[],
    readonly confirms: RunOptions<T>['confirms'],
  ) {
    super();
  }

  sendTo(node: ScriptNode, timeout: number): Promise<Answer<T>> {
    this.#node = node;
    this.#start = systemClock.now();
    return this.run(timeout);
  }

  protected send(): Promise<unknown> {
    return (this.#node as ScriptNode).evalsha(this.script.sha, this.keys, this.args);
  }

  protected second(error: unknown): Promise<unknown> | undefined {
    return isNoScript(error) ? this.#node?.eval(this.script.source, this.keys, this.args) : undefined;
  }

  protected read(reply: unknown): Answer<T> {
    const { connection, script, keys } = this;
    return { start: this.#start, reply: understood(connection.driver, script, reply, keys.length) };
  }

  protected late(pending: Promise<unknown>): LockUnavailableError {
    return this.connection.late(pending, this.keys[0]);
  }

  protected failure(error: unknown): LockUnavailableError {
    return this.connection.failure(error, this.script, this.keys[0]);
  }
}

/**
 * Runs scripts on a client, each bounded in time, in the order in which they were sent.
 *
 * Clients queue commands without a bound while they are not connected, and some send them again after a reconnect. So
 * nothing is handed to a client that is not ready, and whatever comes back late is dropped.
 */
export class RedisConnection {
  readonly readiness: Readiness;
  /** Requests that were given up, by key, until their client library has settled them. */
  readonly #lateCalls = new Map<string, Promise<unknown>>();
  readonly #replicas: ReplicaConfirmations | undefined;
  readonly #batches: ScriptBatches | undefined;
  #closed: LockUnavailableError | undefined;

  constructor(
    readonly driver: RedisDriver,
    private readonly settings: ConnectionSettings,
  ) {
    this.readiness = new Readiness(driver);
    const { waitReplicas } = settings;
    if (waitReplicas) this.#replicas = new ReplicaConfirmations(waitReplicas, driver);
    // The keys of a batch are in any slots, and what replicas confirm goes past it.
    if (!driver.clustered && !waitReplicas) this.#batches = new ScriptBatches(driver);
  }

  get address(): string {
    return this.driver.address;
  }

  // Every lock takes this path: no promise is made that only passes a value through.
  run<T>(
    script: RedisScript<T>,
    keys: readonly string[],
    args: readonly string[],
    { abortable, confirms }: RunOptions<T> = {},
  ): Promise<Answer<T>> {
    if (this.#closed) return Promise.reject(this.#closed);
    const call = new ScriptCall(this, script, keys, args, confirms);
    const { commandTimeout } = this.settings;
    if (this.driver.ready) return this.#run(call, commandTimeout);
    const start = systemClock.now();
    return this.readiness
      .wait({ timeout: commandTimeout, signal: abortable?.signal })
      .then(() => this.#run(call, commandTimeout - (systemClock.now() - start)));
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
    if (lateCalls === undefined) return;
    const late = () => new LockUnavailableError(`redis at ${this.address}: an earlier request may still be executed`);
    await bounded(() => lateCalls, { timeout: this.settings.commandTimeout, late });
  }

  /**
   * Calls back when what was sent for `key` and given up is settled. It may have been carried out just then, since clients send it again after
   * a failover.
   */
  afterLateCalls(key: string, callback: () => void): void {
    if (this.#lateCalls.size > 0) void this.#lateCalls.get(key)?.then(callback);
  }

  /** Rejects what waits for the connection. Commands that were sent keep their bound. */
  close(): void {
    this.#closed ??= closedError('redis');
    this.readiness.close(this.#closed);
  }

  #run<T>(call: ScriptCall<T>, timeout: number): Promise<Answer<T>> {
    if (this.#replicas && call.confirms) return this.#replicated(this.#replicas, call, timeout);
    return call.sendTo(this.#batches ?? this.driver, timeout);
  }

  /** The script and the question to the replicas go to one node, past a cluster's routes: WAIT asks about its own connection. */
  async #replicated<T>(replicas: ReplicaConfirmations, call: ScriptCall<T>, timeout: number): Promise<Answer<T>> {
    const node = await this.#bounded(() => this.driver.node(call.keys[0] ?? ''), timeout);
    const before = this.#bounded(() => identityOf(node), timeout);
    before.catch(() => undefined);
    const answer = await call.sendTo(node, timeout);
    if (call.confirms?.(answer.reply)) {
      // Its own question may come after the one that is under way.
      const asked = 2 * (this.settings.waitReplicas?.timeout ?? 0) + this.settings.commandTimeout;
      await this.#bounded(() => replicas.confirm(node, before), asked);
    }
    return answer;
  }

  #bounded<T>(call: () => Promise<T>, timeout: number): Promise<T> {
    return bounded(call, { timeout, late: () => this.late(), failure: (error) => this.failure(error) });
  }

  /** The error of a call that got no answer in time. What is settled late has to be waited for before the key is abandoned. */
  late(pending?: Promise<unknown>, key?: string): LockUnavailableError {
    const { address, ordered } = this.driver;
    if (pending !== undefined && key !== undefined && !ordered) this.#remember(key, pending);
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
