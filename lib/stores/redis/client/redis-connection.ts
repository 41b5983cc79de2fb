import { systemClock } from '../../../core/contract/index.js';
import { bounded, within, type Bound } from '../../../core/deadline.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { ScriptBatches, type BatchScript } from './redis-batches.js';
import type { RedisDriver, RedisNode } from './redis-driver.js';
import { isMoved, isNoScript, isReplica, isTimeout, toLockError, WritableReplicaError } from './redis-errors.js';
import { Readiness } from './redis-readiness.js';
import { infoField, integerOf, listOf, parseReply, textOf, type RedisScript } from './redis-script.js';
import { drainOutbox } from './common-scripts.js';
import { WatchedNode } from './watched-node.js';

export interface TimedReply<T = unknown> {
  /** A time at which the request had not been sent yet, on the monotonic clock. */
  readonly start: number;
  readonly reply: T;
}

export interface CallOptions {
  /** Drops the request while it waits for the connection, or to be sent again. */
  readonly signal?: AbortSignal | undefined;
  /** Called when the request has stopped waiting for the connection, and may reach the server. */
  readonly onSend?: (() => void) | undefined;
  /** Returns whether a request that the server has not executed should be sent again. Default: always. */
  readonly wanted?: (() => boolean) | undefined;
  /** Replaces the connection's timeout, in ms. */
  readonly timeout?: number | undefined;
  /** Bypasses the client's routing. */
  readonly node?: RedisNode | undefined;
}

/**
 * Runs scripts on a client in call order, each with a timeout.
 *
 * A client queues commands without limit while its server is disconnected or silent, and cannot cancel them. Requests
 * therefore wait here until the server is ready, where they are dropped when they time out or their caller has gone.
 */
export class RedisConnection {
  readonly readiness: Readiness;
  /** The timed-out requests of an unordered client by key, until the client settles them. */
  readonly #lateCalls = new Map<string, Promise<unknown>>();
  readonly #batches: ScriptBatches;
  /** The scripts that the server lacks. Their next request carries the source. */
  readonly #uncached = new Set<RedisScript>();
  /** The nodes by address, and the value of `readiness.connections` that they belong to. */
  #watched: { readonly connections: number; readonly nodes: Map<string | undefined, WatchedNode> } | undefined;
  #inFlight = 0;
  /** The commands in flight that block their connection, and the time for which one may do so, in ms. */
  readonly #blocking = { count: 0, duration: 0 };
  #lastReplyAt = -Infinity;
  #hasClientInfo = true;
  #closed: Error | undefined;

  constructor(
    readonly driver: RedisDriver,
    /** The time that a request waits for the connection, and then for its reply, in ms. */
    readonly timeout: number,
    batch: BatchScript,
    /** The keys that the store needs, for the error of an ACL that denies one. See {@link keyPatternOf}. */
    private readonly keyPattern?: string,
    /** Whether replies to earlier requests restart the timeout of a request. See {@link #awaitReply}. */
    private readonly awaitsBacklog = false,
  ) {
    this.readiness = new Readiness(driver);
    this.#uncached.add(batch);
    this.#batches = new ScriptBatches(batch, (script, keys, args) =>
      // The connection may have closed while the calls were collected.
      driver.ready ? this.#send(script, keys, args) : Promise.reject(new Error('the connection was lost')),
    );
  }

  get address(): string {
    return this.driver.address;
  }

  /** Whether a script is in flight. */
  get isBusy(): boolean {
    return this.#inFlight > 0;
  }

  /** @throws LockStoreError if the script fails or its outcome is unknown */
  async run<T>(
    script: RedisScript<T>,
    keys: readonly string[],
    args: readonly string[],
    options: CallOptions = {},
  ): Promise<TimedReply<T>> {
    const [key] = keys;
    if (this.#closed || !this.readiness.isReady(key)) await this.ready(key, options);
    options.onSend?.();
    const start = systemClock.now();
    let reply: unknown;
    this.#inFlight += 1;
    try {
      reply = await (this.#batch(script, keys, args, options) ?? this.#sendAlone(script, keys, args, options));
    } catch (error) {
      reply = await this.#repeat(error, start, script, keys, args, options);
    } finally {
      this.#inFlight -= 1;
    }
    if (this.driver.clustered) {
      // Polling covers a lost message, and the subscriber's test reports a refusal.
      reply = drainOutbox(reply, (channel, message) => void this.publish(channel, message, key).catch(() => undefined));
    }
    return { start, reply: parseReply(this, script, reply, keys.length) };
  }

  /**
   * Publishes a message at the node that serves `key`. With sharded pub/sub, that redirects it to the node of the
   * channel.
   *
   * @throws LockStoreError if that fails
   */
  async publish(channel: string, message: string, key = channel, timeout = this.timeout): Promise<void> {
    const send = async (name: string, prefix?: string) =>
      (await this.driver.node(name, prefix)).command('PUBLISH', channel, message);
    // A client adds no keyPrefix to a channel.
    const redirect = (error: unknown) => (isMoved(error) ? send(channel, '') : Promise.reject(error));
    await this.request(() => send(key).catch(redirect), key, timeout);
  }

  /** Returns the node that serves `key`. It is the same object for as long as the connection is the same. */
  watch(key: string): WatchedNode {
    const { connections } = this.readiness;
    if (this.#watched?.connections !== connections) this.#watched = { connections, nodes: new Map() };
    const { nodes } = this.#watched;
    const address = this.driver.nodeAddress?.(key);
    const node = nodes.get(address) ?? new WatchedNode(this);
    nodes.set(address, node);
    return node;
  }

  /**
   * Identifies the connection to a node by its client ID and the addresses of both ends. Redis 6.0 lacks CLIENT INFO,
   * which the start-up probe finds out. The ID is unique within one run of a server, so the run ID serves there.
   */
  async identify(node: RedisNode): Promise<string> {
    if (this.#hasClientInfo) {
      try {
        const text = textOf(await node.command('CLIENT', 'INFO'));
        return /^id=\d+ addr=\S+ laddr=\S+/.exec(text)?.[0] ?? text;
      } catch (error) {
        if (!/Unknown subcommand or wrong number/.test(String(error))) throw error;
        this.#hasClientInfo = false;
      }
    }
    const [id, info] = await Promise.all([node.command('CLIENT', 'ID'), node.command('INFO', 'server')]);
    return `${integerOf(id)} ${infoField(textOf(info), 'run_id')}`;
  }

  /** Waits until a request for `key` can be sent. */
  async ready(key: string | undefined, { signal, timeout = this.timeout }: CallOptions = {}): Promise<void> {
    if (this.#closed) throw this.#closed;
    await this.readiness.wait({ key, timeout, signal });
  }

  /** Applies a timeout to commands that are sent directly to the node that serves `key`. */
  request<T>(send: () => Promise<T>, key?: string, timeout = this.timeout): Promise<T> {
    return this.#awaitReply(send, {
      timeout: this.#extended(timeout),
      late: () => this.#late(key, timeout),
      failure: (error) => this.#failure(error),
    });
  }

  /** Sends a command that may block its connection for `duration` ms. The requests behind it get that time too. */
  async block<T>(send: () => Promise<T>, key: string, duration: number): Promise<T> {
    this.#blocking.count += 1;
    this.#blocking.duration = duration;
    try {
      return await this.request(send, key);
    } finally {
      this.#blocking.count -= 1;
    }
  }

  /**
   * Scans all masters for names that start with `start`. The names include the client's `keyPrefix`, and may be
   * repeated. If that prefix is unknown, any prefix matches.
   */
  async *scan(start: string): AsyncGenerator<string[]> {
    await this.ready(undefined);
    const { keyPrefix } = this.driver;
    const escaped = escapeGlob((keyPrefix ?? '') + start);
    const pattern = keyPrefix === undefined ? `*${escaped}*` : `${escaped}*`;
    for (const node of await this.request(() => this.driver.masters())) {
      let cursor = '0';
      do {
        const command = ['SCAN', cursor, 'MATCH', pattern, 'COUNT', '1000'];
        const [next, names] = listOf(await this.request(() => node.command(...command)), 2);
        cursor = textOf(next);
        yield listOf(names, 0).map(textOf);
      } while (cursor !== '0');
    }
  }

  /** Waits until no timed-out request for `key` can still overtake a new one. Rejects after the timeout. */
  async settled(key: string): Promise<void> {
    const lateCalls = this.#lateCalls.get(key);
    if (lateCalls === undefined) return;
    const late = () => new LockStoreError(`redis at ${this.address}: an earlier request may still be executed`);
    await bounded(() => lateCalls, { timeout: this.timeout, late });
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

  /** Rejects new calls and those that wait for the connection. Requests in flight keep their timeout. */
  close(reason: Error): void {
    this.#closed ??= reason;
    this.readiness.close(this.#closed);
  }

  /** In a cluster, keys are in different slots, so nothing is batched. */
  #batch(
    script: RedisScript,
    keys: readonly string[],
    args: readonly string[],
    { node, timeout = this.timeout }: CallOptions,
  ): Promise<unknown> | undefined {
    if (this.driver.clustered || node || timeout !== this.timeout) return undefined;
    return this.#batches.add(script, keys, args, this.#inFlight === 1);
  }

  #sendAlone(
    script: RedisScript,
    keys: readonly string[],
    args: readonly string[],
    options: CallOptions,
  ): Promise<unknown> {
    // Earlier calls go first.
    this.#batches.flush();
    return this.#send(script, keys, args, options);
  }

  #send(
    script: RedisScript,
    keys: readonly string[],
    args: readonly string[],
    { node, timeout = this.timeout }: CallOptions = {},
  ): Promise<unknown> {
    const target = node ?? this.driver;
    const late = (pending: Promise<unknown>): LockStoreError => {
      if (!this.driver.ordered) for (const key of keys) this.#remember(key, pending);
      return this.#late(keys[0], timeout);
    };
    const failure = (error: unknown): unknown => {
      if (isNoScript(error)) this.#uncached.add(script);
      // The client's own timeout can be the shorter one.
      if (isTimeout(error)) this.readiness.suspend(keys[0]);
      return error;
    };
    const send = (): Promise<unknown> =>
      this.#uncached.delete(script) ? target.eval(script.source, keys, args) : target.evalsha(script.sha, keys, args);
    const reply = this.#awaitReply(send, { timeout: this.#extended(timeout), late, failure });
    return this.#watched ? this.#fromPrimary(reply, keys[0] ?? '') : reply;
  }

  #extended(timeout: number): number {
    return this.#blocking.count > 0 ? timeout + this.#blocking.duration : timeout;
  }

  #fromPrimary(reply: Promise<unknown>, key: string): Promise<unknown> {
    const node = this.watch(key);
    const refreshed = node.refresh(key);
    if (refreshed === undefined) return reply;
    return Promise.all([reply, refreshed]).then(([result]) => {
      if (node.replication.isWritableReplica) throw new WritableReplicaError(this.address);
      return result;
    });
  }

  /**
   * Sends a request with a timeout. With `awaitsBacklog`, every reply restarts the timeout: on an ordered connection,
   * it shows that the requests ahead are being served. Replacing that connection would only send them all again.
   */
  #awaitReply<T>(send: () => Promise<T>, bound: Bound<T>): Promise<T> {
    if (!this.awaitsBacklog || !this.driver.ordered) return bounded(send, bound);
    const { connections } = this.readiness;
    // ioredis never settles the requests of a lost connection. Replies on the next connection must not extend their
    // timeout, and that timeout must not mark the next connection as silent.
    const isLost = (): boolean => this.readiness.connections !== connections;
    return bounded(() => send().finally(() => (this.#lastReplyAt = systemClock.now())), {
      ...bound,
      extension: () => (isLost() ? 0 : this.#lastReplyAt + bound.timeout - systemClock.now()),
      late: (call) =>
        isLost() ? new LockStoreError(`redis at ${this.address}: the connection was lost`) : bound.late(call),
    });
  }

  /**
   * Sends a request again if the server has not executed it: it lacked the script, or is a replica and the connection
   * has been replaced since.
   */
  async #repeat(
    error: unknown,
    start: number,
    script: RedisScript,
    keys: readonly string[],
    args: readonly string[],
    options: CallOptions,
  ): Promise<unknown> {
    const { signal, wanted, node, timeout = this.timeout } = options;
    const repeat = async (cause: unknown): Promise<unknown> => {
      if (signal?.aborted || wanted?.() === false || !this.readiness.isReady(keys[0])) throw cause;
      this.#uncached.add(script);
      return this.#sendAlone(script, keys, args, options);
    };
    const repeatOnPrimary = async (cause: unknown): Promise<unknown> => {
      this.driver.reportError?.(cause, start);
      const replacement = isReplica(cause) && !node ? this.driver.replacement?.() : undefined;
      if (replacement && (await within(replacement, timeout, 'a new connection').catch(() => false)))
        return repeat(cause);
      throw cause;
    };
    try {
      return await (isNoScript(error) ? repeat(error).catch(repeatOnPrimary) : repeatOnPrimary(error));
    } catch (cause) {
      throw this.#failure(cause, script, keys[0]);
    }
  }

  /** Stops sending to the node of a request that has timed out, and returns the request's error. */
  #late(key: string | undefined, timeout: number): LockStoreError {
    this.readiness.suspend(key);
    this.driver.reportTimeout?.();
    // ioredis does not reject the requests of a connection that it has lost.
    return (
      this.readiness.unavailability ??
      new LockStoreError(`redis at ${this.address} did not reply within ${Math.round(timeout)} ms`)
    );
  }

  #remember(key: string, lateCall: Promise<unknown>): void {
    const settled = Promise.allSettled([this.#lateCalls.get(key), lateCall]).then(() => {
      if (this.#lateCalls.get(key) === settled) this.#lateCalls.delete(key);
    });
    this.#lateCalls.set(key, settled);
  }

  /** Converts a client's error to the error that callers see. */
  #failure(error: unknown, script?: RedisScript, key?: string): LockStoreError {
    const { address, clustered } = this.driver;
    const moved = clustered && isMoved(error);
    if (moved && key !== undefined) this.driver.relocate?.(key);
    return toLockError(error, address, { script, retryable: moved || undefined, keyPattern: this.keyPattern });
  }
}

/** Returns the ACL pattern for the names that start with `start`, to which the client adds its `keyPrefix`. */
export function keyPatternOf({ keyPrefix = '' }: RedisDriver, start: string): string {
  return `~${escapeGlob(keyPrefix + start)}*`;
}

function escapeGlob(text: string): string {
  return text.replace(/[*?[\]\\]/g, '\\$&');
}
