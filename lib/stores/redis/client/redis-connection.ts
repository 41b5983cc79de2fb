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
  /** A time before the request was sent, on the monotonic clock. */
  readonly start: number;
  readonly reply: T;
}

export interface CallOptions {
  /** Drops the request while it waits for the connection, or to be sent again. */
  readonly signal?: AbortSignal | undefined;
  /** Called as soon as the request may reach the server. */
  readonly onSend?: (() => void) | undefined;
  /** Whether to resend a request that the server has not executed. Default: always. */
  readonly wanted?: (() => boolean) | undefined;
  readonly timeout?: number | undefined;
  /** Bypasses the client's routing. */
  readonly node?: RedisNode | undefined;
}

/**
 * Runs scripts in call order, each with a timeout. A client's offline queue is unbounded and cannot be cancelled, so
 * requests wait here until the server is ready.
 */
export class RedisConnection {
  readonly readiness: Readiness;
  /** The timed-out requests of an unordered client by key, until the client settles them. */
  readonly #lateCalls = new Map<string, Promise<unknown>>();
  readonly #batches: ScriptBatches;
  /** The scripts that the server lacks. Their next request carries the source. */
  readonly #uncached = new Set<RedisScript>();
  /** The nodes by address, valid for one value of `readiness.connections`. */
  #watched: { readonly connections: number; readonly nodes: Map<string | undefined, WatchedNode> } | undefined;
  #inFlight = 0;
  /** The number of blocking commands in flight, and how long one may block, in ms. */
  readonly #blocking = { count: 0, duration: 0 };
  #lastReplyAt = -Infinity;
  #hasClientInfo = true;
  #closed: Error | undefined;

  constructor(
    readonly driver: RedisDriver,
    /** The wait for the connection, and then again for the reply, in ms. */
    readonly timeout: number,
    batch: BatchScript,
    /** See {@link keyPatternOf}. */
    private readonly keyPattern?: string,
    /** See {@link #awaitReply}. */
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

  get isBusy(): boolean {
    return this.#inFlight > 0;
  }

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

  /** Publishes at the node that serves `key`, or at the channel's node if sharded pub/sub redirects there. */
  async publish(channel: string, message: string, key = channel, timeout = this.timeout): Promise<void> {
    const send = async (name: string, prefix?: string) =>
      (await this.driver.node(name, prefix)).command('PUBLISH', channel, message);
    // A client adds no keyPrefix to a channel.
    const redirect = (error: unknown) => (isMoved(error) ? send(channel, '') : Promise.reject(error));
    await this.request(() => send(key).catch(redirect), key, timeout);
  }

  /** Returns the node that serves `key`: the same object until the next reconnect. */
  watch(key: string): WatchedNode {
    const { connections } = this.readiness;
    if (this.#watched?.connections !== connections) this.#watched = { connections, nodes: new Map() };
    return this.#watched.nodes.getOrInsertComputed(this.driver.nodeAddress?.(key), () => new WatchedNode(this));
  }

  /**
   * Identifies the connection to a node by its client ID and both addresses. Redis 6.0 lacks CLIENT INFO, so there the
   * server's run ID makes the client ID unique.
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

  async ready(key: string | undefined, { signal, timeout = this.timeout }: CallOptions = {}): Promise<void> {
    if (this.#closed) throw this.#closed;
    await this.readiness.wait({ key, timeout, signal });
  }

  /** Applies a timeout to commands that are sent directly to a node. */
  request<T>(send: () => Promise<T>, key?: string, timeout = this.timeout): Promise<T> {
    return this.#awaitReply(send, {
      timeout: this.#extended(timeout),
      late: () => this.#late(key, timeout),
      failure: (error) => this.#failure(error),
    });
  }

  /** Sends a command that may block for `duration` ms, and extends the timeouts of the requests behind it. */
  async block<T>(send: () => Promise<T>, key: string, duration: number): Promise<T> {
    this.#blocking.count += 1;
    this.#blocking.duration = duration;
    try {
      return await this.request(send, key);
    } finally {
      this.#blocking.count -= 1;
    }
  }

  /** Scans all masters. The names include the client's `keyPrefix` (any, if it is unknown), and may be repeated. */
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

  /** Waits until no timed-out request for `key` can overtake a new one. */
  async settled(key: string): Promise<void> {
    const lateCalls = this.#lateCalls.get(key);
    if (lateCalls === undefined) return;
    const late = () => new LockStoreError(`redis at ${this.address}: an earlier request may still be executed`);
    await bounded(() => lateCalls, { timeout: this.timeout, late });
  }

  get hasLateCalls(): boolean {
    return this.#lateCalls.size > 0;
  }

  /** Calls back when the timed-out requests for `key` have settled. A client may have resent them after a failover. */
  afterLateCalls(key: string, callback: () => void): void {
    void this.#lateCalls.get(key)?.then(callback);
  }

  /** Rejects new and waiting calls. Requests in flight keep their timeout. */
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
   * With `awaitsBacklog`, every reply on an ordered connection restarts the timeout, because the requests ahead are
   * being served. Replacing the connection would only send them all again.
   */
  #awaitReply<T>(send: () => Promise<T>, bound: Bound<T>): Promise<T> {
    if (!this.awaitsBacklog || !this.driver.ordered) return bounded(send, bound);
    const { connections } = this.readiness;
    // ioredis never settles the requests of a lost connection. The next connection must neither extend their timeout,
    // nor count as silent because of it.
    const isLost = (): boolean => this.readiness.connections !== connections;
    return bounded(() => send().finally(() => (this.#lastReplyAt = systemClock.now())), {
      ...bound,
      extension: () => (isLost() ? 0 : this.#lastReplyAt + bound.timeout - systemClock.now()),
      late: (call) =>
        isLost() ? new LockStoreError(`redis at ${this.address}: the connection was lost`) : bound.late(call),
    });
  }

  /** Resends a request that was not executed, because the server lacked the script or was a replica. */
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

  /** Suspends the node of a timed-out request, and returns the request's error. */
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

  #failure(error: unknown, script?: RedisScript, key?: string): LockStoreError {
    const { address, clustered } = this.driver;
    const moved = clustered && isMoved(error);
    if (moved && key !== undefined) this.driver.relocate?.(key);
    return toLockError(error, address, { script, retryable: moved || undefined, keyPattern: this.keyPattern });
  }
}

/** Returns the ACL pattern for names that begin with `start`, for error messages. */
export function keyPatternOf({ keyPrefix = '' }: RedisDriver, start: string): string {
  return `~${escapeGlob(keyPrefix + start)}*`;
}

function escapeGlob(text: string): string {
  return text.replace(/[*?[\]\\]/g, '\\$&');
}
